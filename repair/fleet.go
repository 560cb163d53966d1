package repair

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// PlanReports makes a plan from reports and answers, as Cluster makes one from opened stores. Each
// call of Cluster to a store is a question here. The summary has the loss of a rewind when all
// stores have answered.
func PlanReports(ctx context.Context, in *plan.Input, o plan.Options) (*Summary, error) {
	sum := &Summary{Reports: in}
	var err error
	if sum.Plan, err = askRecalled(ctx, in, o); err != nil {
		return nil, err
	}
	for again := sum.Plan == nil; again; {
		if sum.Plan, err = MakePlan(*in, o); err != nil {
			return nil, err
		}
		if sum.Stores, err = previews(sum.Plan, in); err != nil {
			return nil, err
		}
		spare := replicasToSpare(sum.Plan, in, storePreviews(sum.Stores))
		spare = slices.DeleteFunc(spare,
			func(r plan.RegionStore) bool { return slices.Contains(o.Unreadable, r) })
		o.Unreadable = append(slices.Clone(o.Unreadable), spare...)
		again = len(spare) > 0
	}
	p := sum.Plan
	keepRecalls(p, in)
	if err := guardPlan(ctx, p, in, o); err != nil {
		return nil, err
	}
	found, err := limitsOfReports(ctx, p, in)
	if err != nil {
		return nil, err
	}
	if sum.Stores != nil {
		sum.Loss, p.Previewed = SumLoss(p, in, storePreviews(sum.Stores)), true
		sum.Loss.Limits = found
		addProblems(p, sum.Loss.Listed)
		for _, s := range sum.Stores {
			addProblems(p, s.Problems)
			sum.Takes = max(sum.Takes, s.preview.Takes()) // each store has a machine of its own
		}
	}
	sum.checkSpace()
	p.Seal()
	return sum, nil
}

// addProblems adds the problems that a plan lacks. The worst stay first.
func addProblems(p *plan.Plan, found []problem.JSON) {
	known := p.Problems
	for _, x := range found {
		if !slices.ContainsFunc(known, func(y problem.JSON) bool {
			return x.Name == y.Name && x.What == y.What && string(x.Details) == string(y.Details)
		}) {
			p.Problems = append(p.Problems, x)
		}
	}
	slices.SortStableFunc(p.Problems, func(a, b problem.JSON) int {
		return int(b.Severity) - int(a.Severity)
	})
}

// previews returns the previews of all stores of a rewind. If one is missing, it returns nil, and
// adds the questions to the plan.
func previews(p *plan.Plan, in *plan.Input) (all []*Result, _ error) {
	if !p.Final || p.ToTS == 0 {
		return nil, nil
	}
	shared, err := previewInput(p)
	if err != nil {
		return nil, err
	}
	for _, part := range p.Stores {
		own, err := json.Marshal([]any{shared, part})
		if err != nil {
			return nil, err
		}
		id := fmt.Sprintf("%s-%s", plan.AskPreview, plan.FingerprintOf(own))
		i := slices.IndexFunc(in.Answers, func(a *plan.Answer) bool { return a.Question == id })
		if i < 0 {
			p.Optional = append(p.Optional, *plan.AskPreview.Pose(id, []uint64{part.StoreID},
				"the rewind deletes rows", struct{}{}))
			continue
		}
		var answer Prepared
		preview := plan.AskPreview.Value(in.Answers[i]).Preview
		if err := json.Unmarshal(preview, &answer); err != nil {
			return nil, fmt.Errorf("read the preview of store %d: %w", part.StoreID, err)
		}
		if answer.Result == nil || answer.Preview == nil {
			return nil, fmt.Errorf("the answer of store %d has no preview", part.StoreID)
		}
		answer.Result.preview = answer.Preview
		all = append(all, answer.Result)
	}
	if len(all) < len(p.Stores) {
		return nil, nil
	}
	return all, nil
}

// previewInput returns a hash of all that a preview takes from a plan besides the store's part. An
// answer does not count for a plan with another hash.
func previewInput(p *plan.Plan) (plan.Fingerprint, error) {
	facts := []any{p.ToTS, p.Txns, p.KnowsSafePoint() || p.Consistent}
	for _, s := range p.Stores {
		facts = append(facts, s.StoreID)
	}
	for _, r := range p.Regions {
		facts = append(facts, r.ID, r.Decision, r.WinnerStore, r.Range.Start, r.Range.End)
	}
	b, err := json.Marshal(facts)
	return plan.FingerprintOf(b), err
}

func storePreviews(results []*Result) (out []StorePreview) {
	for _, r := range results {
		out = append(out, r.storePreview())
	}
	return out
}

// answerPreview reads the rows that the plan rewinds, and returns the answer to plan.AskPreview.
func (a *planned) answerPreview(ctx context.Context, o CollectOptions) (json.RawMessage, error) {
	if err := a.read(ctx, &Options{DryRun: true, Now: o.Now, Say: o.Say}); err != nil {
		return nil, err
	}
	problem.Sort(a.Problems)
	a.Result.Problems = problem.Describe(a.Problems)
	return json.Marshal(Prepared{Result: a.Result, Preview: a.Result.preview})
}
