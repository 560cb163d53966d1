package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

// A prover shows that a suspect, a replica with gaps, has lost nothing: another replica has the
// same sums (checksums of rows) at the same log entry. This file has the three steps of such a
// comparison. routes checks that it is possible, question chooses the records to sum up, and
// compare reads the answers of the stores.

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
	if p.Doubts().States && !confirmsStates(other, p, index) {
		return nil, nil
	}
	// A rewind may drop the unapplied entries that make the replicas equal. So both routes must be
	// idle: none of their entries changes a record or the region.
	if pr.rewinds() && !(own.idle && theirs.idle) {
		return nil, nil
	}
	return own, theirs
}

// confirmsStates tells whether witness confirms a replica whose region state or apply state may be
// a guess. witness must know that the entry at index is committed, and have the same descriptor.
//
// Neither may have an unapplied split or merge. After a guess, the log begins one entry later, and
// a merge may need that entry.
func confirmsStates(witness, doubted *plan.PeerReport, index uint64) bool {
	committed := index <= max(witness.Applied, witness.Commit)
	return committed && doubted.Region.Equal(*witness.Region) &&
		!doubted.SplitsOrMerges() && !witness.SplitsOrMerges()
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

// compare divides replicas into classes with the same answer to a question. A replica that has no
// sums is in no class. If answers are missing, compare asks for them, and returns no class.
func (pr *prover) compare(q sumQuestion, peers ...*plan.PeerReport) (classes [][]*plan.PeerReport) {
	var sums [][]plan.RowSum // of each class
	unanswered := false
	for _, p := range peers {
		a := q.kind.Value(pr.Answer(q.id, p.StoreID))
		if a == nil {
			pr.askForSums(q, p.StoreID)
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
	}
	if unanswered {
		return nil
	}
	return classes
}

// askForSums adds a store to those that must answer q.
func (pr *prover) askForSums(q sumQuestion, store uint64) {
	stores := []uint64{store}
	if old := pr.questions[q.id]; old != nil {
		stores = slices.Compact(slices.Sorted(slices.Values(append(stores, old.Stores...))))
	}
	pr.questions[q.id] = q.kind.Pose(q.id, stores,
		"whether a replica of a damaged store is intact", q.ReplicaQuery)
}
