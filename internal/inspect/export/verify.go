package export

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/tidb"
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

// maxBatchRows is the most rows that one statement of an Undo changes or counts.
const maxBatchRows = 100

// conditionBatch joins the conditions of several rows with OR, so that one query checks them.
type conditionBatch struct {
	// conditions are those that add has collected since the last flush; size is their total length.
	conditions []string
	size       int
	// source is the table or partition of these rows.
	source string
	// write is called by flush with the joined conditions and their number.
	write func(source, where string, n int)
}

func (g *conditionBatch) add(source, condition string) {
	if source != g.source {
		g.flush()
		g.source = source
	}
	g.conditions, g.size = append(g.conditions, condition), g.size+len(condition)
	if len(g.conditions) == maxBatchRows || g.size > maxStatement/4 {
		g.flush()
	}
}

func (g *conditionBatch) flush() {
	if len(g.conditions) > 0 {
		g.write(g.source, "("+strings.Join(g.conditions, ") OR (")+")", len(g.conditions))
	}
	g.conditions, g.size = nil, 0
}

func countQuery(source, where string) string {
	return "SELECT COUNT(*) FROM " + source + " WHERE " + where
}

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
		"@tikv_repair_why,%s);\n", u.wantSum, quoteText(cause))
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
func newCounter(emit func(n int, query string)) *conditionBatch {
	return &conditionBatch{write: func(source, where string, n int) {
		emit(n, countQuery(source, where))
	}}
}

// movedBackCondition holds if the script has done its duty for a moved row. A row that may keep
// newer values must only exist.
func (x *tableUndo) movedBackCondition(c change) string {
	if x.mayMerge(c) {
		return x.keyCondition(c, earlier)
	}
	return x.rowCondition(c, earlier, x.compared)
}

// writeMovedCheck writes a check that fails if somebody has deleted one of the n moved rows since:
// the INSERT would bring it back. Either the script has just found all n rows, or all are back
// already because this is a second run.
//
// The script has counted the rows that it deleted in @tikv_repair_moved. The queries written here
// add those that stay for their newer values. They count the rows that are back in
// @tikv_repair_was.
func (u *Undo) writeMovedCheck(ctx context.Context, tables []*tableUndo, n int64) error {
	back := newCounter(func(_ int, query string) { u.writeAddition("@tikv_repair_was", query) })
	staying := newCounter(func(_ int, query string) {
		u.writeAddition("@tikv_repair_moved", query+" FOR UPDATE")
	})
	for _, x := range tables {
		u.switchZone(x.zone)
		err := u.eachChange(ctx, x, func(c change) {
			if !x.isMoved(c) {
				return
			}
			back.add(x.source(c), x.movedBackCondition(c))
			if x.mayMerge(c) {
				staying.add(x.source(c), x.keyCondition(c, later))
			}
		})
		if err != nil {
			return err
		}
		back.flush()
		staying.flush()
	}
	u.writeCheck(sqlTrue, fmt.Sprintf("@tikv_repair_moved=%d OR @tikv_repair_was=%d", n, n))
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
			names = append(names, quoteText(string(c.Name)))
		}
	}
	u.writeCheck(sqlTrue, fmt.Sprintf("SELECT COUNT(*)=%d AND SUM(column_name IN (%s))=%d FROM "+
		"information_schema.columns WHERE table_schema=%s AND table_name=%s", len(names),
		strings.Join(names, ","), len(names), quoteText(x.DB.Name), quoteText(string(x.Info.Name))))
	u.writeCause(x.Name() + " has other columns now, whose values would be lost. " + u.adviseDump())
}

// writeTableChecks writes the checks that the changed and deleted rows of a table have their
// earlier values, and that the added rows are gone.
func (u *Undo) writeTableChecks(ctx context.Context, x *tableUndo) error {
	u.switchZone(x.zone)
	there, movedBack := newCounter(u.writeRowCheck), newCounter(u.writeCheck)
	gone := &conditionBatch{write: func(source, where string, n int) {
		u.writeRowCheck(n, fmt.Sprintf("SELECT %d-COUNT(*) FROM %s WHERE %s", n, source, where))
	}}
	err := u.eachChange(ctx, x, func(c change) {
		if x.isMoved(c) {
			movedBack.add(x.source(c), x.movedBackCondition(c))
		}
		switch {
		case x.isMoved(c) && !x.keepNewer: // movedBack compares all its columns
		case c.what == Changed:
			there.add(x.source(c), x.rowCondition(c, earlier, c.changed))
		case c.what == Deleted:
			there.add(x.source(c), x.rowCondition(c, earlier, x.compared))
		// An added row must be gone. But if a restored row has the same primary key, that key must
		// exist, and the check of the restored row covers it.
		case !x.restoredKeys[x.keyCondition(c, later)]:
			gone.add(x.source(c), x.keyCondition(c, later))
		}
	})
	there.flush()
	gone.flush()
	movedBack.flush()
	return err
}

// foreignKey is a foreign key with its tables.
type foreignKey struct {
	child, parent   *Table
	columns, refers []string // in the child, and in the parent
	changes         bool     // ON DELETE or ON UPDATE changes children
}

// has tells whether a column of a table is on one of the two sides of the foreign key.
func (r *foreignKey) has(t *Table, c *tidb.Column) bool {
	isColumn := func(name string) bool { return strings.EqualFold(name, string(c.Name)) }
	return r.child.Info.ID == t.Info.ID && slices.ContainsFunc(r.columns, isColumn) ||
		r.parent.Info.ID == t.Info.ID && slices.ContainsFunc(r.refers, isColumn)
}

// writeForeignKeyChecks writes the checks that the script leaves no child row without its parent.
// The server's own checks are off: they would depend on the order of the statements, and CASCADE
// would delete other rows.
func (u *Undo) writeForeignKeyChecks(ctx context.Context, tables []*tableUndo) error {
	for _, fk := range u.foreignKeys {
		var notNull, joinOn []string
		for i, c := range fk.columns {
			column := "c." + tidb.Quote(c)
			notNull = append(notNull, column+" IS NOT NULL")
			joinOn = append(joinOn, "p."+tidb.Quote(fk.refers[i])+"="+column)
		}
		// seen saves repeated checks. It is bounded to save memory: a repetition does no harm.
		const maxSeen = 1 << 20
		seen := map[string]bool{}
		orphans := &conditionBatch{write: func(child, where string, _ int) {
			u.writeCheck(sqlTrue, fmt.Sprintf("SELECT COUNT(*)=0 FROM %s AS c WHERE (%s) AND %s "+
				"AND NOT EXISTS (SELECT 1 FROM %s AS p WHERE %s)", child, where,
				strings.Join(notNull, " AND "), fk.parent.quotedName(),
				strings.Join(joinOn, " AND ")))
		}}
		for _, x := range tables {
			// Check only the child rows that the script can affect. addConditions selects them by
			// the values that one side of each change has in the named columns.
			addConditions := func(side int, names []string) error {
				return u.eachChange(ctx, x, func(c change) {
					condition, ok := fk.condition(x.columns, c, side, names)
					if !ok || seen[condition] {
						return
					}
					orphans.add(fk.child.quotedName(), condition)
					if len(seen) < maxSeen {
						seen[condition] = true
					}
				})
			}
			if x.Table.Info.ID == fk.child.Info.ID { // a restored child needs its parent
				if err := addConditions(earlier, fk.columns); err != nil {
					return err
				}
			}
			if x.Table.Info.ID == fk.parent.Info.ID { // no child may refer to a removed value
				if err := addConditions(later, fk.refers); err != nil {
					return err
				}
			}
		}
		orphans.flush()
		if len(seen) > 0 {
			u.writeCause("a row of " + fk.child.Name() + " would be missing its parent in " +
				fk.parent.Name() + ". Restore a deleted parent first, or delete the newer child")
		}
	}
	return nil
}

// condition returns the SQL condition for the child rows that refer to the values of c in the named
// columns. The script restores the values of the side earlier, and removes those of later. ok is
// false if the change cannot affect the foreign key.
func (r *foreignKey) condition(columns []*tidb.Column, c change, side int,
	names []string) (condition string, ok bool) {
	values := c.values[side]
	if values == nil {
		return "", false
	}
	parts, differs := []string{}, c.what != Changed
	for i, n := range names {
		at := slices.IndexFunc(columns, func(c *tidb.Column) bool {
			return strings.EqualFold(string(c.Name), n)
		})
		if at < 0 { // a virtual column: any child may be meant
			differs = true
			continue
		}
		if values[at].Form == tidb.Null {
			return "", false
		}
		differs = differs || c.differs(at, columns[at])
		parts = append(parts, "c."+tidb.Quote(r.columns[i])+"="+literal(values[at]))
	}
	if len(parts) == 0 {
		parts = []string{"TRUE"}
	}
	return strings.Join(parts, " AND "), differs
}

// cascadedTables names the other tables whose rows change with those of the given tables, by ON
// DELETE or ON UPDATE.
func (c *Cluster) cascadedTables(tables []*Table) (names []string) {
	given := map[int64]bool{}
	for _, t := range tables {
		given[t.Info.ID] = true
	}
	for _, r := range c.foreignKeys() {
		if given[r.parent.Info.ID] && !given[r.child.Info.ID] && r.changes &&
			!slices.Contains(names, r.child.Name()) {
			names = append(names, r.child.Name())
		}
	}
	return names
}

// foreignKeys returns the foreign keys that TiDB enforces.
func (c *Cluster) foreignKeys() (out []*foreignKey) {
	byName := map[string]*Table{}
	for _, t := range c.tables {
		byName[strings.ToLower(t.Name())] = t
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		t := byName[name]
		for _, f := range t.Info.ForeignKeys {
			db := cmp.Or(string(f.RefSchema), t.DB.Name)
			parent := byName[strings.ToLower(db+"."+string(f.RefTable))]
			if f.Enforced() && parent != nil && len(f.Columns) == len(f.RefColumns) {
				out = append(out, &foreignKey{t, parent, toStrings(f.Columns),
					toStrings(f.RefColumns), f.Changes()})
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
