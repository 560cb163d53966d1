package render

import (
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/ops/reenter"
)

// Entered is the result of reenter. It lists all shapes, because the operator must decide on each.
func Entered(r *reenter.EnterResult, file string) *term.Doc {
	d := &term.Doc{Data: true}
	shapes := d.Table("transactions", "selected", "shape").Right(0)
	for _, s := range r.Shapes {
		shapes.Add(s.Transactions, map[bool]string{true: "yes", false: "no"}[s.IsSelected], s.Shape)
	}
	if r.Partial > 0 {
		shapes.Add(r.Partial, "no", "(known to be partial)")
	}
	if r.Excluded > 0 {
		shapes.Add(r.Excluded, "no", "(excluded)")
	}
	d.Gap()
	if len(r.Doubts) > 0 {
		d.Item(term.Note, "%s", reenter.DescribeDoubts(r.Doubts))
	}
	mark := term.OK
	if r.Failed > 0 {
		mark = term.Failed
		d.Next("Correct the conflicts, and run the same command again. It enters nothing twice.")
	}
	switch {
	case r.Server != "" && r.DryRun:
		d.Result(mark, "Dry run on %s: %d would be entered, %d entered before, %d would fail.",
			r.Server, r.Entered, r.EnteredBefore, r.Failed)
	case r.Server != "":
		d.Result(mark, "On %s: %d entered, %d entered before, %d failed.", r.Server, r.Entered,
			r.EnteredBefore, r.Failed)
	case len(r.Shapes) > 0:
		d.Next("Nothing was entered. Pass each shape that your application writes:")
		d.Command("`reenter %F --host TIDB-HOST --shape SHAPE`", file)
	default:
		d.Result(term.Note, "Nothing was entered: the file has no transaction to select.")
	}
	return d
}

// Reverted is the result of reenter --revert.
func Reverted(r *reenter.RevertResult) *term.Doc {
	d := &term.Doc{Data: true}
	if r.WasRevertedBefore {
		d.Result(term.Note, "Nothing was changed: an earlier run has used this file on %s.", r.Server)
		return d
	}
	var outdated int64
	tables := d.Table("rows set to T", "table").Right(0)
	for _, t := range r.Tables {
		tables.Add(t.Rows-t.Outdated, t.Table)
		outdated += t.Outdated + t.Displaced
	}
	d.Gap()
	if outdated > 0 {
		d.Line("The sink is behind T. Its changefeed will write %s again.",
			humanize.Plural(outdated, "outdated row", "outdated rows"))
	}
	subject := "The sink has"
	if len(r.IgnoredTables) > 0 {
		d.Line("Not reverted, because of --ignore-table: %s.", strings.Join(r.IgnoredTables, ", "))
		subject = "The other tables have"
	}
	if r.DryRun {
		d.Result(term.OK, "Dry run on %s: no obstacle was found, and nothing was changed.", r.Server)
	} else {
		d.Result(term.OK, "%s no commit after T = %s. Resume the changefeed.", subject, r.T)
	}
	return d
}
