package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// maxTogether is how many rows one statement of an Undo counts.
const maxTogether = 100

// together gathers conditions for statements that look at several rows.
type together struct {
	conditions []string
	size       int
	write      func(any string, n int)
}

func (g *together) add(condition string) {
	g.conditions, g.size = append(g.conditions, condition), g.size+len(condition)
	if len(g.conditions) == maxTogether || g.size > maxStatement/4 {
		g.end()
	}
}

func (g *together) end() {
	if len(g.conditions) > 0 {
		g.write("("+strings.Join(g.conditions, ") OR (")+")", len(g.conditions))
	}
	g.conditions, g.size = nil, 0
}

// count adds the result of a query to what the transaction counts. It must be n.
func (u *Undo) count(n int, query string) {
	u.holds += int64(n)
	u.add("@tikv_repair", query)
}

// add adds the result of a query to a variable. In one statement with a subquery in the query, TiDB
// v8.5 takes the variable for 0.
func (u *Undo) add(variable, query string) {
	fmt.Fprintf(u.out, "SET @tikv_repair_one=(%s);\nSET %s=%s+@tikv_repair_one;\n", query, variable,
		variable)
}

// countRows is count for rows that somebody may have written since.
func (u *Undo) countRows(n int, query string) {
	if !u.KeepNewer {
		u.count(n, query)
		return
	}
	u.rows += int64(n)
	u.add("@tikv_repair_rows", query)
}

// moved counts the rows that change a unique key and are as they were.
func (u *Undo) moved(ctx context.Context, x *undone, count func(n int, query string)) error {
	there := &together{write: func(any string, n int) {
		count(n, "SELECT COUNT(*) FROM "+x.name+" WHERE "+any)
	}}
	err := u.each(ctx, x, func(c change) {
		if x.moves(c) {
			there.add(x.at(c, 0) + x.equal(c.values[0], nil))
		}
	})
	there.end()
	return err
}

// mayInsert lets the transaction fail if somebody has deleted one of the n rows that change a
// unique key: they would come back. Either all of them were there to delete, or all are as they
// were, because this is a second run.
func (u *Undo) mayInsert(ctx context.Context, all []*undone, n int64) error {
	for _, x := range all {
		err := u.moved(ctx, x, func(_ int, query string) { u.add("@tikv_repair_was", query) })
		if err != nil {
			return err
		}
	}
	u.count(1, fmt.Sprintf("@tikv_repair_moved=%d OR @tikv_repair_was=%d", n, n))
	return nil
}

// verify counts the rows of a table that are as they were.
func (u *Undo) verify(ctx context.Context, x *undone) error {
	if x.moved > 0 { // values in columns that were added since would get lost
		name := func(s string) string {
			return string(tidb.AppendSQL(nil, tidb.Value{Form: tidb.Text, Data: []byte(s)}))
		}
		var names []string
		for _, c := range x.Info.Columns {
			if c.State == tidb.Public && !c.Hidden {
				names = append(names, name(string(c.Name)))
			}
		}
		u.count(1, fmt.Sprintf("SELECT COUNT(*)=%d AND SUM(column_name IN (%s))=%d FROM "+
			"information_schema.columns WHERE table_schema=%s AND table_name=%s", len(names),
			strings.Join(names, ","), len(names), name(x.DB.Name), name(string(x.Info.Name))))
	}
	there := &together{write: func(any string, n int) {
		u.countRows(n, "SELECT COUNT(*) FROM "+x.name+" WHERE "+any)
	}}
	gone := &together{write: func(any string, n int) {
		u.countRows(n, fmt.Sprintf("SELECT %d-COUNT(*) FROM %s WHERE %s", n, x.name, any))
	}}
	err := u.each(ctx, x, func(c change) {
		switch {
		case x.moves(c): // see below
		case c.what == Changed:
			there.add(x.at(c, 0) + x.equal(c.values[0], x.written(c)))
		case c.what == Deleted:
			there.add(x.at(c, 0) + x.equal(c.values[0], nil))
		case !x.back[x.at(c, 1)]: // else the row that has this key again was counted
			gone.add(x.at(c, 1))
		}
	})
	there.end()
	gone.end()
	return errors.Join(err, u.moved(ctx, x, u.count))
}

// reference is a foreign key with its tables.
type reference struct {
	child, parent   *Table
	columns, refers []string // in the child, and in the parent
	changes         bool     // ON DELETE or ON UPDATE changes children
}

// references counts the rows that would refer to nothing. The server's own checks are off, because
// they know no order in which rows could change, and because CASCADE would delete other rows.
func (u *Undo) references(ctx context.Context, all []*undone) error {
	for _, r := range u.To.references() {
		var child, same []string
		for i, c := range r.columns {
			column := "c." + tidb.Quote(c)
			child = append(child, column+" IS NOT NULL")
			same = append(same, "p."+tidb.Quote(r.refers[i])+"="+column)
		}
		seen := map[string]bool{}
		orphans := &together{write: func(any string, _ int) {
			u.count(1, "SELECT COUNT(*)=0 FROM "+r.child.quoted()+" AS c WHERE ("+any+") AND "+
				strings.Join(child, " AND ")+" AND NOT EXISTS (SELECT 1 FROM "+r.parent.quoted()+
				" AS p WHERE "+strings.Join(same, " AND ")+")")
		}}
		for _, x := range all {
			look := func(side int, names []string) error {
				return u.each(ctx, x, func(c change) {
					condition, ok := r.condition(x.columns, c, side, names)
					if !ok || seen[condition] {
						return
					}
					orphans.add(condition)
					if len(seen) < 1<<20 {
						seen[condition] = true
					}
				})
			}
			if x.Table.Info.ID == r.child.Info.ID { // the values that come back need a parent
				if err := look(0, r.columns); err != nil {
					return err
				}
			}
			if x.Table.Info.ID == r.parent.Info.ID { // nobody may need the values that go away
				if err := look(1, r.refers); err != nil {
					return err
				}
			}
		}
		orphans.end()
	}
	return nil
}

// condition finds the children that have the values which a change brings back, or takes away, in
// the named columns. ok is false if there are none.
func (r *reference) condition(columns []*tidb.Column, c change, side int,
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
		if at < 0 { // a generated column: any child may be meant
			differs = true
			continue
		}
		if values[at].Form == tidb.Null {
			return "", false
		}
		differs = differs || !same(c.values[0][at], c.values[1][at])
		parts = append(parts, "c."+tidb.Quote(r.columns[i])+"="+
			string(tidb.AppendSQL(nil, values[at])))
	}
	if len(parts) == 0 {
		parts = []string{"TRUE"}
	}
	return strings.Join(parts, " AND "), differs
}

// cascades names the other tables whose rows change with those of the given tables, by ON DELETE or
// ON UPDATE.
func (c *Cluster) cascades(tables []*Table) (names []string) {
	given := map[int64]bool{}
	for _, t := range tables {
		given[t.Info.ID] = true
	}
	for _, r := range c.references() {
		if given[r.parent.Info.ID] && !given[r.child.Info.ID] && r.changes &&
			!slices.Contains(names, r.child.Name()) {
			names = append(names, r.child.Name())
		}
	}
	return names
}

// references returns the foreign keys that TiDB enforces.
func (c *Cluster) references() (out []*reference) {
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
				out = append(out, &reference{t, parent, plain(f.Columns),
					plain(f.RefColumns), f.Changes()})
			}
		}
	}
	return out
}

func plain[S ~string](names []S) (out []string) {
	for _, n := range names {
		out = append(out, string(n))
	}
	return out
}
