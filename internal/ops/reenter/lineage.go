package reenter

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// If a transaction is left out, the rows that it has created are missing, or a stranger's row has
// their key. A later transaction must not change such a row, and must not reference it.

// creators has the start_ts of a transaction that was left out, for the mark of each row that it
// has created.
type creators map[mark]mvcc.TS

// creatorBytes is the approximate memory for an element of creators.
const creatorBytes = 48

// lineage has the creators of the entire run.
type lineage struct {
	sync.Mutex
	all   creators
	limit int
}

// draft has the additions to a lineage by some transactions, until their fate is certain. In it, 0
// means that an entered transaction has created the row again.
type draft struct {
	*enterer
	added creators
}

func (d *draft) creatorOf(m mark) mvcc.TS {
	if start, ok := d.added[m]; ok {
		return start
	}
	d.lineage.Lock()
	defer d.lineage.Unlock()
	return d.lineage.all[m]
}

func (d *draft) size() int {
	d.lineage.Lock()
	defer d.lineage.Unlock()
	return len(d.lineage.all) + len(d.added)
}

func (d *draft) commit() {
	d.lineage.Lock()
	defer d.lineage.Unlock()
	maps.Copy(d.lineage.all, d.added)
}

// created returns the marks of what a change creates, as far as a later line can need them. A row
// with another key counts as created.
func (d *draft) created(c *change) (marks []mark) {
	isNew := c.isInsert
	if f := c.form; f != nil {
		marks = c.taken(f.referenced)
		isNew = isNew || c.isUpdate() && f.differsIn(c.From, c.To, f.Key)
	}
	if rows := c.rowMarks(); isNew && len(d.ddl) > 0 {
		return append(marks, rows[:]...)
	} else if isNew && c.isOverwritten {
		return append(marks, rows[0])
	}
	return marks
}

// note records the fate of the next transaction.
func (d *draft) note(p *pending, isLeftOut bool) error {
	if !isLeftOut && d.size() == 0 {
		return nil
	}
	return d.eachChange(p, func(c *change) error {
		for _, m := range d.created(c) {
			if isLeftOut {
				d.added[m] = p.start
			} else if d.creatorOf(m) != 0 {
				d.added[m] = 0
			}
		}
		if d.size() > d.lineage.limit {
			return &errs.Error{Class: errs.ErrUnsupported,
				Op:     "remember the rows that are left out",
				Reason: fmt.Sprint("they are more than ", d.lineage.limit),
				Advice: hint.Say("run the same command with more memory: `--memory SIZE`")}
		}
		return nil
	})
}

// findConflict returns the reason why the next transaction must not be tried; nil if there is none.
func (d *draft) findConflict(p *pending) (conflict *Conflict, err error) {
	hasCreators := d.size() > 0
	var own []mark // the referenced rows that p creates itself, after one that was left out
	err = d.eachChange(p, func(c *change) error {
		if c.err != nil && conflict == nil {
			conflict = c.conflict(p.transaction, c.err.Error())
		} else if c.err == nil && hasCreators {
			own = append(own, slices.DeleteFunc(c.taken(c.form.referenced),
				func(m mark) bool { return d.creatorOf(m) == 0 })...)
		}
		return nil
	})
	if err != nil || conflict != nil || !hasCreators {
		return conflict, err
	}
	slices.Sort(own)
	need := func(c *change, m mark, verb string) {
		if start := d.creatorOf(m); start != 0 && conflict == nil {
			conflict = c.conflict(p.transaction,
				fmt.Sprintf("it %s a row of transaction %s, which is left out", verb, start))
			conflict.DependsOn = start
		}
	}
	err = d.eachChange(p, func(c *change) error {
		for _, m := range c.rowMarks() {
			if !c.isInsert {
				need(c, m, "changes")
			}
		}
		for _, m := range c.taken(c.form.referencing) {
			if _, isOwn := slices.BinarySearch(own, m); !isOwn {
				need(c, m, "references")
			}
		}
		return nil
	})
	return conflict, err
}
