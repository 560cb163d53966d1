package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
)

// A damaged file gives gaps to each replica that may have had records in it. Most of them have lost
// nothing. This file proves that, so that TiKV need not copy them again.
//
// A suspect is a replica with gaps. A sum is a checksum of the rows in some keys, as a replica
// would have them at a given log entry. If a suspect has the same sums in its gaps as an intact
// replica, it is intact, too.
//
// For example, store 1 has a damaged SST block with the keys c to f. Its replica has applied entry
// 10, and the intact replica on store 2 has applied 12. Both stores sum up c to f at entry 12:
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
	sharedDamage map[uint64][]plan.Damage
	// questions has the questions for sums that have no answer yet, by their ids.
	questions map[string]*plan.Question
}

// prover finds the replicas of damaged stores that have lost nothing. It compares each of them with
// other replicas at the same log entry. prove fills proverNotes and proven; newProver sets the
// rest.
type prover struct {
	*cluster.Facts
	proverNotes
	opt   plan.Options
	peers []*plan.PeerReport
	// mergeTargets has, for the source of a merge, the replica on its store that will merge it in.
	mergeTargets map[*plan.PeerReport]*plan.PeerReport
	// proven has the suspects that are proven intact so far. They can then prove others.
	proven map[*plan.PeerReport]bool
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

// withoutFalseGaps returns the input in which the replicas that are proven intact have no gaps. It
// does not change in.
func withoutFalseGaps(f *cluster.Facts, in plan.Input, opt plan.Options) (plan.Input, proverNotes) {
	if !slices.ContainsFunc(in.Stores, func(s *plan.StoreReport) bool { return s.Damaged }) {
		return in, proverNotes{}
	}
	pr := newProver(f, in, opt)
	pr.prove(in)
	if len(pr.questions) > 0 {
		// A replica that is proven intact proves others. To save a round, ask for their sums, too.
		next := newProver(f, in, opt)
		next.questions, next.assumesEqual = pr.questions, true
		next.prove(in)
	}
	in.Peers = slices.Clone(in.Peers)
	for i, p := range in.Peers {
		// A replica that has lost its region record has borrowed that of another store. It may
		// never have had all these keys, so without a proof it gives way to a replica with its own
		// record.
		needsProof := p.Doubts().Borrowed && slices.ContainsFunc(pr.replicas(p.RegionID),
			func(o *plan.PeerReport) bool { return o.Usable && !o.Doubts().Borrowed })
		// If mend has kept the replica with gaps, each later report names them again. They stay, so
		// that this plan replaces the replica.
		if p.Mended || !(pr.proven[p] || needsProof) {
			continue
		}
		q := copyPeer(p)
		in.Peers[i] = q
		if pr.proven[p] {
			q.Gaps, q.GapKeys, q.Damage, q.Restored, q.Doubt = "", nil, nil, false, nil
		} else {
			q.Usable, q.Reason = false, "its region record is lost"
		}
	}
	return in, pr.proverNotes
}

func newProver(f *cluster.Facts, in plan.Input, opt plan.Options) *prover {
	pr := &prover{Facts: f, opt: opt, peers: in.Peers, proven: map[*plan.PeerReport]bool{},
		mergeTargets: map[*plan.PeerReport]*plan.PeerReport{},
		proverNotes:  proverNotes{map[uint64][]plan.Damage{}, map[string]*plan.Question{}}}
	pr.hasRawData = slices.ContainsFunc(in.Stores, func(s *plan.StoreReport) bool {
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
func (pr *prover) prove(in plan.Input) {
	for r := range in.Regions() {
		if !slices.ContainsFunc(r.Live, pr.isIntact) {
			pr.proveByEachOther(r.Live)
		}
	}
	for _, p := range in.Peers {
		if pr.isSuspect(p) && pr.matchesIntactReplica(p) {
			pr.proven[p] = true
		}
	}
}

func (pr *prover) rewinds() bool { return pr.opt.ToTS != 0 }

// isIntact tells whether a replica has no gaps, or is proven intact.
func (pr *prover) isIntact(p *plan.PeerReport) bool {
	return p.Usable && !pr.Abandoned(p.StoreID) && (p.Gaps == "" || pr.proven[p])
}

// isSuspect tells whether p has gaps that equal sums can still disprove. The gaps must come from
// damaged files, and not from a comparison (Differs). TiKV must be able to run the replica.
//
// A replica is no suspect if it may lack any record, and has an unapplied split. It may in fact
// have applied the split, and lost the records that say so.
func (pr *prover) isSuspect(p *plan.PeerReport) bool {
	if p.Gaps == "" || p.Differs || pr.proven[p] { // nothing is left to prove
		return false
	}
	canStay := p.Usable && !pr.Abandoned(p.StoreID) && p.Stops() == ""
	fromDamage := pr.Store(p.StoreID).Damaged || p.Mended && p.Doubt != nil
	mayLackAnyRecord := !p.Restored && len(p.GapKeys) == 0
	awaitsSplit := slices.ContainsFunc(p.EntriesAbove(p.Applied),
		func(g plan.LogGroup) bool { return g.Admin != nil && len(g.Admin.Splits) > 0 })
	return canStay && fromDamage && !(mayLackAnyRecord && awaitsSplit)
}

// doubtedKeys returns the keys at which a suspect can differ from an intact replica. Normally,
// these are its gaps in all column families (Holes). With data of RawKV, it is the entire range:
// the borders of gaps are made for transactional rows, and do not fit raw keys.
func (pr *prover) doubtedKeys(p *plan.PeerReport) []plan.Span {
	if pr.hasRawData || p.Doubts().Raw {
		return []plan.Span{spanOf(p.Region)}
	}
	return plan.Union(p.Holes(anyCF))
}

// matchesIntactReplica tells whether an intact replica has the same sums as suspect. If the other
// stores have merged the region away, it is a replica of the region that has its keys.
func (pr *prover) matchesIntactReplica(suspect *plan.PeerReport) bool {
	keys := pr.doubtedKeys(suspect)
	seen := map[*plan.PeerReport]bool{}
	// holder is first suspect, and then each replica on its store into which unapplied merges bring
	// its keys.
	for holder := suspect; holder != nil && !seen[holder]; holder = pr.mergeTargets[holder] {
		seen[holder] = true
		for _, reference := range pr.replicas(holder.RegionID) {
			if reference == holder || !pr.isIntact(reference) {
				continue
			}
			// Both stores must bring the keys to the same entry. The rows must come from suspect
			// alone on one side, and only from intact replicas on the other.
			own, theirs := pr.routes(holder, reference, keys)
			if own == nil {
				continue
			}
			fromSuspectAlone := slices.Equal(own.peers, []*plan.PeerReport{suspect})
			notIntact := func(o *plan.PeerReport) bool { return !pr.isIntact(o) }
			if !fromSuspectAlone || slices.ContainsFunc(theirs.peers, notIntact) {
				continue
			}
			q := pr.question([]*plan.PeerReport{suspect}, holder.RegionID,
				max(holder.Applied, reference.Applied),
				slices.Concat(own.sources, theirs.sources))
			// One class with both replicas means equal sums.
			if classes := pr.compare(q, suspect, reference); len(classes) == 1 &&
				len(classes[0]) == 2 {
				return true
			}
			// The sums differ, or are missing. Give up if GC cannot explain a difference: the safe
			// point is exact, or the sums cover only locks or only the newest versions. Otherwise
			// try the next replica, whose store may have collected the same versions as that of
			// suspect.
			if pr.safePointIsExact || q.OnlyLocks || q.Since == mvcc.MaxTS {
				return false
			}
		}
	}
	return false
}

// proveByEachOther handles a region without an intact replica. Replicas with equal sums are intact
// if no record lies in the gaps of all of them. For example, one has a gap from a to c, and another
// from m to p. Each then confirms the rows in the gap of the other.
func (pr *prover) proveByEachOther(peers []*plan.PeerReport) {
	suspects := slices.DeleteFunc(slices.Clone(peers),
		func(p *plan.PeerReport) bool { return !pr.isSuspect(p) })
	if len(suspects) < 2 {
		return
	}
	// Compare at the highest applied index. Leave out the suspects that cannot reach it, need a
	// merge for that, or have gaps outside of the range there.
	top := slices.MaxFunc(suspects, func(a, b *plan.PeerReport) int {
		return cmp.Compare(a.Applied, b.Applied)
	})
	keys := []plan.Span{spanOf(top.Region)}
	suspects = slices.DeleteFunc(suspects, func(p *plan.PeerReport) bool {
		own, _ := pr.routes(p, top, keys)
		back, _ := pr.routes(top, p, keys)
		return own == nil || back == nil || len(own.sources) > 0 ||
			len(outside(pr.doubtedKeys(p), top.Region)) > 0
	})
	if len(suspects) < 2 {
		return
	}
	classes := pr.compare(pr.question(suspects, top.RegionID, top.Applied, nil), suspects...)
	// A class has the replicas with equal sums.
	for _, class := range classes {
		// Damages leaves out the gaps that the raft logs have filled. Trust that only if all sums
		// agree.
		damageOf := gapsOf
		if len(class) == len(suspects) {
			damageOf = (*plan.PeerReport).Damages
		}
		switch lost := sharedDamage(class, damageOf); {
		case len(class) > 1 && len(lost) == 0:
			for _, p := range class {
				pr.proven[p] = true
			}
		case len(class) == len(peers) && !pr.rewinds() && pr.opt.Mend.Sees(top.Region) &&
			!slices.ContainsFunc(class,
				func(p *plan.PeerReport) bool { return p.Doubts().States || p.Mended }):
			// All replicas are equal, and may lack the same records. A snapshot would bring
			// nothing, so the region can keep them all. Mend.Sees has checked that all other voters
			// are stopped, so that their reports still hold.
			pr.sharedDamage[top.RegionID] = lost
		}
	}
}

// gapsOf returns the gaps of a replica, whether or not its raft log has filled them.
func gapsOf(p *plan.PeerReport) []plan.Damage {
	q := *p.PeerRecords
	q.Damage, q.Restored = nil, false
	return (&plan.PeerReport{PeerRecords: &q}).Damages()
}

// sharedDamage returns the records that each of some replicas may lack.
func sharedDamage(peers []*plan.PeerReport,
	damageOf func(*plan.PeerReport) []plan.Damage) []plan.Damage {
	shared := damageOf(peers[0])
	for _, p := range peers[1:] {
		var both []plan.Damage
		theirs := damageOf(p)
		for _, d := range shared {
			for _, o := range theirs {
				// Two damages must share keys and a column family.
				in, shareKeys := d.Cut(o.Start, o.End)
				shareCF := d.CF == o.CF || d.CF == anyCF || o.CF == anyCF
				if !shareKeys || !shareCF {
					continue
				}
				part := d
				// The lost rows of d may all be outside of the shared part.
				if !plan.Covers(o.Start, o.End, d.Start, d.End) {
					part.Certain, part.Rows = false, 0
				}
				part.Span, part.CF = in, cmp.Or(d.CF, o.CF)
				both = append(both, part)
				// If all of d is shared, no other damage can add to it.
				if plan.Covers(o.Start, o.End, d.Start, d.End) &&
					part.CF == d.CF {
					break
				}
			}
		}
		shared = both
	}
	return shared
}

// routes checks that two replicas of a region can be compared at the higher of their applied
// indexes. It returns a route for each: own for p, and theirs for other. A route describes how a
// store gets to that index through its unapplied entries. Its peers are the replicas of the store
// that hold the keys now, and its sources are the regions that merge in on the way.
//
// Both results are nil if even intact replicas could have different rows there, or if a store
// cannot compute its rows at that index.
func (pr *prover) routes(p, other *plan.PeerReport, keys []plan.Span) (own, theirs *route) {
	index := max(p.Applied, other.Applied)
	if same, known := plan.SameAt(p, other, index); !same || !known {
		return nil, nil
	}
	own, theirs = pr.route(p, index, keys), pr.route(other, index, keys)
	if own == nil || theirs == nil || own.state != theirs.state ||
		!own.region.Equal(*theirs.region) {
		return nil, nil
	}
	// With States, the apply state of p may be a guess, so other must confirm that the entry is
	// committed. Both must also have the same descriptor, and no unapplied split or merge. After a
	// guess, the log of p begins one entry later, and a merge may need that entry.
	if p.Doubts().States {
		committed := index <= max(other.Applied, other.Commit)
		if !committed || !p.Region.Equal(*other.Region) || p.SplitsOrMerges() ||
			other.SplitsOrMerges() {
			return nil, nil
		}
	}
	// A rewind may drop the unapplied entries that make the replicas equal. So both routes must be
	// idle: none of their entries changes a record or the region.
	if pr.rewinds() && !(own.idle && theirs.idle) {
		return nil, nil
	}
	return own, theirs
}

// compare divides replicas into classes with the same answer to a question. A replica that has no
// sums is in no class. If answers are missing, compare asks for them, and returns no class.
func (pr *prover) compare(q sumQuestion, peers ...*plan.PeerReport) (classes [][]*plan.PeerReport) {
	var sums [][]plan.RowSum // of each class
	unanswered := false
	for _, p := range peers {
		a := q.kind.Value(pr.Answer(q.id, p.StoreID))
		if a == nil {
			stores := []uint64{p.StoreID}
			if old := pr.questions[q.id]; old != nil {
				stores = slices.Compact(slices.Sorted(slices.Values(append(stores, old.Stores...))))
			}
			pr.questions[q.id] = q.kind.Pose(q.id, stores,
				"whether a replica of a damaged store is intact", q.ReplicaQuery)
			unanswered = true
			continue
		}
		i := slices.IndexFunc(sums, func(s []plan.RowSum) bool {
			return slices.EqualFunc(s, a.Sums,
				func(a, b plan.RowSum) bool { return a.Sum == b.Sum })
		})
		if i >= 0 {
			classes[i] = append(classes[i], p)
		} else if len(a.Sums) == len(q.Spans) {
			sums, classes = append(sums, a.Sums), append(classes, []*plan.PeerReport{p})
		}
	}
	// With assumesEqual, the prover only looks ahead for the questions of the next round.
	if unanswered && pr.assumesEqual {
		return [][]*plan.PeerReport{peers}
	} else if unanswered {
		return nil
	}
	return classes
}

// sumQuestion is a question for sums of replicas, before its stores are known.
type sumQuestion struct {
	plan.ReplicaQuery
	// kind says whether the sums cover rows or raw records. id is the same for equal questions.
	kind plan.Kind[plan.ReplicaQuery, plan.RowSums]
	id   string
}

// question builds the question for sums at the log entry index of a region. The sums cover the gaps
// of all suspects, and only the kinds of records that the damage can have changed.
//
// Each store runs GC by itself, so intact replicas differ in old versions. The sums therefore omit
// the versions that GC may delete at q.SafePoint.
func (pr *prover) question(suspects []*plan.PeerReport, region, index uint64,
	sources []plan.MergeSource) sumQuestion {
	slices.SortFunc(sources, func(a, b plan.MergeSource) int {
		return cmp.Or(cmp.Compare(a.Version, b.Version), cmp.Compare(a.RegionID, b.RegionID))
	})
	q := sumQuestion{kind: plan.AskReplicaSum, ReplicaQuery: plan.ReplicaQuery{RegionID: region,
		Last: index, Sources: slices.Compact(sources)}}
	doubt := plan.Doubt{Since: mvcc.MaxTS}
	for _, p := range suspects {
		doubt = doubt.Or(p.Doubts())
		q.Spans = append(q.Spans, pr.doubtedKeys(p)...)
	}
	q.Spans = plan.Union(q.Spans)
	switch {
	case !doubt.Writes:
		q.OnlyLocks = true
	case doubt.Raw || pr.hasRawData:
		q.kind = plan.AskRecordSum
	case pr.rewinds():
		// The rewind needs the versions of T, even if the safe point is later.
		q.NoValues, q.SafePoint = !doubt.Values, min(pr.safePoint, pr.opt.ToTS)
	case pr.safePointIsExact:
		q.NoValues, q.SafePoint = !doubt.Values, pr.safePoint
	default:
		// GC may have gone beyond pr.safePoint. Cover the newest version of each row, and older
		// ones only after doubt.Since, where damage can have changed them. If only one store has
		// collected these, the sums differ, and prove nothing.
		q.NoValues, q.SafePoint, q.Since = !doubt.Values, pr.safePoint, doubt.Since
	}
	q.id = fmt.Sprintf("replica-%d-%s", q.RegionID, plan.FingerprintOf(fmt.Appendf(nil,
		"%s %d %d %d %t %t %x %v", q.kind, q.Last, q.SafePoint, q.Since, q.OnlyLocks, q.NoValues,
		q.Spans, q.Sources)))
	return q
}
