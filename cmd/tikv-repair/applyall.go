package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
)

// This file lets the operator review a plan before it runs. "recover --dry-run -o FILE" saves the
// plan (keepPlan), and "apply --plan FILE DIR…" carries it out on all stores (applyAll).

// keepPlan writes the plan of recover --dry-run to the file of -o.
func (a *app) keepPlan(r *repair.ClusterResult, file string) error {
	p := r.Plan
	// The dry run has counted the loss of the rewind, so apply need not count it again. Seal renews
	// the hash of the changed plan.
	if r.Loss != nil {
		p.Previewed = true
		p.Seal()
	}
	return agent.WritePlan(a.FS, file, p)
}

// keptPlanDoc says how to apply the plan that keepPlan has written.
func keptPlanDoc(file string, dirs, pds []string) *term.Doc {
	next := hint.Say("`apply --plan %F %D %s`", file, dirs, hint.PDFlags(pds))
	d := new(term.Doc)
	d.Section("No store has changed. The plan is in %s. To apply it:", file).Line("%s", next)
	return d
}

// applyAll carries out an entire plan as recover does: all stores are fenced before the first one
// changes. The command release later compares the replicas, and removes the fences.
func (a *app) applyAll(ctx context.Context, dirs []string, o *applyOptions) error {
	p, forced, err := a.readGivenPlan(o)
	flagsErr := a.OneStore(dirs) // refuses one --raft-dir or the like for several stores
	if err := cmp.Or(err, flagsErr); err != nil {
		return err
	}
	stores, err := a.reachOnce(dirs)
	if err != nil {
		return err
	}
	pdReports, knownPD, err := a.PDReports(o.pd)
	if err != nil {
		return err
	}
	if knownPD != nil && knownPD.ClusterID != p.ClusterID {
		return term.Usagef("the plan is for cluster %d, and %s is a PD of cluster %d",
			p.ClusterID, o.pd[0], knownPD.ClusterID)
	}
	if len(stores) == 0 {
		return a.applyToPD(ctx, p, o)
	}
	if err := a.checkBeforeApply(ctx, stores, p); err != nil {
		return err
	}
	a.warnUnchecked(p, o.plan)
	screen := a.screenAfterPlan("apply", p.Forced, forced)
	// Show saves the problems that it prints, for explainRefusal.
	var shown []problem.Record
	// A plan that heals damaged stores implies --raft-lost: a missing raft directory is accepted.
	options := repair.ClusterOptions{Command: agent.CommandApply, Given: p, PD: pdReports,
		DryRun: o.dryRun, RaftLost: p.Heals(), DeletedRows: o.deletedRows,
		Plan: plan.Options{FailedStores: p.FailedStores, Forced: forced},
		Now:  a.Now(), Threads: a.Threads, Memory: int64(a.Memory), Version: a.Version, Say: a.Say,
		Step: a.sayStep, Show: func(s *repair.Overview) {
			shown = render.Problems(s)
			a.ShowDoc(screen.Cluster(s))
			screen.NotePreview(s)
		}}
	res, err := a.runCluster(ctx, stores, o.pd, o.yes, options)
	if res != nil && o.out != "" && slices.ContainsFunc(res.Stores, isWritten) {
		writeErr := a.writeResults(o.out, res.Stores) // also if the repair has failed
		err = cmp.Or(err, writeErr)
	}
	err = a.explainRefusal(screen, shown, err)
	return printOutcome(a, res, err, func(r *repair.ClusterResult) *term.Doc {
		return screen.ClusterEnd(r, func() *term.Doc {
			// If the plan changes at most one store, no fence is left, and no release is
			// needed.
			if p.Busy() <= 1 {
				return a.afterRepairDoc(plan.RestartOf(p), r.LossSummary, slices.Concat(o.pd, dirs),
					resumeArgs(p, o.plan, dirs, o.out != "")...)
			}
			d := new(term.Doc)
			d.Next("TiKV cannot start until you run: `release --plan %F %D`", o.plan, dirs)
			return d
		})
	})
}

// isWritten tells whether a store has changed, or has begun to. Halted(true) is the state after an
// error in the middle of the writes.
func isWritten(r *agent.Result) bool {
	return r.State == commit.StateDone || r.State == commit.Halted(true)
}

// writeResults writes the results of several stores, one after the other.
func (a *app) writeResults(path string, all []*agent.Result) error {
	var b bytes.Buffer
	for _, r := range all {
		if err := json.NewEncoder(&b).Encode(r); err != nil {
			return err
		}
	}
	return fsys.WriteOutputBytes(a.FS, path, b.Bytes())
}

// applyToPD is apply for directories of PD alone. It moves region-meta, PD's database of regions,
// into the undo files of the plan. PD then no longer knows the regions from before the repair.
func (a *app) applyToPD(ctx context.Context, p *plan.Plan, o *applyOptions) error {
	if o.dryRun || o.out != "" {
		return term.Usagef("--dry-run and -o apply only to stores: omit them, " +
			"or specify a store")
	}
	members, err := a.Reach(o.pd)
	if err != nil {
		return err
	}
	if err := commit.Ask("apply", o.pd[0], func() (bool, error) {
		return a.Ask("Move region-meta of PD to the undo files?", o.yes)
	}); err != nil {
		return err
	}
	var d term.Doc
	for _, m := range a.AtAll(members) {
		err := agent.SetMetaAside.Do(ctx, m, agent.Stamp{PlanID: p.PlanID, Version: a.Version,
			Now: a.Now()})
		if err != nil {
			return err
		}
		d.Verdict(term.OK, "Done: the region cache of %s is cleared.", m.Dir())
	}
	return a.OutputDoc(struct {
		PlanID string   `json:"plan_id"`
		PDDirs []string `json:"pd_dirs"`
	}{p.PlanID, o.pd}, &d)
}
