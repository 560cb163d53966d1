package render

import (
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/ops/reenter"
)

var obstacleTexts = map[reenter.Obstacle]string{
	reenter.Partial: "known to be partial",
	reenter.MaybePartial: "perhaps partial: another shape has all their tables and rows, and more. " +
		"If your application writes such a shape, add it with --shape",
	reenter.Unreadable:   "with a row that is unreadable, disputed, or of no known table",
	reenter.OtherKeys:    "with keys outside of TiDB's tables, which no SQL can write",
	reenter.Bookkeeping:  "of TiDB's own bookkeeping, which is no loss",
	reenter.SystemTables: "with accounts or settings in the database mysql. Repeat those statements",
}

// Entered is the result of reenter. It lists all shapes, because the operator must decide on each.
func Entered(r *reenter.EnterResult, file string) *term.Doc {
	d := &term.Doc{Data: true}
	if len(r.Shapes) > 0 || r.Excluded > 0 {
		addShapes(d, r)
	}
	if len(r.DDL) > 0 && r.Server == "" {
		list := d.Table("DDL", "time", "statement")
		for _, ddl := range r.DDL {
			list.Add(ddl.Transaction, ddl.Commit.RFC3339(), ddl.String())
		}
		d.Gap()
	}
	for _, u := range r.Unenterable {
		d.Item(term.Note, "Not to be entered: %s, %s.", transactions(u.Transactions),
			obstacleTexts[u.Reason])
	}
	if len(r.Doubts) > 0 {
		d.Item(term.Note, "%s", reenter.DescribeDoubts(r.Doubts))
	}
	addZoned(d, r.Zoned)
	mark := term.OK
	if !r.IsComplete() {
		mark = term.Failed
	}
	if ddl := r.StoppedAt; ddl != nil {
		d.Item(term.Failed, "Stopped at the DDL of %s, with %s to follow:", ddl.Commit.RFC3339(),
			transactions(r.Waiting))
		d.Indent().Line("%s", ddl)
	}
	if next := NextAfterEntering(r); next != nil {
		d.Next("%s", next)
	}
	switch {
	case r.Server != "" && r.DryRun:
		d.Result(mark, "Dry run on %s: %d would be entered, %d entered before, %d would fail.",
			r.Server, r.Entered, r.EnteredBefore, r.Failed)
	case r.Server != "":
		d.Result(mark, "On %s: %d entered, %d entered before, %d failed.", r.Server, r.Entered,
			r.EnteredBefore, r.Failed)
	case !r.IsComplete():
		d.Result(mark, "Nothing was entered.")
	case len(r.Shapes) > 0 && r.OnlyCounted:
		d.Next("Nothing was entered. Enter all, or pass single shapes with --shape:")
		d.Command("`reenter %F --host TIDB-HOST --all`", file)
	default:
		d.Result(term.Note, "Nothing was entered: the file has no transaction to select.")
	}
	return d
}

func transactions(n int64) string { return humanize.Plural(n, "transaction", "transactions") }

// addShapes lists each shape, and below it the columns that its transactions change.
func addShapes(d *term.Doc, r *reenter.EnterResult) {
	shapes := d.Table("transactions", "selected", "shape").Right(0)
	for _, s := range r.Shapes {
		shapes.Add(s.Transactions, map[bool]string{true: "yes", false: "no"}[s.IsSelected], s.Shape)
		if !r.OnlyCounted {
			continue
		}
		for i := 0; i < len(s.Writes); {
			first := s.Writes[i]
			text := "  " + first.Change + " " + first.Table
			for separator := ": "; i < len(s.Writes) && s.Writes[i].Table == first.Table &&
				s.Writes[i].Change == first.Change; i++ {
				w := s.Writes[i]
				if w.Column != "" {
					text, separator = text+separator+w.Column, ", "
				}
				if w.Transactions < s.Transactions {
					text += fmt.Sprintf(" (%d)", w.Transactions)
				}
			}
			shapes.Add("", "", text)
		}
	}
	if r.Excluded > 0 {
		shapes.Add(r.Excluded, "no", "(excluded)")
	}
	d.Gap()
}

func addZoned(d *term.Doc, z *reenter.Zoned) {
	if z != nil {
		d.Item(term.Note, "The time zone %s was used for %s. If the applications use another one, "+
			"such tables need `--time-zone ZONE`.", z.Zone, strings.Join(z.Tables, ", "))
	}
}

// LeftOut says what keeps a result of reenter from being complete.
func LeftOut(r *reenter.EnterResult) string {
	text := transactions(r.Failed+r.Lost()) + " left out"
	if r.StoppedAt != nil {
		text += ", and stopped at DDL"
	}
	return text
}

// NextAfterEntering returns the next step after a result of reenter; nil if there is none.
func NextAfterEntering(r *reenter.EnterResult) hint.Message {
	switch d := r.StoppedAt; {
	case d != nil && r.Failed > 0:
		return hint.Say("First correct the conflicts, and run the same command again. Then run the "+
			"DDL, and add `--repeated %s`; or skip it with `--exclude %s`.", d.Transaction,
			d.Transaction)
	case d != nil:
		return hint.Say("Run the DDL, and then the same command with `--repeated %s`; or skip it "+
			"with `--exclude %s`.", d.Transaction, d.Transaction)
	case r.Failed > 0:
		return hint.Words("Correct the conflicts, and run the same command again. It enters " +
			"nothing twice.")
	}
	return nil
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
	addZoned(d, r.Zoned)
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
