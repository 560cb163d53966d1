package recommend

import (
	"errors"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
)

func TestRefuseNothingToDo(t *testing.T) {
	verdict := func(next Kind, p problem.Problem) *Verdict {
		return &Verdict{Next: NextAction{Kind: next},
			Stores: []*check.CheckResult{{StoreID: 4, Problems: []problem.Problem{p}}}}
	}
	damage := &problem.RaftLogDamage{Store: 4}
	for name, c := range map[string]struct {
		err     error
		refuses bool
	}{
		"mend":    {verdict(RepairStore, damage).RefuseNothingToDo("mend", nil, nil), true},
		"recover": {verdict(Recover, damage).RefuseNothingToDo("recover", nil, nil), true},
		"given up": {verdict(Recover, damage).RefuseNothingToDo("recover", []uint64{4}, nil),
			false},
		"accepted": {verdict(Recover, damage).RefuseNothingToDo("mend", nil,
			[]string{damage.Name()}), false},
		"other advice": {verdict(ByHand, damage).RefuseNothingToDo("mend", nil, nil), false},
		"warning": {verdict(Recover, new(problem.RaftBacklog)).RefuseNothingToDo("mend", nil, nil),
			false},
	} {
		if errors.Is(c.err, errs.ErrProblems) != c.refuses {
			t.Errorf("%s: %v", name, c.err)
		}
	}
}
