package main

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// The lost part of a write-ahead log has a region record. No replica keeps the old one.
func TestLostRegionRecord(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	want := read(t, fixtures.Mem(t, "v857-power3"), dumpAll+threeStores).out
	for _, lost := range many.LostRecords {
		for _, repair := range []string{"recover --yes --pd /pd" + threeStores,
			"mend --yes --other-replicas=whole /store0 " + unverified} {
			t.Run(lost.Name+" "+repair, func(t *testing.T) {
				mem := fixtures.Mem(t, "v857-power3", fixtures.WithPD())
				if err := lost.Make(memfs.New(mem), "/store0"); err != nil {
					t.Fatal(err)
				}
				for _, got := range []said{read(t, mem, repair),
					read(t, mem, "compare"+threeStores), read(t, mem, "check"+threeStores)} {
					if got.status != 0 {
						t.Fatalf("status %d:\n%s%s", got.status, got.out, got.talk)
					}
				}
				if read(t, mem, dumpAll+threeStores).out != want {
					t.Error("the rows have changed")
				}
			})
		}
	}
}
