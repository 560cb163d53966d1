package plan_test

import (
	"bytes"
	"encoding/base64"
	"reflect"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

func TestWithoutRows(t *testing.T) {
	secret := []byte("the value of a row")
	for name, p := range map[string]*plan.Plan{
		"entries": planWith(plan.Action{Apply: &replicastate.ApplyLog{Rest: [][]byte{secret}}}),
		"merge": planWith(plan.Action{
			Apply: &replicastate.ApplyLog{Merge: &replicastate.MergeEntries{Entry: secret}}}),
		"rows": planWith(plan.Action{Join: &report.JoinRows{
			Rows: []report.Rows{{Records: []report.Record{{Value: secret}}}}}}),
		"question": {Optional: []report.Request{
			*report.AskRowsAfter.Pose("q", nil, "", report.DiffQuery{Entries: [][]byte{secret}})}},
	} {
		hasSecret := func(p *plan.Plan) bool {
			b, err := p.Encode()
			if err != nil {
				t.Fatal(err)
			}
			return bytes.Contains(b, base64.StdEncoding.AppendEncode(nil, secret))
		}
		p.Seal()
		if open := p.WithoutRows(); hasSecret(open) || !hasSecret(p) || open.RowsIn != p.Hash {
			t.Errorf("%s: the rows are not in the entire plan alone", name)
		}
	}
	if planWith(plan.Action{Apply: new(replicastate.ApplyLog)}).WithoutRows() != nil {
		t.Error("a plan without rows is copied")
	}
}

func planWith(a plan.Action) *plan.Plan {
	return &plan.Plan{Stores: []plan.StorePlan{{Actions: []plan.Action{a}}}}
}

// A new field with plain bytes may carry rows. WithoutRows must then drop it.
func TestWithoutRowsKnowsAllBytes(t *testing.T) {
	var found []string
	seen := map[reflect.Type]bool{}
	var visit func(string, reflect.Type)
	visit = func(field string, of reflect.Type) {
		switch {
		case of == reflect.TypeFor[[]byte]():
			found = append(found, field)
		case of.Kind() == reflect.Pointer, of.Kind() == reflect.Slice, of.Kind() == reflect.Map:
			visit(field, of.Elem())
		case of.Kind() == reflect.Struct && !seen[of]:
			seen[of] = true
			for _, f := range reflect.VisibleFields(of) {
				if f.IsExported() && f.Tag.Get("json") != "-" {
					visit(of.Name()+"."+f.Name, f.Type)
				}
			}
		}
	}
	visit("", reflect.TypeFor[plan.Plan]())
	want := []string{"ApplyLog.Rest", "MergeEntries.Entry", "Record.Key", "Record.Value"}
	slices.Sort(found)
	if !slices.Equal(found, want) {
		t.Errorf("the fields with bytes are %q", found)
	}
}
