package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// unverified accepts the deletion of a replica in a plain directory.
const unverified = "--force=rows-not-compared"

// newProdOfThree returns a fixture as a cluster of tiup. The node h0:1 has /store0, and so on.
func newProdOfThree(t *testing.T, fixture string) prod {
	p := prod{newTwoSides(t, fixture), t, t.TempDir(), nil, nil, false}
	t.Setenv("TIUP_HOME", "/tiup")
	t.Setenv("PATH", p.bin)
	meta := "topology:\n  pd_servers: [{host: h0, data_dir: /pd}]\n  tikv_servers:\n"
	for i := range 3 {
		meta += fmt.Sprintf("  - {host: h%d, port: %d, data_dir: /store%[1]d}\n", i, i+1)
	}
	p.ofTiup("meta.yaml", meta)
	return p
}

// runOthers lets systemd say that all stores but h0:1 run.
func (p prod) runOthers() {
	p.program("systemctl",
		`case $3 in tikv-[23].service) echo ActiveState=active; echo SubState=running; esac`)
}

func (p prod) put(dir string, records ...report.Record) {
	if err := many.Put(memfs.New(p.far), dir, records...); err != nil {
		p.t.Fatal(err)
	}
}

// After a power failure, all three stores have lost the end of their raft logs.
func TestAdviceForEachNodeDeletesNoRow(t *testing.T) {
	p := newProdOfThree(t, "v857-power3-commitindex")
	plain := withPDs{t, p.far}
	before := fixtures.Tree(t, p.far, "/", "LOCK")
	for i := range 3 {
		node, dir := fmt.Sprintf("h%d:%d", i, i+1), fmt.Sprint("/store", i)
		out, _ := p.want(1, "check "+node, "TiKV does not run on", "tikv-repair check --tiup prod")
		if strings.Contains(out, "tombstone --") {
			t.Errorf("check offers to delete a replica:\n%s", out)
		}
		p.want(1, "tombstone --regions 60,304 "+node, "error rows-not-compared")
		screen := plain.run(1, "check "+dir, "the command will refuse: rows-not-compared")
		plain.run(1, lastCommand(t, string(screen))+" --yes", "error rows-not-compared")
	}
	fixtures.SameTree(t, "the stores", fixtures.Tree(t, p.far, "/", "LOCK"), before)
	plain.run(0, "tombstone --yes --regions 60 /store0 "+unverified, "rows-not-compared, accepted",
		"!loss: none")
}

func TestTombstoneKeepsTheLastReplica(t *testing.T) {
	p := newProdOfThree(t, "v857-power3")
	const line = "tombstone --regions 580 "
	p.down = []string{"h1", "h2"}
	p.want(1, line+"h0:1", "cannot compare rows with tidb@h1:/store1", "error rows-not-compared")
	p.down = []string{"h1"}
	p.want(0, line+"h0:1")
	p.want(1, line+"h2:3", "error rows-not-compared", "They should be on store 4,")
	p.down = nil
	p.write("/store2/panic_mark_file", "")
	p.want(1, line+"h1:2", "panic_mark_file keeps TiKV from starting", "error rows-not-compared")
	if err := p.far.Remove("/store2/panic_mark_file"); err != nil {
		t.Fatal(err)
	}
	p.want(1, line+"h1:2 --without h2", "error rows-not-compared")
	p.want(0, line+"h1:2")
	p.want(1, line+"h2:3", "error rows-deleted", "(table 83")
	p.want(0, line+"h2:3 --force=rows-deleted")
}

// ownRow returns a version in region 580 of v857-power3.
func ownRow(p prod) report.Record {
	s := must(scan.Open(memfs.New(p.far), "/store0", scan.Options{}))
	defer s.Close()
	r, _ := s.Region(580)
	start := append([]byte{mvcc.DataPrefix}, r.State.Region.StartKey...)
	key := append(must(mvcc.UserKey(start)), 1)
	const ts = mvcc.TS(471206272322240000)
	w := mvcc.Write{Type: mvcc.WritePut, StartTS: ts - 1, HasShortValue: true, ShortValue: key}
	return report.Record{CF: scan.CFWrite, Key: mvcc.DataKey(key, ts), Value: w.Append(nil)}
}

func TestCommandsKeepARowThatOneReplicaHas(t *testing.T) {
	p := newProdOfThree(t, "v857-power3")
	p.put("/store0", ownRow(p))
	p.want(1, "tombstone --regions 580 h0:1", "error rows-deleted", "missing 1 row")
	const onlyPeer = "set-peers -n --force=multi-store --regions 580 --peer "
	p.want(1, onlyPeer+"9000@4 h1:2", "error rows-deleted, store 1", "missing 1 row")
	p.want(0, onlyPeer+"9000@1 h0:1")
	p.put("/store0", report.Record{CF: scan.CFRaft, Key: raftstate.ApplyStateKey(580),
		Value: []byte{0xFF}})
	p.want(1, "mend --other-replicas=whole h0:1", "error rows-deleted", "missing 1 row")
}

func TestMendOfANodeNeedsNoMoreFlags(t *testing.T) {
	p := newProdOfThree(t, "v857-power3")
	withPDs{t, p.far}.flip("/store0/db/000028.log", 60000)
	p.want(1, "check h0:1", "TiKV does not run on h1:2, h2:3")
	p.runOthers()
	out, _ := p.want(1, "check h0:1", "tikv-repair mend --tiup prod --other-replicas=whole")
	if strings.Contains(out, "will refuse") {
		t.Error(out)
	}
	p.want(0, "mend --other-replicas=whole h0:1", "delete this replica", "Done and verified")
}

// A peer without a record and without a tombstone would start empty, and vote.
func TestMendLeavesNoEmptyVoter(t *testing.T) {
	p := newProdOfThree(t, "v857-power3")
	fs := memfs.New(p.far)
	if err := many.Delete(fs, "/store0",
		report.Record{CF: scan.CFRaft, Key: raftstate.RegionStateKey(580)}); err != nil {
		t.Fatal(err)
	}
	p.want(0, "mend --other-replicas=whole --without pd h0:1", "remove-peer")
	s := must(scan.Open(fs, "/store0", scan.Options{}))
	defer s.Close()
	r, _ := s.Region(580)
	if _, isListed := r.State.Region.PeerOn(1); r.State.State != raftstate.Tombstone || !isListed {
		t.Errorf("the record of the region is %+v", r.State)
	}
}
