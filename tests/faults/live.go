package faults

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file does to a store what TiKV does in a life.

// follower collects what a store writes while it follows the logs of its regions.
type follower struct {
	store
	opened  *scan.Store
	applied [][]change // one batch of the key-value database for each entry
	// The changes of the raft logs, in the form of raft-engine and in that of the raft RocksDB.
	raftEngine raftlog.Batch
	raftDB     []change
}

// follow gives a store the log entries that it has received in its life. It applies all but the
// last unapplied ones.
func (s store) follow(logs []*regionLog, own storeLife) {
	s.runFollower(func(f *follower) {
		for _, log := range logs {
			if _, member := log.PeerOn(f.opened.Ident.StoreID); member {
				until := min(own.downAt, cmp.Or(own.cutOff[log.ID], mvcc.MaxTS))
				f.followRegion(log, log.endAt(until), own.unapplied)
			}
		}
	})
}

// runFollower writes to a store what fn collects.
func (s store) runFollower(fn func(*follower)) {
	s.look(func(o *scan.Store) {
		f := &follower{store: s, opened: o}
		fn(f)
		if len(f.applied) > 0 {
			s.commitAll(o.DB, f.applied)
		}
		if o.RaftDB != nil && len(f.raftDB) > 0 {
			s.commit(o.RaftDB, f.raftDB...)
		} else if !f.raftEngine.Empty() {
			s.appendToRaftEngine(o, &f.raftEngine)
		}
	})
}

func (f *follower) followRegion(log *regionLog, last, unapplied uint64) {
	r, _ := f.opened.Region(log.ID)
	state, err := f.opened.RaftStateOf(log.ID)
	must(f.t, err)
	if r.Apply == nil || state == nil || last <= state.LastIndex {
		return
	}
	var received []raftstate.Entry
	for i := state.LastIndex + 1; i <= last; i++ {
		received = append(received, log.entry(i))
	}
	apply := *r.Apply
	for apply.AppliedIndex+unapplied < last {
		apply = f.apply(r, apply, log.entry(apply.AppliedIndex+1))
	}
	// The store knows of the first half of its unapplied entries that they are committed.
	hard := state.HardState
	hard.Commit = max(hard.Commit, apply.AppliedIndex, last-unapplied/2)
	next, err := state.With(hard, last)
	must(f.t, err)
	f.log(log.ID, received, next)
}

// log adds entries and a raft state to the raft log of a region.
func (f *follower) log(region uint64, entries []raftstate.Entry, state raftstate.RaftLocalState) {
	if len(entries) > 0 {
		must(f.t, f.raftEngine.Entries(region, entries))
	}
	must(f.t, f.raftEngine.PutState(region, state))
	for _, e := range entries {
		f.raftDB = append(f.raftDB,
			change{scan.CFDefault, raftstate.RaftLogKey(region, e.Index), e.Raw})
	}
	f.raftDB = append(f.raftDB, change{scan.CFDefault, raftstate.RaftStateKey(region), state.Raw})
}

// apply applies one entry, and returns the new apply state.
func (f *follower) apply(r scan.Region, before raftstate.RaftApplyState,
	e raftstate.Entry) raftstate.RaftApplyState {
	cmd, err := raftstate.Decode(e)
	must(f.t, err)
	var batch []change
	for _, q := range cmd.Requests {
		c := change{cf: q.CF, key: append([]byte{mvcc.DataPrefix}, q.Key...)}
		if q.Op == raftstate.OpPut {
			c.value = append([]byte{}, q.Value...)
		}
		batch = append(batch, c)
	}
	after, err := raftstate.ParseRaftApplyState(
		before.WithApplied(e.Index, max(e.Index, before.CommitIndex), e.Term))
	must(f.t, err)
	switch a := cmd.Admin; {
	case a == nil:
	case a.Type != raftstate.AdminCompactLog:
		batch = f.split(r, a)
	case a.CompactIndex > after.TruncatedState.Index:
		after, err = after.WithTruncated(
			raftstate.TruncatedState{Index: a.CompactIndex, Term: a.CompactTerm})
		must(f.t, err)
	}
	batch = append(batch, change{scan.CFRaft, raftstate.ApplyStateKey(r.ID), after.Raw})
	f.applied = append(f.applied, batch)
	return after
}

// split returns the records of a split, and begins the raft log of the new region.
func (f *follower) split(r scan.Region, a *raftstate.Admin) (batch []change) {
	parent, _, children := r.State.Region.After(raftstate.Normal, a)
	for _, child := range children {
		batch = append(batch, f.create(child)...)
	}
	state, err := r.State.Rewrite(raftstate.Normal, parent, false)
	must(f.t, err)
	return append(batch, change{scan.CFRaft, raftstate.RegionStateKey(r.ID), state.Raw})
}

// create returns the records of a new region, and begins its raft log.
func (f *follower) create(region raftstate.Region) []change {
	state, err := raftstate.RegionLocalState{}.Rewrite(raftstate.Normal, region, false)
	must(f.t, err)
	first := raftstate.InitialRaftState()
	raft, err := raftstate.RaftLocalState{}.With(first.HardState, first.LastIndex)
	must(f.t, err)
	apply, err := (&raft_serverpb.RaftApplyState{AppliedIndex: raftstate.InitLogIndex,
		TruncatedState: &raft_serverpb.RaftTruncatedState{Index: raftstate.InitLogIndex,
			Term: raftstate.InitLogTerm}}).Marshal()
	must(f.t, err)
	f.log(region.ID, nil, raft)
	return []change{{scan.CFRaft, raftstate.RegionStateKey(region.ID), state.Raw},
		{scan.CFRaft, raftstate.ApplyStateKey(region.ID), apply}}
}

// collect deletes the garbage of one store, and the dropped table if the store destroys it.
func (l *life) collect(s store, own storeLife) {
	s.look(func(o *scan.Store) {
		n := &node{Store: o, records: map[slot]string{}}
		must(s.t, n.loadRecords())
		garbage := l.garbage(rowsOf(n.records), own)
		for at := range n.records {
			spared := own.destroysOnlyValues && at.cf == scan.CFWrite
			if own.destroys && l.isDropped(at.key, mvcc.MaxTS) && !spared {
				garbage = append(garbage, at)
			}
		}
		var deletions []change
		for _, at := range garbage {
			if _, there := n.records[at]; there {
				deletions = append(deletions, change{cf: at.cf, key: []byte("z" + at.key)})
			}
		}
		slices.SortFunc(deletions, func(a, b change) int { return bytes.Compare(a.key, b.key) })
		if len(deletions) > 0 {
			s.commit(o.DB, deletions...)
		}
	})
}

// garbage returns the records that GC deletes in the regions of a life. These are the versions that
// a newer one hides at the safe point. A Delete goes last, when it hides nothing any more.
func (l *life) garbage(stored rows, own storeLife) (out []slot) {
	needed := map[mvcc.TS]bool{} // by the locks of other rows
	for p := range l.undecided {
		needed[p.start] = true
	}
	chance := rand.New(rand.NewPCG(own.seed, 0))
	for _, row := range keysOf(stored) {
		if !slices.ContainsFunc(l.logs,
			func(log *regionLog) bool { return slot{key: row}.in(log.Region) }) {
			continue
		}
		visible, left := stored.at(row, own.collectsUpTo), false
		for _, v := range slices.Backward(stored[row]) {
			switch {
			case v.commit > visible.commit, v == visible && (left || !v.deleted):
			case needed[v.start], own.partly && oneIn(chance, 2):
				left = true
			case own.valuesFirst && len(v.value) > longestShortValue:
				out, left = append(out, valueSlot(row, v.start)), true
			default:
				out = append(out, writeSlot(row, v.commit), valueSlot(row, v.start))
			}
		}
	}
	return out
}

// gcLife is how far TiDB keeps the safe point in the past.
const gcLife = 10 * time.Minute

// settle flushes or compacts a store at midlife.
func (l *life) settle(s store, own storeLife) {
	level := 0
	switch own.layout {
	case unflushed:
		return
	case compacted:
		level = lastLevel
	}
	now := l.midlife.Time()
	// A quick life has no time to wait for GC, but its files must look as if it had.
	collected := own.collectsUpTo.Time().Add(gcLife)
	if own.collectsUpTo != 0 && collected.After(now) {
		now = collected
	}
	s.look(func(o *scan.Store) { s.flushAt(now, o.DB, level, o.DB.Names()...) })
	if l.age.hasFences {
		s.look(func(o *scan.Store) { s.separateOldVersions(o.DB, l.end, now) })
	}
}
