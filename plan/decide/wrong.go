package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// withoutWrongRecords returns the reports with the replicas marked whose raft records are wrong,
// although their checksums are good. The planner then believes none of their claims that the fault
// explains, and the replicas cannot stay as they are.
func withoutWrongRecords(f *cluster.Facts, in plan.Input, opt plan.Options) plan.Input {
	marked := map[*plan.PeerReport]*plan.PeerReport{}
	mark := func(p *plan.PeerReport, why string) *plan.PeerReport {
		q := *p
		q.PeerRecords, marked[p] = new(*p.PeerRecords), &q
		q.StartRules = slices.Concat([]plan.StartRule{{
			Consequence: raftstate.StopsStart.String(), Message: why}}, p.StartRules)
		return &q
	}
	lone := loneClaim(in)
	for r := range in.Regions() {
		for _, p := range r.Live {
			if p.State == raftstate.Applying || f.Shared(r.Live) {
				continue
			}
			named := opt.Winners[p.RegionID] == p.StoreID
			if p.HardCommit > p.Last { // TiKV writes both in one record
				mark(p, "its raft state has a commit index after its last entry").Commit = p.Applied
			} else if p.Truncated.Index > p.Applied { // likewise
				q := mark(p, "its apply state has a truncated index after its applied index")
				q.Truncated = raftstate.TruncatedState{Index: p.Applied, Term: p.AppliedTerm}
			} else if p == lone && !named && nobodyHas(f, p, r.Live) {
				q := mark(p, fmt.Sprintf("its apply state names log entry %d, which no replica has",
					max(p.Applied, p.Commit)))
				q.Usable, q.OnlyLog, q.Reason = false, false, q.StartRules[0].Message
				q.Applied, q.Commit = min(p.Applied, p.HardCommit), p.HardCommit
			} else if at := outvotedEntry(p, r.Live); at != 0 && !named {
				q := mark(p, fmt.Sprintf("its log entry %d differs from that of a majority", at))
				q.Usable, q.OnlyLog, q.Reason = false, false, q.StartRules[0].Message
				q.Commit = min(p.Commit, at-1)
			} else if at := badAppliedEntry(p); at != 0 && p.Stops() == "" {
				q := mark(p, fmt.Sprintf("its log entry %d is damaged, and followers may need it", at))
				q.OnlyLog = p.Usable && p.Gaps == "" && !p.NoApply
			}
		}
	}
	if len(marked) > 0 {
		in.Peers = slices.Clone(in.Peers)
		for i, p := range in.Peers {
			if q := marked[p]; q != nil {
				in.Peers[i] = q
			}
		}
	}
	return in
}

// farAhead is how many entries TiKV applies by default before it has logged them:
// raftstore.max-apply-unpersisted-log-limit.
const farAhead = 1024

// loneClaim returns the replica whose apply state is far ahead of its log, if nothing else in the
// cluster shows that a raft log has lost entries. Disks that lose synced writes lose them in all
// regions that were being written.
func loneClaim(in plan.Input) (lone *plan.PeerReport) {
	for _, p := range in.Peers {
		far := max(p.Applied, p.Commit) > p.Last+farAhead
		if !p.Live() || p.State == raftstate.Applying || !far && p.Commit <= p.Last {
			continue
		}
		if lone != nil || !far {
			return nil
		}
		lone = p
	}
	if slices.ContainsFunc(in.Stores, logDamaged) {
		return nil
	}
	return lone
}

// nobodyHas tells whether all other voters of a region are intact, are a majority, and are far from
// the index that p claims. If the claim is true after all, the guard finds the rows of p.
func nobodyHas(f *cluster.Facts, p *plan.PeerReport, peers []*plan.PeerReport) bool {
	g := group{peers: peers}
	denies := func(q raftstate.Peer) bool {
		o := g.peerOn(q.StoreID)
		return o != nil && o != p && o.Usable && o.Gaps == "" && !f.Abandoned(o.StoreID) &&
			max(o.Last, o.Applied)+farAhead < max(p.Applied, p.Commit)
	}
	return plan.Quorum(p.Region, denies) && !slices.ContainsFunc(p.Region.Peers,
		func(q raftstate.Peer) bool {
			return q.StoreID != p.StoreID && q.Role != raftstate.Learner && !denies(q)
		})
}

// outvotedEntry returns the first unapplied entry of p for which a majority has another command in
// the same term; 0 if there is none.
func outvotedEntry(p *plan.PeerReport, peers []*plan.PeerReport) uint64 {
	g := group{peers: peers}
	for n := p.Tail.Len(); n > 0; n-- {
		at := p.Last + 1 - n
		term, _ := p.TermAt(at)
		sumOf := func(o *plan.PeerReport) string {
			if o == nil {
				return ""
			} else if t, _ := o.TermAt(at); t != term {
				return ""
			}
			return o.Tail.At(at, o.Last)
		}
		for _, o := range peers {
			if sum := sumOf(o); sum != "" && sum != sumOf(p) && plan.Quorum(o.Region,
				func(q raftstate.Peer) bool { return sumOf(g.peerOn(q.StoreID)) == sum }) {
				return at
			}
		}
	}
	return 0
}

// badAppliedEntry returns the first applied entry that is missing or does not decode; 0 if there is
// none. Entries that are missing at the start of the log were compacted.
func badAppliedEntry(p *plan.PeerReport) uint64 {
	for i, g := range p.Log {
		if g.Last <= p.Applied && (g.Undecodable() ||
			g.Kind == plan.GroupMissing && i > 0 && p.Log[i-1].Kind != plan.GroupMissing) {
			return g.First
		}
	}
	return 0
}
