package decide

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// askSchema returns TiDB's schema as the kept replicas have it at a time. It returns nil if the
// cluster has no TiDB, or if an answer is missing; then the plan has the question. needed: the plan
// is not final without the answer.
func (rv *review) askSchema(at mvcc.TS, needed bool) *plan.Schema {
	if len(rv.reports.Tables) == 0 {
		return nil
	}
	if s := rv.schemas[at]; s != nil {
		return s
	}
	spans := []plan.Span{userSpan(tidb.TableRange()), userSpan(tidb.DatabaseRange()),
		userSpan(tidb.GlobalIDRange())}
	parts, complete, answered := askKept(rv, plan.AskSchema, spans, needed, "TiDB's schema",
		func(rows plan.KeptRows) plan.SchemaQuery {
			return plan.SchemaQuery{At: at, KeptRows: rows}
		})
	if !answered {
		return nil
	}
	s := plan.JoinSchemas(parts)
	s.Partial = s.Partial || !complete
	rv.schemas[at] = s
	return s
}

// userSpan returns the span of a range of user keys.
func userSpan(lower, upper []byte) plan.Span {
	return plan.Span{Start: mvcc.EncodeBytes(nil, lower), End: mvcc.EncodeBytes(nil, upper)}
}

// askKept asks each store about its kept replicas in some spans, and returns the answers. query
// makes the argument of the question for one store. complete is the result of keptRows. If a store
// has yet to answer, askKept adds the question to the plan, and answered is false.
func askKept[A, R any](rv *review, kind plan.Kind[A, R], spans []plan.Span, needed bool,
	reason string, query func(plan.KeptRows) A) (answers []*R, complete, answered bool) {
	kept, complete := rv.keptRows(spans)
	answered = true
	for _, store := range slices.Sorted(maps.Keys(kept)) {
		// The id is a hash of the encoded argument, so it can be set only after Pose.
		q := kind.Pose("", []uint64{store}, reason, query(*kept[store]))
		q.ID = fmt.Sprintf("%s-%d-%s", kind, store, plan.FingerprintOf(q.Argument))
		if a := rv.Answer(q.ID, store); a != nil {
			answers = append(answers, kind.Value(a))
		} else {
			rv.notes.pose(q, needed)
			answered = false
		}
	}
	return answers, complete, answered
}

// keptRows divides spans among the stores whose replicas the plan keeps. complete is false if some
// keys have no replica, or one with gaps or with an unapplied snapshot.
func (rv *review) keptRows(spans []plan.Span) (kept map[uint64]*plan.KeptRows, complete bool) {
	kept, complete = map[uint64]*plan.KeptRows{}, true
	regions, logs := map[plan.RegionStore]bool{}, rv.replicas.newKeptLogs()
	for _, s := range plan.Union(spans) {
		for _, x := range rv.keys.piecesOf(s.Start, s.End) {
			if x.claim == nil || x.p.HasSnapshot() {
				complete = false
				continue
			}
			complete = complete && !rv.replicas.hasGaps(x.p)
			store := x.p.StoreID
			if kept[store] == nil {
				kept[store] = &plan.KeptRows{}
			}
			logs.add(x.p)
			part, _ := s.Cut(x.start, x.end)
			kept[store].Spans = append(kept[store].Spans, part)
			kept[store].Logs = logs.of[store]
			regions[plan.RegionStore{Region: x.p.RegionID, Store: store}] = true
		}
	}
	// Tell each store which locks in these replicas belong to committed transactions.
	for _, l := range rv.reports.Locks {
		c := plan.FoundCommit{StartTS: l.StartTS, CommitTS: rv.txns.lockCommits[l.StartTS]}
		if c.CommitTS != 0 && regions[plan.RegionStore{Region: l.RegionID, Store: l.StoreID}] &&
			!slices.Contains(kept[l.StoreID].Commits, c) {
			kept[l.StoreID].Commits = append(kept[l.StoreID].Commits, c)
		}
	}
	return kept, complete
}
