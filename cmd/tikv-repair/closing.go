package main

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/closing"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// spellClosing makes the steps that follow resume ready to paste.
func (a *app) spellClosing(steps []restart.Step) []restart.Step {
	steps = closing.Guard(closing.Order(steps, nil), hint.Say("`status DIR…`"), a.Spell)
	a.SpellSteps(steps)
	return steps
}

// closingSubject returns the cluster of this run. d and nodes are nil without a deployment.
func (a *app) closingSubject(repair undo.State, dirs []string) (s closing.Subject,
	d closing.Deployment, nodes deploy.Nodes) {
	s = closing.Subject{RepairID: repair.RepairID, Dirs: dirs}
	if t := a.deployed; t != nil {
		s.Deployment, d, nodes = a.ClosingNotes().Deployment, t, t.Nodes
	}
	return s, d, nodes
}

// noteClosing saves the steps that resume leaves, for status.
func (a *app) noteClosing(o resume.Options, res *resume.Result) {
	subject, _, nodes := a.closingSubject(o.Cluster, slices.Concat(o.Dirs, o.Results))
	note := closing.Note{ClusterID: res.ClusterID, Subject: subject, Steps: res.Left,
		URL: res.URL, CACert: o.CACert, Cert: o.Cert, Key: o.Key}
	if err := a.ClosingNotes().Save(note, nodes); err != nil {
		a.Warn("%v. Keep the steps below: status will not know them", err)
	}
}

// findOpenSteps returns the closing steps that the cluster of some directories still needs. They
// wait while another repair is under way.
func (a *app) findOpenSteps(ctx context.Context, s undo.State, place relocation.Status,
	dirs []string) []restart.Step {
	if s.Mixed() || s.Resuming {
		return nil
	}
	var open []restart.Step
	notes := a.ClosingNotes()
	subject, deployment, nodes := a.closingSubject(s, dirs)
	if place.HasMoved() { // a copy has the repairs of its original
		subject.RepairID = ""
	}
	for _, note := range notes.Find(subject) {
		if s.Phase == undo.Done && s.RepairID != note.RepairID {
			continue
		}
		steps, err := notes.FindOpen(ctx, note, deployment, nodes)
		if err != nil {
			a.Warn("the steps that resume has left in %s may still be open. Cannot ask PD: %s",
				note.File, errs.Reason(err))
		}
		open = append(open, steps...)
	}
	return a.spellClosing(open)
}
