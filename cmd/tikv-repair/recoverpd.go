package main

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/cmd/preview"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/clean"
	"github.com/tikv-repair/tikv-repair/repair/commit"
)

// finishPD ends recover and reset for the directories of PD. It sets damaged LevelDBs aside, and
// puts the faults that are left into the result. After a repair, the printed steps cure them. If no
// store needed a repair there are no steps, and an error of PD is the error of the command.
func (a *app) finishPD(command string, r *repair.ClusterResult, pds []*plan.PDReport,
	dirs []string, o *planOptions) error {
	found := plan.JoinPDSummaries(pds)
	if found == nil {
		r.Restart = plan.RestartOf(r.Plan)
		return nil
	}
	unchanged := r.State == commit.StateUnchanged
	if unchanged || r.State == commit.StateDone {
		var err error
		// If the operator has just confirmed a repair, do not ask again.
		if r.PDCleaned, err = a.cleanDamaged(found, o, o.yes || !unchanged); err != nil {
			return err
		}
	}
	shown := *r.Plan // a copy: the plan itself must still match its hash
	shown.PD = found
	problems := restart.FaultProblems(found.Faults)
	// After a repair, resume raises the ids of PD. Without one, ids that are too low are a problem.
	if unchanged && !r.DoneBefore {
		problems = append(problems, restart.IDProblems(found, r.Plan.Floors.AllocID)...)
	}
	r.PDProblems, r.Restart = problem.Describe(problems), plan.RestartOf(&shown)
	next := look.PDNext(problems, slices.Concat(found.Dirs, dirs))
	if unchanged && next == nil && !found.Majority() {
		a.Warn("PD has no majority without its members %s. If they are gone for good: %s",
			strings.Join(found.Lost, ", "),
			a.Spell(advice.Say("`inspect --pd-steps %D`", slices.Concat(found.Dirs, dirs))))
	}
	if !unchanged || next == nil {
		return nil
	}
	var d console.Doc
	d.Problems(r.PDProblems, nil)
	a.ShowDoc(&d)
	return &base.Error{Class: base.ErrProblems, Op: command,
		Reason: "the stores need no repair, but PD does", Advice: next}
}

// cleanDamaged sets the damaged LevelDBs of PD aside, and takes their faults out of p. It
// returns the directories.
func (a *app) cleanDamaged(p *pdstate.Summary, o *planOptions, yes bool) ([]string, error) {
	cured := func(f pdstate.Fault) bool { return f.Cure == pdstate.CureClean }
	var dirs []string
	for _, f := range p.Faults {
		if cured(f) && !slices.Contains(dirs, f.Dir) {
			dirs = append(dirs, f.Dir)
		}
	}
	if len(dirs) == 0 || o.dryRun {
		return nil, nil
	}
	res, err := a.cleanAll(a.Root.Context(), dirs, clean.Options{OnlyDamaged: true,
		Now: a.Now(), Version: a.Version, Say: a.Say,
		Preview: func(r *clean.Result) { a.ShowDoc(a.screen("clean").Clean(r)) },
		Confirm: func() (bool, error) {
			return a.Ask("Move the damaged LevelDBs of "+strings.Join(dirs, ", ")+
				" into the backup? PD makes new ones.", yes)
		}})
	if err != nil {
		return nil, err
	}
	if res.State == commit.StateDone { // the repair may have moved region-meta already
		a.ShowDoc(preview.CleanEnd(res))
	}
	p.Faults = slices.DeleteFunc(p.Faults, cured)
	return dirs, nil
}
