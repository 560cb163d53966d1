package main

import "testing"

func TestTiupRefusesADirectoryThatOnlyAShellKnows(t *testing.T) {
	p := newInstalledProd(t)
	p.writeScript("/deploy/tikv-2", "tikv", "${DATA}")
	const says = "unknown-directory: cannot tell from /deploy/tikv-2/scripts/run_tikv.sh"
	for _, line := range []string{"recover", "mend h1:2", "apply-tail h1:2"} {
		p.want(1, line, says, "--force=unknown-directory")
	}
	p.want(0, "status", "warning: "+says)
	p.want(0, "apply-tail --force=unknown-directory h1:2")
}
