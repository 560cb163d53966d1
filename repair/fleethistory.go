package repair

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/limits"
	"github.com/tikv-repair/tikv-repair/scan/history"
)

// errAsked: a store has yet to answer, and the plan has the question.
var errAsked = errors.New("the plan has a new question")

// historyRequest is the request of plan.AskHistory: one call of history.Source.
type historyRequest struct {
	Survey *history.SurveyRequest `json:"survey,omitempty"`
	LookUp *history.Questions     `json:"look_up,omitempty"`
}

// limitsOfReports is conductor.findLimits for stores that answer questions. If answers are missing,
// it returns nil, and adds the next questions to the plan.
func limitsOfReports(ctx context.Context, p *plan.Plan, in *plan.Input) (*limits.Limits, error) {
	// If the plan knows of tears or of lost writes, it says more already.
	if !p.Final || p.ToTS == 0 || !p.Consistency.Holds() {
		return nil, nil
	}
	shared, err := previewInput(p)
	if err != nil {
		return nil, err
	}
	var sources []history.Source
	for i := range p.Stores {
		sources = append(sources, answeredHistory{p, in, shared, &p.Stores[i]})
	}
	var pd *plan.PDReport
	if len(in.PD) > 0 {
		pd = in.PD[0]
	}
	found, err := history.Find(ctx, sources, pd, history.Options{NoLogs: true, Until: p.ToTS,
		Each: func(ctx context.Context, ask func(context.Context, int) error) (asked error) {
			for i := range sources { // all stores get their questions in the same round
				if err := ask(ctx, i); errors.Is(err, errAsked) {
					asked = err
				} else if err != nil {
					return err
				}
			}
			return asked
		}})
	if errors.Is(err, errAsked) {
		return nil, nil
	}
	return found, err
}

// answeredHistory is the history.Source of the answers of one store.
type answeredHistory struct {
	p      *plan.Plan
	in     *plan.Input
	shared plan.Fingerprint // see previewInput
	part   *plan.StorePlan
}

func (h answeredHistory) ask(r historyRequest, answer any) error {
	request, err := json.Marshal(r)
	if err != nil {
		return err
	}
	all, err := json.Marshal([]any{h.shared, h.part, r})
	if err != nil {
		return err
	}
	id := fmt.Sprintf("%s-%s", plan.AskHistory, plan.FingerprintOf(all))
	for _, a := range h.in.Answers {
		if a.Question == id {
			return json.Unmarshal(plan.AskHistory.Value(a).History, answer)
		}
	}
	h.p.Optional = append(h.p.Optional, *plan.AskHistory.Pose(id, []uint64{h.part.StoreID},
		"locks can show a torn transaction", plan.History{History: request}))
	return errAsked
}

func (h answeredHistory) Survey(_ context.Context, r history.SurveyRequest) (*history.Survey,
	error) {
	s := new(history.Survey)
	return s, h.ask(historyRequest{Survey: &r}, s)
}

// LookUp sorts the keys, so that each run of plan asks the same question.
func (h answeredHistory) LookUp(_ context.Context, q history.Questions) (*history.Answers, error) {
	order := func(a, b history.TxnKey) int {
		return cmp.Or(bytes.Compare(a.Key, b.Key), cmp.Compare(a.Start, b.Start))
	}
	keys := q.Keys
	q.Keys = slices.SortedFunc(slices.Values(keys), order)
	a := new(history.Answers)
	if err := h.ask(historyRequest{LookUp: &q}, a); err != nil {
		return nil, err
	}
	if len(a.Keys) != len(q.Keys) || len(a.Logs) != len(q.Logs) {
		return nil, fmt.Errorf("an answer of store %d lacks keys", h.part.StoreID)
	}
	sorted := slices.Clone(a.Keys)
	for i, k := range keys {
		at, _ := slices.BinarySearchFunc(q.Keys, k, order)
		a.Keys[i] = sorted[at]
	}
	return a, nil
}

// answerHistory returns the answer to plan.AskHistory.
func (a *planned) answerHistory(ctx context.Context, request []byte) (json.RawMessage, error) {
	var r historyRequest
	var answer any
	err := json.Unmarshal(request, &r)
	switch source := (history.Local{Store: a.Store}); {
	case err != nil:
	case r.Survey != nil:
		answer, err = source.Survey(ctx, *r.Survey)
	case r.LookUp != nil:
		answer, err = source.LookUp(ctx, *r.LookUp)
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(answer)
}
