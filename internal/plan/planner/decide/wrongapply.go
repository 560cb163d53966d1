package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The apply state of a replica can have a good checksum, and still name an index or a term that
// never existed. This file has three tests for that:
//   - replicaWithImpossibleIndex compares the index with all raft logs.
//   - isUnfounded uses the examination, which has compared the rows.
//   - hasUnknownTerm compares the term with those of the other voters.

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
// If the claim is true after all, the loss check finds the rows that only this replica has.
func replicaWithImpossibleIndex(in report.Input, opt plan.Options) *report.PeerReport {
	// margin is how far an index may be beyond a log. It is 0 if the examination has found no rows
	// that support the index (Unfounded).
	margin := func(p *report.PeerReport) uint64 {
		if slices.Contains(opt.Examination.Unfounded,
			report.RegionStore{Region: p.RegionID, Store: p.StoreID}) {
			return 0
		}
		return farAhead
	}
	p := onlyReplicaBeyondItsLog(in, margin)
	if p == nil {
		return nil
	}
	supports := func(o *report.PeerReport) bool {
		return o != p && max(o.Last, o.Applied)+margin(p) >= max(p.Applied, p.Commit)
	}
	// Lost stores cannot contradict the claim, so one intact replica must be enough.
	canReplace := func(o *report.PeerReport) bool { return o != p && o.Usable && o.Gaps == "" }
	live := filter(peersOfRegion(in.Peers, p.RegionID), (*report.PeerReport).Live)
	if slices.ContainsFunc(live, canReplace) && !slices.ContainsFunc(live, supports) {
		return p
	}
	return nil
}

// onlyReplicaBeyondItsLog returns the only replica of the cluster whose applied index or commit
// index is more than margin beyond its log.
//
// Either that index is wrong, or the log has lost entries. A disk that loses writes does so in all
// regions that were being written. So onlyReplicaBeyondItsLog returns nil if anything else points
// to lost entries.
func onlyReplicaBeyondItsLog(in report.Input,
	margin func(*report.PeerReport) uint64) (lone *report.PeerReport) {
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
	if slices.ContainsFunc(in.Stores, (*report.StoreReport).HasLogDamage) {
		return nil
	}
	return lone
}

// isUnfounded tells whether a replica has applied entries that are in no log, and that have left no
// trace in its rows. Whether they were real or not, the other replicas have all that it has.
func isUnfounded(p *report.PeerReport, opt plan.Options) bool {
	return p.Applied > p.Last && slices.Contains(opt.Examination.Unfounded,
		report.RegionStore{Region: p.RegionID, Store: p.StoreID})
}

// hasUnknownTerm tells whether the apply state of p has a term that no voter has reached.
func hasUnknownTerm(p *report.PeerReport, peers []*report.PeerReport) bool {
	return p.CommitTerm > p.HardTerm &&
		allOthersContradict(p, peers, func(o *report.PeerReport) bool {
			return p.CommitTerm > o.HardTerm
		})
}

// allOthersContradict tells whether the other voters of a region are a majority, are intact, and
// all contradict p.
func allOthersContradict(p *report.PeerReport, peers []*report.PeerReport,
	contradicts func(*report.PeerReport) bool) bool {
	g := RegionReplicas{Peers: peers}
	denies := func(q raftstate.Peer) bool {
		o := g.PeerOn(q.StoreID)
		return o != nil && o != p && o.Usable && o.Gaps == "" && contradicts(o)
	}
	return replicastate.Quorum(p.Region, denies) && !slices.ContainsFunc(p.Region.Peers,
		func(q raftstate.Peer) bool {
			return q.StoreID != p.StoreID && q.Role != raftstate.Learner && !denies(q)
		})
}
