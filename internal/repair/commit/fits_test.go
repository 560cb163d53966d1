package commit

import (
	"errors"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

func TestPartOfRefusesOtherPlans(t *testing.T) {
	s := open(t, fixtures.Disk(fixtures.Mem(t, fixture)))
	id := s.Ident.StoreID
	fitting := func() *plan.Plan {
		return &plan.Plan{Final: true, ClusterID: s.Ident.ClusterID,
			Stores: []plan.StorePlan{{StoreID: id}, {StoreID: id + 1}}}
	}
	if part, err := PartOf(s, fitting()); err != nil || part.StoreID != id {
		t.Fatalf("%+v, %v", part, err)
	}
	for says, change := range map[string]func(*plan.Plan){
		"open question":           func(p *plan.Plan) { p.Final = false },
		"the plan is for cluster": func(p *plan.Plan) { p.ClusterID++ },
		"must never come back":    func(p *plan.Plan) { p.FailedStores = []uint64{id} },
		"no part for store":       func(p *plan.Plan) { p.Stores = p.Stores[1:] },
	} {
		p := fitting()
		change(p)
		_, err := PartOf(s, p)
		if !errors.Is(err, errs.ErrPlanMismatch) || !strings.Contains(err.Error(), says) ||
			errs.Next(err) == "" {
			t.Errorf("want %q: %v", says, err)
		}
	}
}

// A rerun accepts the problems that the operator has accepted in the interrupted run, and no other.
func TestRerunKeepsAcceptedProblems(t *testing.T) {
	found := []problem.Problem{&problem.Hole{}}
	for name, refused := range map[string]bool{found[0].Name(): false, "certain-loss": true} {
		var force map[string]bool
		(&Record{Force: []string{name}}).Accept(&force)
		if err := Refusal("test", dir, found, force); errors.Is(err, errs.ErrProblems) != refused {
			t.Errorf("--force=%s: %v", name, err)
		}
	}
}
