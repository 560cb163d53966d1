package rowsql

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// Target is the kind of server that runs the statements.
type Target uint8

// The targets.
const (
	// SameCluster is the TiDB from whose stores the rows come. Its rows still have their hidden row
	// ids and their partitions, and its JSON has its types.
	SameCluster Target = iota
	TiDB
	MySQL
	MariaDB
)

// Table makes the SQL for one table. Each list of ints has positions in Columns.
type Table struct {
	Info    *tidb.TableInfo
	Columns []*tidb.Column
	// Writable are the columns that are not generated.
	Writable []int
	// Key are the columns that identify a row. Without any, the SameCluster finds a row by its
	// hidden row id. Other targets find it by all its values, and take one of several equal rows.
	Key []int
	// Zone is the one that the session must have for this table; nil: UTC. See ZoneFor.
	Zone   *time.Location
	Target Target

	name           string
	needsPartition bool
	// feedsUnique is true for each column from which a unique value follows.
	feedsUnique []bool
}

// NewTable prepares the SQL for rows with the columns of a decoder, in the zone of that decoder.
func NewTable(database string, info *tidb.TableInfo, rows *tidb.Rows, target Target) *Table {
	t := &Table{Info: info, Columns: rows.Columns, Zone: rows.Zone, Target: target,
		name:           QuoteTable(database, string(info.Name)),
		needsPartition: target == SameCluster && info.NeedsPartition()}
	var movable []*tidb.Column
	for _, k := range info.UniqueKeys() {
		if t.Key == nil && (k.IsPrimary || k.IsNotNull && target != SameCluster) {
			t.Key = t.Positions(k.Columns)
		}
		// A row with another clustered key is stored as another row.
		isClustered := k.IsPrimary && (info.PKIsHandle || info.IsCommonHandle)
		if !isClustered || target != SameCluster {
			movable = append(movable, k.Inputs...)
		}
	}
	for i, c := range t.Columns {
		if c.Generated == "" {
			t.Writable = append(t.Writable, i)
		}
		t.feedsUnique = append(t.feedsUnique, slices.Contains(movable, c))
	}
	return t
}

// Positions returns the places of some columns in t.Columns; nil if one of them is not there.
func (t *Table) Positions(columns []*tidb.Column) (positions []int) {
	for _, c := range columns {
		i := slices.Index(t.Columns, c)
		if i < 0 {
			return nil
		}
		positions = append(positions, i)
	}
	return positions
}

// QuoteTable returns the name of a table in SQL.
func QuoteTable(database, table string) string {
	return tidb.Quote(database) + "." + tidb.Quote(table)
}

// Name returns the result of QuoteTable.
func (t *Table) Name() string { return t.name }

// Source returns the table as a statement for the row with a key must name it.
func (t *Table) Source(key []byte) string {
	if t.needsPartition {
		return t.name + t.Info.PartitionOf(key)
	}
	return t.name
}

// Quoted returns the names of some columns in SQL.
func (t *Table) Quoted(columns []int) (names []string) {
	for _, i := range columns {
		names = append(names, tidb.Quote(string(t.Columns[i].Name)))
	}
	return names
}

// Literal returns the SQL for a value.
func Literal(v tidb.Value) string { return string(tidb.AppendSQL(nil, v)) }

// QuoteText returns the SQL for a text.
func QuoteText(s string) string { return Literal(tidb.Value{Form: tidb.Text, Data: []byte(s)}) }

// Value returns a value of a row as the target takes it. MariaDB and MySQL 5.7 read no offset in a
// TIMESTAMP, so they get the time in the zone of the session.
func (t *Table) Value(r Row, column int) tidb.Value {
	if t.Target == MySQL || t.Target == MariaDB {
		return t.Columns[column].InZone(r.Values[column], t.Zone)
	}
	return r.Values[column]
}

// isFoundByValues is true if nothing identifies a row.
func (t *Table) isFoundByValues() bool { return t.Key == nil && t.Target != SameCluster }

// Finds returns the condition that finds a row by its key.
func (t *Table) Finds(r Row, key []byte) string {
	var parts []string
	for _, i := range t.Key {
		parts = append(parts, t.Columns[i].Finds(t.Value(r, i)))
	}
	switch {
	case t.isFoundByValues():
		for _, i := range t.Writable {
			// No index serves the exact comparison of a text.
			c := t.Columns[i]
			if c.IsText() && r.Values[i].Form != tidb.Null && t.Info.IsIndexed(c) {
				parts = append(parts, c.Finds(r.Values[i]))
			}
			parts = append(parts, t.Equals(r, i))
		}
	case t.Key == nil:
		return fmt.Sprint("_tidb_rowid=", tidb.HiddenID(key))
	}
	return strings.Join(parts, " AND ")
}

// Holds returns " AND " and a comparison for each of some columns. It skips those that Finds
// compares exactly. That is not so for a text, because its collation may ignore case and accents.
func (t *Table) Holds(r Row, columns []int) string {
	if t.isFoundByValues() {
		return ""
	}
	var b strings.Builder
	for _, i := range columns {
		if t.Columns[i].IsText() || !slices.Contains(t.Key, i) {
			b.WriteString(" AND " + t.Equals(r, i))
		}
	}
	return b.String()
}

// HoldDefaults is Holds for columns that must have their defaults.
func HoldDefaults(columns []*tidb.Column) string {
	var b strings.Builder
	for _, c := range columns {
		format := " AND %s<=>DEFAULT(%[1]s)"
		if c.IsText() { // a collation takes 'Ann' for 'ann'
			format = " AND BINARY %s<=>BINARY DEFAULT(%[1]s)"
		}
		fmt.Fprintf(&b, format, tidb.Quote(string(c.Name)))
	}
	return b.String()
}

// Equals returns the condition that a column has exactly the value of a row.
//
// Outside of the SameCluster, JSON must only mean the same: TiCDC writes 7 for 7.0, and a string
// for a date.
func (t *Table) Equals(r Row, column int) string {
	c, v := t.Columns[column], t.Value(r, column)
	switch {
	case r.Has(c, tidb.OpaqueJSON):
		return c.ShowsJSON(v)
	case v.Form == tidb.Null || t.Target == SameCluster:
	case c.IsJSON() && t.Target == TiDB:
		return "(" + c.MeansJSON(v) + " OR " + c.ShowsJSON(v) + ")"
	case c.IsJSON():
		return c.MeansJSON(v)
	case t.Target == MariaDB && t.Info.ChecksJSON(c):
		// In hex, no text can end the comment, which releases before 10.7 skip.
		return fmt.Sprintf("(%s /*M!100700 OR JSON_EQUALS(%s,CONVERT(x'%x' USING utf8mb4)) */)",
			c.Equals(v), tidb.Quote(string(c.Name)), v.Data)
	}
	return c.Equals(v)
}
