package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
)

// verifiedPlan is the JSON form of the result of verify --plan.
type verifiedPlan struct {
	PlanID string `json:"plan_id"`
	// Holds is true if no store has a violation, and no replicas differ.
	Holds    bool               `json:"holds"`
	Stores   []*verify.Proof    `json:"stores"`
	Differ   []verify.Violation `json:"replicas_that_differ"`
	Compared int                `json:"regions_compared"`
	// NotCompared counts the regions whose hashes prove nothing: a replica is on a store that was
	// not given, or raw pairs may have expired.
	NotCompared int `json:"regions_not_compared"`
	// Consistency is the plan's verdict on consistent transactions. It is only copied from the
	// plan, and does not affect Holds.
	Consistency *report.Consistency `json:"consistency,omitempty"`
}

// verifyPlan runs verify --plan, which checks that each store has carried out its part of a plan.
// The result for one store is a "proof": its violations, and with o.hash the hashes of its
// replicas. verifyPlan compares these hashes between the stores.
//
// Each argument is a data directory, or a proof file that an earlier run has written with -o. So
// the operator can verify each store on its own host, and compare the files in one place.
func (a *app) verifyPlan(cmd *cobra.Command, args []string, o *verifyOptions) error {
	p, err := a.readPlanFile(o.plan)
	if err != nil {
		return err
	}
	if o.out != "" && len(args) != 1 {
		return term.Usagef("-o writes the proof of one store, not of %d", len(args))
	}
	// Several stores are fine, unless a flag such as --raft-dir would name one path for two.
	if err := a.OneStore(args); err != nil {
		return err
	}
	stores, err := a.Reach(args)
	if err != nil {
		return err
	}
	v := verifiedPlan{PlanID: p.PlanID, Differ: []verify.Violation{}, Consistency: p.Consistency}
	problems := 0
	a.Track(stores)
	// The question runs on the host of each argument. It streams no output, so the writer is nil.
	v.Stores, err = datadir.AskProof.All(cmd.Context(), a.AtAll(stores),
		datadir.ProofArgs{Plan: agent.PlanFile{Plan: p}, Path: o.plan, Hash: o.hash}, nil)
	if err != nil {
		return err
	}
	for _, proof := range v.Stores {
		problems += len(proof.Violations)
		a.Page.Violations(proof.Violations)
	}
	if o.out != "" {
		if err := collect.MayReplace(a.FS, o.out, collect.ResultFile); err != nil {
			return err
		}
		if err := commit.WriteJSON(a.FS, o.out, v.Stores[0]); err != nil {
			return err
		}
	}
	if o.hash {
		differ, compared, missing := verify.Compare(p, v.Stores)
		a.Page.Violations(differ)
		v.Differ, v.Compared, v.NotCompared = append(v.Differ, differ...), compared, missing
	}
	v.Holds = problems+len(v.Differ) == 0
	d := verifiedDoc(&v, o)
	d.Append(a.screen("verify").Transactions(p))
	if err := a.OutputDoc(v, d); err != nil {
		return err
	}
	if v.Holds {
		return nil
	}
	return &errs.Error{Class: errs.ErrProblems, Op: "verify",
		Reason: fmt.Sprintf("%s: plan %s is not done",
			humanize.Plural(problems+len(v.Differ), "problem", "problems"), p.PlanID),
		Advice: hint.Say("`apply --plan %s DIR`; or `undo DIR` on each store", o.plan)}
}

// verifiedDoc renders the result as text: the violations, the finished stores, and the comparison
// of the replicas.
func verifiedDoc(v *verifiedPlan, o *verifyOptions) *term.Doc {
	holds := ""
	if v.Consistency.Holds() {
		holds = ", all checks passed"
	}
	var done, wrong []string
	for _, s := range v.Stores {
		if len(s.Violations) == 0 {
			done = append(done, fmt.Sprintf("store %d: its part of plan %s is done%s", s.StoreID,
				v.PlanID, holds))
		}
		for _, f := range s.Violations {
			wrong = append(wrong, fmt.Sprintf("store %d: %s", s.StoreID, f))
		}
	}
	for _, f := range v.Differ {
		wrong = append(wrong, fmt.Sprint(f))
	}
	d := new(term.Doc)
	render.SomeLines(d, 2*term.LinesShown, wrong)
	render.SomeLines(d, term.LinesShown, done)
	if o.hash {
		d.Line("replicas: %s", v.describeReplicas())
	}
	if v.Holds {
		d.Result(term.OK, "Result: the plan is done on %s.",
			humanize.Plural(len(v.Stores), "store", "stores"))
	}
	return d
}

// describeReplicas sums up the comparison of the hashes.
func (v *verifiedPlan) describeReplicas() string {
	differing := map[uint64]bool{}
	for _, f := range v.Differ {
		differing[f.Region] = true
	}
	var result string
	switch {
	case len(differing) > 0:
		result = "those of " + humanize.Plural(len(differing), "region", "regions") + " differ"
	case v.Compared > 0:
		result = "those of " + humanize.Plural(v.Compared, "region", "regions") +
			" hold the same data"
	case v.NotCompared > 0:
		result = "none were compared"
	default:
		result = "nothing to compare, because no region has two of them on the specified stores"
	}
	if v.NotCompared > 0 {
		result += "; " + humanize.Plural(v.NotCompared, "region has", "regions have") +
			" replicas on stores that were not specified, or raw pairs whose expiries leave a doubt"
	}
	return result
}
