package undo

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/keptrows"
)

// The rows that a rewind has deleted are in its undo files, and perhaps in deleted-rows files on
// the control host. discard must not delete their only copy, and undo makes the files void.

// describeRows sets the fields of b about these rows. p is nil if the repair has no plan.
func (b *Repair) describeRows(fs fsys.FS, t *journal.Tx, p *plan.Plan) {
	if b.ToTS == 0 {
		return
	}
	p = cmp.Or(p, &plan.Plan{ToTS: b.ToTS})
	b.DeletedRows, b.LaterRows = p.DeletedRows, keptrows.ListSaved(fs, t)
	// Early releases have no price in the plan.
	deletesNothing := p.Price == nil &&
		(t.J.Idle || b.Result != nil && b.Result.Rewind != nil && b.Result.Rewind.RowsChanged == 0)
	b.RowsUnsaved = b.Done() && !t.J.Discarded && p.OwesRows() && !deletesNothing &&
		len(b.LaterRows) == 0
}

// refuseUnsavedRows fails if discard would delete the only copy of rows.
func (g *group) refuseUnsavedRows() error {
	p := new(problem.RowsNotSaved)
	isUnsaved := false
	for _, d := range g.dirs {
		if b := d.Backup; b.ToTS != 0 && !b.Unchanged {
			p.PlanID, p.T, p.Dirs = b.RepairID, b.ToTS, append(p.Dirs, d.Dir())
			isUnsaved = isUnsaved || b.RowsUnsaved
		}
	}
	if !isUnsaved {
		return nil
	}
	const noDir = "" // the problem concerns all stores
	return commit.Refusal("discard", noDir, []problem.Problem{p}, g.options.Force)
}

// voidRows makes the deleted-rows files of the repair void. It comes before the first store is
// restored, so that no interruption can leave a valid file beside restored rows. The undo of a
// copy leaves them valid: the original still lacks the rows.
func (g *group) voidRows() (voided []string) {
	fs := g.options.ControlFS
	for _, d := range g.dirs {
		b := d.Backup
		if fs == nil || b.Unchanged { // a newer rewind may have taken over the file
			continue
		}
		for _, path := range slices.Concat([]string{b.DeletedRows}, b.LaterRows) {
			if path == "" {
				continue
			}
			if d.IsCopy {
				d.notes = append(d.notes, "the store is a copy, so "+path+" stays valid for the "+
					"original. Do not enter it into this cluster")
				continue
			}
			fsys.RemoveAbandoned(fs, fs.PathDir(path))
			isVoided, err := deletedrows.Void(fs, path, b.ToTS)
			if isVoided {
				voided = append(voided, path+deletedrows.UndoneSuffix)
			}
			if err != nil {
				d.notes = append(d.notes, "cannot mark the deleted-rows file: "+err.Error())
			}
		}
	}
	return voided
}
