package lossanalysis

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// This file reads TiDB's schema from the replicas that the plan keeps. They can be on several
// stores, so each store reads its share, and the planner joins the answers.

// askSchema returns TiDB's schema at the timestamp at. It returns nil if the reports show no table
// of TiDB. It also returns nil if a store has not answered yet, and then adds the question to the
// plan. If needed is true, the plan is not final without the answer.
func (la *Analysis) askSchema(at mvcc.TS, needed bool) *report.Schema {
	if len(la.Reports.Tables) == 0 {
		return nil
	}
	if la.schemas[at] == nil {
		la.schemas[at] = askSchemaIn(la, nil, at, needed)
	}
	return la.schemas[at]
}

// askSchemaIn is askSchema for the keyspace with a prefix.
func askSchemaIn(la *Analysis, prefix []byte, at mvcc.TS, needed bool) *report.Schema {
	// These are TiDB's meta keys, not the rows of the tables.
	spans := append(report.DefinitionKeysIn(prefix), report.SpanIn(prefix, tidb.GlobalIDRange))
	parts, complete, answered := askKept(la, report.AskSchema, spans, needed, "TiDB's schema",
		func(rows report.KeptRows) report.SchemaQuery {
			return report.SchemaQuery{At: at, KeptRows: rows}
		})
	if !answered {
		return nil
	}
	s := report.JoinSchemas(parts)
	s.Partial = s.Partial || !complete
	return s
}

// askKept asks each store about its kept replicas in spans, and returns the answers. query makes
// the argument of the question for one store. complete is false if the answers may miss rows,
// because some keys have no intact replica to read. If a store has yet to answer, askKept adds the
// question to the plan, and answered is false.
func askKept[A, R any](la *Analysis, kind report.Kind[A, R], spans []keyrange.Span, needed bool,
	reason string, query func(report.KeptRows) A) (answers []*R, complete, answered bool) {
	kept, complete := la.KeptRows(spans)
	answered = true
	for _, store := range slices.Sorted(maps.Keys(kept)) {
		// The id is a hash of the encoded argument, so it can be set only after Pose.
		q := kind.Pose("", []uint64{store}, reason, query(*kept[store]))
		q.ID = fmt.Sprintf("%s-%d-%s", kind, store, replicastate.FingerprintOf(q.Argument))
		if a := la.Answer(q.ID, store); a != nil {
			answers = append(answers, kind.Value(a))
		} else {
			la.notes.Pose(q, needed)
			answered = false
		}
	}
	return answers, complete, answered
}
