package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A damaged file gives gaps to each replica that may have had records in it. Most of them have lost
// nothing. This file proves that, so that TiKV need not copy them again.
//
// A suspect is a replica with gaps. A sum is a checksum of the rows in some keys, as a replica
// would have them at a given log entry. If a suspect has the same sums in its gaps as an intact
// replica, it is intact, too.
//
// For example, store 1 has a damaged SST block with the keys c to f. Its replica has applied entry
// 10, and the intact replica on store 2 has applied 12. Both stores checksum c to f at entry 12:
// store 1 adds the writes of 11 and 12 from its log. If the sums are equal, the planner clears the
// gaps.
//
// The planner reads no store. It puts questions for the sums into the plan, and runs again with the
// answers. Until then, a suspect keeps its gaps.
//
// In a report, Gaps is the reason for the gaps, or "". GapKeys are their keys; none means the
// entire range. Restored says that the raft log has given all lost records back. Doubts says which
// kinds of records may be wrong: write records, values, raw pairs, or the region and apply states.

// proverNotes has the results of a prover, other than the replicas that it has proven intact.
type proverNotes struct {
	// sharedDamage has the regions whose replicas all have gaps, and all have the same rows. They
	// lack the same records, if any, so a snapshot would give them nothing.
	sharedDamage map[uint64][]replicastate.Damage
	// questions has the questions for sums that have no answer yet, by their ids.
	questions map[string]*report.Request
}

// prover finds the replicas of damaged stores that have lost nothing. It compares each of them with
// other replicas at the same log entry. prove fills proverNotes and proven; newProver sets the
// rest.
type prover struct {
	*clusterinfo.Info
	proverNotes
	opt   plan.Options
	peers []*report.PeerReport
	// mergeTargets has, for the source of a merge, the replica on its store that will merge it in.
	mergeTargets map[*report.PeerReport]*report.PeerReport
	// proven has the suspects that are proven intact so far. They can then prove others.
	proven map[*report.PeerReport]bool
	// safePoint is the lowest stated GC safe point, or the start_ts of the oldest lock if that is
	// earlier. The sums omit versions that were already superseded then, because nobody needs them.
	// safePointIsExact is true if GC is known not to have gone beyond safePoint.
	safePoint        mvcc.TS
	safePointIsExact bool
	hasRawData       bool // a store has data of RawKV
	// assumesEqual: sums that have yet to come count as equal. Such a prover decides nothing. It
	// only finds the questions of the next round.
	assumesEqual bool
}

// withoutFalseGaps returns a copy of the reports with the results of the proofs. A replica that is
// proven intact has no gaps there. A replica that needs a proof, and has none, is unusable.
func withoutFalseGaps(f *clusterinfo.Info, in report.Input, opt plan.Options) (report.Input,
	proverNotes) {
	if !slices.ContainsFunc(in.Stores, func(s *report.StoreReport) bool { return s.Damaged }) {
		return in, proverNotes{}
	}
	pr := newProver(f, in, opt)
	pr.prove(in)
	if len(pr.questions) > 0 {
		// A replica that is proven intact proves others. To save a round, ask for their sums, too.
		lookahead := newProver(f, in, opt)
		lookahead.questions, lookahead.assumesEqual = pr.questions, true
		lookahead.prove(in)
	}
	return mapPeers(in, pr.correctedReport), pr.proverNotes
}

// correctedReport returns p, or a copy of p with the result of its proof.
func (pr *prover) correctedReport(p *report.PeerReport) *report.PeerReport {
	switch {
	case p.Mended:
		// mend has kept the replica with gaps, and each later report names them again. They stay,
		// so that this plan replaces the replica. If it is proven, it only serves to prove others.
		return p
	case pr.proven[p]:
		intact := copyPeer(p)
		intact.Gaps, intact.GapKeys = "", nil
		intact.Damage, intact.Restored, intact.Doubt = nil, false, nil
		return intact
	case pr.needsProof(p):
		unusable := copyPeer(p)
		unusable.Usable, unusable.Reason = false, "its region record is lost"
		return unusable
	}
	return p
}

// needsProof tells whether p is usable only with a proof. A replica that has lost its region record
// has borrowed that of another store. It may never have had all these keys, so it gives way to a
// replica with its own record.
func (pr *prover) needsProof(p *report.PeerReport) bool {
	hasOwnRecord := func(o *report.PeerReport) bool { return o.Usable && !o.Doubts().Borrowed }
	return p.Doubts().Borrowed &&
		slices.ContainsFunc(peersOfRegion(pr.peers, p.RegionID), hasOwnRecord)
}

func newProver(f *clusterinfo.Info, in report.Input, opt plan.Options) *prover {
	pr := &prover{Info: f, opt: opt, peers: in.Peers, proven: map[*report.PeerReport]bool{},
		mergeTargets: map[*report.PeerReport]*report.PeerReport{},
		proverNotes: proverNotes{map[uint64][]replicastate.Damage{},
			map[string]*report.Request{}}}
	pr.hasRawData = slices.ContainsFunc(in.Stores, func(s *report.StoreReport) bool {
		return s.RawData
	})
	pr.safePoint, pr.safePointIsExact = f.LowestSafePoint()
	for _, l := range in.Locks {
		if l.StartTS < pr.safePoint {
			pr.safePoint, pr.safePointIsExact = l.StartTS, false
		}
	}
	for _, p := range in.Peers {
		for _, g := range p.EntriesAbove(p.Applied) {
			// Only a CommitMerge has a Source.
			if g.Admin != nil && g.Admin.Source != nil {
				pr.mergeTargets[pr.peer(g.Admin.Source.ID, p.StoreID)] = p
			}
		}
	}
	return pr
}

// prove first compares the replicas of regions that have no intact one. It then compares each
// suspect that is left with an intact replica.
func (pr *prover) prove(in report.Input) {
	for r := range in.Regions() {
		if !slices.ContainsFunc(r.Live, pr.isIntact) {
			pr.proveByEachOther(r.Live)
		}
	}
	for _, p := range in.Peers {
		if pr.isSuspect(p) {
			pr.proveByIntactReplica(p)
		}
	}
}

func (pr *prover) rewinds() bool { return pr.opt.ToTS != 0 }

// isIntact tells whether a replica has no gaps, or is proven intact.
func (pr *prover) isIntact(p *report.PeerReport) bool {
	return p.Usable && !pr.Abandoned(p.StoreID) && (p.Gaps == "" || pr.proven[p])
}

// isSuspect tells whether p has gaps that equal sums can still disprove. The gaps must come from
// damaged files, and not from a comparison (Differs). TiKV must be able to run the replica.
//
// A replica is no suspect if it may lack any record, and has an unapplied split. It may in fact
// have applied the split, and lost the records that say so.
func (pr *prover) isSuspect(p *report.PeerReport) bool {
	if p.Gaps == "" || p.Differs || pr.proven[p] { // nothing is left to prove
		return false
	}
	canStay := p.Usable && !pr.Abandoned(p.StoreID) && p.Stops() == ""
	mendRecordedDamage := p.Mended && p.Doubt != nil
	fromDamage := pr.Store(p.StoreID).Damaged || mendRecordedDamage
	mayLackAnyRecord := !p.Restored && len(p.GapKeys) == 0
	awaitsSplit := slices.ContainsFunc(p.EntriesAbove(p.Applied),
		func(g report.LogGroup) bool { return g.Admin != nil && len(g.Admin.Splits) > 0 })
	return canStay && fromDamage && !(mayLackAnyRecord && awaitsSplit)
}

// doubtedKeys returns the keys at which a suspect can differ from an intact replica. Normally,
// these are its gaps in all column families (Holes). With data of RawKV, it is the entire range:
// the borders of gaps are made for transactional rows, and do not fit raw keys.
func (pr *prover) doubtedKeys(p *report.PeerReport) []keyrange.Span {
	if pr.hasRawData || p.Doubts().Raw {
		return []keyrange.Span{spanOf(p.Region)}
	}
	return keyrange.Union(p.Holes(anyCF))
}

// proveByIntactReplica proves suspect intact if an intact replica has the same sums. If the other
// stores have merged the region away, that is a replica of the region that has its keys.
func (pr *prover) proveByIntactReplica(suspect *report.PeerReport) {
	keys := pr.doubtedKeys(suspect)
	for _, holder := range pr.mergeChain(suspect) {
		for _, reference := range peersOfRegion(pr.peers, holder.RegionID) {
			if reference == holder || !pr.isIntact(reference) {
				continue
			}
			// A route is the way of a store through its log to the entry of the comparison.
			own, theirs := pr.routes(holder, reference, keys)
			if own == nil || !pr.canProve(suspect, own, theirs) {
				continue
			}
			q := pr.question([]*report.PeerReport{suspect}, holder.RegionID,
				max(holder.Applied, reference.Applied), slices.Concat(own.sources, theirs.sources))
			classes := pr.compare(q, suspect, reference)
			if sumsEqual := len(classes) == 1 && len(classes[0]) == 2; sumsEqual {
				pr.proven[suspect] = true
				return
			}
			// The sums differ, or are missing. The next replica can help only if GC is the cause:
			// its store may have collected the same versions as that of suspect.
			if !pr.dependsOnGC(q) {
				return
			}
		}
	}
}

// mergeChain returns p, and each replica on its store into which unapplied merges bring its keys.
func (pr *prover) mergeChain(p *report.PeerReport) (chain []*report.PeerReport) {
	for ; p != nil && !slices.Contains(chain, p); p = pr.mergeTargets[p] {
		chain = append(chain, p)
	}
	return chain
}

// canProve tells whether equal sums of two routes would prove suspect intact. The rows must come
// from suspect alone on its own side, and only from intact replicas on the other.
func (pr *prover) canProve(suspect *report.PeerReport, own, theirs *route) bool {
	notIntact := func(p *report.PeerReport) bool { return !pr.isIntact(p) }
	return slices.Equal(own.peers, []*report.PeerReport{suspect}) &&
		!slices.ContainsFunc(theirs.peers, notIntact)
}

// dependsOnGC tells whether GC can explain different answers to q.
func (pr *prover) dependsOnGC(q sumQuestion) bool {
	coversOldVersions := !q.OnlyLocks && q.Since != mvcc.MaxTS
	return coversOldVersions && !pr.safePointIsExact
}
