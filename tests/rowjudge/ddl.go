package rowjudge

import (
	"fmt"
	"slices"
	"strings"
)

// TiDB's numbers for the types of DDL jobs.
const (
	createTable, dropTable, addColumn, dropColumn, addIndex, dropIndex = 3, 4, 5, 6, 7, 8
	truncateTable, modifyColumn, renameTable, renameTables             = 11, 12, 14, 47
	addPartition, dropPartition, truncatePartition                     = 19, 20, 23
	exchangePartition, reorganizePartition                             = 42, 64
)

// migration plays one step with DDL, which can have several statements.
type migration struct {
	*run
	step
	op
	// t is the table in next, which is the schema after the coming statement.
	t      *table
	next   *schema
	failed bool
}

func (r *run) migrate(s step) {
	m := &migration{run: r, step: s, op: s.ops[0], next: r.db.schema.clone()}
	if m.t = m.next.tagged(m.op.choose("table", m.next.tags())); m.t == nil {
		return
	}
	if m.t.hasRanges() && !m.op.oneIn(3, "partitions") {
		m.changePartitions(m.op.choose("kind", partitionChanges))
	} else if strings.Contains(m.kind, "column") || m.kind == "modify" {
		m.changeColumns()
	} else {
		m.changeTable()
	}
}

// do runs a statement that leads to m.next. After a failure, the rest of the step is dropped.
func (m *migration) do(job int, format string, args ...any) {
	if !m.failed {
		m.failed = !m.define(m.step, job, m.t.tag, fmt.Sprintf(format, args...), m.next.clone())
	}
}

func (m *migration) alter(job int, format string, args ...any) {
	m.do(job, "ALTER TABLE %s %s", m.t.name, fmt.Sprintf(format, args...))
}

func (m *migration) newName(prefix string) string { return fmt.Sprint(prefix, m.op.n) }

func (m *migration) renameColumn(c *column, to string) {
	from := c.name
	c.name = to
	m.alter(modifyColumn, "RENAME COLUMN %s TO %s", from, to)
}

func (m *migration) changeColumns() {
	t := m.t
	tags := t.columnTags(column.isPayload)
	c := t.column(m.op.choose("column", tags))
	switch {
	case m.kind == "add-column":
		// Only TiDB knows the UTC of a default. One with the present time would differ in the twin.
		types := slices.DeleteFunc(m.types(), func(t Type) bool {
			return t.is("timestamp") && !m.isReal ||
				strings.HasPrefix(strings.Trim(t.Added, "("), "CUR")
		})
		of := types[m.op.roll("type")%uint64(len(types))]
		t.add(m.newName("c"), of, "DEFAULT "+of.Added)
		last := len(t.columns) - 1
		added, place := t.columns[last], ""
		if m.op.oneIn(2, "first") {
			t.columns, place = slices.Insert(t.columns[:last], 0, added), " FIRST"
		}
		m.alter(addColumn, "ADD %s%s", added.sql(), place)
	case c == nil:
	case m.kind == "drop-column":
		gone := *c
		for _, x := range t.indexes {
			if slices.ContainsFunc(x.parts, func(p part) bool { return p.tag == gone.tag }) {
				m.dropIndex(x.name)
				break
			}
		}
		if !strings.Contains(fmt.Sprint(t.indexes), "{"+gone.tag+" ") {
			t.columns = slices.DeleteFunc(t.columns,
				func(c column) bool { return c.tag == gone.tag })
			m.alter(dropColumn, "DROP %s", gone.name)
		}
	case m.kind == "rename-column":
		m.renameColumn(c, m.newName("r"))
	case m.kind == "exchange-columns":
		others := t.columnTags(func(o column) bool { return o.isPayload() && o.tag != c.tag })
		if other := t.column(m.op.choose("other", others)); other != nil {
			a, b := c.name, other.name
			m.renameColumn(c, m.newName("r"))
			m.renameColumn(other, a)
			m.renameColumn(c, b)
		}
	default:
		m.modify(t.column("c0"))
	}
}

func (m *migration) modify(c *column) {
	for _, x := range modifications {
		if c != nil && c.Name == x.from.Name {
			if x.rewrites {
				m.t.lastColumnID++
				c.id = m.t.lastColumnID
			}
			c.Type = x.to
			m.alter(modifyColumn, "MODIFY %s", c.sql())
		}
	}
}

func (m *migration) dropIndex(name string) {
	m.t.indexes = slices.DeleteFunc(slices.Clone(m.t.indexes),
		func(x index) bool { return x.name == name })
	m.alter(dropIndex, "DROP KEY %s", name)
}

// renew gives a table the ids of an empty one.
func (m *migration) renew(t *table) {
	t.id = m.next.newID()
	for i := range t.partitions {
		t.partitions[i].id = m.next.newID()
	}
}

// createLike creates a table with the columns and indexes of m.t.
func (m *migration) createLike(partitions []partition) *table {
	t := m.t.clone()
	t.tag, t.name, t.parent = m.newName("t"), m.newName("t"), ""
	t.partitions = slices.Clone(partitions)
	if partitions == nil {
		t.partitionBy = ""
		t.indexes = slices.DeleteFunc(t.indexes, func(x index) bool { return x.isGlobal })
	}
	m.renew(t)
	m.next.tables = append(m.next.tables, t)
	m.failed = !m.define(m.step, createTable, t.tag, m.next.createSQL(t), m.next.clone())
	return t
}

func (m *migration) changeTable() {
	t, name := m.t, m.t.name
	switch m.kind {
	case "add-index":
		t.addIndex(index{name: m.newName("i"), id: int64(m.op.n), isUnique: m.op.oneIn(2, "unique"),
			parts: []part{{"u", "%s"}}})
		m.alter(addIndex, "ADD %s", t.indexSQL(t.indexes[len(t.indexes)-1]))
	case "drop-index":
		if len(t.indexes) > 0 {
			m.dropIndex(t.indexes[0].name)
		}
	case "truncate":
		m.renew(t)
		m.do(truncateTable, "TRUNCATE TABLE %s", name)
	case "rename":
		t.name = m.newName("old")
		m.do(renameTable, "RENAME TABLE %s TO %s", name, t.name)
	case "rotate":
		fresh := m.createLike(t.partitions)
		t.name, fresh.name = m.newName("old"), name
		m.do(renameTables, "RENAME TABLE %s TO %s, %s TO %[1]s", name, t.name, fresh.tag)
	case "create":
		m.createLike(t.partitions)
	case "drop-table":
		m.next.tables = slices.DeleteFunc(m.next.tables, func(x *table) bool { return x == t })
		m.do(dropTable, "DROP TABLE %s", name)
	}
}

func (m *migration) changePartitions(kind string) {
	t := m.t
	i := int(m.op.roll("partition") % uint64(len(t.partitions)))
	p, fresh := t.partitions[i], partition{name: m.newName("p"), id: m.next.newID()}
	switch kind {
	case "add-partition":
		fresh.below = t.partitions[len(t.partitions)-1].below + 4
		t.partitions = append(t.partitions, fresh)
		m.alter(addPartition, "ADD PARTITION (%s)", fresh.sql())
	case "drop-partition":
		t.partitions = slices.Delete(t.partitions, i, i+1)
		m.alter(dropPartition, "DROP PARTITION %s", p.name)
	case "truncate-partition":
		t.partitions[i].id = fresh.id
		m.alter(truncatePartition, "TRUNCATE PARTITION %s", p.name)
	case "exchange-partition":
		other := m.createLike(nil)
		t.partitions[i].id, other.id = other.id, p.id
		m.alter(exchangePartition, "EXCHANGE PARTITION %s WITH TABLE %s", p.name, other.name)
	case "reorganize":
		first := max(i-1, 0)
		names := slices.Compact([]string{t.partitions[first].name, p.name})
		fresh.below = p.below
		t.partitions = slices.Replace(t.partitions, first, i+1, fresh)
		m.alter(reorganizePartition, "REORGANIZE PARTITION %s INTO (%s)", join(names, ", "),
			fresh.sql())
	}
}
