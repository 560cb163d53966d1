package reenter

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// The journal is a table of the server with the start_ts of each transaction that was entered. It
// is written in the same SQL transaction as the rows, so a second run repeats nothing. The script
// reenter.py of earlier releases has used the same table.
const (
	journalDatabase, journalName = "tikv_repair", "reentered"
	journal                      = journalDatabase + "." + journalName
)

// A commit takes longer than many statements, so several transactions of the file share one. Such a
// group is full at groupLines lines. If it fails, its transactions are tried alone. The groups then
// grow with the streak of successes, so that frequent conflicts waste little work.
const (
	groupLines      = 1000
	streakPerMember = 4
	confidentStreak = groupLines * streakPerMember
)

// errEnteredMeanwhile means that another run has entered a transaction of the group.
const errEnteredMeanwhile = mismatch("entered by another run")

func (e *enterer) enterAll() (err error) {
	if e.DryRun {
		_, err = e.session.exec(beginOptimistic)
	} else {
		// After a crash, the first DDL waits until the lease of the old TiDB has expired.
		creating := progress.Begin(e.FS, "creating "+journal)
		err = e.session.createTable(journalDatabase, journalName,
			"start_ts BIGINT UNSIGNED PRIMARY KEY")
		creating.End()
	}
	if err != nil {
		return err
	}
	var group []transaction
	var lines int64
	err = e.index.eachTransaction(func(t transaction) (err error) {
		if !e.isSelected(t) {
			return nil
		}
		if lines+t.count > groupLines {
			err, group, lines = e.enterGroup(group), nil, 0
		}
		group, lines = append(group, t), lines+t.count
		return err
	})
	if err != nil {
		return err
	}
	return e.enterGroup(group)
}

func joinIDs(group []transaction, separator string) string {
	ids := make([]string, len(group))
	for i, t := range group {
		ids[i] = t.start.String()
	}
	return strings.Join(ids, separator)
}

// withoutEntered removes and counts the transactions that the journal has.
func (e *enterer) withoutEntered(group []transaction) ([]transaction, error) {
	if len(group) == 0 {
		return nil, nil
	}
	entered := map[string]bool{}
	err := e.session.query("SELECT start_ts FROM "+journal+" WHERE start_ts IN ("+
		joinIDs(group, ", ")+")", func(r row) { entered[r[0].data] = true })
	if err != nil && !(e.DryRun && isMissingTable(err)) {
		return nil, err
	}
	e.result.EnteredBefore += int64(len(entered))
	return slices.DeleteFunc(group, func(t transaction) bool { return entered[t.start.String()] }),
		e.phase.Did(int64(len(entered)))
}

func (e *enterer) enterGroup(group []transaction) error {
	group, err := e.withoutEntered(group)
	for err == nil && len(group) > 0 {
		n := min(len(group), 1+e.streak/streakPerMember)
		r := &request{session: e.session}
		err = e.try(r, group[:n])
		if n == 1 && isRejection(err) && r.culprit == nil {
			r = &request{session: e.session, isStepwise: true}
			err = e.try(r, group[:n])
		}
		switch {
		case err == nil:
			e.result.Entered, e.streak = e.result.Entered+int64(n), e.streak+n
		case n > 1 && (isMismatch(err) || errorNumber(err) != 0):
			e.streak, n, err = 0, 0, nil
		case errors.Is(err, errEnteredMeanwhile):
			e.result.EnteredBefore, err = e.result.EnteredBefore+1, nil
		case isMismatch(err):
			e.streak, err = 0, e.reportConflict(group[0], r.culprit, err)
		default:
			return fmt.Errorf("at transaction %s: %w", group[0].start, err)
		}
		group = group[n:]
		if err == nil {
			err = e.phase.Did(int64(n))
		}
	}
	return err
}

// try enters some transactions as one, or rolls all of them back.
func (e *enterer) try(r *request, group []transaction) error {
	begin, commit, rollback := beginOptimistic, "COMMIT", "ROLLBACK"
	if len(group) == 1 { // it waits for the locks of applications, instead of failing
		begin = beginPessimistic
	}
	begin += "; INSERT IGNORE INTO " + journal + " VALUES (" + joinIDs(group, "), (") + ")"
	if e.DryRun {
		begin, commit, rollback = "SAVEPOINT s", "RELEASE SAVEPOINT s", "ROLLBACK TO SAVEPOINT s"
	}
	written, err := e.session.exec(begin)
	if err == nil && !e.DryRun && written[len(written)-1] != int64(len(group)) {
		err = errEnteredMeanwhile
	}
	if err == nil {
		err = e.write(r, group)
	}
	if err == nil {
		e.hasCommitted = !e.DryRun
		_, err = e.session.exec(commit)
	}
	if isMismatch(err) || errorNumber(err) != 0 { // after other errors, the session ends
		if _, rollbackErr := e.session.exec(rollback); rollbackErr != nil {
			return errors.New(err.Error() + "; cannot roll back: " + rollbackErr.Error())
		}
	}
	return err
}

func (e *enterer) write(r *request, group []transaction) error {
	for _, txn := range group {
		err := e.index.eachEntry(txn.first, txn.count, func(at *entry) error {
			t, err := e.findTable(e.index.tables[at.table()])
			if err != nil {
				return err
			}
			return e.file.eachLine(at.extent(), func(l *line) error {
				if t.flaw != nil {
					r.culprit = l
					return t.flaw
				}
				return r.add(t, l)
			})
		})
		if err != nil {
			return err
		}
	}
	return r.send()
}

// reportConflict explains why a transaction has failed. culprit may be nil.
func (e *enterer) reportConflict(txn transaction, culprit *line, cause error) error {
	conflict := Conflict{Transaction: txn.start, Reason: cause.Error()}
	if culprit != nil {
		conflict.Table, conflict.Key = strings.Clone(culprit.table), strings.Clone(culprit.key)
		if c, err := newChange(e.tables[culprit.table], culprit); err == nil {
			conflict.Row = c.describeRow()
			if errors.Is(cause, errNoRow) {
				if err := c.explain(e.session, &conflict); err != nil {
					return err
				}
			}
		}
	}
	e.result.Failed++
	if len(e.result.Conflicts) < maxConflicts {
		e.result.Conflicts = append(e.result.Conflicts, conflict)
	}
	e.OnConflict(conflict)
	return nil
}
