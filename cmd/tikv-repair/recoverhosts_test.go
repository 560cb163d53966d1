package main

import "testing"

func TestRecoverOnHosts(t *testing.T) {
	const line = "recover --pd h3:/pd h1:/store0 h2:/store1"
	sameAsLocal(t, "multi5-lost3",
		"1 "+line,
		"10 "+line+" h2:/nowhere --failed-stores 1,5,9",
		"0 "+line+" --failed-stores 1,5,9 -n --json",
		"32 "+line+" --failed-stores 1,5,9",
		"0 "+line+" --failed-stores 1,5,9 --verbose",
		"0 "+line+" --failed-stores 1,5,9")
}

func TestResetOnHosts(t *testing.T) {
	const all = " --pd h1:/pd h1:/store0 h1:/store1 h2:/store2"
	sameAsLocal(t, "v857-restored3",
		"1 reset --to-ts 471206526023106561"+all,
		"0 reset --to-ts consistent -n --verbose"+all,
		"0 reset --to-ts 471206527097896961 --force=most-rows-lost --json"+all)
}
