package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

const reloadProd = "tiup cluster reload prod -y --skip-restart --force"

// newInstalledProd returns a prod whose hosts all answer, and have their start scripts.
func newInstalledProd(t *testing.T) prod {
	p := newProd(t, "http://h1:2379")
	p.down = nil
	p.ofTiup("meta.yaml", "\n  global: {deploy_dir: /deploy}\ntidb_version: v9.0.0-beta.2")
	p.writeScript("/deploy", "pd", "/pd")
	for i := range 5 {
		p.writeScript(fmt.Sprint("/deploy/tikv-", i+1), "tikv", fmt.Sprint("/store", i))
	}
	return p
}

func (p prod) writeScript(home, role, data string) {
	p.write(home+"/scripts/run_"+role+".sh",
		fmt.Sprintf("exec bin/%s-server \\\n    --data-dir %q \\\n", role, data))
}

func TestTiupRefusesDirectoriesOnWhichNoServerStarts(t *testing.T) {
	p := newInstalledProd(t)
	p.runUnits()
	for _, c := range []struct{ home, role, data, node string }{
		{"/deploy/tikv-2", "tikv", "/store1", "h1:2"}, {"/deploy", "pd", "/pd", "h1:2379"}} {
		p.writeScript(c.home, c.role, "/old")
		before := fixtures.Tree(t, p.far, c.data, "")
		says := "other-directory: " + c.node + " starts on /old (--data-dir in " + c.home +
			"/scripts/run_" + c.role + ".sh), but this command would use " + c.data
		for _, line := range []string{"check", "status", "resume", "undo", "discard", "clean",
			"recover -n", "recover --force=running-servers",
			"reset --to-ts 470610642711085059 --force=running-servers", "mend " + c.node} {
			p.want(1, line, says, reloadProd)
		}
		p.want(0, "inspect "+c.node, "warning: "+says)
		fixtures.SameTree(t, c.data, fixtures.Tree(t, p.far, c.data, ""), before)
		p.writeScript(c.home, c.role, c.data)
	}
	p.wantKilled()
	if p.ran() != "" {
		t.Errorf("tiup has run: %s", p.ran())
	}
}

// The store is not lost: only meta.yaml points to an empty directory.
func TestTiupDeclaresNoStoreLostByAWrongDirectory(t *testing.T) {
	p := newInstalledProd(t)
	p.editMeta(func(meta string) string { return strings.Replace(meta, "/store4", "/new", 1) })
	for _, line := range []string{"check", "recover -n", "recover -n --failed-stores h3:5"} {
		p.want(1, line, "h3:5 starts on /store4")
	}
	p.want(0, "check --quick --without h3", "nothing to repair")
}

func TestTiupInstallsWhatAHostHasLost(t *testing.T) {
	p := newInstalledProd(t)
	// h2 is reinstalled. With the copy on h3, most deployed members still have data.
	must(vfs.Clone(p.far, p.far, "/pd", "/pd3"))
	p.writeScript("/d3", "pd", "/pd3")
	p.editMeta(func(meta string) string {
		return strings.Replace(meta, "\n  tidb_servers", `
  - {host: h2, data_dir: /pd2}
  - {host: h3, data_dir: /pd3, deploy_dir: /d3, advertise_peer_addr: "http://127.0.0.1:24001"}
  tidb_servers`, 1)
	})
	screen, _ := p.want(10, "check --quick", "error pd-emptied")
	var order []int
	for _, text := range []string{"Install h2:2379 ", "tiup install pd:v9.0.0-beta.2",
		"cat > /deploy/pd-2379/bin/pd-server", reloadProd, "sed -Ei",
		"restart prod -y -N h2:2379"} {
		order = append(order, strings.Index(screen, text))
	}
	if order[0] < 0 || !slices.IsSorted(order) {
		t.Errorf("the steps are at %v: %s", order, screen)
	}

	// A store that has kept its data disk gets no scale-in, which would delete that data.
	p = newInstalledProd(t)
	withPDs{t, p.far}.remove("/deploy/tikv-2")
	const install = "cat > /deploy/tikv-2/bin/tikv-server"
	screen, _ = p.want(0, "check --quick", "not all servers can start", install, reloadProd)
	if strings.Contains(screen, "cluster scale-in") {
		t.Error(screen)
	}
	p.want(1, "resume", install, "nothing was started")
	p.empty("/store1")
	p.want(10, "check --quick", "?force", install)
	if p.ran() != "" {
		t.Errorf("tiup has run: %s", p.ran())
	}
}
