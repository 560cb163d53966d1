package decide

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file checks the raft records of each replica against each other, and against those of the
// other replicas. The rules use these fields of a report:
//   - From the raft state: Last, the last log index, and HardTerm and HardCommit of the hard state.
//   - From the apply state: Applied, Truncated and CommitTerm. NoApply says that it is missing.
//   - Commit is the higher of the commit indexes in these two records.
//   - Usable says that the replica has the data of its range, and a known applied index. If Gaps is
//     "" as well, the replica is intact.
//   - Stops returns why TiKV would fail on the replica, or "".

// withWrongRecordsMarked finds the replicas whose raft records cannot be true, although their
// checksums are good. An example is an applied index of 9000 in a region whose logs all end at 50.
// The planner would take that replica for the newest one.
//
// It returns a copy of the reports. There, such a replica counts as one on which TiKV does not
// start, so the plan cannot leave it as it is. Values that would mislead the planner are replaced.
// The notes have the cases that no majority could decide.
func withWrongRecordsMarked(f *clusterinfo.Info, reports report.Input,
	opt plan.Options) (report.Input, voteNotes) {
	c := &recordCheck{reports: reports, opt: opt,
		marked:        map[*report.PeerReport]*report.PeerReport{},
		beyondAllLogs: replicaWithImpossibleIndex(reports, opt)}
	for r := range reports.Regions() {
		// A Shared region has replicas on stores outside of this plan, and must keep its records.
		if len(r.Live) == 0 || f.Shared(r.Live) {
			continue
		}
		for _, p := range r.Live {
			c.checkReplica(p, r.Live)
		}
		if d := findDispute(r.Live, opt.Winners[r.ID]); d != nil {
			c.markDisputeLosers(d)
		}
	}
	if len(c.marked) > 0 {
		reports = mapPeers(reports,
			func(p *report.PeerReport) *report.PeerReport { return cmp.Or(c.marked[p], p) })
	}
	return reports, c.notes
}

// recordCheck is the state of one call of withWrongRecordsMarked.
type recordCheck struct {
	reports report.Input
	opt     plan.Options
	// beyondAllLogs is the replica whose apply state the raft logs refute; nil if there is none.
	beyondAllLogs *report.PeerReport

	marked map[*report.PeerReport]*report.PeerReport // the changed copy of each wrong report
	notes  voteNotes
}

// checkReplica marks the first fault of p: in its region record, its raft and apply state, or its
// log. peers are all live replicas of the region.
func (c *recordCheck) checkReplica(p *report.PeerReport, peers []*report.PeerReport) {
	refuter := cmp.Or(outvotesRange(p, peers), refutesVersion(p, peers))
	switch {
	case !keyrange.StartBeforeEnd(p.Region.StartKey, p.Region.EndKey):
		marked := c.markUnusable(p, "its range ends before it starts")
		marked.Region = new(withPossibleRange(*p.Region, peers))
	case refuter != nil && !c.isNamedWinner(p):
		marked := c.markUnusable(p, "its region record is not that of store %d", refuter.StoreID)
		marked.Region = new(withPossibleRange(*p.Region, []*report.PeerReport{refuter}))
	case p.State == raftstate.Applying:
		// The remaining rules do not hold while a replica applies a snapshot.
	default:
		c.checkStatesAndLog(p, peers)
	}
}

// checkStatesAndLog marks the first fault in the raft state, the apply state or the log of p.
func (c *recordCheck) checkStatesAndLog(p *report.PeerReport, peers []*report.PeerReport) {
	switch {
	case p.NoApply && !p.Usable && p.Last > raftstate.InitLogIndex && p.Stops() == "":
		// TiKV would apply its entire log again, on rows that nobody could compare.
		c.markUnusable(p, "it has a raft log, and no apply state")
	case p.HardCommit > p.Last:
		// Both indexes are in one record, so a lost write cannot explain this.
		marked := c.mark(p, "its raft state has a commit index after its last entry")
		marked.Commit = p.Applied
	case p.Truncated.Index > p.Applied:
		// These two are in one record as well.
		marked := c.mark(p, "its apply state has a truncated index after its applied index")
		marked.Truncated = raftstate.TruncatedState{Index: p.Applied, Term: p.AppliedTerm}
	case p == c.beyondAllLogs || isUnfounded(p, c.opt):
		// The logs refute the apply state, or the rows do not support it: see wrongapply.go.
		c.handleUnknownEntry(p)
	case p.Commit <= p.Last && hasUnknownTerm(p, peers):
		c.markUnusable(p, "its apply state names term %d, which no replica has seen", p.CommitTerm)
	default:
		c.checkLog(p)
	}
}

// handleUnknownEntry gives up a replica whose apply state names an entry that no replica has,
// unless --winner keeps it.
func (c *recordCheck) handleUnknownEntry(p *report.PeerReport) {
	if c.isNamedWinner(p) {
		// An applied index that is too high makes the replica skip entries. So the loss statement
		// lists its keys as possibly lost.
		const byWinner = true
		c.notes.undecidedKeys = append(c.notes.undecidedKeys,
			undecidedKeys(spanOf(p.Region), byWinner))
		return
	}
	marked := c.markUnusable(p, "its apply state names log entry %d, which no replica has",
		max(p.Applied, p.Commit))
	marked.Applied, marked.Commit = min(p.Applied, p.HardCommit), p.HardCommit
}

// checkLog marks p if its log has a wrong entry. If p has applied that entry, it can keep its rows.
func (c *recordCheck) checkLog(p *report.PeerReport) {
	const termFalls = "its log entry %d has a higher term than the next one"
	switch index := termFallsAfter(p); {
	case index > p.Applied:
		marked := c.markUnusable(p, termFalls, index)
		marked.Log, marked.Commit = withoutEntry(p.Log, index), min(p.Commit, p.Applied)
	case index != 0:
		marked := c.markBadLog(p, termFalls, index)
		marked.Log = withoutEntry(p.Log, index)
	case badAppliedEntry(p) != 0 && p.Stops() == "":
		c.markBadLog(p, "its log entry %d is damaged, and followers may need it", badAppliedEntry(p))
	}
}

// isNamedWinner tells whether the operator has chosen p with --winner.
func (c *recordCheck) isNamedWinner(p *report.PeerReport) bool {
	return c.opt.Winners[p.RegionID] == p.StoreID
}

// mark replaces a report by a copy on which TiKV would not start, for the given reason. It returns
// the copy, so that the caller can replace misleading values.
func (c *recordCheck) mark(p *report.PeerReport, format string, args ...any) *report.PeerReport {
	marked := copyPeer(p)
	marked.StartRules = slices.Concat([]report.StartRule{{Message: fmt.Sprintf(format, args...),
		Consequence: raftstate.StopsStart.String()}}, p.StartRules)
	c.marked[p] = marked
	return marked
}

// markUnusable is mark, and also forbids the plan to use the rows of the replica.
func (c *recordCheck) markUnusable(p *report.PeerReport, format string,
	args ...any) *report.PeerReport {
	marked := c.mark(p, format, args...)
	marked.Usable, marked.OnlyLog, marked.Reason = false, false, marked.StartRules[0].Message
	return marked
}

// markBadLog is mark for a fault in the raft log. If the rows and the apply state are intact, it
// sets OnlyLog, so that the plan can keep the rows.
func (c *recordCheck) markBadLog(p *report.PeerReport, format string,
	args ...any) *report.PeerReport {
	marked := c.mark(p, format, args...)
	marked.OnlyLog = marked.Usable && marked.Gaps == "" && !marked.NoApply
	return marked
}

// withPossibleRange returns a region record with the range and the version of another replica. It
// prefers one with the same version. If no replica has a possible range, it changes nothing.
func withPossibleRange(r raftstate.Region, peers []*report.PeerReport) raftstate.Region {
	out := r
	for _, o := range peers {
		if !keyrange.StartBeforeEnd(o.Region.StartKey, o.Region.EndKey) {
			continue
		}
		out.StartKey, out.EndKey = o.Region.StartKey, o.Region.EndKey
		out.Epoch.Version = o.Region.Epoch.Version
		if out.Epoch == r.Epoch {
			break
		}
	}
	return out
}

// outvotesRange returns a replica of a majority that has the epoch of p, and another range; nil if
// there is none. Only a new version changes a range.
func outvotesRange(p *report.PeerReport, peers []*report.PeerReport) *report.PeerReport {
	g := RegionReplicas{Peers: peers}
	for _, o := range peers {
		agrees := func(q raftstate.Peer) bool {
			voter := g.PeerOn(q.StoreID)
			return voter != nil && voter.Region.Epoch == p.Region.Epoch &&
				sameRange(voter.Region, o.Region)
		}
		if !sameRange(o.Region, p.Region) && o.Region.Epoch == p.Region.Epoch &&
			keyrange.StartBeforeEnd(o.Region.StartKey, o.Region.EndKey) &&
			replicastate.Quorum(p.Region, agrees) {
			return o
		}
	}
	return nil
}

// refutesVersion returns a replica that proves the region version of p too low; nil if there is
// none. That replica has the same range, and a higher version. The log of p has a write for this
// higher version, but no unapplied split or merge that would lead there. So TiKV would refuse the
// write on p alone.
func refutesVersion(p *report.PeerReport, peers []*report.PeerReport) *report.PeerReport {
	for _, o := range peers {
		version := o.Region.Epoch.Version
		writesThere := func(g report.LogGroup) bool {
			return g.Write != nil && g.Epoch.Version == version
		}
		if version > p.Region.Epoch.Version && sameRange(o.Region, p.Region) && o.Usable &&
			p.Gaps == "" && !p.SplitsOrMerges() && slices.ContainsFunc(p.Log, writesThere) {
			return o
		}
	}
	return nil
}

func sameRange(a, b *raftstate.Region) bool {
	return bytes.Equal(a.StartKey, b.StartKey) && bytes.Equal(a.EndKey, b.EndKey)
}

// withoutEntry returns a log in which a wrong entry is missing, so that no other replica takes it.
func withoutEntry(log []report.LogGroup, index uint64) []report.LogGroup {
	missing := report.LogGroup{First: index, Last: index, Kind: report.GroupMissing}
	return slices.Concat(upTo(log, index-1), []report.LogGroup{missing},
		between(log, index, math.MaxUint64))
}

// termFallsAfter returns a log entry whose successor has a lower term, which raft never writes; 0
// if there is none.
func termFallsAfter(p *report.PeerReport) uint64 {
	groups := p.Log
	for i := 1; i < len(groups); i++ {
		if next := groups[i]; next.Term != 0 && next.Term < groups[i-1].Term {
			return groups[i-1].Last
		}
	}
	return 0
}

// badAppliedEntry returns the first applied entry that is missing or does not decode; 0 if there is
// none. Entries that are missing at the start of the log were compacted. A missing last entry
// breaks a start rule.
func badAppliedEntry(p *report.PeerReport) uint64 {
	for i, g := range p.Log {
		hole := g.Kind == report.GroupMissing && g.Last < p.Last && i > 0 &&
			p.Log[i-1].Kind != report.GroupMissing
		if g.Last <= p.Applied && (hole || g.Undecodable()) {
			return g.First
		}
	}
	return 0
}
