package releases_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/edits"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	raftjudge "github.com/tikv-repair/tikv-repair/tests/oracle/raftengine"
	oracle "github.com/tikv-repair/tikv-repair/tests/oracle/rocksdb"
	"github.com/tikv-repair/tikv-repair/tests/resets"
)

const dataDir = "/data"

var now = time.Unix(1_800_000_000, 0)

// reset rewinds a store to its second named moment.
func reset(t testing.TB, fs vfs.FS, name string) {
	t.Helper()
	safe := mvcc.TS(1)
	o := resets.Options{SafePoint: &safe,
		Options: rewrite.Options{T: mvcc.TS(fixtures.Facts(t, name).T2)}}
	o.Now = now
	o.Force = map[string]bool{(&problem.MostRowsLost{}).Name(): true}
	res, err := resets.Run(context.Background(), memfs.New(fs), dataDir, scan.Options{}, o)
	if err != nil || res.State != commit.StateDone {
		t.Fatalf("reset %s: %+v, %v\nnext: %s", name, res, err, errs.Next(err))
	}
}

// editRegions makes a learner of one region and a tombstone of another.
func editRegions(t testing.TB, fs vfs.FS) {
	t.Helper()
	s, err := scan.Open(memfs.New(fs), dataDir, scan.Options{})
	must(t, err)
	first, second := s.Regions[0], s.Regions[1]
	must(t, s.Close())
	peers := append([]raftstate.Peer{{ID: 9001, StoreID: 9, Role: raftstate.Learner}},
		first.State.Region.Peers...)
	for _, o := range []regionedit.Options{
		{Command: regionedit.SetPeers, Args: regionedit.Args{Regions: []uint64{first.ID},
			Peers: peers}},
		{Command: regionedit.Tombstone, Args: regionedit.Args{Regions: []uint64{second.ID}}},
	} {
		o.Now, o.Threads = now, 2
		o.Force = map[string]bool{(&problem.LastReplica{}).Name(): true, "multi-store": true,
			"rows-not-compared": true}
		res, err := edits.Regions(context.Background(), memfs.New(fs), dataDir, scan.Options{}, o)
		if err != nil || res.State != commit.StateDone {
			t.Fatalf("%s: %+v, %v\nnext: %s", o.Command, res, err, errs.Next(err))
		}
	}
}

// read wants versions of RocksDB, and raft-engine, to read what this tool reads, after a full open
// that writes.
func read(t *testing.T, fs vfs.FS, what string, versions ...oracle.Version) {
	t.Helper()
	s, err := scan.Open(memfs.New(fs), dataDir, scan.Options{})
	must(t, err)
	defer s.Close()
	for dir, db := range map[string]*rocks.DB{s.Layout.KVDir: s.DB, s.Layout.RaftDir: s.RaftDB} {
		for _, v := range versions {
			if db == nil {
				continue
			}
			r, err := oracle.ReadFS(t, v, fs, dir, oracle.Options{ReadWrite: true, Opens: 2})
			must(t, err)
			got := map[string]string{}
			for cf, rows := range r.Rows {
				for _, row := range rows {
					got[cf+" "+string(row.Key)] = string(row.Value)
				}
			}
			same(t, fmt.Sprintf("%s, %s, RocksDB %s", what, dir, v), got, rowsOf(t, db))
		}
	}
	if e, ok := s.Raft.(*raftlog.Engine); ok {
		ours, err := raftjudge.Ours(e)
		must(t, err)
		theirs, err := raftjudge.DumpFS(t, fs, s.Layout.RaftDir)
		must(t, err)
		if d := raftjudge.Diff(ours, theirs); d != "" {
			t.Errorf("%s: raft-engine reads something else: %s", what, d)
		}
	}
}

// A store of an older line is rewound, its regions are edited, and all is undone. The same line and
// the next one read every state.
func TestTheSameAndTheNextLineRead(t *testing.T) {
	oracle.Available(t)
	raftjudge.Available(t)
	lines := oracle.Versions()
	for _, name := range sorted(made) {
		t.Run(name, func(t *testing.T) {
			i := slices.Index(lines, made[name].rocks)
			fs := fixtures.Mem(t, name)
			before := fixtures.Tree(t, fs, dataDir, journal.UndoRoot)
			reset(t, fs, name)
			read(t, fs, "after reset", lines[i:i+2]...)
			editRegions(t, fs)
			read(t, fs, "after the edits", lines[i:i+2]...)
			for range 3 {
				_, err := undo.Undo(memfs.New(fs), dataDir, undo.Options{})
				must(t, err)
			}
			fixtures.SameTree(t, "undo", fixtures.Tree(t, fs, dataDir, journal.UndoRoot), before)
		})
	}
}

// A repaired store still fits the oldest release that could have written it.
func TestRepairsKeepTheRelease(t *testing.T) {
	for name, number := range map[string]string{"rocksdb-6.4": "5.4.0",
		"rocksdb-6.4-raftengine": "6.1.0", "rocksdb-6.29": "6.5.0"} {
		fs := memfs.New(fixtures.Mem(t, name))
		target, err := check.NewTarget(fs, number, "", check.TargetPD{})
		must(t, err)
		for _, step := range []func(){func() {}, func() { reset(t, fs, name) },
			func() { editRegions(t, fs) }} {
			step()
			res, err := check.Check(context.Background(), fs, dataDir,
				check.CheckOptions{Quick: true, For: target})
			must(t, err)
			for _, p := range res.Problems {
				if p.Severity() > problem.Warning {
					t.Errorf("%s: %s: %s", name, p.Name(), problem.What(p))
				}
			}
		}
	}
}
