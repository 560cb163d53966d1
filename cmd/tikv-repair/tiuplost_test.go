package main

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func (p prod) empty(dirs ...string) {
	for _, dir := range dirs {
		err := errors.Join(p.far.RemoveAll(dir), p.far.MkdirAll(dir+"/lost+found", 0o700))
		if err != nil {
			p.t.Fatal(err)
		}
	}
}

func TestTiupIsToldOfLostHostsOnce(t *testing.T) {
	fixtures.Long(t)
	p := newProd(t, "")
	p.want(0, "recover --quick --failed-stores 1,5,9 --force=living-store")
	spares := func(status int, line string, texts ...string) string {
		t.Helper()
		out, tried := p.want(status, line, append(texts, "left out: h2, h3 (lost at recover-")...)
		asksAgain := slices.Contains([]string{"check", "status", "resume"}, strings.Fields(line)[0])
		if slices.Equal(tried, []string{"h1"}) == asksAgain || strings.Contains(out, "--without") {
			t.Errorf("%s has tried %s:\n%s", line, tried, out)
		}
		return out
	}
	spares(0, "clean")
	spares(0, "recover --quick", "Nothing to do")
	spares(0, "check --quick")
	out := spares(0, "history --since 2020-01-01T00:00:00Z --until 2030-01-01T00:00:00Z")
	if strings.Count(out, "--tiup") != 1 {
		t.Errorf("the next step is not one diff with one --tiup:\n%s", out)
	}
	p.want(0, "tombstone --regions 6 h1:2")
	spares(0, "status")
	spares(0, "resume -n", "start prod -y -N h1:1,h1:2 ")

	// Another control host learns them from the stores.
	if err := p.control.RemoveAll("/cache"); err != nil {
		t.Fatal(err)
	}
	p.want(0, "status", "left out: h2, h3 (lost at recover-")
	spares(0, "status")
}

// resume reads the newest plan, so that must have the stores that PD has yet to learn of.
func TestTiupKeepsLostStoresInALaterRepair(t *testing.T) {
	p := newProd(t, "")
	first, _ := p.want(0, recoverProd+" --to-ts consistent")
	to, _, _ := strings.Cut(strings.SplitN(first, "match the plan at ", 2)[1], " ")
	p.want(0, "clean")
	p.want(0, fmt.Sprint("reset --yes --to-ts ", must(strconv.Atoi(to))-1000<<18), "Done")
	p.want(0, "resume -n", "lost at reset-", "Tell PD which stores are lost: 1 (")
}

func TestTiupAfterUndoAndDiscard(t *testing.T) {
	fixtures.Long(t)
	p := newProd(t, "")
	const recover = recoverProd
	p.want(0, recover)
	p.want(0, "undo")
	p.want(0, "status", "It is undone, so they do not count as lost")
	p.want(8, "recover -n", "is undone, so no node counts as lost", "add: --failed-stores h3:5")
	p.want(0, "discard")
	p.want(8, "check --quick", "missing: store", "(h3:5)")

	p.want(0, recover)
	p.want(0, "discard")
	p.empty("/store2", "/store3")
	p.want(0, "status", "left out: h2, h3 (lost at recover-")
}

func TestTiupDuringAScaleOutAndAScaleIn(t *testing.T) {
	p := newProd(t, "")
	const added = `
  - {host: h1, port: 6, data_dir: /new}`
	p.ofTiup("meta.yaml", added+`
  pump_servers: [{host: h1}, {host: h1, port: 8251, offline: true}]
  router_servers: [{host: h1}]
  resource_manager_servers: [{host: h1, port: 3380}]`)
	p.ofTiup(".scale-out.yaml", "tikv_servers:"+added)
	const lock, recover = prodDir + ".scale-out.yaml", recoverProd
	const unlock = "mv " + lock + " " + lock + ".aside"
	p.program("systemctl", `echo ActiveState=active`)
	p.want(11, recover+" --yes", "pd-2379 router-3379 resource-manager-3380 tikv-1 tikv-2 tidb")
	p.want(11, "mend h1:1", unlock+" tiup cluster stop")
	p.program("systemctl", "")
	out, _ := p.want(0, recover, "left out: h1:6 (a scale-out has not started them yet)")
	if strings.Contains(out, "Start PD as usual") {
		t.Errorf("resume starts PD:\n%s", out)
	}
	p.want(0, "clean")
	p.want(1, "resume", "while a scale-out is unfinished", unlock)
	if err := fsys.RenameSync(memfs.New(p.control), lock, lock+".aside"); err != nil {
		t.Fatal(err)
	}
	p.want(0, "resume -n", "stop prod -y -N h1:4000,h1:8250,h1:8251 ",
		"start prod -y -N h1:2379,h1:3379,h1:3380 tiup cluster start prod -y -N h1:1,h1:2 "+
			"tiup cluster restart prod -y -N h1:4000,h1:8250 ")
}

// tiup has forgotten three of five stores, as after "scale-in --force". So no node is missing.
func TestTiupCheckFailsWithoutAQuorum(t *testing.T) {
	p := newProd(t, "")
	p.down = nil
	const result = "some regions have no quorum"
	p.want(0, "check --quick --without h2,h3", result)
	p.editMeta(func(meta string) string { return meta[:strings.Index(meta, "  - {host: h2")] })
	p.want(1, "check --quick", result, "--failed-stores")
}

func TestTiupNamesTheStoreWithoutRaftLogs(t *testing.T) {
	p := newProd(t, "")
	p.down = []string{"h2", "h3"}
	if err := p.far.RemoveAll("/store1/raft-engine"); err != nil {
		t.Fatal(err)
	}
	p.want(8, "check --quick", "missing: the raft logs of tidb@h1:/store1", "--raft-lost")
}

// editMeta changes tiup's description of the cluster.
func (p prod) editMeta(edit func(string) string) {
	fs := memfs.New(p.control)
	meta := edit(string(must(fsys.ReadFile(fs, prodDir+"meta.yaml", fsys.LargeFile))))
	if err := fs.Remove(prodDir + "meta.yaml"); err != nil {
		p.t.Fatal(err)
	}
	p.ofTiup("meta.yaml", meta)
}

// A store has got a new address in tiup, and the operator names the one that PD knows.
func TestTiupFindsALivingStoreByItsOldAddress(t *testing.T) {
	p := newProd(t, "")
	p.editMeta(func(meta string) string { return strings.Replace(meta, ":24030", ":1", 1) })
	p.want(1, "recover --failed-stores 127.0.0.1:24030,h3 --without h2:3", "living-store: h2:3")
}
