package export

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// A statement of an Undo makes TiDB compute the generated columns of its row. If the session has
// another zone or mode than the row's writer had, a stored result changes, or an index entry is
// wrong. So the script first lets the server compute these columns in a temporary table, and
// compares them with the rows and the index entries in the stores. This file writes that probe.

// probeName is the name of the temporary table, and of the column that numbers its rows.
const probeName = "tikv_repair_probe"

// probedRow is one side of a change, as the probe tests it.
type probedRow struct {
	inputs []string // literals
	// at is a time at which the row had these inputs.
	at mvcc.TS
	// conditions hold if the server has computed the results that are in the stores.
	conditions []string
	// unread are the indexes in which the row's entry has yet to be found.
	unread []*tidb.Index
}

// skipNewIndexes takes those indexes out of the probe that are newer than the changes.
func (x *tableUndo) skipNewIndexes() {
	x.probe.Indexes = slices.DeleteFunc(x.probe.Indexes, func(index *tidb.Index) bool {
		isNew := !slices.ContainsFunc(x.stored.Info.Indexes, func(old *tidb.Index) bool {
			return old.ID == index.ID && old.State == tidb.Public
		})
		if isNew {
			x.unprobedIndexes = append(x.unprobedIndexes, index)
		}
		return isNew
	})
}

// touchedIndexes returns the probe's indexes whose entries the script writes for a change.
func (x *tableUndo) touchedIndexes(c change) (all []*tidb.Index) {
	for _, index := range x.probe.Indexes {
		feeds := func(i int) bool { return x.probe.Feeds(x.Columns[i], index) }
		if c.what() != Changed || x.isMoved(c) || slices.ContainsFunc(c.changed, feeds) {
			all = append(all, index)
		}
	}
	return all
}

// indexIDs returns the ids of the table or partitions under which an index has its entries.
func (t *Table) indexIDs(index *tidb.Index) []int64 {
	if index.Global {
		return []int64{t.Info.ID}
	}
	return t.Info.RowIDs()
}

// checkEntriesKnown refuses an index whose entries the probe needs, and cannot have.
func (u *Undo) checkEntriesKnown(x *tableUndo, index *tidb.Index) error {
	err := &errs.Error{Class: errs.ErrUnsupported, Op: "make the statements",
		Reason: fmt.Sprintf("index %s of %s depends on the session's time zone or mode, and ",
			index.Name, x.table.Name()),
		Advice: hint.Say("specify the other tables with `--table`; the old rows of this one: "+
			"`dump --format sql --at %s --table DB.TABLE DIR…`", u.From.T)}
	isAbsent := func(id int64) bool {
		return u.To.hasAbsentKeys(u.To.span(tidb.IndexRange(id, index.ID)))
	}
	switch {
	case u.To.schemaGiven:
		err.Reason += "--schema does not tell where its entries are"
	case x.Info.Sparse(index):
		err.Reason += "it does not have one entry for each row"
	case slices.ContainsFunc(x.stored.indexIDs(index), isAbsent):
		err.Reason += "these directories are missing some of its entries"
		err.Class, err.Advice = errs.ErrCorrupt, hint.Say("pass the directories of more stores")
	default:
		return nil
	}
	return err
}

// writeProbe writes the probe of a table, if it needs one. The script ends there if it fails.
func (u *Undo) writeProbe(ctx context.Context, x *tableUndo) error {
	if len(x.probe.Stored)+len(x.probedIndexes) == 0 {
		return nil
	}
	u.switchZone(x.Zone)
	fmt.Fprintf(u.out, "CREATE TEMPORARY TABLE %s (%s int PRIMARY KEY, %s);\n", x.probeTable(),
		probeName, strings.Join(x.probe.Definitions(), ", "))
	for _, side := range []int{earlier, later} {
		if err := u.writeProbeOfSide(ctx, x, side); err != nil {
			return err
		}
	}
	fmt.Fprintf(u.out, "DROP TEMPORARY TABLE %s;\n", x.probeTable())
	cause := fmt.Sprintf("pass the --time-zone in which %s was written to diff. Its generated "+
		"columns would differ in %s, or with the SQL_MODE of this file", x.table.Name(),
		rowsql.ZoneName(x.Zone))
	if index := x.incompleteIndex; index != nil {
		cause = fmt.Sprintf("index %s of %s is missing the entry of a row, "+
			"so no zone can be tested. %s", index.Name, x.table.Name(), u.adviseDump())
		u.To.note(Doubt{Reason: unreadableRows, Table: x.table.Name(), Next: afterUnreadableRows,
			What: "the script will change nothing: " + cause})
	}
	u.writeCause(cause)
	u.writeStop()
	return nil
}

func (x *tableUndo) probeTable() string { return tidb.Quote(x.table.DB.Name) + "." + probeName }

// writeProbeOfSide probes one side of all changes. The earlier results must come out again. Of the
// later ones only the index entries count: TiDB computes them in order to delete them.
//
// It reads the indexes once for each maxCacheSize bytes of rows.
func (u *Undo) writeProbeOfSide(ctx context.Context, x *tableUndo, side int) error {
	var rows []*probedRow
	byKey, size := map[string]*probedRow{}, 0
	flush := func() error {
		for _, index := range x.probedIndexes {
			if err := u.readEntries(ctx, x, side, index, byKey); err != nil {
				return err
			}
		}
		u.writeProbedRows(x, rows)
		rows, byKey, size = nil, map[string]*probedRow{}, 0
		return nil
	}
	err := u.eachChangeUntilError(ctx, x, func(c change) error {
		row := x.probedRowOf(c, side)
		if len(row.conditions)+len(row.unread) == 0 {
			return nil
		}
		rows, byKey[string(c.Key[len(u.To.prefix):])] = append(rows, row), row
		if size += c.size(); size > maxCacheSize {
			return flush()
		}
		return nil
	})
	if err != nil || len(rows) == 0 {
		return err
	}
	return flush()
}

func (x *tableUndo) probedRowOf(c change, side int) *probedRow {
	values := [...]rowsql.Row{earlier: c.To, later: c.From}[side]
	if !values.Exists() {
		return &probedRow{}
	}
	row := &probedRow{unread: x.touchedIndexes(c), at: c.inputsAt}
	for _, i := range x.inputs {
		row.inputs = append(row.inputs, rowsql.Literal(values.Values[i]))
	}
	if side == earlier {
		for _, i := range x.Positions(x.probe.Stored) {
			row.conditions = append(row.conditions, x.Equals(values, i))
		}
	}
	return row
}

// readEntries adds the conditions from the entries of an index to their rows. The row of a damaged
// entry keeps the index as unread.
//
// If only some transactions are reverted, a row may get the inputs of a time within the period. Its
// entry is then the last one that was written until that time.
func (u *Undo) readEntries(ctx context.Context, x *tableUndo, side int, index *tidb.Index,
	rows map[string]*probedRow) error {
	c := [...]*Cluster{earlier: u.From, later: u.To}[side]
	type entries struct {
		commit     mvcc.TS // 0: they are in c
		conditions []string
	}
	found := map[*probedRow]entries{}
	add := func(r *cluster.Row, commit mvcc.TS) error {
		rowKey, conditions, err := x.probe.ReadEntry(index, r.Key[len(c.prefix):], r.Value)
		row := rows[string(rowKey)]
		if r.Err != nil || r.Deleted || err != nil || row == nil || commit > row.at {
			return nil
		}
		// A row with two entries gets the conditions of both, and fails.
		if seen := found[row]; commit == seen.commit {
			found[row] = entries{commit, append(seen.conditions, conditions...)}
		} else if commit > seen.commit {
			found[row] = entries{commit, conditions}
		}
		return nil
	}
	for _, id := range x.stored.indexIDs(index) {
		span := c.span(tidb.IndexRange(id, index.ID))
		err := c.Rows(ctx, span, noLimit, func(r *cluster.Row) error { return add(r, 0) })
		if err == nil && side == earlier && u.To.only != nil {
			period := cluster.Window{After: c.T, Until: u.To.T, Locks: true}
			err = u.To.Versions(ctx, []cluster.Span{span}, period,
				func(r *cluster.Row) error { return add(r, r.CommitTS) })
		}
		if err != nil {
			return err
		}
	}
	for row, e := range found {
		if at := slices.Index(row.unread, index); at >= 0 {
			row.unread = slices.Delete(row.unread, at, at+1)
			row.conditions = append(row.conditions, e.conditions...)
		}
	}
	return nil
}

// writeProbedRows puts the rows into the temporary table, batch by batch, and checks their results.
func (u *Undo) writeProbedRows(x *tableUndo, rows []*probedRow) {
	table := x.probeTable()
	names := append([]string{probeName}, x.Quoted(x.inputs)...)
	inserts := rowsql.Batch{Emit: u.writeStatement}
	checks := &rowsql.Conditions{Emit: func(_, where string, n int) {
		inserts.Flush()
		u.writeCheck(n, rowsql.Count(table, where))
		u.out.WriteString("DELETE FROM " + table + ";\n")
	}}
	for _, row := range rows {
		number := fmt.Sprint(checks.Len())
		inserts.Add(rowsql.InsertInto(table, names, append([]string{number}, row.inputs...)))
		if len(row.unread) > 0 {
			x.incompleteIndex = row.unread[0]
			row.conditions = []string{"FALSE /* an index has no entry for this row */"}
		}
		checks.Add(table, probeName+"="+number+" AND "+strings.Join(row.conditions, " AND "))
	}
	checks.Flush()
}
