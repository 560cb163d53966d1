package faults

import (
	"bytes"
	"errors"
	"maps"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/salvage"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// The states of this file have more than one fault, or need a certain place.

// The last entry of region 47 on store 8 is committed and does not decode. The plan rebuilds the
// region for a transaction. It must not take the damage for a contradiction, and keep store 7,
// which lags by 95 entries.
func TestBadEntryInRebuiltRegion(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "multi4-dr-learner", "as-written")
	s := store{t, c.mem, "/store2"}
	s.look(func(o *scan.Store) {
		log := s.entries(o, 47)
		last := log[len(log)-1]
		last.Raw[bytes.Index(last.Raw, last.Data)] |= 7
		state, err := o.RaftStateOf(47)
		must(t, err)
		committed, err := state.WithCommit(last.Index)
		must(t, err)
		s.commit(o.RaftDB, change{scan.CFDefault, raftstate.RaftLogKey(47, last.Index), last.Raw},
			change{scan.CFDefault, raftstate.RaftStateKey(47), committed.Raw})
	})
	must(t, c.repairs(c.mem, operator{dirs: c.dirs}))
}

// Each disk has lost its last 30 syncs, and the only sign is a merge that store 5 cannot finish.
// Entry 71 of region 500 was acknowledged, and only the log of store 4 still has it.
func TestAcknowledgedInOneLog(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "v857-power3", "as-written")
	var acknowledged raftstate.Request
	ends := []struct{ raft, wal int }{{777287, 33720}, {785575, 37834}, {769201, 20275}}
	for i, end := range ends {
		s := store{t, c.mem, c.dirs[i]}
		raft, wal := s.dir+"/raft-engine/0000000000000001.raftlog", s.dir+"/db/000031.log"
		b := s.read(raft)
		clear(b[end.raft:])
		s.write(raft, b)
		s.write(wal, s.read(wal)[:end.wal])
		s.look(func(o *scan.Store) {
			if log := s.entries(o, 500); log[len(log)-1].Index == 71 {
				acknowledged, _ = firstPut(log[len(log)-1])
			}
		})
	}
	at := slot{acknowledged.CF, string(acknowledged.Key)}
	if acknowledged.Value == nil {
		t.Fatal("no log has the entry")
	}
	_, err := c.recover(c.mem, operator{dirs: c.dirs})
	must(t, err)
	w, err := start(fixtures.Disk(c.mem), c.dirs)
	must(t, err)
	got, err := w.served()
	must(t, err)
	if got[at] != string(acknowledged.Value) {
		t.Errorf("the worst leader serves %X for %v", got[at], at)
	}
}

// All logs have lost entry 37 of region 548, a commit, and only store 4 has applied it. That looks
// like a wrong applied index, but the replica has a version that the others lack: it must win.
func TestAppliedEntryInNoLog(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "v857-power3", "as-written")
	var applied raftstate.Request
	for _, dir := range c.dirs {
		s := store{t, c.mem, dir}
		s.look(func(o *scan.Store) { applied, _ = firstPut(s.cutLog(o, 548, 37)) })
	}
	_, err := c.recover(c.mem, operator{dirs: c.dirs})
	must(t, err)
	w, err := start(fixtures.Disk(c.mem), c.dirs)
	must(t, err)
	got, err := w.served()
	at := slot{applied.CF, string(applied.Key)}
	must(t, err)
	if applied.Value == nil || got[at] != string(applied.Value) {
		t.Errorf("the worst leader serves %X for %v", got[at], at)
	}
}

// cutLog takes the entries from an index on out of a raft log, and returns the first of them.
func (s store) cutLog(o *scan.Store, region, index uint64) raftstate.Entry {
	log := s.entries(o, region)
	state, err := o.RaftStateOf(region)
	must(s.t, err)
	hard := state.HardState
	hard.Commit = min(hard.Commit, index-1)
	shorter, err := state.With(hard, index-1)
	must(s.t, err)
	s.replaceLog(o, region, shorter.Raw, log[:index-log[0].Index])
	return log[index-log[0].Index]
}

// A value is wrong in an entry that no replica has applied. Three logs have a majority; two have
// none.
func TestDisputedEntry(t *testing.T) {
	t.Parallel()
	const region, index = 304, 76
	c := newCluster(t, "v857-power3", "as-written")
	v := victim{store: store{t, c.mem, "/store1"}}
	v.look(func(o *scan.Store) {
		log := v.entries(o, region)
		e := &log[index-log[0].Index]
		e.Raw = wrongEntries["wrong-value"](v, e.Raw)
		state, _, err := o.Raft.RaftState(region)
		must(t, err)
		v.replaceLog(o, region, state, log)
	})
	must(t, c.repairs(c.copy(t), operator{dirs: c.dirs}))

	s := store{t, c.mem, "/store2"}
	s.look(func(o *scan.Store) { s.cutLog(o, region, index) })
	if err := c.repairs(c.mem, operator{dirs: c.dirs}); !errors.As(err, new(*refusal)) ||
		!strings.Contains(err.Error(), "their log entry 76 is not the same") {
		t.Errorf("no refusal for the entry: %v", err)
	}
}

// The MANIFEST has lost the records of its last flush, or some of them. The write-ahead log of that
// time is deleted, so only the SSTs that it does not name have these rows.
func TestManifestLacksLastFlush(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "multi3-ingest", "all-flushed")
	read := func(s store) map[slot]string {
		o, err := scan.Open(s.fs(), s.dir, scan.Options{Manifest: rocks.ManifestMended})
		must(t, err)
		defer o.Close()
		n := &node{Store: o, records: map[slot]string{}}
		must(t, n.loadRecords())
		return n.records
	}
	const recordsOfFlush = 6 // one for each column family, and two about the logs
	for _, writesLater := range []bool{false, true} {
		for lost := 1; lost <= recordsOfFlush; lost++ {
			s := store{t, c.copy(t), c.dirs[0]}
			var path string
			s.look(func(o *scan.Store) {
				path = o.DB.State.Path
				if writesLater {
					s.commit(o.DB, change{scan.CFDefault, []byte("zlater"), []byte("v")})
				}
			})
			want, edits := read(s), s.records(path)
			s.writeRecords(path, edits[:len(edits)-lost])
			if got := read(s); !maps.Equal(got, want) {
				t.Errorf("without %d records, and later writes %t: %d records, want %d", lost,
					writesLater, len(got), len(want))
			}
		}
	}
}

// Store 1 has only tombstones, so no region misses its raft log. TiKV still does not start.
func TestOnlyRewriteQueueIsLeft(t *testing.T) {
	t.Parallel()
	fixtures.Long(t)
	c := newCluster(t, "multi5-lost3", "as-written")
	must(t, c.mem.Remove("/store2/raft-engine/0000000000000001.raftlog"))
	must(t, c.repairs(c.mem, operator{dirs: c.dirs, raftLost: true}))
}

// Store 1 has yet to apply entry 10 of region 572, a commit, and its apply state is bad. The guess
// is that it has applied its whole log, so the commit must come from there.
func TestGuessSkipsNoCommit(t *testing.T) {
	t.Parallel()
	s := store{t, newCluster(t, "v857-power3", "as-written").mem, "/store0"}
	var committed raftstate.Request
	s.look(func(o *scan.Store) {
		for _, e := range s.entries(o, 572) {
			if e.Index == 10 {
				committed, _ = firstPut(e)
			}
		}
		s.commit(o.DB, change{scan.CFRaft, raftstate.ApplyStateKey(572), []byte{0xFF}})
	})
	o, err := commit.OpenDamaged(scan.Options{}, func(so scan.Options) (*scan.Store, error) {
		return scan.Open(s.fs(), s.dir, so)
	})
	must(t, err)
	defer o.Close()
	_, err = salvage.All(o, 1, nil)
	must(t, err)
	n := &node{Store: o, records: map[slot]string{}}
	must(t, n.loadRecords())
	if got := n.records[slot{scan.CFWrite, string(committed.Key)}]; got != string(committed.Value) {
		t.Errorf("the write record is %X, want %X", got, committed.Value)
	}
	row, _, _ := mvcc.SplitLogKey(committed.Key)
	if lock, there := n.records[slot{scan.CFLock, string(row)}]; there {
		t.Errorf("the lock %X is left beside it", lock)
	}
}

// All apply states of a store are lost, so the repair repeats its logs. Entry 485 of region 8 puts
// two values, and entry 486 rolls them back: they must stay deleted.
func TestLostApplyStateBringsNoDeletedRecordBack(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "single-titan", "rows-flushed")
	s := store{t, c.mem, "/store0"}
	const regionRecords = "/store0/db/000072.sst"
	s.write(regionRecords, s.read(regionRecords)[:48])
	must(t, c.repairs(c.mem, operator{dirs: c.dirs}))
}
