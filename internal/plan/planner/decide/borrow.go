package decide

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file lets an intact replica borrow log entries from other stores. For example, store 1 is
// intact, and its log ends at 10. Store 2 has committed entries up to 15, but a damaged SST. The
// plan keeps store 1, and gives it the entries 11 to 15 from store 2, the donor.
//
// A report has no log entries, only a summary: each report.LogGroup describes a run of similar
// entries. So borrowing takes two rounds of planning. The first chooses the donors, and asks their
// stores for the entries. The second finds the entries in the answers.

// borrowedLog has the log entries that the repair gives an intact replica from other stores. Raft
// could not send them: each log that has them belongs to a replica with gaps, or begins after the
// applied index of its own replica. completeLog sets all fields.
type borrowedLog struct {
	after uint64 // the last entry that the replica has itself
	// reportedEnd is the end of the replica's own log, with the entries that it cannot apply.
	reportedEnd uint64
	// entries are the encoded entries that follow it, without a break.
	entries [][]byte
	// holes are committed entries that no log has any more. Empty entries take their place, so that
	// the later ones are not lost, too.
	holes []plan.LostEntries
}

// HasLogHoles tells whether empty entries replace lost ones in the log of p.
func (in *Input) HasLogHoles(p *report.PeerReport) bool {
	return in.borrowed[p] != nil && len(in.borrowed[p].holes) > 0
}

// completeLogs returns a copy of the input with longer logs. If all intact replicas of a region
// lack committed entries, the best of them borrows these entries. All later steps see its longer
// log. If the logs do not have them all, a replica with gaps may be the better one: see in.current.
//
// refused are the replicas that the plan must not keep. The questions to donors are added to n.
func completeLogs(in *Input, refused Refusals, n *Diagnostics) *Input {
	if !in.completesLogs() {
		return in
	}
	out := *in
	// Set storeLostEntries first: ackedEnd needs it to tell which entries count as committed.
	out.storeLostEntries, out.borrowed = findStoresThatLostEntries(in.Reports),
		map[*report.PeerReport]*borrowedLog{}
	out.current = map[*report.PeerReport]bool{}
	peers := in.Reports.Peers // sorted by region
	for first, end := 0, 0; first < len(peers); first = end {
		for end < len(peers) && peers[end].RegionID == peers[first].RegionID {
			end++
		}
		at, longer, r := out.completeLog(peers[first:end], refused, n)
		if longer == nil {
			continue
		}
		if len(out.borrowed) == 0 {
			out.Reports.Peers = slices.Clone(peers)
		}
		out.Reports.Peers[first+at], out.borrowed[longer] = longer, r
	}
	return &out
}

// completeLog extends the log of the best intact replica of one region. at is the index of that
// replica in peers, longer is a copy of its report with the extended log, and borrowed has the new
// entries. longer is nil if no entries are needed or available, or if the donors have yet to send
// them.
func (in *Input) completeLog(peers []*report.PeerReport, refused Refusals,
	n *Diagnostics) (at int, longer *report.PeerReport, borrowed *borrowedLog) {
	var receiver *report.PeerReport // the intact replica that gets the entries
	var ownEnd uint64               // the last entry that receiver can apply without help
	// the highest such entry of all intact replicas, merging ones too
	var intactEnd uint64
	var committedEnd uint64 // the last entry that must not be lost
	// Replicas from before an earlier repair neither give nor get entries.
	all := peers
	peers = slices.DeleteFunc(slices.Clone(all), func(p *report.PeerReport) bool {
		return !p.Live() || in.Abandoned(p.StoreID) ||
			slices.ContainsFunc(all, func(o *report.PeerReport) bool {
				return missedRepairOf(p,
					o)
			})
	})
	// Choose the intact replica that gets farthest by itself.
	for _, p := range peers {
		// acked is the last entry of p that the plan must treat as committed.
		acked, _ := in.ackedEnd(p, peers)
		committedEnd = max(committedEnd, acked)
		if !isUsable(p, refused) || p.Gaps != "" {
			continue
		}
		reach := in.applicableEnd(p, peers)
		intactEnd = max(intactEnd, reach)
		winsTie := receiver != nil && reach == ownEnd && p.Applied > receiver.Applied
		better := receiver == nil || reach > ownEnd || winsTie
		if p.State == raftstate.Normal && better {
			receiver, ownEnd = p, reach
		}
	}
	if receiver == nil || committedEnd <= intactEnd {
		return 0, nil, nil
	}
	// extended is the copy of receiver whose log grows, by the entries of one donor after the
	// other.
	extended := copyPeer(receiver)
	borrowed = &borrowedLog{after: ownEnd}
	borrowed.reportedEnd, _ = receiver.LogEnd()
	extended.Log = upTo(receiver.Log, ownEnd)
	extended.LastTerm, _ = receiver.TermAt(ownEnd)
	unanswered := map[string]*report.Request{}
	for last := ownEnd; last < committedEnd; {
		donor, to := in.findDonor(extended, peers, last, committedEnd)
		if donor == nil {
			if in.markCurrent(peers, refused, committedEnd) {
				return 0, nil, nil
			}
			if filled := borrowed.fillHole(extended, peers, last); !filled {
				break
			}
			last = extended.Last
			continue
		}
		q := logQuestion(receiver.RegionID, donor.StoreID, last+1, to)
		answer := report.AskLog.Value(in.Answer(q.ID, donor.StoreID))
		if answer == nil {
			unanswered[q.ID] = q
		} else if uint64(len(answer.Entries)) != to-last {
			break // the entries cannot be read any more
		} else {
			borrowed.entries = append(borrowed.entries, answer.Entries...)
		}
		// Go on without the answer, too, so that one round asks all donors.
		extended.Log = append(extended.Log, between(donor.Log, last, to)...)
		extended.Last, last = to, to
		extended.LastTerm, _ = donor.TermAt(to)
	}
	maps.Copy(n.Questions, unanswered)
	if len(unanswered) > 0 || len(borrowed.entries) == 0 {
		return 0, nil, nil
	}
	return slices.Index(all, receiver), extended, borrowed
}

// markCurrent adds the replicas to in.current that have all entries up to committedEnd, and whose
// gaps a join can fill. It returns false if there are none.
//
// Call it if no log bridges the lag of the intact replicas. One of those lacks all writes since it
// went down, at any key. A current replica lacks only the records in its gaps.
func (in *Input) markCurrent(peers []*report.PeerReport, refused Refusals,
	committedEnd uint64) (found bool) {
	for _, p := range peers {
		trusted := isUsable(p, refused) && p.State == raftstate.Normal && !p.Outvoted &&
			!p.Doubts().States
		// A join needs transactional rows, and entries that the repair can apply itself.
		canJoin := !in.Store(p.StoreID).RawData && replayableEnd(p, p.Applied) >= committedEnd
		if trusted && canJoin && in.applicableEnd(p, peers) >= committedEnd {
			in.current[p], found = true, true
		}
	}
	return found
}

// maxHole is how many missing entries in a row may become empty ones.
const maxHole = 100_000

// fillHole bridges entries that no log has. If the log of receiver ends at 10 (end), and another
// log goes on at 14, it appends empty entries 11 to 13. It notes them as lost.
//
// The entry after the hole must be empty, or have the region version of receiver and not change the
// descriptor. Otherwise the hole may hide a split or a merge. fillHole returns false if there is no
// such entry, or if the hole is longer than maxHole.
func (r *borrowedLog) fillHole(receiver *report.PeerReport, peers []*report.PeerReport,
	end uint64) bool {
	// last is the last entry of the hole. Look at the first readable entry after end in each log,
	// and take the shortest hole.
	var last, term uint64
	for _, p := range peers {
		for _, entries := range p.EntriesAbove(end) {
			if entries.Kind == report.GroupMissing {
				continue
			}
			sameDescriptor := entries.Epoch.Version == receiver.Region.Epoch.Version &&
				!entries.Changes(receiver.Region)
			canFollowHole := entries.Kind == report.GroupEmpty || sameDescriptor
			shortest := last == 0 || entries.First-1 < last
			if canFollowHole && entries.First > end+1 && shortest {
				// If p does not know the term of last, take the lowest one that is possible.
				last, term = entries.First-1, receiver.LastTerm
				if t, ok := p.TermAt(last); ok {
					term = t
				}
			}
			break
		}
	}
	if last == 0 || last-end > uint64(limits.Of(maxHole)) {
		return false
	}
	for i := end + 1; i <= last; i++ {
		r.entries = append(r.entries, raftstate.EmptyEntry(i, term))
	}
	r.holes = append(r.holes, plan.LostEntries{First: end + 1, Last: last,
		Why: "no log has them any more"})
	receiver.Log = append(receiver.Log, report.LogGroup{First: end + 1, Last: last, Term: term,
		Kind: report.GroupEmpty})
	receiver.Last, receiver.LastTerm = last, term
	return true
}

// applicableEnd returns the last entry that a replica can apply itself, without those that
// contradict committed entries of another replica.
func (in *Input) applicableEnd(p *report.PeerReport, peers []*report.PeerReport) uint64 {
	if p.HasSnapshot() {
		committed, _ := p.CommittedEnd()
		return committed
	}
	end := p.Applied
	for _, g := range p.EntriesAbove(end) {
		if g.First > end+1 || g.Kind == report.GroupMissing || g.StopsTiKV {
			break
		}
		end = g.Last
	}
	return in.uncontradictedEnd(p, peers, end)
}

// uncontradictedEnd returns the last entry of p up to end that comes before any contradiction to
// committed entries of another replica. The entries that p has applied always count.
func (in *Input) uncontradictedEnd(p *report.PeerReport, peers []*report.PeerReport,
	end uint64) uint64 {
	for _, o := range peers {
		if acked, _ := in.ackedEnd(o, peers); o != p && !logsMayAgree(p, o, min(acked, end)) {
			shared, _ := findFork(o, p, min(acked, end))
			end = min(end, max(shared, p.Applied))
		}
	}
	return end
}

// findDonor returns the replica whose log continues receiver after the entry at end, and reaches
// farthest, and the last entry that it can give. known is the last entry that is known to be
// committed.
func (in *Input) findDonor(receiver *report.PeerReport, peers []*report.PeerReport,
	end, known uint64) (best *report.PeerReport, bestEnd uint64) {
	for _, p := range peers {
		to := in.uncontradictedEnd(p, peers, replayableEnd(p, end))
		if to <= end {
			continue
		}
		// The donor must have the same entry at end. If the reports cannot tell, the donor must
		// know that the next entry is committed: committed entries are the same in all logs.
		continues, sure := report.SameAt(receiver, p, end)
		if !sure {
			committed, _ := p.CommittedEnd()
			continues = committed > end && end <= known
		}
		if continues && to > bestEnd {
			best, bestEnd = p, to
		}
	}
	return best, bestEnd
}

// replayableEnd returns the last entry that a log has without a hole after the entry at index. An
// entry counts only if a repair can apply it without other files.
func replayableEnd(p *report.PeerReport, index uint64) uint64 {
	for _, g := range p.EntriesAbove(index) {
		hole := g.First > index+1 || g.Kind == report.GroupMissing
		if hole || IngestsSST(g) || g.Blocked != "" || g.StopsTiKV {
			break
		}
		index = g.Last
	}
	return index
}

// upTo returns the groups of a log up to an entry.
func upTo(log []report.LogGroup, end uint64) []report.LogGroup {
	out := slices.Clone(log)
	for len(out) > 0 && out[len(out)-1].First > end {
		out = out[:len(out)-1]
	}
	if n := len(out); n > 0 {
		out[n-1].Last = min(out[n-1].Last, end)
	}
	return slices.Clip(out)
}

// between returns the groups of the entries (from, to].
func between(log []report.LogGroup, from, to uint64) []report.LogGroup {
	var out []report.LogGroup
	for _, g := range log {
		if g.Last > from && g.First <= to {
			g.First, g.Last = max(g.First, from+1), min(g.Last, to)
			out = append(out, g)
		}
	}
	return out
}

func logQuestion(region, store, first, last uint64) *report.Request {
	return report.AskLog.Pose(fmt.Sprintf("log-%d-%d-%d", region, store, first), []uint64{store},
		"log entries that an intact copy of the region is missing",
		report.LogQuery{RegionID: region, First: first, Last: last})
}

// completesLogs tells whether this plan lets replicas borrow entries. A plan without a rewind
// always does. A rewind can simply keep the replica with the longest log, unless that replica may
// have gaps. So a rewind borrows only if a store is damaged, if replicas are known to differ, or if
// the planner itself compares their rows at T.
func (in *Input) completesLogs() bool {
	return !in.Rewinds() || in.heals() || len(in.Opt.Examination.Differences) > 0 ||
		comparesAtT(in.Info, in.Opt)
}
