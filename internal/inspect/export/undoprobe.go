package export

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/tidb"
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
	// conditions hold if the server has computed the results that are in the stores.
	conditions []string
	// unread are the indexes in which the row's entry has yet to be found.
	unread []*tidb.Index
}

// touchedIndexes returns the probe's indexes whose entries the script writes for a change.
func (x *tableUndo) touchedIndexes(c change) (all []*tidb.Index) {
	for _, index := range x.probe.Indexes {
		feeds := func(i int) bool { return x.probe.Feeds(x.columns[i], index) }
		if c.what != Changed || x.isMoved(c) || slices.ContainsFunc(c.changed, feeds) {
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
			index.Name, x.Name()),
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
	case slices.ContainsFunc(x.indexIDs(index), isAbsent):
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
	u.switchZone(x.zone)
	fmt.Fprintf(u.out, "CREATE TEMPORARY TABLE %s (%s int PRIMARY KEY, %s);\n", x.probeTable(),
		probeName, strings.Join(x.probe.Definitions(), ", "))
	for _, side := range []int{earlier, later} {
		if err := u.writeProbeOfSide(ctx, x, side); err != nil {
			return err
		}
	}
	fmt.Fprintf(u.out, "DROP TEMPORARY TABLE %s;\n", x.probeTable())
	cause := fmt.Sprintf("pass the --time-zone in which %s was written to diff. Its generated "+
		"columns would differ in %s, or with the SQL_MODE of this file", x.Name(), zoneName(x.zone))
	if index := x.incompleteIndex; index != nil {
		cause = fmt.Sprintf("index %s of %s is missing the entry of a row, "+
			"so no zone can be tested. %s", index.Name, x.Name(), u.adviseDump())
		u.Warn("the script will change nothing: " + cause)
	}
	u.writeCause(cause)
	u.writeStop()
	return nil
}

func (x *tableUndo) probeTable() string { return tidb.Quote(x.DB.Name) + "." + probeName }

// writeProbeOfSide probes one side of all changes. The earlier results must come out again. Of the
// later ones only the index entries count: TiDB computes them in order to delete them.
//
// It reads the indexes once for each maxCacheSize bytes of rows.
func (u *Undo) writeProbeOfSide(ctx context.Context, x *tableUndo, side int) error {
	at := [...]*Cluster{earlier: u.From, later: u.To}[side]
	var rows []*probedRow
	byKey, size := map[string]*probedRow{}, 0
	flush := func() error {
		for _, index := range x.probedIndexes {
			if err := at.readEntries(ctx, x, index, byKey); err != nil {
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
		rows, byKey[string(c.key[len(at.prefix):])] = append(rows, row), row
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
	if c.values[side] == nil {
		return &probedRow{}
	}
	row := &probedRow{unread: x.touchedIndexes(c)}
	for _, i := range x.inputs {
		row.inputs = append(row.inputs, literal(c.values[side][i]))
	}
	if side == earlier {
		for _, column := range x.probe.Stored {
			row.conditions = append(row.conditions,
				x.equals(c, earlier, slices.Index(x.columns, column)))
		}
	}
	return row
}

// readEntries adds the conditions from the entries of an index to their rows. The row of a damaged
// entry keeps the index as unread.
func (c *Cluster) readEntries(ctx context.Context, x *tableUndo, index *tidb.Index,
	rows map[string]*probedRow) error {
	var found []*probedRow
	for _, id := range x.indexIDs(index) {
		lower, upper := tidb.IndexRange(id, index.ID)
		err := c.read(ctx, lower, upper, noLimit, func(key, value []byte, readErr error) {
			rowKey, conditions, err := x.probe.ReadEntry(index, key, value)
			row := rows[string(rowKey)]
			if readErr == nil && err == nil && row != nil && slices.Contains(row.unread, index) {
				row.conditions, found = append(row.conditions, conditions...), append(found, row)
			}
		})
		if err != nil {
			return err
		}
	}
	// Only now, so that a row with two entries gets the conditions of both, and fails.
	for _, row := range found {
		row.unread = slices.DeleteFunc(row.unread, func(x *tidb.Index) bool { return x == index })
	}
	return nil
}

// writeProbedRows puts the rows into the temporary table, batch by batch, and checks their results.
func (u *Undo) writeProbedRows(x *tableUndo, rows []*probedRow) {
	table := x.probeTable()
	names := append([]string{probeName}, x.quotedColumns(x.inputs)...)
	inserts := &statementBatch{w: u.out}
	checks := &conditionBatch{write: func(_, where string, n int) {
		inserts.flush()
		u.writeCheck(n, countQuery(table, where))
		u.out.WriteString("DELETE FROM " + table + ";\n")
	}}
	for _, row := range rows {
		number := fmt.Sprint(len(checks.conditions))
		inserts.add(insertInto(table, names, append([]string{number}, row.inputs...)))
		if len(row.unread) > 0 {
			x.incompleteIndex = row.unread[0]
			row.conditions = []string{"FALSE /* an index has no entry for this row */"}
		}
		checks.add(table, probeName+"="+number+" AND "+strings.Join(row.conditions, " AND "))
	}
	checks.flush()
}
