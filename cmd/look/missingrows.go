package look

import (
	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/export"
	"github.com/tikv-repair/tikv-repair/plan/text"
)

// reportMissing ends a command that has read rows: it warns of all that the output lacks. If rows
// are missing or do not fit the schema, it returns an error with exit status 2.
//
// tables is nil if the output has plain keys. done has the counts of each table, and unread the
// parts of the schema that do not decode. With exact, a replica that may lag is an error, too.
func (a *App) reportMissing(c *export.Cluster, tables []*export.Table, done []*export.Done,
	unread []string, exact bool) error {
	isBeforeSafePoint, isSafePointUnknown := c.Collected > 0, c.Blind
	if isBeforeSafePoint {
		a.Warn("the time is before the GC safe point %s = %s: rows that changed before it may be missing",
			c.Collected, c.Collected.RFC3339())
	}
	if isSafePointUnknown {
		a.Warn("no directory has the GC safe point: if the time is before it, rows that changed " +
			"since may be missing")
	}
	for _, u := range unread {
		a.Warn("the schema does not decode: %s", u)
	}
	incomplete := c.Incomplete(tables)
	incompleteErr := a.reportIncomplete(incomplete, exact)
	var unfit int64
	for _, d := range done {
		unfit += d.Unfit
		if d.Missing.Rows > 0 {
			a.Warn("%s: about %s missing, to judge by %s", d.Table.Name(),
				text.Plural(d.Missing.Rows, "row may be", "rows may be"), d.Missing.By)
		}
	}
	if unfit > 0 {
		a.Warn("%s not match the schema", text.Plural(unfit, "row does", "rows do"))
	}
	switch {
	case incompleteErr != nil:
		return incompleteErr
	// Locks is set if the stores do not have the outcome of some transactions.
	case isBeforeSafePoint || len(unread) > 0 || incomplete.Locks != nil:
		return &base.Error{Class: base.ErrCorrupt, Op: "read the tables",
			Reason: "something is missing: see the warnings",
			Advice: advice.Words(moreStores)}
	case unfit > 0:
		return &base.Error{Class: base.ErrCorrupt, Op: "read the tables",
			Reason: "some rows are not as their table wants them",
			Advice: advice.Words("in the output, their columns have defaults; with -o, " +
				"*.unfit.tsv has these rows as they are")}
	}
	return nil
}
