package undo

import (
	"cmp"
	"math"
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
	if b.mayBeUnreadable() {
		b.RowsUnsaved = !t.J.Discarded && keptrows.Exists(fs, t)
		return
	}
	if b.ToTS == 0 {
		return
	}
	p = cmp.Or(p, new(plan.Plan))
	if b.DeletedRows = p.DeletedRows; b.DeletedRows != "" {
		b.RowsFiles = []plan.RowsFile{cmp.Or(cmp.Or(p.RowsNote, new(plan.RowsNote)).File,
			plan.RowsFile{Path: b.DeletedRows})}
	}
	note := keptrows.ReadNote(fs, t)
	for _, f := range note.Files {
		b.RowsFiles, b.LaterRows = append(b.RowsFiles, f), append(b.LaterRows, f.Path)
	}
	switch {
	case !b.Done() || t.J.Discarded || p.DeclinesRows() || note.IsDeclined:
	case p.DeletedCommits != nil:
		b.RowsUnsaved, b.RawUnsaved = p.DeletedCommits.Rows > 0, p.DeletedCommits.RawEntries
	case b.Result != nil && b.Result.Rewind != nil: // early plans have no DeletedCommits
		b.RowsUnsaved, b.RawUnsaved = b.Result.Rewind.RowsChanged > 0, b.Result.Rewind.RawRemoved
	default:
		b.RowsUnsaved = !t.J.Idle
	}
}

// mayBeUnreadable tells whether the repair may be a rewind whose journal or plan is damaged.
func (b *Repair) mayBeUnreadable() bool {
	return b.State == "" || b.State == string(journal.Unreadable) || b.Done() && b.ToTS == 0
}

// Look is the size up to which LookAtRows reads a file. Of a larger one, it compares the size.
type Look int64

// QuickLook takes about a second. FullLook is for a command that acts on the answer.
const (
	QuickLook Look = 256 << 20
	FullLook  Look = math.MaxInt64
)

// LookAtRows examines the deleted-rows files of the rewinds in dirs, on the control host. If a
// file is complete and intact, its rewind counts as saved in all directories. The result has a
// problem for each rewind whose undo files may have the only copy of some data.
func LookAtRows(fs fsys.FS, dirs []*DirStatus, look Look) (unsaved []*problem.RowsNotSaved) {
	parts := map[*problem.RowsNotSaved][]*Repair{}
	for _, d := range dirs {
		for _, b := range d.Repairs {
			if !b.RowsUnsaved && b.RawUnsaved == 0 {
				continue
			}
			i := slices.IndexFunc(unsaved,
				func(p *problem.RowsNotSaved) bool { return p.PlanID == b.RepairID })
			if i < 0 {
				i = len(unsaved)
				unsaved = append(unsaved, &problem.RowsNotSaved{PlanID: b.RepairID, T: b.ToTS})
			}
			p := unsaved[i]
			p.Rows, p.RawEntries = p.Rows || b.RowsUnsaved, max(p.RawEntries, b.RawUnsaved)
			p.Unreadable = p.Unreadable || b.mayBeUnreadable()
			p.Dirs, parts[p] = append(p.Dirs, d.Dir), append(parts[p], b)
		}
	}
	for _, p := range unsaved {
		if p.Rows && fs != nil {
			examineFiles(fs, p, parts[p], look)
		}
	}
	return slices.DeleteFunc(unsaved,
		func(p *problem.RowsNotSaved) bool { return !p.Rows && p.RawEntries == 0 })
}

// examineFiles completes the problem of one rewind, and its descriptions in all directories.
func examineFiles(fs fsys.FS, p *problem.RowsNotSaved, parts []*Repair, look Look) {
	var files []plan.RowsFile
	for _, b := range parts {
		files = append(files, b.RowsFiles...)
	}
	// A path can have been written several times. Its newest description comes first.
	slices.Reverse(files)
	for i, f := range files {
		isKnownBetter := f.Sum == "" && slices.ContainsFunc(files,
			func(other plan.RowsFile) bool { return other.Path == f.Path && other.Sum != "" })
		if isKnownBetter || slices.Index(files, f) < i {
			continue
		}
		fault := deletedrows.Examine(fs, f, p.T, int64(look))
		if fault == "" {
			p.Rows, p.Files = false, nil
			for _, b := range parts {
				b.RowsUnsaved, b.RowsSavedIn = false, f.Path
			}
			return
		}
		hasPath := func(other problem.FaultyFile) bool { return other.Path == f.Path }
		if !slices.ContainsFunc(p.Files, hasPath) {
			p.Files = append(p.Files, problem.FaultyFile{Path: f.Path, Fault: fault})
		}
	}
}

// refuseUnsavedRows fails if discard may delete the only copy of rows.
func (g *group) refuseUnsavedRows() error {
	var chosen []*DirStatus
	for _, d := range g.dirs {
		chosen = append(chosen, &DirStatus{Dir: d.Dir(), Repairs: []*Repair{d.Repair}})
	}
	var problems []problem.Problem
	for _, p := range LookAtRows(g.options.ControlFS, chosen, FullLook) {
		g.addOtherStores(p)
		problems = append(problems, p)
	}
	const noDir = "" // the problems concern all stores
	return commit.Refusal("discard", noDir, problems, g.options.Force)
}

// addOtherStores adds the stores that deleted-rows needs, although discard was not given them.
func (g *group) addOtherStores(p *problem.RowsNotSaved) {
	isFirst := func(d *groupDir) bool { return d.Dir() == p.Dirs[0] }
	first := g.dirs[slices.IndexFunc(g.dirs, isFirst)]
	p.OtherStores = slices.DeleteFunc(slices.Clone(first.Repair.OtherStores), func(id uint64) bool {
		return slices.ContainsFunc(g.dirs, func(d *groupDir) bool { return d.Repair.StoreID == id })
	})
	if all := first.otherPlaces(); len(p.OtherStores) > 0 && len(all) > len(p.Dirs) {
		p.Dirs, p.OtherStores = all, nil
	}
}

// voidRows makes the deleted-rows files of the repair void. It comes before the first store is
// restored, so that no interruption can leave a valid file beside restored rows. The undo of a
// copy leaves them valid: the original still lacks the rows.
func (g *group) voidRows() (voided []string) {
	fs := g.options.ControlFS
	for _, d := range g.dirs {
		b := d.Repair
		if fs == nil || b.Unchanged { // a newer rewind may have taken over the file
			continue
		}
		for _, f := range b.RowsFiles {
			path := f.Path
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
