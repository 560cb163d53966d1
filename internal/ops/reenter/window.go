package reenter

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A window has consecutive transactions, with their rows in memory. While the lanes enter one, the
// next one is read. No window spans DDL.

// windowLines fills each lane with a few groups.
const windowLines = 2 * maxLanes * groupLines

// pending is a transaction of a window.
type pending struct {
	*transaction
	// The changes of a large transaction are read again each time. It has a window of its own.
	changes []*change
	isLarge bool

	isSelected, wasEntered bool
	// conflict is set once the transaction is known to fail.
	conflict *Conflict
}

// windows is the state of enterWindows.
type windows struct {
	*enterer
	filling      []*pending
	lines, bytes int64
	running      errgroup.Group
	// ahead is the DDL that the run has not passed.
	ahead []*DDL
}

func (e *enterer) enterWindows() error {
	w := &windows{enterer: e, ahead: e.ddl}
	err := e.eachTransaction(w.add)
	if err == nil {
		err = w.passDDL(mvcc.MaxTS)
	}
	if err == nil {
		err = w.start()
	}
	if errors.Is(err, errEnough) {
		err = nil
	}
	if laneErr := w.running.Wait(); laneErr != nil {
		return laneErr
	}
	return err
}

func (w *windows) add(t *transaction) error {
	if err := w.passDDL(t.commit); err != nil {
		return err
	}
	p := &pending{transaction: t, isSelected: w.isSelected(t)}
	mayBeNeeded := t.isOverwritten || len(w.ddl)+len(w.catalog.foreignKeys) > 0
	if !p.isSelected && (t.rows == 0 || !mayBeNeeded) {
		return nil
	}
	// Two windows are in memory, each with its lines, their values, and the statements.
	maxBytes := max(w.Memory/32, requestBytes)
	p.isLarge = t.count > windowLines || t.bytes > maxBytes
	if p.isLarge || w.lines+t.count > windowLines || w.bytes+t.bytes > maxBytes {
		if err := w.start(); err != nil {
			return err
		}
	}
	w.filling, w.lines, w.bytes = append(w.filling, p), w.lines+t.count, w.bytes+t.bytes
	if p.isLarge { // its lane needs the catalog
		return w.finish()
	}
	return w.readChanges(t, func(c *change) error { p.changes = append(p.changes, c); return nil })
}

// passDDL goes past the DDL before a commit. It returns errEnough at one that needs a decision.
func (w *windows) passDDL(commit mvcc.TS) error {
	for ; len(w.ahead) > 0 && w.ahead[0].Commit < commit; w.ahead = w.ahead[1:] {
		if err := w.finish(); err != nil {
			return err
		}
		d := w.ahead[0]
		if d.isRepeated || w.selection.Excludes(d.Transaction, d.Commit) {
			continue
		}
		isPresent, err := d.isPresent(w.catalog.findTable)
		if err != nil {
			return err
		} else if !isPresent {
			w.result.StoppedAt = d
			return errEnough
		}
		if err := w.noteRepeated(d); err != nil {
			return err
		}
	}
	return nil
}

// start waits for the running window, and lets the lanes enter the next one.
func (w *windows) start() error {
	window := w.filling
	if len(window) == 0 {
		return nil
	}
	w.filling, w.lines, w.bytes = nil, 0, 0
	if err := w.lookUp(window); err != nil {
		return err
	}
	lists := toLanes(window, len(w.lanes))
	if err := w.running.Wait(); err != nil {
		return err
	}
	for i, list := range lists {
		w.running.Go(func() error { return w.lanes[i].enter(list) })
	}
	if w.lanes[0].session == w.catalog.session {
		return w.running.Wait()
	}
	return nil
}

// finish enters all transactions so far.
func (w *windows) finish() error {
	if err := w.start(); err != nil {
		return err
	}
	return w.running.Wait()
}

// lookUp marks the transactions that the journal has, and those for which it is too late.
func (w *windows) lookUp(window []*pending) error {
	ids := make([]mvcc.TS, len(window))
	for i, p := range window {
		ids[i] = p.start
	}
	entered, err := w.catalog.readJournal(ids)
	replacing := slices.DeleteFunc(slices.Clone(w.ahead),
		func(d *DDL) bool { return !d.isRepeated || d.keepsRows })
	for _, p := range window {
		rows, ok := entered[p.start]
		at := slices.IndexFunc(replacing, func(d *DDL) bool { return d.touches(p.effects) })
		switch {
		case ok && rows != 0 && rows < p.rows:
			p.conflict = newConflict(p.transaction, fmt.Sprintf("an earlier run has entered only "+
				"%d of its %d rows, from another file", rows, p.rows))
		case ok:
			p.wasEntered = true
		case at >= 0:
			p.conflict = newConflict(p.transaction, fmt.Sprintf("its rows are from before the DDL "+
				"%s, which is repeated", replacing[at].Transaction))
		}
	}
	return err
}

// eachChange calls use for the changes of a transaction.
func (e *enterer) eachChange(p *pending, use func(*change) error) error {
	if p.isLarge {
		return e.readChanges(p.transaction, use)
	}
	return each(p.changes, use)
}

func (e *enterer) readChanges(t *transaction, use func(*change) error) error {
	return e.index.eachEntry(t.first, t.count,
		func(at *entry) error { return e.readEntry(t, at, use) })
}

// readEntry calls use for the change of an entry of t, if it has one.
func (e *enterer) readEntry(t *transaction, at *entry, use func(*change) error) error {
	if !e.effects.list[at.effect()].hasRow() {
		return nil
	}
	return e.file.eachLine(at.extent(), func(l *line) error {
		c, err := e.readChange(t, l, at)
		if c == nil {
			return err
		}
		return use(c)
	})
}
