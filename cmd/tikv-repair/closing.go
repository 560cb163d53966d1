package main

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/ops/closing"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// spellClosing makes the steps that follow resume ready to paste.
func (a *app) spellClosing(steps []restart.Step) []restart.Step {
	steps = closing.PrefixStatus(closing.Order(steps, nil), hint.Say("`status DIR…`"), a.Spell)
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

// notesOf returns the notes of a cluster whose directories have answered with dirs.
func (a *app) notesOf(dirs []*undo.DirStatus) closing.Notes {
	notes := a.ClosingNotes()
	for _, d := range dirs {
		for _, r := range d.Repairs {
			if !d.PD && !r.Discarded && r.State == string(journal.Done) {
				notes.Undiscarded = append(notes.Undiscarded, r.RepairID)
			}
		}
	}
	return notes
}

// noteClosing saves the steps that resume leaves, for status. It returns the command that lists
// them; nil if there is none.
func (a *app) noteClosing(o resume.Options, res *resume.Result) hint.Message {
	subject, _, nodes := a.closingSubject(o.Cluster, slices.Concat(o.Dirs, o.Results))
	steps := slices.Clone(res.Left)
	restore := slices.Clone(res.Changed.Restore)
	for _, s := range steps {
		restore = slices.DeleteFunc(restore,
			func(command string) bool { return slices.Contains(s.Commands, command) })
	}
	if len(restore) > 0 {
		steps = append(steps, restart.Step{Commands: restore,
			What: "Restore the settings of PD that differ from before the repair"})
	}
	a.SpellSteps(steps) // the note keeps only the text of a command
	note := closing.Note{ClusterID: res.ClusterID, Subject: subject, Steps: steps,
		URL: res.URL, CACert: o.CACert, Cert: o.Cert, Key: o.Key}
	dirs := a.Survey(a.Root.Context(), a.TryReach(slices.Concat(o.Dirs, o.ResultDirs)), undo.Brief)
	notes := a.notesOf(dirs)
	if err := notes.Save(note, nodes); err != nil {
		a.Warn("%v. Keep the steps below: status will not know them", err)
	} else if len(o.Dirs) > 0 && notes.KeepsAll(subject.RepairID) {
		return hint.Say("`status %D`", listStores(dirs))
	}
	return nil
}

// findOpenSteps returns the closing steps that the cluster of the directories args still needs.
// They wait while another repair is under way.
func (a *app) findOpenSteps(ctx context.Context, s undo.State, place relocation.Status,
	args []string, dirs []*undo.DirStatus) (all closing.Open) {
	if s.Mixed() || s.Resuming {
		return all
	}
	notes := a.notesOf(dirs)
	subject, deployment, nodes := a.closingSubject(s, args)
	if place.HasMoved() { // a copy has the repairs of its original
		subject.RepairID = ""
	}
	found := notes.Find(subject)
	if len(found) == 0 && deployment != nil && s.Phase == undo.InService && !s.Stopped {
		found = []closing.Note{{}} // PD can tell of missing replicas all the same
	}
	for _, note := range found {
		if s.Phase == undo.Done && s.RepairID != note.RepairID {
			continue
		}
		open, err := notes.FindOpen(ctx, note, deployment, nodes)
		if err != nil {
			a.Warn("the steps that resume has left in %s may still be open. Cannot ask PD: %s",
				note.File, errs.Reason(err))
		}
		all = closing.Open{Steps: append(all.Steps, open.Steps...), Replicas: open.Replicas}
	}
	return all
}

// findRereads returns the steps that have yet to read the old data which --quick has skipped.
func (a *app) findRereads(s undo.State) (steps []restart.Step) {
	if s.Mixed() {
		return nil
	}
	for _, r := range a.ClosingNotes().ListRereads(s.Unread) {
		steps = append(steps, r.Step())
	}
	return steps
}
