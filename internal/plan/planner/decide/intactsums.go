package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A prover shows that a suspect, a replica with gaps, has lost nothing: another replica has the
// same sums (checksums of rows) at the same log entry. This file has the three steps of such a
// comparison. routes checks that it is possible, question chooses the records to sum up, and
// compare reads the answers of the stores.

// routes checks that the suspect p can be compared with another replica of its region, at the
// higher of their applied indexes. It returns the route of each replica: the way through its
// unapplied entries to that index, with the descriptor and the peer state at the end.
//
// For example, p has applied entry 100, and other 105. Then own leads through the entries 101 to
// 105, and theirs through none.
//
// Both results are nil if even intact replicas could have different rows there, or if a store
// cannot compute its rows at that index.
func (pr *prover) routes(p, other *report.PeerReport, keys []keyrange.Span) (own, theirs *route) {
	index := max(p.Applied, other.Applied)
	if same, known := report.SameAt(p, other, index); !same || !known {
		return nil, nil
	}
	own, theirs = pr.route(p, index, keys), pr.route(other, index, keys)
	if own == nil || theirs == nil || own.state != theirs.state ||
		!own.region.Equal(*theirs.region) {
		return nil, nil
	}
	statesMayBeWrong := p.Doubts().States
	if statesMayBeWrong && !confirmsStates(other, p, index) {
		return nil, nil
	}
	// A rewind may drop the unapplied entries that make the replicas equal. So both routes must be
	// idle: none of their entries changes a record or the region.
	if pr.rewinds() && !(own.idle && theirs.idle) {
		return nil, nil
	}
	return own, theirs
}

// confirmsStates tells whether reference confirms the region state and the apply state of suspect.
// If damage has destroyed an apply state, the tool guesses that the entire log is applied. So
// reference must know that the entry at index is committed, and have the same descriptor.
//
// Neither may have an unapplied split or merge. With a guessed apply state, the log begins one
// entry later than it did, and a merge may need that entry.
func confirmsStates(reference, suspect *report.PeerReport, index uint64) bool {
	committed := index <= max(reference.Applied, reference.Commit)
	return committed && suspect.Region.Equal(*reference.Region) &&
		!suspect.SplitsOrMerges() && !reference.SplitsOrMerges()
}

// sumQuestion is a question for sums of replicas, before its stores are known.
type sumQuestion struct {
	report.ReplicaQuery
	// kind says whether the sums cover rows or raw records. id is the same for equal questions.
	kind report.Kind[report.ReplicaQuery, report.RowSums]
	id   string
}

// question builds the question for sums at the log entry index of a region. The sums cover the gaps
// of all suspects. sources are the regions that merge into the region before that entry.
func (pr *prover) question(suspects []*report.PeerReport, region, index uint64,
	sources []report.MergeSource) sumQuestion {
	slices.SortFunc(sources, func(a, b report.MergeSource) int {
		return cmp.Or(cmp.Compare(a.Version, b.Version), cmp.Compare(a.RegionID, b.RegionID))
	})
	q := sumQuestion{kind: report.AskReplicaSum, ReplicaQuery: report.ReplicaQuery{RegionID: region,
		Last: index, Sources: slices.Compact(sources)}}
	// doubt collects the kinds of records that damage can have changed. The sums cover only these.
	doubt := replicastate.Doubt{Since: mvcc.MaxTS}
	for _, p := range suspects {
		doubt = doubt.Or(p.Doubts())
		q.Spans = append(q.Spans, pr.doubtedKeys(p)...)
	}
	q.Spans = keyrange.Union(q.Spans)
	switch {
	case !doubt.Writes: // the write column family is intact
		q.OnlyLocks = true
	case doubt.Raw || pr.hasRawData: // some records may belong to no row, as in RawKV
		q.kind = report.AskRecordSum
	default:
		q.NoValues = !doubt.Values // skip the default column family if it is intact
		q.SafePoint, q.Since = pr.versionLimits(doubt.Since)
	}
	q.id = fmt.Sprintf("replica-%d-%s", q.RegionID, replicastate.FingerprintOf(fmt.Appendf(nil,
		"%s %d %d %d %t %t %x %v", q.kind, q.Last, q.SafePoint, q.Since, q.OnlyLocks, q.NoValues,
		q.Spans, q.Sources)))
	return q
}

// versionLimits chooses the versions that sums cover. Each store runs GC by itself, so intact
// replicas differ in old versions. The sums therefore omit those that GC may delete at safePoint.
// If since is not 0, they also omit the versions up to since, except for the newest of each row.
func (pr *prover) versionLimits(damagedSince mvcc.TS) (safePoint, since mvcc.TS) {
	switch {
	case pr.rewinds():
		// The rewind needs the versions of T, even if the safe point is later.
		return min(pr.safePoint, pr.opt.ToTS), 0
	case pr.safePointIsExact:
		return pr.safePoint, 0
	}
	// GC may have gone beyond pr.safePoint. So cover old versions only where damage can have
	// changed them. If only one store has collected these, the sums differ, and prove nothing.
	return pr.safePoint, damagedSince
}

// compare divides replicas into classes with the same sums. It asks for the answers that are
// missing.
func (pr *prover) compare(q sumQuestion, peers ...*report.PeerReport) [][]*report.PeerReport {
	var answers []replicaSums
	for _, p := range peers {
		if answer := q.kind.Value(pr.Answer(q.id, p.StoreID)); answer != nil {
			answers = append(answers, replicaSums{p, answer.Sums})
		} else {
			pr.askForSums(q, p.StoreID)
		}
	}
	switch {
	case len(answers) == len(peers):
		return classesOfEqualSums(answers, len(q.Spans))
	case pr.assumesEqual:
		// This prover is a trial run. It finds the questions that would follow from equal sums, so
		// that the stores can answer them in the same round.
		return [][]*report.PeerReport{peers}
	}
	return nil // nothing is proven until all stores have answered
}

// replicaSums is the answer for one replica.
type replicaSums struct {
	replica *report.PeerReport
	sums    []report.RowSum
}

// classesOfEqualSums groups replicas by their sums. It leaves out those without a sum for each
// span.
func classesOfEqualSums(answers []replicaSums, spanCount int) (classes [][]*report.PeerReport) {
	sameSum := func(a, b report.RowSum) bool { return a.Sum == b.Sum }
	var sumsOfClass [][]report.RowSum
	for _, answer := range answers {
		i := slices.IndexFunc(sumsOfClass, func(sums []report.RowSum) bool {
			return slices.EqualFunc(sums, answer.sums, sameSum)
		})
		if i >= 0 {
			classes[i] = append(classes[i], answer.replica)
		} else if len(answer.sums) == spanCount {
			sumsOfClass = append(sumsOfClass, answer.sums)
			classes = append(classes, []*report.PeerReport{answer.replica})
		}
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
