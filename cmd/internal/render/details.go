package render

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/plan"
)

// LossDetails returns a line for each table of a loss statement: its keys, its rows, their time,
// and the cause. The worst fate comes first, and within it the tables of users. l may be nil.
func LossDetails(l *plan.Losses) []LabeledLine {
	return listDetails(l, func(plan.TableLoss) bool { return true })
}

// certainDetails is LossDetails for the certain losses that have more to say than the short form:
// they have a number of rows, or affect only some keys of a table.
func certainDetails(l *plan.Losses) []LabeledLine {
	return listDetails(l, func(t plan.TableLoss) bool {
		return t.Fate == plan.FateLost && (t.Rows > 0 || t.Name != "" && t.Keys != "")
	})
}

func listDetails(l *plan.Losses, keep func(plan.TableLoss) bool) (lines []LabeledLine) {
	if l == nil {
		return nil
	}
	labels := map[plan.Fate]Label{plan.FateLost: Certain, plan.FatePossible: Possible,
		plan.FateIdle: Unlikely}
	for _, fate := range []plan.Fate{plan.FateLost, plan.FatePossible, plan.FateIdle} {
		losses := slices.DeleteFunc(l.Of(fate), func(t plan.TableLoss) bool { return !keep(t) })
		slices.SortStableFunc(losses, func(a, b plan.TableLoss) int {
			return cmp.Compare(plan.OwnerOf(a.Name), plan.OwnerOf(b.Name))
		})
		for _, t := range losses {
			lines = append(lines, LabeledLine{labels[fate], t.Label() + ": " + describeMissing(t)})
		}
	}
	return lines
}

// describeMissing says how many rows are missing, when they were written, and why.
func describeMissing(t plan.TableLoss) string {
	if t.Fate == plan.FateIdle {
		return "no recent write was found"
	}
	rows, written := "rows", " written"
	if t.Rows > 0 {
		rows = describeKeyCount(t.Rows, t.IndexEntries, t.Mixed)
	} else if t.Since != 0 {
		rows, written = "writes", ""
	}
	switch {
	case t.Since != 0 && t.Until != 0:
		rows += written + " in the " + humanize.Between(t.Since, t.Until) + " after " +
			t.Since.RFC3339()
	case t.Since != 0:
		rows += written + " after " + t.Since.RFC3339()
	case t.Until != 0:
		rows += written + " up to " + t.Until.RFC3339()
	case t.Rows == 0:
		rows += " of any age"
	}
	return withCause(rows, t.Cause)
}
