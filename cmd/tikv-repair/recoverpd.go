package main

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
)

// finishPD deals with the faults of PD, after recover or reset has dealt with the stores. It moves
// damaged LevelDBs of PD into undo files. It puts the other faults into r.PDProblems, and the input
// for the restart steps into r.Restart. dirs are the directories of the stores.
//
// If stores were repaired, these faults are no error, because the printed restart steps cure them.
// If no store needed a repair, no steps are printed. finishPD then returns an error with the cure,
// so that the operator does not take the cluster for sound.
func (a *app) finishPD(command string, r *repair.ClusterResult, pds []*report.PDReport,
	dirs []string, o *planOptions) error {
	found := plan.JoinPDSummaries(pds)
	// found is nil if the command has read no directory of PD.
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
	// PD must not give out ids that the stores already use. After a repair, by this run or an
	// earlier one (DoneBefore), resume raises PD's ids. Without a repair, low ids are a problem.
	if unchanged && !r.DoneBefore {
		problems = append(problems, restart.IDProblems(found, r.Plan.Floors.AllocID)...)
	}
	r.PDProblems, r.Restart = problem.Describe(problems), plan.RestartOf(&shown)
	// next is the cure for the problems; nil if they need none.
	next := recommend.PDNext(problems, slices.Concat(found.Dirs, dirs))
	// A missing majority is only a warning: the operator may just not have named all members.
	if unchanged && next == nil && !found.Majority() {
		a.Warn("PD has no majority without its members %s. If they are permanently lost: %s",
			strings.Join(found.Lost, ", "),
			a.Spell(hint.Say("`inspect --pd-steps %D`", slices.Concat(found.Dirs, dirs))))
	}
	if !unchanged || next == nil {
		return nil
	}
	var d term.Doc
	d.Problems(r.PDProblems)
	a.ShowDoc(&d)
	return &errs.Error{Class: errs.ErrProblems, Op: command,
		Reason: "the stores need no repair, but PD does", Advice: next}
}

// cleanDamaged moves the damaged LevelDBs of PD into undo files; PD makes new ones at its start. It
// deletes their faults from p, and returns the directories of the cleaned members. It asks first,
// unless yes is set. In a dry run it does nothing.
func (a *app) cleanDamaged(p *pdstate.ClusterState, o *planOptions, yes bool) ([]string, error) {
	isCuredByClean := func(f pdstate.Fault) bool { return f.Cure == pdstate.CureClean }
	var dirs []string
	for _, f := range p.Faults {
		if isCuredByClean(f) && !slices.Contains(dirs, f.Dir) {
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
				" to the undo files? PD creates new ones.", yes)
		}})
	if err != nil {
		return nil, err
	}
	if res.State == commit.StateDone { // the repair may have moved region-meta already
		a.ShowDoc(render.CleanEnd(res))
	}
	p.Faults = slices.DeleteFunc(p.Faults, isCuredByClean)
	return dirs, nil
}
