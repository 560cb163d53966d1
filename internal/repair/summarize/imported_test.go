package summarize

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// The warning needs no --force, so no accepted problem leads to its step.
func TestPossibleImportBecomesAStep(t *testing.T) {
	p := &plan.Plan{ToTS: 9, Problems: problem.Describe([]problem.Problem{
		&problem.IngestedAfterT{T: 9, Data: "shop.orders", Oldest: 5}})}
	loss := loss.Merge(new(loss.Summary), Plan(p))
	steps := restart.FollowUps(restart.Input{Loss: loss})
	if len(steps) != 1 || !slices.Equal(steps[0].Tables, []string{"shop.orders"}) {
		t.Errorf("%+v", steps)
	}
}
