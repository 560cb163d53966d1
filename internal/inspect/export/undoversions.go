package export

import (
	"context"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// This file finds the row that an Undo is to restore. It begins with the row at the later time, and
// goes backwards through its edits. Each selected edit is reverted column by column, unless another
// transaction has since written that column. An insert and a delete write all columns.

// maxBlockers is how many transactions a doubt names for one table.
const maxBlockers = 100

// blockers has the start_ts of transactions whose writes a revert would lose. It is sorted, and has
// at most one more than maxBlockers.
type blockers []mvcc.TS

func (b *blockers) add(more ...mvcc.TS) {
	for _, start := range more {
		if at, found := slices.BinarySearch(*b, start); !found && len(*b) <= maxBlockers {
			*b = slices.Insert(*b, at, start)
		}
	}
}

// reversal is the state of the walk through one row.
type reversal struct {
	x *tableUndo
	change
	// newer has the other transactions that have written each column since. See tableUndo.slots.
	newer []blockers
	// hasBegun and hasSelected tell whether there was an edit, and a selected one. isUnfit tells
	// that a version has not decoded.
	hasBegun, hasSelected, isUnfit bool
}

// readChanges calls fn for each row of a table that a selected transaction has written.
func (u *Undo) readChanges(ctx context.Context, x *tableUndo,
	fn func(change) error) (*Changes, error) {
	n := &Changes{}
	defer func() { u.To.noteUnfit(x.table, n.Unfit) }()
	r := reversal{x: x}
	return n, u.To.eachEdit(ctx, u.From, []*Table{x.stored}, failOnDamage, func(e edit) error {
		if what, ok := e.change(); ok {
			n.add(what)
		}
		was, now := r.decode(e, earlier, e.was), r.decode(e, later, e.now)
		if !r.hasBegun {
			r.hasBegun, r.From, r.To, r.inputsAt = true, now, now, u.To.T
		}
		r.hasSelected = r.hasSelected || e.isSelected
		if !r.isUnfit {
			r.add(e, rowsql.Change{From: now, To: was})
		}
		if !e.isOldest {
			return nil
		}
		done := r
		r = reversal{x: x}
		switch {
		case !done.hasSelected:
			return nil
		case done.isUnfit:
			n.Unfit++
			return nil
		}
		done.Key, done.changed = e.key, x.Changed(done.Change)
		return fn(done.change)
	})
}

// decode returns one side of an edit. The result is valid until the walk leaves the row.
func (r *reversal) decode(e edit, side int, stored *cluster.Row) rowsql.Row {
	if stored == nil {
		return rowsql.Row{}
	}
	decoder := r.x.decoders[side]
	values, err := decoder.Decode(e.key, stored.Value)
	r.isUnfit = r.isUnfit || err != nil
	row := rowsql.Row{Values: values, Caveats: decoder.Caveats}
	if !e.isOldest {
		return cloneRow(row)
	}
	return row
}

// add takes the next older edit. back leads from its newer row to its older one.
func (r *reversal) add(e edit, back rowsql.Change) {
	x, isUpdate := r.x, back.From.Exists() && back.To.Exists()
	var written []int
	for i := range x.Columns {
		if back.From.Exists() != back.To.Exists() || isUpdate && x.Differs(back.From, back.To, i) {
			written = append(written, i)
		}
	}
	if len(written) == 0 {
		return
	}
	if r.newer == nil {
		r.newer = make([]blockers, len(x.Columns))
	}
	if !e.isSelected {
		for i, column := range x.Columns {
			// Two updates in the same second leave the same time.
			if column.OnUpdateNow() || slices.Contains(written, i) {
				r.newer[x.slots[i]].add(e.start)
			}
		}
		return
	}
	var free []int
	for _, i := range written {
		newer, column := r.newer[x.slots[i]], x.Columns[i]
		if newer == nil {
			free = append(free, i)
		} else if !isUpdate || column.Generated == "" && !column.OnUpdateNow() {
			r.blockers.add(newer...)
		}
	}
	switch {
	case isUpdate:
		r.restore(back.To, free)
	case len(free) == len(written):
		r.To = back.To
	default: // the row stays, and older edits belong to another row with its key
		for i := range r.newer {
			r.newer[i].add(r.blockers...)
		}
		return
	}
	if slices.ContainsFunc(free, func(i int) bool { return slices.Contains(x.inputs, i) }) {
		r.inputsAt = e.before
	}
}

// restore gives some columns of r.To the values of an older row.
func (r *reversal) restore(older rowsql.Row, columns []int) {
	to := rowsql.Row{Values: slices.Clone(r.To.Values)}
	isRestored := func(c tidb.Caveat) bool {
		return slices.ContainsFunc(columns,
			func(i int) bool { return r.x.Columns[i].Caveat(c.Kind) == c })
	}
	to.Caveats = slices.DeleteFunc(slices.Clone(r.To.Caveats), isRestored)
	for _, c := range older.Caveats {
		if isRestored(c) {
			to.Caveats = append(to.Caveats, c)
		}
	}
	for _, i := range columns {
		to.Values[i] = older.Values[i]
	}
	r.To = to
}

// noteBlockers names the transactions that have written the rows of a table after the selected
// ones. That is a doubt, unless their values are to stay.
func (u *Undo) noteBlockers(x *tableUndo) {
	if x.blockedRows == 0 {
		return
	}
	ids := ""
	for _, start := range x.blockers[:min(len(x.blockers), maxBlockers)] {
		ids += "," + start.String()
	}
	if len(x.blockers) > maxBlockers {
		ids += " and more"
	}
	d := doubtOf(x.table, laterWrites, fmt.Sprintf("transactions that are not selected have since "+
		"written %s: %s", humanize.Plural(x.blockedRows, "row", "rows"), ids[1:]))
	if u.KeepNewer {
		x.notes = append(x.notes, d.What+". Their values stay")
		return
	}
	d.Rows, d.Next = x.blockedRows, hint.Words("to revert these transactions too, add them to "+
		"--include, or remove them from --exclude; to keep their values, add --keep-newer")
	u.To.note(d)
}
