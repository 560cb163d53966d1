package collect

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// A store does not answer a question of a newer version in part.
func TestUnknownQuestion(t *testing.T) {
	s, err := scan.Open(fixtures.Disk(fixtures.Mem(t, "single-default")), "/data", scan.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for kind, want := range map[string]string{"weather": `unknown kind "weather"`,
		string(report.AskLog): `unknown field "rain"`} {
		q := report.Request{ID: "q", Kind: kind, Stores: []uint64{s.Ident.StoreID},
			Argument: []byte(`{"rain":true}`)}
		err := Collect(t.Context(), s, io.Discard,
			Options{PlanID: "p", Questions: []report.Request{q}})
		if !errors.Is(err, errs.ErrPlanMismatch) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", kind, err)
		}
	}
}
