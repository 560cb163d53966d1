package export

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// This file makes the statements and conditions of an Undo for one row.

// step returns the statements of one kind for a change. The script ends a step for all rows before
// it begins the next.
type step func(x *tableUndo, c change) []rowStatement

// deleteRow deletes an added or a moved row, if it is as it was at the later time.
func deleteRow(x *tableUndo, c change) []rowStatement {
	if c.what != Added && !x.isMoved(c) {
		return nil
	}
	stmt := rowStatement{head: "DELETE FROM " + x.source(c) + " WHERE ", separator: orRow,
		row: x.rowCondition(c, later, x.compared)}
	// Count the moved rows that the DELETE really finds, for writeMovedCheck.
	if c.what == Changed {
		stmt.tail = ";\nSET @tikv_repair_moved=@tikv_repair_moved+ROW_COUNT()"
	}
	return []rowStatement{stmt}
}

// updateRow restores all changed columns of a row at once.
func updateRow(x *tableUndo, c change) []rowStatement {
	switch {
	case x.mayMerge(c):
		return x.restoreIfUnwritten(c, c.changed)
	case c.what == Changed && !x.isMoved(c):
		unwritten := x.valueCondition(c, later, x.compared)
		return []rowStatement{x.restore(c, c.changed, later, unwritten)}
	}
	return nil
}

// updateLinked restores the linked columns of a row that updateRow has missed, because somebody has
// written another of its changed columns.
func updateLinked(x *tableUndo, c change) []rowStatement {
	linked := slices.DeleteFunc(slices.Clone(c.changed), func(i int) bool { return !x.isLinked(i) })
	if !x.mayMerge(c) || len(linked) == 0 || len(linked) == len(c.changed) {
		return nil
	}
	return x.restoreIfUnwritten(c, linked)
}

// updateColumns restores the other columns of such a row, one by one. Each UPDATE computes the
// generated columns, so their inputs must be the earlier ones, which the probe has tested.
func updateColumns(x *tableUndo, c change) (all []rowStatement) {
	if !x.mayMerge(c) || len(c.changed) == 1 {
		return nil
	}
	for _, i := range c.changed {
		if x.isLinked(i) {
			continue
		}
		column := []int{i}
		stmt := x.restore(c, column, earlier,
			x.valueCondition(c, earlier, x.inputs)+x.valueCondition(c, later, column))
		stmt.batch = i
		all = append(all, stmt)
	}
	return all
}

func (x *tableUndo) isLinked(column int) bool { return slices.Contains(x.linked, column) }

// restoreIfUnwritten restores some columns, if they and all that are linked with them are as they
// were at the later time.
func (x *tableUndo) restoreIfUnwritten(c change, columns []int) []rowStatement {
	unwritten := slices.Concat(columns, x.inputs)
	if slices.ContainsFunc(columns, x.isLinked) {
		unwritten = append(unwritten, x.linked...)
	}
	slices.Sort(unwritten)
	condition := x.valueCondition(c, later, slices.Compact(unwritten))
	return []rowStatement{x.restore(c, columns, later, condition)}
}

// restore returns the UPDATE that gives some columns their earlier values. It finds the row by the
// key of one side, and by a valueCondition.
func (x *tableUndo) restore(c change, columns []int, keySide int, condition string) rowStatement {
	key := x.keyCondition(c, keySide)
	stmt := rowStatement{head: "UPDATE " + x.source(c) + " SET ", separator: orRow, key: key,
		row: key + condition, alone: x.mayShareKeys}
	for i, column := range x.columns {
		name, value := tidb.Quote(string(column.Name)), c.values[earlier][i]
		switch {
		case slices.Contains(columns, i):
			stmt.set, stmt.values = append(stmt.set, name), append(stmt.values, literal(value))
			// The UPDATEs of several rows are joined with a CASE. If a CASE could convert this
			// value (Mixes is false), the row needs a statement of its own.
			stmt.alone = stmt.alone || !column.Mixes(value)
		case column.OnUpdateNow(): // or the server would set it to the present time
			stmt.keep += ", " + name + "=" + name
		}
	}
	return stmt
}

// insertRow inserts a deleted or a moved row. The INSERT does nothing if the row's primary key or a
// unique key is taken.
func insertRow(x *tableUndo, c change) []rowStatement {
	if c.what != Deleted && !x.isMoved(c) {
		return nil
	}
	names := x.quotedColumns(x.writable)
	var values []string
	for _, i := range x.writable {
		values = append(values, literal(c.values[earlier][i]))
	}
	// Give the row its old hidden row id. The key has that id with the sign bit flipped.
	if x.Info.HiddenKey() {
		_, handle := tidb.SplitRow(c.key)
		names = append(names, "_tidb_rowid")
		values = append(values, fmt.Sprint(int64(binary.BigEndian.Uint64(handle)^1<<63)))
	}
	stmt := insertInto(x.source(c), names, values)
	ignores := len(x.probe.Stored) > 0
	// TiDB does not skip a hidden row id that is taken: ON DUPLICATE KEY fails, and IGNORE
	// overwrites the row. So the script looks first. If it could find the row of another partition,
	// it looks only to prevent the overwriting.
	if x.Info.HiddenKey() && (ignores || !x.mayShareKeys) {
		stmt.key, stmt.unlessIn = x.keyCondition(c, earlier), x.source(c)
		stmt.alone = x.keepNewer // a row that is there must not keep the others out
	}
	if ignores {
		// ON DUPLICATE KEY would compute the results of the newer row that is in the way.
		stmt.head = strings.Replace(stmt.head, "INSERT", "INSERT IGNORE", 1)
	} else {
		stmt.tail = "\nON DUPLICATE KEY UPDATE " + names[0] + "=" + names[0]
	}
	return []rowStatement{stmt}
}

func insertInto(table string, names, values []string) rowStatement {
	head := "INSERT INTO " + table + " (" + strings.Join(names, ",") + ") VALUES\n"
	return rowStatement{head: head, row: "(" + strings.Join(values, ",") + ")", separator: ",\n"}
}

func literal(v tidb.Value) string { return string(tidb.AppendSQL(nil, v)) }

func quoteText(s string) string { return literal(tidb.Value{Form: tidb.Text, Data: []byte(s)}) }

func (t *Table) quotedName() string {
	return tidb.Quote(t.DB.Name) + "." + tidb.Quote(string(t.Info.Name))
}

func (x *tableUndo) quotedColumns(columns []int) (names []string) {
	for _, i := range columns {
		names = append(names, tidb.Quote(string(x.columns[i].Name)))
	}
	return names
}

// source returns the table as a statement for the row must name it.
func (x *tableUndo) source(c change) string {
	if x.needsPartition {
		return x.quotedName() + x.Info.PartitionOf(c.key)
	}
	return x.quotedName()
}

// keyCondition returns the SQL condition that finds the row by its key. side is earlier or later.
func (x *tableUndo) keyCondition(c change, side int) string {
	return x.Info.Where(x.columns, c.values[side], c.key)
}

// valueCondition returns " AND " and a comparison for each of the columns, with the values of one
// side. It skips those that keyCondition compares exactly.
func (x *tableUndo) valueCondition(c change, side int, columns []int) string {
	var b strings.Builder
	for _, i := range columns {
		if x.columns[i].Compares() {
			b.WriteString(" AND " + x.equals(c, side, i))
		}
	}
	return b.String()
}

// rowCondition finds the row if some of its columns have the values of one side.
func (x *tableUndo) rowCondition(c change, side int, columns []int) string {
	return x.keyCondition(c, side) + x.valueCondition(c, side, columns)
}

func (x *tableUndo) equals(c change, side, i int) string {
	column, value := x.columns[i], c.values[side][i]
	if c.has(side, column, tidb.OpaqueJSON) {
		return column.ShowsJSON(value)
	}
	return column.Equals(value)
}
