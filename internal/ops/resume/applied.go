package resume

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// checkApplied refuses unless the results of the command apply show that each store has applied its
// part of the plan. If no result was given or found at all, it only warns.
func (r *run) checkApplied(p *plan.Plan) error {
	all := r.readResultsBesidePlan(p)
	for _, path := range r.Results {
		some, err := r.ReadResults(path, p)
		if err != nil {
			return err
		}
		all = append(all, some...)
	}
	r.appliedDirs = nil
	for _, result := range all {
		dir := result.Dir
		if !transport.Parse(dir).Remote() && !slices.Contains(r.appliedDirs, dir) {
			r.appliedDirs = append(r.appliedDirs, dir)
		}
	}
	missing := undo.Missing(p, all)
	switch {
	case len(missing) == 0:
		return nil
	case len(all)+len(r.Results) == 0:
		var ids []uint64
		for _, s := range p.Stores {
			if !s.Idle() {
				ids = append(ids, s.StoreID)
			}
		}
		r.Say("warning: resume cannot see that the plan was applied on %s: there are no results "+
			"of apply beside %s. Start none of these stores before you have run release on it",
			humanize.Stores(ids), r.Plan)
		return nil
	}
	return &errs.Error{Class: errs.ErrPlanMismatch, Op: "resume", Path: r.Plan,
		Reason: "these stores have not applied the plan: " + strings.Join(missing, "; "),
		Advice: hint.Say("on each: `apply --plan PLAN DIR`. If its result is elsewhere, add " +
			"that file to this command")}
}

// readResultsBesidePlan returns the results of the plan that lie in its directory, where the
// scripts for fleets put them.
func (r *run) readResultsBesidePlan(p *plan.Plan) (out []*agent.Result) {
	dir := r.fs.PathDir(r.Plan)
	names, err := r.fs.List(dir)
	if err != nil {
		return nil // resume works without them
	}
	for _, name := range names {
		if !strings.HasSuffix(name, ".result") && !strings.HasSuffix(name, ".results") {
			continue
		}
		some, err := undo.ReadResults(r.fs, r.fs.PathJoin(dir, name), p)
		if err != nil {
			continue
		}
		for _, x := range some {
			if x.PlanID == p.PlanID {
				out = append(out, x)
			}
		}
	}
	return out
}
