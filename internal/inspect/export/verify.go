package export

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// Undo.Print, unrelated to the command undo, writes an SQL script that takes back the changes
// between two times, on a running cluster. Applications may have written the same rows since, so
// the script checks its own result before it commits. This file writes these checks.
//
// Each check adds the result of a query to the variable @tikv_repair, and the expected result to
// Undo.wantSum. For example, after restoring 100 rows, the script counts how many of them have the
// old values, and expects 100. It commits only if the two sums are equal.
//
// A change has two sides: the earlier row, which the script restores, and the later row. A moved
// row is one whose change touches a unique key. The script deletes it and inserts it again.

// sqlTrue is the result of a condition that holds.
const sqlTrue = 1

// writeCheck writes a check: the query must return n, or the script rolls back.
func (u *Undo) writeCheck(n int, query string) {
	u.wantSum += int64(n)
	u.writeAddition("@tikv_repair", query)
}

// writeCause gives the checks since its last call their message. That of the first failure stays.
func (u *Undo) writeCause(cause string) {
	fmt.Fprintf(u.out, "SET @tikv_repair_why=IF(@tikv_repair=%d OR @tikv_repair_why<>'',"+
		"@tikv_repair_why,%s);\n", u.wantSum, rowsql.QuoteText(cause))
}

// adviseDump returns the next step for rows that no script can restore.
func (u *Undo) adviseDump() string {
	return fmt.Sprintf("Take the old rows from dump --format sql --at %s", u.From.T)
}

// writeAddition writes SQL that adds the result of a query to a variable. It needs two statements:
// in a single one, TiDB v8.5 reads the variable as 0 if the query has a subquery.
//
// If the query fails and the client continues, the variable becomes NULL, and stays so.
func (u *Undo) writeAddition(variable, query string) {
	fmt.Fprintf(u.out, "SET @tikv_repair_one=(%s);\n"+
		"SET %[2]s=%[2]s+@tikv_repair_one, @tikv_repair_one=NULL;\n", query, variable)
}

// writeRowCheck is writeCheck for rows that somebody may have written since. With KeepNewer, the
// script only reports their count, and does not roll back.
func (u *Undo) writeRowCheck(n int, query string) {
	if !u.KeepNewer {
		u.writeCheck(n, query)
		return
	}
	u.optionalRows += int64(n)
	u.writeAddition("@tikv_repair_rows", query)
}

// newCounter returns a batch that calls emit with a query which counts its n rows.
func newCounter(emit func(n int, query string)) *rowsql.Conditions {
	return &rowsql.Conditions{Emit: func(source, where string, n int) {
		emit(n, rowsql.Count(source, where))
	}}
}

// movedBackCondition holds if the script has done its duty for a moved row. A row that may keep
// newer values must only exist.
func (x *tableUndo) movedBackCondition(c change) string {
	if x.mayMerge(c) {
		return x.Finds(c.To, c.Key)
	}
	return x.rowCondition(c, x.compared)
}

// restoredCondition holds if a changed or deleted row has its earlier values.
func (x *tableUndo) restoredCondition(c change) string {
	if c.what() == Changed {
		return x.rowCondition(c, c.changed)
	}
	return x.rowCondition(c, x.compared)
}

// writeFoundCheck writes a check that fails if the DELETEs have missed a row. The INSERT would
// bring back a moved row that somebody has deleted since. An added row may have got another key,
// and would stay, which only KeepNewer allows. Either the script has just found all these rows, or
// all is reverted already because this is a second run.
//
// The script has counted the rows that it deleted in @tikv_repair_moved. The queries written here
// add those that stay for their newer values. They count the rows that are back in
// @tikv_repair_was.
func (u *Undo) writeFoundCheck(ctx context.Context, tables []*tableUndo) error {
	var moved, added, restored int64
	for _, x := range tables {
		moved += x.moved
		if !u.KeepNewer {
			added += x.rows[Added]
		}
	}
	if moved+added == 0 {
		return nil
	}
	back := newCounter(func(_ int, query string) { u.writeAddition("@tikv_repair_was", query) })
	staying := newCounter(func(_ int, query string) {
		u.writeAddition("@tikv_repair_moved", query+" FOR UPDATE")
	})
	for _, x := range tables {
		u.switchZone(x.Zone)
		err := u.eachChange(ctx, x, func(c change) {
			switch {
			case x.isMoved(c):
				back.Add(x.Source(c.Key), x.movedBackCondition(c))
				if x.mayMerge(c) {
					staying.Add(x.Source(c.Key), x.Finds(c.From, c.Key))
				}
			case moved == 0 && c.To.Exists(): // without moved rows, the others show a second run
				back.Add(x.Source(c.Key), x.restoredCondition(c))
			default:
				return
			}
			restored++
		})
		if err != nil {
			return err
		}
		back.Flush()
		staying.Flush()
	}
	hasRun := fmt.Sprint("@tikv_repair_was=", restored)
	if restored == 0 {
		hasRun = "@tikv_repair_moved=0"
	}
	u.writeCheck(sqlTrue, fmt.Sprintf("@tikv_repair_moved=%d OR %s", moved+added, hasRun))
	return nil
}

// writeFinalChecks writes the checks that follow all changes.
func (u *Undo) writeFinalChecks(ctx context.Context, tables []*tableUndo) error {
	for _, x := range tables {
		if err := u.writeTableChecks(ctx, x); err != nil {
			return err
		}
	}
	if u.KeepNewer {
		u.writeCause("a unique key needs newer rows. " + u.adviseDump())
	} else {
		u.writeCause("a row was written since. See --keep-newer")
	}
	for _, x := range tables {
		if x.moved > 0 {
			u.writeColumnCheck(x)
		}
	}
	u.switchZone(nil)
	return u.writeForeignKeyChecks(ctx, tables)
}

// writeColumnCheck writes the check that a table has exactly the known columns. A moved row is
// inserted again with these. It would lose its values in columns that were added since.
func (u *Undo) writeColumnCheck(x *tableUndo) {
	var names []string
	for _, c := range x.Info.Columns {
		if c.State == tidb.Public && !c.Hidden {
			names = append(names, rowsql.QuoteText(string(c.Name)))
		}
	}
	u.writeCheck(sqlTrue, fmt.Sprintf("SELECT COUNT(*)=%d AND SUM(column_name IN (%s))=%d FROM "+
		"information_schema.columns WHERE table_schema=%s AND table_name=%s", len(names),
		strings.Join(names, ","), len(names), rowsql.QuoteText(x.table.DB.Name),
		rowsql.QuoteText(string(x.Info.Name))))
	u.writeCause(x.table.Name() + " has other columns now, whose values would be lost. " +
		u.adviseDump())
}

// writeTableChecks writes the checks that the changed and deleted rows of a table have their
// earlier values, and that the added rows are gone.
func (u *Undo) writeTableChecks(ctx context.Context, x *tableUndo) error {
	u.switchZone(x.Zone)
	there, movedBack := newCounter(u.writeRowCheck), newCounter(u.writeCheck)
	gone := &rowsql.Conditions{Emit: func(source, where string, n int) {
		u.writeRowCheck(n, fmt.Sprintf("SELECT %d-COUNT(*) FROM %s WHERE %s", n, source, where))
	}}
	err := u.eachChange(ctx, x, func(c change) {
		if x.isMoved(c) {
			movedBack.Add(x.Source(c.Key), x.movedBackCondition(c))
		}
		switch {
		case x.isMoved(c) && !x.keepNewer: // movedBack compares all its columns
		case c.To.Exists():
			there.Add(x.Source(c.Key), x.restoredCondition(c))
		// An added row must be gone. But if a restored row has the same primary key, that key must
		// exist, and the check of the restored row covers it.
		case !x.restoredKeys[x.Finds(c.From, c.Key)]:
			gone.Add(x.Source(c.Key), x.Finds(c.From, c.Key))
		}
	})
	there.Flush()
	gone.Flush()
	movedBack.Flush()
	return err
}

// foreignKey is a foreign key with its tables.
type foreignKey struct {
	rowsql.ForeignKey
	child, parent *Table
	changes       bool // ON DELETE or ON UPDATE changes children
}

// writeForeignKeyChecks writes the checks that the script leaves no child row without its parent.
func (u *Undo) writeForeignKeyChecks(ctx context.Context, tables []*tableUndo) error {
	for _, fk := range u.foreignKeys {
		before := u.wantSum
		children := &rowsql.Conditions{Emit: func(source, where string, _ int) {
			u.writeCheck(sqlTrue, "SELECT ("+fk.Orphans(source, where)+")=0")
		}}
		for _, x := range tables {
			if !fk.HasChild(x.Table) && !fk.HasParent(x.Table) {
				continue
			}
			err := u.eachChange(ctx, x, func(c change) { fk.Watch(x.Table, c.Change, children) })
			if err != nil {
				return err
			}
		}
		children.Flush()
		if u.wantSum > before {
			u.writeCause("a row of " + fk.child.Name() + " would be missing its parent in " +
				fk.parent.Name() + ". Restore a deleted parent first, or delete the newer child")
		}
	}
	return nil
}

// cascadedTables names the other tables whose rows change with those of the given tables, by ON
// DELETE or ON UPDATE.
func (c *Cluster) cascadedTables(tables []*Table) (names []string) {
	given := map[int64]bool{}
	for _, t := range tables {
		given[t.Info.ID] = true
	}
	for _, r := range foreignKeysOf(c.tables) {
		if given[r.parent.Info.ID] && !given[r.child.Info.ID] && r.changes &&
			!slices.Contains(names, r.child.Name()) {
			names = append(names, r.child.Name())
		}
	}
	return names
}

// foreignKeysOf returns the foreign keys that TiDB enforces.
func foreignKeysOf(tables map[int64]*Table) (out []*foreignKey) {
	byName := map[string]*Table{}
	for _, t := range tables {
		byName[strings.ToLower(t.Name())] = t
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		t := byName[name]
		for _, f := range t.Info.ForeignKeys {
			db := cmp.Or(string(f.RefSchema), t.DB.Name)
			parent := byName[strings.ToLower(db+"."+string(f.RefTable))]
			if f.Enforced() && parent != nil && len(f.Columns) == len(f.RefColumns) {
				key := rowsql.ForeignKey{Child: t.quotedName(), Parent: parent.quotedName(),
					Columns: toStrings(f.Columns), Refers: toStrings(f.RefColumns)}
				out = append(out, &foreignKey{key, t, parent, f.Changes()})
			}
		}
	}
	return out
}

func toStrings[S ~string](names []S) (out []string) {
	for _, n := range names {
		out = append(out, string(n))
	}
	return out
}
