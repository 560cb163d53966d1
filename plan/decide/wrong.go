package decide

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/plan/problem"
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
//
// opt.Winners has, by region, the store whose replica the operator has chosen with --winner.

// withWrongRecordsMarked finds the replicas whose raft records cannot be true, although their
// checksums are good. An example is an applied index of 9000 in a region whose logs all end at 50.
// The planner would take that replica for the newest one.
//
// It returns a copy of the reports. There, such a replica counts as one on which TiKV does not
// start, so the plan cannot leave it as it is. Values that would mislead the planner are replaced.
// out has the cases that no majority could decide.
func withWrongRecordsMarked(f *cluster.Facts, in plan.Input, opt plan.Options) (_ plan.Input,
	out voteNotes) {
	marked := map[*plan.PeerReport]*plan.PeerReport{}
	// mark replaces a replica by a copy on which TiKV would not start, for the given reason.
	mark := func(p *plan.PeerReport, format string, args ...any) *plan.PeerReport {
		copied := copyPeer(p)
		marked[p] = copied
		copied.StartRules = slices.Concat([]plan.StartRule{{Message: fmt.Sprintf(format, args...),
			Consequence: raftstate.StopsStart.String()}}, p.StartRules)
		return copied
	}
	// giveUp also forbids the plan to use the rows of a marked replica.
	giveUp := func(copied *plan.PeerReport) {
		copied.Usable, copied.OnlyLog, copied.Reason = false, false, copied.StartRules[0].Message
	}
	// distrustLog is milder. If the rows and the apply state are intact, it notes that only the
	// raft log is at fault (OnlyLog), so that the rows can be kept.
	distrustLog := func(copied *plan.PeerReport) {
		copied.OnlyLog = copied.Usable && copied.Gaps == "" && !copied.NoApply
	}
	refuted := replicaWithImpossibleIndex(in, opt)
	for r := range in.Regions() {
		if len(r.Live) == 0 || f.Shared(r.Live) {
			continue
		}
		for _, p := range r.Live {
			// right is a replica that proves the region record of p wrong. Only the first fault
			// counts.
			right := cmp.Or(outvotesRange(p, r.Live), refutesVersion(p, r.Live))
			switch {
			case !plan.StartBeforeEnd(p.Region.StartKey, p.Region.EndKey):
				copied := mark(p, "its range ends before it starts")
				copied.Region = new(withPossibleRange(*p.Region, r.Live))
				giveUp(copied)
			case right != nil && opt.Winners[r.ID] != p.StoreID:
				copied := mark(p, "its region record is not that of store %d", right.StoreID)
				copied.Region = new(withPossibleRange(*p.Region, []*plan.PeerReport{right}))
				giveUp(copied)
			case p.State == raftstate.Applying:
				// The remaining rules do not hold while a replica applies a snapshot.
			case p.NoApply && !p.Usable && p.Last > raftstate.InitLogIndex && p.Stops() == "":
				// TiKV would apply its entire log again, on rows that nobody could compare.
				giveUp(mark(p, "it has a raft log, and no apply state"))
			case p.HardCommit > p.Last:
				// Both indexes are in one record, so a lost write cannot explain this.
				copied := mark(p, "its raft state has a commit index after its last entry")
				copied.Commit = p.Applied
			case p.Truncated.Index > p.Applied:
				// These two are in one record as well.
				copied := mark(p, "its apply state has a truncated index after its applied index")
				copied.Truncated = raftstate.TruncatedState{Index: p.Applied, Term: p.AppliedTerm}
			case (p == refuted || isUnfounded(p, opt)) && opt.Winners[r.ID] == p.StoreID:
				// Its apply state names an entry that no replica has, but --winner keeps it. If its
				// applied index is false, it never applies the entries before that index. So the
				// loss statement lists its keys as possibly lost.
				const byWinner = true
				out.undecidedKeys = append(out.undecidedKeys,
					undecidedKeys(spanOf(p.Region), byWinner))
			case p == refuted, isUnfounded(p, opt):
				copied := mark(p, "its apply state names log entry %d, which no replica has",
					max(p.Applied, p.Commit))
				copied.Applied, copied.Commit = min(p.Applied, p.HardCommit), p.HardCommit
				giveUp(copied)
			case p.Commit <= p.Last && hasUnknownTerm(p, r.Live):
				giveUp(mark(p, "its apply state names term %d, which no replica has seen",
					p.CommitTerm))
			case termFallsAfter(p) != 0:
				index := termFallsAfter(p)
				copied := mark(p, "its log entry %d has a higher term than the next one", index)
				copied.Log = withoutEntry(p.Log, index)
				if index > p.Applied {
					copied.Commit = min(p.Commit, p.Applied)
					giveUp(copied)
				} else {
					distrustLog(copied)
				}
			case badAppliedEntry(p) != 0 && p.Stops() == "":
				distrustLog(mark(p, "its log entry %d is damaged, and followers may need it",
					badAppliedEntry(p)))
			}
		}
		// An unapplied entry may differ between logs although it has the same term.
		if d := findDispute(r.Live, opt.Winners[r.ID]); d != nil {
			for _, p := range d.wrong {
				copied := mark(p, "its log entry %d differs from that of store %d", d.index,
					d.right.StoreID)
				copied.Commit, copied.Log = min(p.Commit, d.index-1), withoutEntry(p.Log, d.index)
				giveUp(copied)
			}
			if !d.settled {
				out.problems = append(out.problems, d.problem(in))
			}
			if !d.settled || d.overruled {
				out.undecidedKeys = append(out.undecidedKeys,
					undecidedKeys(spanOf(d.right.Region), d.overruled))
			}
		}
	}
	if len(marked) > 0 {
		in.Peers = slices.Clone(in.Peers)
		for i, p := range in.Peers {
			if copied := marked[p]; copied != nil {
				in.Peers[i] = copied
			}
		}
	}
	return in, out
}

// withPossibleRange returns a region record with the range and the version of another replica. It
// prefers one with the same version. If no replica has a possible range, it changes nothing.
func withPossibleRange(r raftstate.Region, peers []*plan.PeerReport) raftstate.Region {
	out := r
	for _, o := range peers {
		if !plan.StartBeforeEnd(o.Region.StartKey, o.Region.EndKey) {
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
func outvotesRange(p *plan.PeerReport, peers []*plan.PeerReport) *plan.PeerReport {
	g := group{peers: peers}
	for _, o := range peers {
		agrees := func(q raftstate.Peer) bool {
			voter := g.peerOn(q.StoreID)
			return voter != nil && voter.Region.Epoch == p.Region.Epoch &&
				sameRange(voter.Region, o.Region)
		}
		if !sameRange(o.Region, p.Region) && o.Region.Epoch == p.Region.Epoch &&
			plan.StartBeforeEnd(o.Region.StartKey, o.Region.EndKey) &&
			plan.Quorum(p.Region, agrees) {
			return o
		}
	}
	return nil
}

// refutesVersion returns a replica that proves the region version of p too low; nil if there is
// none. That replica has the same range, and a higher version. The log of p has a write for this
// higher version, but no unapplied split or merge that would lead there. So TiKV would refuse the
// write on p alone.
func refutesVersion(p *plan.PeerReport, peers []*plan.PeerReport) *plan.PeerReport {
	for _, o := range peers {
		version := o.Region.Epoch.Version
		writesThere := func(g plan.LogGroup) bool {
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

// farAhead is how many entries TiKV applies by default before it has logged them:
// raftstore.max-apply-unpersisted-log-limit.
const farAhead = 1024

// replicaWithImpossibleIndex returns the replica that claims to have applied or committed an entry
// that cannot exist; nil if there is none. All of this must hold:
//   - The claimed index is far beyond the replica's own log, and nothing else in the cluster points
//     to lost log entries (onlyReplicaBeyondItsLog).
//   - No other replica of the region comes near that index.
//   - An intact replica can take over.
//
// If the claim is true after all, the guard finds the rows that only this replica has.
func replicaWithImpossibleIndex(in plan.Input, opt plan.Options) *plan.PeerReport {
	// margin is how far an index may be beyond a log. It is 0 if the examination has found no rows
	// that support the index (Unfounded).
	margin := func(p *plan.PeerReport) uint64 {
		if slices.Contains(opt.Examination.Unfounded,
			plan.RegionStore{Region: p.RegionID, Store: p.StoreID}) {
			return 0
		}
		return farAhead
	}
	p := onlyReplicaBeyondItsLog(in, margin)
	if p == nil {
		return nil
	}
	supports := func(o *plan.PeerReport) bool {
		return o != p && max(o.Last, o.Applied)+margin(p) >= max(p.Applied, p.Commit)
	}
	// Lost stores cannot contradict the claim, so one intact replica must be enough.
	canReplace := func(o *plan.PeerReport) bool { return o != p && o.Usable && o.Gaps == "" }
	for r := range in.Regions() {
		if r.ID == p.RegionID && slices.ContainsFunc(r.Live, canReplace) &&
			!slices.ContainsFunc(r.Live, supports) {
			return p
		}
	}
	return nil
}

// isUnfounded tells whether a replica has applied entries that are in no log, and that have left no
// trace in its rows. Whether they were real or not, the other replicas have all that it has.
func isUnfounded(p *plan.PeerReport, opt plan.Options) bool {
	return p.Applied > p.Last && slices.Contains(opt.Examination.Unfounded,
		plan.RegionStore{Region: p.RegionID, Store: p.StoreID})
}

// hasUnknownTerm tells whether the apply state of p has a term that no voter has reached.
func hasUnknownTerm(p *plan.PeerReport, peers []*plan.PeerReport) bool {
	return p.CommitTerm > p.HardTerm &&
		allOthersContradict(p, peers, func(o *plan.PeerReport) bool {
			return p.CommitTerm > o.HardTerm
		})
}

// withoutEntry returns a log in which a wrong entry is missing, so that no other replica takes it.
func withoutEntry(log []plan.LogGroup, index uint64) []plan.LogGroup {
	missing := plan.LogGroup{First: index, Last: index, Kind: plan.GroupMissing}
	return slices.Concat(upTo(log, index-1), []plan.LogGroup{missing},
		between(log, index, math.MaxUint64))
}

// termFallsAfter returns a log entry whose successor has a lower term, which raft never writes; 0
// if there is none.
func termFallsAfter(p *plan.PeerReport) uint64 {
	groups := p.Log
	for i := 1; i < len(groups); i++ {
		if next := groups[i]; next.Term != 0 && next.Term < groups[i-1].Term {
			return groups[i-1].Last
		}
	}
	return 0
}

// onlyReplicaBeyondItsLog returns the only replica of the cluster whose applied index or commit
// index is more than margin beyond its log.
//
// Either that index is wrong, or the log has lost entries. A disk that loses writes does so in all
// regions that were being written. So onlyReplicaBeyondItsLog returns nil if anything else points
// to lost entries.
func onlyReplicaBeyondItsLog(in plan.Input,
	margin func(*plan.PeerReport) uint64) (lone *plan.PeerReport) {
	for _, p := range in.Peers {
		far := max(p.Applied, p.Commit) > p.Last+margin(p)
		beyondLog := far || p.Commit > p.Last
		if !p.Live() || p.State == raftstate.Applying || !beyondLog {
			continue
		}
		// A second such replica, or a commit index just beyond a log, points to lost writes.
		if lone != nil || !far {
			return nil
		}
		lone = p
	}
	if slices.ContainsFunc(in.Stores, (*plan.StoreReport).HasLogDamage) {
		return nil
	}
	return lone
}

// allOthersContradict tells whether the other voters of a region are a majority, are intact, and
// all contradict p.
func allOthersContradict(p *plan.PeerReport, peers []*plan.PeerReport,
	contradicts func(*plan.PeerReport) bool) bool {
	g := group{peers: peers}
	denies := func(q raftstate.Peer) bool {
		o := g.peerOn(q.StoreID)
		return o != nil && o != p && o.Usable && o.Gaps == "" && contradicts(o)
	}
	return plan.Quorum(p.Region, denies) && !slices.ContainsFunc(p.Region.Peers,
		func(q raftstate.Peer) bool {
			return q.StoreID != p.StoreID && q.Role != raftstate.Learner && !denies(q)
		})
}

// dispute is a log entry that no replica has applied, and that differs between replicas although it
// has the same term.
type dispute struct {
	index uint64
	// right has the entry that counts, and wrong are the replicas with another one.
	right *plan.PeerReport
	wrong []*plan.PeerReport
	// settled: a majority or the operator has chosen right. Otherwise it has the longest log.
	settled bool
	// overruled: the operator has chosen it, and no majority has its entry.
	overruled bool
}

// findDispute returns the first dispute of a region; nil if there is none. If a replica has applied
// an entry, the examination compares the rows instead. winner is a store; 0: none.
func findDispute(peers []*plan.PeerReport, winner uint64) *dispute {
	applied := uint64(0)
	for _, p := range peers {
		applied = max(applied, p.Applied)
	}
	for _, p := range peers {
		// p.Sums has a checksum for each of the last entries of the log. Begin with the oldest.
		for n := p.Sums.Len(); n > 0; n-- {
			if at := p.Last + 1 - n; at > applied {
				if d := disputeAt(at, p, peers, winner); d != nil {
					return d
				}
			}
		}
	}
	return nil
}

// disputeAt compares an entry of p with those of the same term in the other logs.
func disputeAt(index uint64, p *plan.PeerReport, peers []*plan.PeerReport, winner uint64) *dispute {
	sum := func(o *plan.PeerReport) string { return o.Sums.At(index, o.Last) }
	term, _ := p.TermAt(index)
	// holds tells whether o has a readable entry of this term, with a checksum. o does not count if
	// its descriptor contradicts that of p (areRivals): the two may have had different leaders in
	// one term.
	holds := func(o *plan.PeerReport) bool {
		g, _ := o.GroupAt(index)
		return sum(o) != "" && g.Term == term && !g.Undecodable() && !areRivals(p, o)
	}
	if !slices.ContainsFunc(peers, func(o *plan.PeerReport) bool {
		return sum(o) != sum(p) && holds(o) && holds(p)
	}) {
		return nil
	}
	holders := group{peers: slices.DeleteFunc(slices.Clone(peers),
		func(o *plan.PeerReport) bool { return !holds(o) })}
	// The longest log is right, unless a majority agrees on an entry. --winner overrules both.
	d := &dispute{index: index, right: slices.MaxFunc(holders.peers, compareEnd)}
	for _, o := range holders.peers {
		if plan.Quorum(o.Region, func(q raftstate.Peer) bool {
			h := holders.peerOn(q.StoreID)
			return h != nil && sum(h) == sum(o)
		}) {
			d.right, d.settled = o, true
		}
	}
	if w := holders.peerOn(winner); w != nil {
		d.overruled = !d.settled || sum(w) != sum(d.right)
		d.right, d.settled = w, true
	}
	d.wrong = slices.DeleteFunc(holders.peers,
		func(o *plan.PeerReport) bool { return sum(o) == sum(d.right) })
	return d
}

func (d *dispute) problem(in plan.Input) problem.Problem {
	p := &problem.NoMajority{Entry: d.index, Kept: d.right.StoreID,
		Replicas: problem.Replicas{Region: d.right.RegionID, Stores: []uint64{d.right.StoreID}}}
	for _, o := range d.wrong {
		p.Stores = append(p.Stores, o.StoreID)
	}
	slices.Sort(p.Stores)
	for _, s := range in.Stores {
		p.Dirs = append(p.Dirs, s.DataDir)
	}
	return p
}

// badAppliedEntry returns the first applied entry that is missing or does not decode; 0 if there is
// none. Entries that are missing at the start of the log were compacted. A missing last entry
// breaks a start rule.
func badAppliedEntry(p *plan.PeerReport) uint64 {
	for i, g := range p.Log {
		hole := g.Kind == plan.GroupMissing && g.Last < p.Last && i > 0 &&
			p.Log[i-1].Kind != plan.GroupMissing
		if g.Last <= p.Applied && (hole || g.Undecodable()) {
			return g.First
		}
	}
	return 0
}
