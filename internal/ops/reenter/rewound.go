package reenter

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// A sink still has the transactions of the file, and so has the original of a repaired copy. Most
// writes then meet a conflict, but an amount would be added again, and a row without a key would be
// inserted again. Such a server has the first transactions, even if it lags. So the first one whose
// rows show anything decides.

// The check looks at so many transactions, so many rows of each, and so many versions of a row.
const (
	checkedTransactions = 100
	checkedRows         = 20
	checkedVersions     = 1000
)

var errEnough = errors.New("enough")

// checkRewound fails if the server seems to have the selected transactions.
func (e *enterer) checkRewound() error {
	if e.accepts(notRewound) {
		return nil
	}
	// The values of a continued run can equal any version.
	if isContinued, err := e.catalog.hasJournalBetween(e.firstStart, e.lastStart); isContinued ||
		err != nil {
		return err
	}
	if canDouble, err := e.canDouble(); !canDouble || err != nil {
		return err
	}
	checked := 0
	err := e.eachTransaction(func(t *transaction) error {
		if !e.isSelected(t) {
			return nil
		}
		isPresent, isAbsent, err := e.lookFor(t)
		checked++
		switch {
		case err != nil:
			return err
		case isPresent && !isAbsent:
			return &errs.Error{Class: errs.ErrProblems, Op: "enter the transactions on",
				Path: e.result.Server, Reason: fmt.Sprintf("its rows already have the values of "+
					"transaction %s, so that it would be entered twice", t.start),
				Advice: hint.Say("nothing was written. Pass the rewound cluster with `--host`. If "+
					"applications have written the same values there since, add `--force=%s`",
					notRewound)}
		case isAbsent || checked == checkedTransactions:
			return errEnough
		}
		return nil
	})
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

// canDouble tells whether a write of the run can succeed twice.
func (e *enterer) canDouble() (bool, error) {
	for _, x := range e.selectedEffects {
		t, err := e.catalog.findTable(x.table)
		if err != nil {
			return false, err
		}
		if t.flaw == nil && !t.hasKey() {
			return true, nil
		}
	}
	return len(e.Amounts) > 0, nil
}

// lookFor tells whether a row of the server shows that it has a transaction, and whether one shows
// that it has not.
func (e *enterer) lookFor(t *transaction) (isPresent, isAbsent bool, err error) {
	err = e.index.eachEntry(t.first, min(t.count, checkedRows), func(at *entry) error {
		return e.readEntry(t, at, func(c *change) error {
			if c.form == nil {
				return nil
			}
			earlier, later, err := e.readVersions(c, t, at)
			if err != nil {
				return err
			}
			hasEarlier, _, err := e.hasAny(c, earlier)
			if err != nil {
				return err
			}
			hasLater, exists, err := e.hasAny(c, later)
			// A missing row is too common to show a delete.
			isPresent = isPresent || hasLater && exists && !hasEarlier
			isAbsent = isAbsent || hasEarlier && !hasLater
			return err
		})
	})
	if isMismatch(err) { // entering will name it
		err = nil
	}
	return isPresent, isAbsent, err
}

// readVersions returns the versions of the row of c from before its transaction, and the others.
func (e *enterer) readVersions(c *change, t *transaction, at *entry) (earlier, later []rowsql.Row,
	_ error) {
	earlier, later = []rowsql.Row{c.From}, []rowsql.Row{c.To}
	err := e.file.eachLine(extent{at.newest(), e.file.size - at.newest()}, func(l *line) error {
		if l.key != c.key || len(earlier)+len(later) > checkedVersions {
			return errEnough
		}
		switch rows, err := c.form.decode(l); {
		case err != nil || l.checkColumns() != nil: // it has another form
		case l.commit > t.commit:
			later = append(later, rows.To)
		case l.commit < t.commit:
			earlier = append(earlier, rows.From)
		}
		return nil
	})
	if errors.Is(err, errEnough) {
		err = nil
	}
	return earlier, later, err
}

// hasAny tells whether the server has one of some versions, in the columns that c writes. exists is
// false if that version is the absence of the row.
func (e *enterer) hasAny(c *change, versions []rowsql.Row) (found, exists bool, _ error) {
	columns := c.form.Writable
	if c.isUpdate() {
		columns = c.changed
	}
	rows := slices.DeleteFunc(slices.Clone(versions),
		func(r rowsql.Row) bool { return !r.Exists() })
	for some := range slices.Chunk(rows, checkedRows) {
		matches, err := e.catalog.findMatches(c.form, some, columns, " LIMIT 100")
		if err != nil || slices.ContainsFunc(matches, func(i int) bool { return i >= 0 }) {
			return err == nil, true, err
		}
	}
	if len(rows) == len(versions) {
		return false, false, nil
	}
	own := c.To
	if !own.Exists() {
		own = c.From
	}
	_, exists, err := e.catalog.findDifferences(c.form, own, nil)
	return !exists, false, err
}
