package collect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// If the reports lack a fact, the planner puts a question into the plan: for example, it asks store
// 2 for some log entries. Collect then runs again with these questions, and writes the answers
// instead of a report. This file passes each question to the function that answers it.
//
// A plan can also carry questions of the repair's driver, about the store as it would be after the
// plan. The callback Options.AfterPlan answers those.

// kinds lists the kinds of questions that the planner may ask. Each has a function that checks
// whether the argument decodes. Package rpc knows more calls, and some of them change a store. This
// list keeps a plan file from invoking them.
var kinds = map[string]func(report.Request) error{}

// define registers f as the function that answers a kind of question, and allows that kind in
// plans. S is the object that f works on, A the argument, and R the answer. f must not write to the
// store.
func define[S, A, R any](kind report.Kind[A, R],
	f func(S, context.Context, A) (R, error)) rpc.Question[A, R] {
	kinds[string(kind)] = func(q report.Request) error {
		_, err := kind.Argument(q)
		return err
	}
	return rpc.New(string(kind), f)
}

// writeAnswers writes one line for each question that names this store.
func (c *collector) writeAnswers(ctx context.Context) (err error) {
	if c.evidence, err = c.store.Evidence(); err != nil {
		return err
	}
	defer c.evidence.Close()
	phase := progress.Begin(c.store.FS, "reading data for the plan").Items(len(c.options.Questions),
		"steps")
	defer phase.End()
	// here calls the functions of Define in this process.
	here := rpc.NewLocal(c.store.Layout.Dir, c)
	for _, q := range slices.SortedStableFunc(slices.Values(c.options.Questions),
		func(a, b report.Request) int { return answerOrder(a) - answerOrder(b) }) {
		if err := step(ctx, phase); err != nil {
			return err
		}
		if !slices.Contains(q.Stores, c.store.Ident.StoreID) {
			continue
		}
		value, err := c.answer(ctx, here, q)
		if err != nil {
			return err
		}
		c.end.Answers++
		if err := c.writeLine(&report.Answer{StoreID: c.store.Ident.StoreID, Question: q.ID,
			PlanID: c.options.PlanID, Fingerprint: c.head.Fingerprint, Value: value}); err != nil {
			return err
		}
	}
	return nil
}

// answerOrder ranks a question: 0 for those of the planner, 1 for those of the driver, and 2 for
// the preview. The planner asks about the store as it is. The later answers apply the plan to the
// store's view, and so must wait.
func answerOrder(q report.Request) int {
	switch {
	case q.Kind == report.AskPreview:
		return 2
	case kinds[q.Kind] == nil:
		return 1
	}
	return 0
}

// answer answers one question of the planner, or passes it to Options.AfterPlan. It returns an
// error if this version does not know the kind of the question, or a field of its argument.
func (c *collector) answer(ctx context.Context, here *rpc.Local,
	q report.Request) (json.RawMessage, error) {
	fault := fmt.Sprintf("the unknown kind %q", q.Kind)
	if check := kinds[q.Kind]; check != nil {
		err := check(q)
		if err == nil {
			return here.Answer(ctx, q.Kind, q.Argument)
		}
		fault = fmt.Sprintf("an unknown argument (%v)", err)
	} else if c.options.AfterPlan != nil {
		if value, err := c.options.AfterPlan(q); !errors.Is(err, rpc.ErrUnknown) {
			return value, err
		}
	}
	return nil, &errs.Error{Class: errs.ErrPlanMismatch, Op: "answer the plan",
		Path:   c.store.Layout.Dir,
		Reason: fmt.Sprintf("question %s has %s: a newer version made the plan", q.ID, fault),
		Advice: hint.Words("use the version of tikv-repair that made the plan")}
}
