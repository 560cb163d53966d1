package collect

import (
	"errors"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// This file adds the raft logs of a store to its report.
//
// The report does not list each log entry. Consecutive entries of the same kind, term and epoch
// form one report.LogGroup, such as "entries 41 to 48 are writes of term 6". An admin command, a
// conf change, and an entry that the tool cannot apply each get a group of their own.

// summarizeLog describes the log entries in (truncated, last] as groups of similar entries, in
// p.Log. An unreadable entry counts as missing. first is the first index that the raft store has.
//
// Several regions are read in parallel. So then.Do queues the changes of the collector, and they
// run one after the other.
func (c *collector) summarizeLog(p *report.PeerReport, r scan.Region, first uint64,
	then fsys.Then) error {
	g := grouper{collector: c, region: r, peer: p, then: then, txns: &c.logged,
		next: p.Truncated.Index + 1}
	g.skipCached()
	from, onUnreadable := max(g.next, first), c.store.MetThen(then)
	err := raftlog.Readable(c.store.Raft, r.ID, from, p.Last+1, onUnreadable, g.addNext)
	g.addMissing(p.Last + 1)
	p.Log, p.Sums = g.out, report.EntrySums(g.sums)
	// If the replica may lag, keep the timestamps of its entries for the report.
	then.Do(func() { c.watch(p, g.activity) })
	return err
}

// grouper combines similar log entries that follow each other.
type grouper struct {
	collector *collector
	region    scan.Region
	peer      *report.PeerReport
	// then runs the changes of the collector in order, because regions are read in parallel.
	then fsys.Then
	next uint64 // index of the next entry
	// out has the groups so far. add extends the last group, or appends one.
	out []report.LogGroup
	// sums has the checksums of the unapplied entries, by which the planner compares the logs.
	sums []byte

	// activity has the timestamps of the entries so far, from addTimestamps.
	activity activity
	// txns gets the transactions, through then. It is a recoverypoint.Logged, or a Trace for one.
	txns interface {
		Prewrite(*raftstate.Region, mvcc.Lock)
		Commit(region uint64, key []byte, start, commit mvcc.TS, applied bool)
	}
}

// addNext adds the next readable entry, and the missing ones in front of it.
func (g *grouper) addNext(e raftstate.Entry) error {
	g.addMissing(e.Index)
	if err := g.addEntry(e); err != nil {
		return err
	}
	if e.Index > g.peer.Applied {
		g.sums = append(g.sums, report.EntrySums("").With(e.Data)...)
	}
	g.next = e.Index + 1
	return nil
}

// addMissing adds the missing entries in front of index.
func (g *grouper) addMissing(index uint64) {
	for g.next < index {
		// A group never crosses applied or commit.
		last := index - 1
		for _, b := range []uint64{g.peer.Applied, g.peer.Commit} {
			if g.next <= b && b < last {
				last = b
			}
		}
		g.out = append(g.out, report.LogGroup{First: g.next, Last: last, Kind: report.GroupMissing})
		g.next = last + 1
		g.sums = nil // the checksums cover only the entries after the last hole
	}
}

// runLimit returns the maximum number of entries in a group at index. Groups are short near the
// applied index, because the replicas differ there.
func (g *grouper) runLimit(index uint64) uint64 {
	d := max(index, g.peer.Applied) - min(index, g.peer.Applied)
	return max(8, d/4)
}

// addEntry adds one log entry to the groups.
func (g *grouper) addEntry(e raftstate.Entry) error {
	one := report.LogGroup{First: e.Index, Last: e.Index, Term: e.Term}
	cmd, err := raftstate.Decode(e)
	if err != nil {
		one.Kind, one.StopsTiKV = report.GroupOpaque, true
		one.Unknown = errors.Is(err, raftstate.ErrUnknownType)
		one.Blocked = "it does not decode: " + err.Error()
		g.out = append(g.out, one)
		return nil
	}
	one.Epoch, _ = cmd.Epoch()
	g.addTimestamps(e.Index, &cmd)
	switch {
	case cmd.Kind == raftstate.CommandConfChange:
		one.Kind = report.GroupConfChange
		if cmd.HasHeader {
			one.Admin = cmd.Admin
		}
	case cmd.Kind == raftstate.CommandAdmin:
		one.Kind, one.Admin = report.GroupAdmin, cmd.Admin
	case cmd.Kind == raftstate.CommandEmpty, cmd.Kind == raftstate.CommandWrite &&
		len(cmd.Requests) == 0:
		one.Kind = report.GroupEmpty
	case cmd.Kind == raftstate.CommandWrite:
		var f raftstate.Facts
		f.Add(&cmd)
		one.Kind, one.Write = report.GroupWrite, new(f.Writes)
	default:
		one.Kind = report.GroupOpaque
	}
	// Blocked says why the tool cannot apply the entry itself.
	one.Blocked = cmd.WhyNotUnderstood()
	one.Unknown = one.Blocked != ""
	if one.Blocked == "" && one.Kind == report.GroupWrite {
		one.Blocked, one.StopsTiKV, err = replay.Blocked(g.collector.store, g.region, cmd,
			e.Index <= g.peer.Applied)
		if err != nil {
			return err
		}
	}
	if one.Blocked != "" && e.Index > g.peer.Applied {
		g.activity.bound = mvcc.MaxTS // it may write anything
	}
	// The planner must also know the locks that unapplied entries would write.
	if c, index := g.collector, e.Index; index > g.peer.Applied {
		for _, q := range cmd.Requests {
			if q.Op == raftstate.OpPut && q.CF == scan.CFLock {
				g.then.Do(func() { c.addUnappliedLock(g.region.ID, index, q) })
			}
		}
	}
	g.add(one)
	return nil
}

// add adds the group of one entry to the last group if both are alike. Otherwise, it appends the
// group.
func (g *grouper) add(one report.LogGroup) {
	single := one.Kind == report.GroupAdmin || one.Kind == report.GroupConfChange ||
		one.Blocked != ""
	if n := len(g.out); n > 0 && !single {
		last := &g.out[n-1]
		// A group ends at the applied index and at the commit index, so that all its entries are on
		// the same side of each.
		atBorder := last.Last == g.peer.Applied || last.Last == g.peer.Commit
		alike := last.Kind == one.Kind && last.Term == one.Term && last.Epoch == one.Epoch
		hasRoom := last.Blocked == "" && last.Entries() < g.runLimit(one.First)
		if alike && hasRoom && !atBorder {
			last.Last = one.Last
			if one.Write != nil {
				last.Write.Add(*one.Write)
			}
			return
		}
	}
	g.out = append(g.out, one)
}
