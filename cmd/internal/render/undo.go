package render

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// Undone is the result of undo or discard in one directory.
type Undone struct {
	Dir string
	*undo.Repair
}

// hasFailed tells whether this is a directory of PD in which undo has failed. Such a result has
// changed nothing and has no State. Its first note is the reason.
func (u Undone) hasFailed() bool { return u.Unchanged && u.State == "" && len(u.Notes) > 0 }

func (u Undone) printNotes(d *term.Doc) {
	for _, n := range u.Notes {
		d.Line("%s", n)
	}
}

// UndoEnd is the result of undo. Directories with the same repair and outcome share their lines.
func UndoEnd(all []Undone) *term.Doc {
	type outcome struct {
		id, state, earlier string
		unchanged, failed  bool
	}
	d := new(term.Doc)
	for _, g := range groupBy(all, func(u Undone) outcome {
		return outcome{u.RepairID, u.State, u.Earlier, u.Unchanged, u.hasFailed()}
	}) {
		b := g[0]
		dirs := joinFirst(mapSlice(g, func(u Undone) string { return u.Dir }), maxDirsNamed)
		switch {
		case b.hasFailed():
			d.Line("%s: %s", dirs, b.Notes[0])
			continue
		case b.Unchanged && b.State == "": // the store has no undo files of this repair
			d.Line("Nothing to do: %s has changed nothing on %s.", b.RepairID, dirs)
			continue
		case b.Unchanged:
			d.Line("Nothing to do: %s was undone before on %s.", b.RepairID, dirs)
			for _, u := range g {
				u.printNotes(d)
			}
			continue
		case len(g) == 1:
			d.Verdict(term.OK, "Undone and verified: %s is as it was before %s.", b.Dir,
				b.RepairID)
		default:
			d.Verdict(term.OK, "Undone and verified: %s are as they were before %s.",
				dirs, b.RepairID)
		}
		for _, u := range g {
			for _, p := range u.WrittenAgain {
				d.Line("TiKV wrote this file again before the fence stopped it; kept until "+
					"discard: %s", p)
			}
			u.printNotes(d)
		}
		if b.Earlier != "" {
			d.Line("An earlier repair, %s, is still in place on %s.", b.Earlier, dirs)
		}
	}
	var files []string
	for _, u := range all {
		for _, f := range u.RowsFiles {
			file := f.Path
			// After an earlier undo, a newer rewind may have taken over the file.
			if u.Unchanged || slices.Contains(files, file) {
				continue
			}
			files = append(files, file)
			d.Line("The rows in %s are restored. Do not re-enter them.", file)
			if voided := file + deletedrows.UndoneSuffix; slices.Contains(u.VoidedRows, voided) {
				d.Line("The file is now %s, and reenter refuses it.", voided)
			}
		}
	}
	return d
}

// DiscardEnd is the result of discard.
func DiscardEnd(all []Undone) *term.Doc {
	d := new(term.Doc)
	for _, g := range groupBy(all, func(u Undone) string { return u.RepairID }) {
		var files, bytes int64
		var without []string
		for _, u := range g {
			files, bytes = files+int64(u.SavedFiles), bytes+u.SavedBytes
			if u.Unchanged {
				without = append(without, u.Dir)
			}
		}
		open := slices.DeleteFunc(slices.Clone(g), func(u Undone) bool { return !u.Discarded })
		if len(open) > 0 {
			d.Line("The loss summary and the open steps are kept: %s",
				hint.Say("`status %D`", mapSlice(open, func(u Undone) string { return u.Dir })))
		}
		if len(without) == len(g) {
			d.Line("Nothing to do: %s has no undo files of %s.", joinFirst(without, maxDirsNamed),
				g[0].RepairID)
		} else {
			d.Line("Deleted the undo files of %s: %s, %s.", g[0].RepairID,
				humanize.Plural(files, "file", "files"), humanize.Bytes(uint64(bytes)))
		}
		for _, u := range g {
			u.printNotes(d)
		}
	}
	return d
}
