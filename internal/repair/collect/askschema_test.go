package collect

import (
	"bytes"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// answerOf returns the answer of a store to one question.
func answerOf[A, R any](t *testing.T, s *scan.Store, kind report.Kind[A, R], argument A) *R {
	t.Helper()
	var b bytes.Buffer
	q := kind.Pose("q", []uint64{s.Ident.StoreID}, "", argument)
	if err := Collect(t.Context(), s, &b,
		Options{PlanID: "p", Questions: []report.Request{*q}}); err != nil {
		t.Fatal(err)
	}
	var in report.Input
	for line := range bytes.Lines(b.Bytes()) {
		if err := in.Add(line); err != nil {
			t.Fatal(err)
		}
	}
	return kind.Value(in.Answers[0])
}

func TestSchemaAt(t *testing.T) {
	s, err := scan.Open(fixtures.Disk(fixtures.Mem(t, "tidb-tables")), "/data", scan.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	// Two regions share the schema.
	at := func(ts mvcc.TS) (*report.Schema, map[string]report.SchemaTable) {
		var parts []*report.Schema
		middle := mvcc.EncodeBytes(nil, []byte("mDB;"))
		for _, span := range []keyrange.Span{{Start: keyrange.SchemaSpan.Start, End: middle},
			{Start: middle, End: keyrange.SchemaSpan.End}} {
			parts = append(parts, answerOf(t, s, report.AskSchema,
				report.SchemaQuery{At: ts,
					KeptRows: report.KeptRows{Spans: []keyrange.Span{span}}}))
		}
		schema, tables := report.JoinSchemas(parts), map[string]report.SchemaTable{}
		for _, table := range schema.Tables {
			tables[table.FullName()] = table
		}
		return schema, tables
	}
	then, before := at(471397455505915905)
	now, after := at(mvcc.MaxTS)
	if then.NextGlobalID != 176 || now.NextGlobalID != 179 || then.Partial || now.Partial {
		t.Errorf("NextGlobalID %d and %d, partial %v and %v", then.NextGlobalID, now.NextGlobalID,
			then.Partial, now.Partial)
	}
	if a, b := before["shop.truncated"], after["shop.truncated"]; a.ID == 0 || b.ID <= a.ID {
		t.Errorf("the truncated table has the ids %d and %d", a.ID, b.ID)
	}
	if table := after["shop.by_range"]; len(table.RowIDs()) < 2 || !table.Public {
		t.Errorf("%+v", table)
	}
	if table := after["shop.key_random"]; !slices.ContainsFunc(table.Counters,
		func(c report.Counter) bool { return c.Kind == "TARID" && c.Value > 0 }) {
		t.Errorf("%+v", table)
	}
	if table := after["shop.key_text"]; table.MaxIndexID == 0 || !table.Indexes[0].Sparse {
		t.Errorf("%+v", table)
	}
}
