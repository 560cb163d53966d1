package report

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file answers questions about the raft log of a peer from its report. A report has no single
// entries. It has groups (LogGroup): one admin entry, or a run of similar entries with one term.
// A group is Blocked if this tool cannot apply its entry offline; the field has the reason. A
// GroupMissing stands for entries that cannot be read.

// LogEnd returns the last index that the peer has in its log or in its data, with its term. The
// data can be ahead of the log: TiKV may apply entries before it persists them.
func (p *PeerReport) LogEnd() (index, term uint64) {
	if p.Applied > p.Last {
		return p.Applied, p.AppliedTerm
	}
	return p.Last, p.LastTerm
}

// GroupAt returns the group that contains index.
func (p *PeerRecords) GroupAt(index uint64) (LogGroup, bool) {
	if above := p.EntriesAbove(index - 1); len(above) > 0 && above[0].First <= index {
		return above[0], true
	}
	return LogGroup{}, false
}

// TermAt returns the term of the entry at index; false if the report does not tell it.
func (p *PeerReport) TermAt(index uint64) (uint64, bool) {
	if g, ok := p.GroupAt(index); ok && g.Kind != GroupMissing {
		return g.Term, true
	}
	switch {
	case index == p.Truncated.Index:
		return p.Truncated.Term, true
	case index == raftstate.InitLogIndex:
		return raftstate.InitLogTerm, true
	case index == p.Applied && p.AppliedTerm != 0:
		return p.AppliedTerm, true
	case index == p.Last && p.LastTerm != 0:
		return p.LastTerm, true
	}
	return 0, false
}

// EntriesAbove returns the groups with an entry above index.
func (p *PeerRecords) EntriesAbove(index uint64) []LogGroup {
	i := len(p.Log) // logs have few groups, and nearly all callers need the last ones
	for i > 0 && p.Log[i-1].Last > index {
		i--
	}
	return p.Log[i:]
}

// CommittedEnd returns the last entry that a peer has applied, or has in its log and knows to be
// committed.
func (p *PeerReport) CommittedEnd() (index, term uint64) {
	index = max(p.Applied, min(p.Commit, p.Last))
	if p.HasSnapshot() {
		index = max(index, p.Snapshot.Index)
	}
	term, _ = p.TermAt(index)
	return index, term
}

// Live tells whether a peer has a range. A peer that TiKV has just created for a raft message has
// none.
func (p *PeerReport) Live() bool { return p.Region.Initialized() }

// HasSnapshot tells whether a peer has a complete snapshot that TiKV has not applied yet.
func (p *PeerReport) HasSnapshot() bool {
	return p.State == raftstate.Applying && p.Snapshot != nil && p.Snapshot.Complete
}

// Stops returns why TiKV would not start with this peer, or would stop when it applies the peer's
// log. It returns "" if neither happens.
func (p *PeerReport) Stops() string {
	for _, g := range p.EntriesAbove(p.Applied) {
		if g.StopsTiKV || g.Kind == GroupMissing {
			return fmt.Sprintf("it would stop at log entry %d: %s", max(g.First, p.Applied+1),
				cmp.Or(g.Blocked, "it cannot be read"))
		}
	}
	for _, r := range p.StartRules {
		if r.Consequence == raftstate.StopsStart.String() {
			return r.Message
		}
	}
	return ""
}

// Inert tells whether the unapplied entries of a peer have no effect that matters to a repair. They
// must change neither the data nor the descriptor, and must not start a consistency check
// (ComputeHash, VerifyHash). A write for another region version has no effect, because TiKV refuses
// it.
func (p *PeerReport) Inert() bool {
	return !slices.ContainsFunc(p.EntriesAbove(p.Applied), func(g LogGroup) bool {
		switch g.Kind {
		case GroupEmpty:
			return false
		case GroupWrite:
			takesEffect := g.Write != nil && g.Epoch.Version == p.Region.Epoch.Version
			return g.Blocked != "" || takesEffect
		case GroupAdmin:
			return g.Changes(p.Region) || g.Admin.Effect().Has(raftstate.HashesReplica)
		}
		return true
	})
}

// SplitsOrMerges tells whether the unapplied entries of a peer hold a split or a merge. A flashback
// counts, too: TiKV checks the region's version for all three.
func (p *PeerReport) SplitsOrMerges() bool {
	return slices.ContainsFunc(p.EntriesAbove(p.Applied), func(e LogGroup) bool {
		return e.Admin.Effect().Has(raftstate.ChangesRange | raftstate.SwitchesFlashback)
	})
}

// regionsOfMerges returns the sources and targets of the merges in the state and the log of a peer.
func (p *PeerReport) regionsOfMerges() iter.Seq[*raftstate.Region] {
	return func(yield func(*raftstate.Region) bool) {
		more := func(r *raftstate.Region) bool { return r == nil || yield(r) }
		for _, g := range p.Log {
			if g.Admin != nil && !(more(g.Admin.Source) && more(g.Admin.Target)) {
				return
			}
		}
		if p.MergeState != nil {
			more(p.MergeState.Target)
		}
	}
}

// LacksMerge tells whether the log of p, the source of the merge a, is too short for that merge.
// The source must reach the entry a.Commit, and the command carries only the last a.SourceEntries
// entries. TiKV panics each time that it tries to finish such a merge.
func (p *PeerReport) LacksMerge(a *raftstate.Admin) bool {
	end, _ := p.LogEnd()
	return end+uint64(a.SourceEntries) < a.Commit
}

// ListensTo tells whether p accepts messages from o. It rejects them if o has an older epoch and is
// no longer in p's peer list.
func (p *PeerReport) ListensTo(o *PeerReport) bool {
	_, listed := p.Region.PeerOn(o.StoreID)
	own, sender := p.Region.Epoch, o.Region.Epoch
	senderIsOlder := sender.ConfVer < own.ConfVer || sender.Version < own.Version
	return listed || !senderIsOlder
}

// NewestCommit returns the newest commit_ts in the raft log of a peer; 0 if the log has none.
func (p *PeerReport) NewestCommit() (ts mvcc.TS) {
	for _, g := range p.Log {
		if g.Write != nil {
			ts = max(ts, g.Write.MaxCommitTS)
		}
	}
	return ts
}

// SameAt tells whether two logs have the same entry at index; known is false if the reports do not
// tell. Raft logs that agree at one index agree below it as well. If a disk has lost a vote, one
// term can have different entries. So SameAt compares the kind and the epoch, too.
func SameAt(a, b *PeerReport, index uint64) (same, known bool) {
	ga, oka := a.GroupAt(index)
	gb, okb := b.GroupAt(index)
	readableA := oka && ga.Kind != GroupMissing && !ga.Undecodable()
	readableB := okb && gb.Kind != GroupMissing && !gb.Undecodable()
	if readableA && readableB {
		return ga.Term == gb.Term && ga.Kind == gb.Kind && ga.Epoch == gb.Epoch, true
	}
	ta, oka := a.TermAt(index)
	tb, okb := b.TermAt(index)
	// Terms never fall along a log. So a truncated entry cannot have had a higher term than the
	// last truncated one.
	tooHighForB := oka && index < b.Truncated.Index && ta > b.Truncated.Term
	tooHighForA := okb && index < a.Truncated.Index && tb > a.Truncated.Term
	if tooHighForB || tooHighForA {
		return false, true
	}
	return ta == tb, oka && okb
}

// CommonEnd returns the last index up to which two logs are known to agree. They agree up to an
// entry that has the same index and term in both (raft's log matching), and up to the last entry
// that both have applied.
func CommonEnd(a, b *PeerReport) uint64 {
	appliedByBoth := min(a.Applied, b.Applied)
	endA, _ := a.LogEnd()
	endB, _ := b.LogEnd()
	// Search backwards from the end of the shorter log.
	for i := min(endA, endB); i > appliedByBoth; {
		termA, _ := a.TermAt(i)
		termB, _ := b.TermAt(i)
		same, known := SameAt(a, b, i)
		switch {
		case !known:
			i--
			// Below the first entry of either log nothing can be compared any more.
			if i < a.Truncated.Index || i < b.Truncated.Index {
				return appliedByBoth
			}
			continue
		case same:
			return i
		case termA == termB: // the entries differ in kind or epoch
			i--
			continue
		}
		// Terms never fall along a log: the log with the higher term here cannot agree before that
		// term began.
		higher := a
		if termB > termA {
			higher = b
		}
		if g, ok := higher.GroupAt(i); ok {
			i = g.First - 1
		} else {
			i--
		}
	}
	return appliedByBoth
}

// LastAtOrBelow returns the last log entry of p in (from, to] that a rewind to t may need; 0 if
// there is none. The rewind does not need an entry whose changes are all newer than t.
//
// A report has timestamps only for groups of entries, and each replica cuts its groups at other
// places. So a group of p may mix old and new entries, while another replica in peers shows that an
// entry is new. One such replica is enough.
func LastAtOrBelow(peers []*PeerReport, p *PeerReport, from, to uint64, t mvcc.TS) (last uint64) {
	newer := func(index uint64) bool {
		term, known := p.TermAt(index)
		return slices.ContainsFunc(peers, func(o *PeerReport) bool {
			g, ok := o.GroupAt(index)
			return ok && g.Kind != GroupMissing && g.changesOnlyAbove(t) &&
				(!known || g.Term == term)
		})
	}
	for at := to; at > from; at-- {
		if g, ok := p.GroupAt(at); ok && g.changesOnlyAbove(t) {
			// Skip the rest of this group.
			at = max(g.First, from+1)
			continue
		}
		if !newer(at) {
			return at
		}
	}
	return 0
}

// Undecodable tells whether the group is an entry whose command is damaged. Only its term is known.
func (g LogGroup) Undecodable() bool { return g.Kind == GroupOpaque && g.StopsTiKV }

// NotUnderstood tells whether the group is an entry with a type or a field that this tool does not
// know. Its kind or its command can show that even without Unknown.
func (g LogGroup) NotUnderstood() bool {
	return g.Unknown || g.Kind == GroupOpaque && !g.StopsTiKV ||
		g.Admin.Effect().Has(raftstate.NotUnderstood)
}

// changesOnlyAbove tells whether all changes of a group to the data are above t, so that a rewind
// to t removes them again. The deletion of a lock has no timestamp and does not count: if the lock
// still exists, the rewind resolves it by its transaction, with the same result.
func (g LogGroup) changesOnlyAbove(t mvcc.TS) bool {
	if g.Blocked != "" {
		return false
	}
	switch g.Kind {
	case GroupEmpty, GroupConfChange, GroupAdmin:
		return !g.Admin.Effect().Has(raftstate.ChangesStructure)
	case GroupWrite:
		w := g.Write
		if w == nil {
			return true
		}
		allHaveTimestamps := w.Unstamped == 0 && w.DeleteRanges == 0 && w.Ingests == 0
		return allHaveTimestamps && w.MinTS() > t
	}
	return false
}

// Command returns the parts of an entry of the group that a report has. It has no requests and no
// flags.
func (g LogGroup) Command() raftstate.Command {
	c := raftstate.Command{Header: raftstate.Header{Epoch: g.Epoch}, Admin: g.Admin}
	switch g.Kind {
	case GroupWrite:
		c.Kind = raftstate.CommandWrite
	case GroupAdmin:
		c.Kind = raftstate.CommandAdmin
	case GroupConfChange:
		c.Kind = raftstate.CommandConfChange
	}
	return c
}

// Changes tells whether an admin entry takes effect on a region. A split or a peer change counts
// even if it does not fit the peers: another tool may have changed them on this store only.
func (g LogGroup) Changes(r *raftstate.Region) bool {
	if g.Kind != GroupAdmin && g.Kind != GroupConfChange {
		return false
	}
	if g.Admin == nil {
		return true
	}
	why := r.Refuses(g.Command())
	return g.Admin.Effect().Has(raftstate.ChangesDescriptor) &&
		(why == raftstate.NotRefused || why == raftstate.WrongSplit ||
			why == raftstate.WrongPeerChange)
}
