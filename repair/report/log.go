package report

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// This file adds the raft logs and the locks of a store to its report.
//
// The report does not list each log entry. Consecutive entries of the same kind, term and epoch
// form one plan.LogGroup, such as "entries 41 to 48 are writes of term 6". An admin command, a conf
// change, and an entry that the tool cannot apply each get a group of their own.
//
// The locks come from the lock column family, and from the unapplied entries that would write one.

// summarizeLog describes the log entries in (truncated, last] as groups of similar entries, in
// p.Log. An unreadable entry counts as missing. first is the first index that the raft store has.
//
// Several regions are read in parallel. So then.Do queues the changes of the collector, and they
// run one after the other.
func (c *collector) summarizeLog(p *plan.PeerReport, r scan.Region, first uint64,
	then base.Then) error {
	g := grouper{collector: c, region: r, peer: p, then: then, next: p.Truncated.Index + 1}
	from, onUnreadable := max(g.next, first), c.store.MetThen(then)
	err := raftlog.Readable(c.store.Raft, r.ID, from, p.Last+1, onUnreadable,
		func(e raftstate.Entry) error {
			g.addMissing(e.Index)
			if err := g.addEntry(e); err != nil {
				return err
			}
			if e.Index > p.Applied {
				g.sums = append(g.sums, plan.EntrySums("").With(e.Data)...)
			}
			g.next = e.Index + 1
			return nil
		})
	g.addMissing(p.Last + 1)
	p.Log, p.Sums = g.out, plan.EntrySums(g.sums)
	// If the replica may lag, keep the timestamps of its entries for the report.
	then.Do(func() { c.watch(p, g.activity) })
	return err
}

// grouper combines similar log entries that follow each other.
type grouper struct {
	collector *collector
	region    scan.Region
	peer      *plan.PeerReport
	// then runs the changes of the collector in order, because regions are read in parallel.
	then base.Then
	next uint64 // index of the next entry
	// out has the groups so far. add extends the last group, or appends one.
	out []plan.LogGroup
	// sums has the checksums of the unapplied entries, by which the planner compares the logs.
	sums []byte

	// activity has the timestamps of the entries so far, from addTimestamps.
	activity activity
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
		g.out = append(g.out, plan.LogGroup{First: g.next, Last: last, Kind: plan.GroupMissing})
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
	one := plan.LogGroup{First: e.Index, Last: e.Index, Term: e.Term}
	cmd, err := raftstate.Decode(e)
	if err != nil {
		one.Kind, one.StopsTiKV = plan.GroupOpaque, true
		one.Blocked = "it does not decode: " + err.Error()
		g.out = append(g.out, one)
		return nil
	}
	one.Epoch, _ = cmd.Epoch()
	g.addTimestamps(e.Index, &cmd)
	switch {
	case cmd.Kind == raftstate.CommandConfChange:
		one.Kind = plan.GroupConfChange
		if cmd.HasHeader {
			one.Admin = cmd.Admin
		}
	case cmd.Kind == raftstate.CommandAdmin:
		one.Kind, one.Admin = plan.GroupAdmin, cmd.Admin
	case cmd.Kind == raftstate.CommandEmpty, cmd.Kind == raftstate.CommandWrite &&
		len(cmd.Requests) == 0:
		one.Kind = plan.GroupEmpty
	case cmd.Kind == raftstate.CommandWrite:
		var f raftstate.Facts
		f.Add(&cmd)
		one.Kind, one.Write = plan.GroupWrite, new(f.Writes)
	default:
		one.Kind, one.Blocked = plan.GroupOpaque, "its effect is not known"
	}
	// Blocked says why the tool cannot apply the entry itself.
	if cmd.Unknown {
		one.Blocked = "it holds fields that this version does not know"
	}
	if one.Blocked == "" && one.Kind == plan.GroupWrite {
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
func (g *grouper) add(one plan.LogGroup) {
	single := one.Kind == plan.GroupAdmin || one.Kind == plan.GroupConfChange || one.Blocked != ""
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

// noEntry is the log index of a lock that is in the data.
const noEntry = 0

// reportLock returns a lock in the form of a report. index is that of the unapplied entry that
// would write the lock; noEntry if the lock is in the data.
func reportLock(store, region, index uint64, user []byte, l mvcc.Lock) plan.LockReport {
	out := plan.LockReport{
		StoreID: store, RegionID: region, Key: user, Index: index, Type: string(rune(l.Type)),
		Primary: l.Primary,
		StartTS: l.StartTS, ForUpdateTS: l.ForUpdateTS, MinCommitTS: l.MinCommitTS,
		AsyncCommit: l.AsyncCommit, ShortValue: l.HasShortValue,
	}
	for _, k := range l.Secondaries {
		out.Secondaries = append(out.Secondaries, k)
	}
	return out
}

// regionTxn names the locks of one transaction in one region.
type regionTxn struct {
	region uint64
	start  mvcc.TS
}

// selectLock decides whether the report gets a line for a lock. Pessimistic locks get none. With T,
// it takes the locks that began at or before T. Without T, it takes primary locks, those of async
// commit, and the first lock of each transaction in a region. So a transaction with millions of
// locks needs few lines.
func (c *collector) selectLock(region uint64, user []byte, l mvcc.Lock) bool {
	switch {
	case l.Pessimistic() || c.options.NoLocks:
		return false
	case c.options.ToTS != 0:
		return l.StartTS <= c.options.ToTS
	}
	at := regionTxn{region, l.StartTS}
	first := !c.reportedTxns[at]
	c.reportedTxns[at] = true
	return first || l.AsyncCommit || bytes.Equal(l.Primary, user)
}

// addUnappliedLock collects the locks that a put of an unapplied entry would write.
func (c *collector) addUnappliedLock(region, index uint64, q raftstate.Request) {
	// Skip a put whose key or value does not decode. A shared lock gets no line, either.
	user, _, err := mvcc.DecodeBytes(q.Key)
	if err != nil {
		return // WriteSum.Unstamped counts the request
	}
	locks, shared, err := mvcc.ParseLocks(q.Value)
	if err != nil {
		return
	}
	for _, l := range locks {
		if !shared && c.selectLock(region, user, l) {
			c.unappliedLocks = append(c.unappliedLocks,
				reportLock(c.store.Ident.StoreID, region, index,
					slices.Clone(user), l))
		}
	}
}

// writeLocks writes the lines of the locks: first those in the lock column family, then those in
// unapplied entries.
func (c *collector) writeLocks() error {
	err := c.store.EachLock(func(l scan.LockAt) error {
		key := mvcc.LockKey(l.User)
		region := c.finder.ID(key)
		for _, one := range l.Locks {
			// Each lock shows when the replica was written, even if it gets no line. key[1:] is the
			// key without the prefix 'z'.
			if a := c.activityOf(region); a != nil {
				a.addWrite(raiseMark, key[1:], one.StartTS, one.ForUpdateTS)
			}
			if l.Shared || !c.selectLock(region, l.User, one) {
				continue
			}
			line := reportLock(c.head.StoreID, region, noEntry, l.User, one)
			if err := c.writeLock(line); err != nil {
				return err
			}
		}
		return nil
	})
	if c.options.ToTS == 0 { // only a rewind needs all locks
		err = base.IgnoreUnreadable(err)
	}
	if err != nil {
		return err
	}
	for _, l := range c.unappliedLocks {
		if err := c.writeLock(l); err != nil {
			return err
		}
	}
	return nil
}

func (c *collector) writeLock(l plan.LockReport) error {
	c.end.Locks++
	return c.writeLine(&l)
}
