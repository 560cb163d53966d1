package export

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// This file chooses the statements of an Undo for one row.

// step returns the statements of one kind for a change. The script ends a step for all rows before
// it begins the next, in the order of rowsql.Steps.
type step func(x *tableUndo, c change) []rowsql.Statement

// deleteRow deletes an added or a moved row, if it is as it was at the later time.
func deleteRow(x *tableUndo, c change) []rowsql.Statement {
	if !c.Needs(rowsql.Deleting, x.isMoved(c)) {
		return nil
	}
	// An INSERT would lose the values that the application has written to a new column. An added
	// row can be a deleted one under another clustered key, so it may come back by an INSERT, too.
	compared := x.compared
	if c.To.Exists() || x.rows[Deleted] > 0 {
		compared = slices.Concat(compared, x.added)
	}
	stmt := x.Delete(c.Change, x.Holds(c.From, compared))
	if c.To.Exists() || !x.keepNewer { // count the rows that it finds, for writeFoundCheck
		stmt.Tail = ";\nSET @tikv_repair_moved=@tikv_repair_moved+ROW_COUNT()"
	}
	return []rowsql.Statement{stmt}
}

// updateRow restores all changed columns of a row at once.
func updateRow(x *tableUndo, c change) []rowsql.Statement {
	switch {
	case x.mayMerge(c):
		return x.restoreIfUnwritten(c, c.changed)
	case c.Needs(rowsql.Updating, x.isMoved(c)):
		return x.restore(c, c.changed, x.Holds(c.From, x.compared))
	}
	return nil
}

// updateLinked restores the linked columns of a row that updateRow has missed, because somebody has
// written another of its changed columns.
func updateLinked(x *tableUndo, c change) []rowsql.Statement {
	linked := slices.DeleteFunc(slices.Clone(c.changed), func(i int) bool { return !x.isLinked(i) })
	if !x.mayMerge(c) || len(linked) == 0 || len(linked) == len(c.changed) {
		return nil
	}
	return x.restoreIfUnwritten(c, linked)
}

// updateColumns restores the other columns of such a row, one by one. Each UPDATE computes the
// generated columns, so their inputs must be the earlier ones, which the probe has tested.
func updateColumns(x *tableUndo, c change) (all []rowsql.Statement) {
	if !x.mayMerge(c) || len(c.changed) == 1 {
		return nil
	}
	for _, i := range c.changed {
		if column := []int{i}; !x.isLinked(i) {
			all = append(all,
				x.restore(c, column, x.Holds(c.To, x.inputs)+x.Holds(c.From, column))...)
		}
	}
	return all
}

func (x *tableUndo) isLinked(column int) bool { return slices.Contains(x.linked, column) }

// restoreIfUnwritten restores some columns, if they and all that are linked with them are as they
// were at the later time.
func (x *tableUndo) restoreIfUnwritten(c change, columns []int) []rowsql.Statement {
	unwritten := slices.Concat(columns, x.inputs)
	if slices.ContainsFunc(columns, x.isLinked) {
		unwritten = append(unwritten, x.linked...)
	}
	slices.Sort(unwritten)
	return x.restore(c, columns, x.Holds(c.From, slices.Compact(unwritten)))
}

// restore returns the UPDATE that gives some columns their earlier values, if a result of Holds is
// true.
func (x *tableUndo) restore(c change, columns []int, holds string) []rowsql.Statement {
	stmt := x.Update(c.Change, x.Assign(c.To, columns), holds)
	stmt.IsAlone = stmt.IsAlone || x.mayShareKeys
	return []rowsql.Statement{stmt}
}

// insertRow inserts a deleted or a moved row. The INSERT does nothing if the row's primary key or a
// unique key is taken.
func insertRow(x *tableUndo, c change) []rowsql.Statement {
	if !c.Needs(rowsql.Inserting, x.isMoved(c)) {
		return nil
	}
	stmt, ignores := x.Insert(c.Change), len(x.probe.Stored) > 0
	// TiDB does not skip a hidden row id that is taken: ON DUPLICATE KEY fails, and IGNORE
	// overwrites the row. So the script looks first. If it could find the row of another partition,
	// it looks only to prevent the overwriting.
	if x.Info.HiddenKey() && (ignores || !x.mayShareKeys) {
		stmt.Key, stmt.UnlessIn = x.Finds(c.To, c.Key), x.Source(c.Key)
		stmt.IsAlone = x.keepNewer // a row that is there must not keep the others out
	}
	if ignores {
		// ON DUPLICATE KEY would compute the results of the newer row that is in the way.
		stmt.Head = strings.Replace(stmt.Head, "INSERT", "INSERT IGNORE", 1)
	} else {
		first := x.Quoted(x.Writable[:1])[0]
		stmt.Tail = "\nON DUPLICATE KEY UPDATE " + first + "=" + first
	}
	return []rowsql.Statement{stmt}
}

// writeStatement is the rowsql.Batch.Emit of the script.
func (u *Undo) writeStatement(sql string, rows []rowsql.Statement) {
	if rows[0].UnlessIn == "" {
		u.out.WriteString(sql + ";\n")
		return
	}
	var keys []string
	for _, s := range rows {
		keys = append(keys, s.Key)
	}
	fmt.Fprintf(u.out, "SET @tikv_repair_insert=IF((%s)=0,\n%s,'DO 0');\n"+
		"PREPARE tikv_repair_insert FROM @tikv_repair_insert;\nEXECUTE tikv_repair_insert;\n",
		rowsql.Count(rows[0].UnlessIn, strings.Join(keys, " OR ")), rowsql.QuoteText(sql))
}

// rowCondition finds a row of c if some of its columns have their earlier values.
func (x *tableUndo) rowCondition(c change, columns []int) string {
	return x.Finds(c.To, c.Key) + x.Holds(c.To, columns)
}
