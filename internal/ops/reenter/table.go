package reenter

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/ddl"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// table is the definition that the server has for a name of the file.
type table struct {
	name, database string
	// info is nil if the server has no such table, or if its definition cannot be read.
	info      *tidb.TableInfo
	isMissing bool
	// flaw says why no row of the table can be written safely. It is nil for most tables.
	flaw error
	// amounts are the columns that the operator has passed to --amount.
	amounts []*tidb.Column
	// forms has one for each set of columns that rows of the file have had. latest was used last.
	forms  map[string]*form
	latest *form
}

// hasKey tells whether a primary key or a NOT NULL unique key identifies the rows.
func (t *table) hasKey() bool {
	return rowsql.NewTable(t.database, t.info, tidb.NewRows(t.info), rowsql.TiDB).Key != nil
}

// catalog reads the tables of a server when they are first needed. It is for one goroutine.
type catalog struct {
	*session
	tables map[string]*table
	// zone is that of the applications; nil if the server's zone, zoneName, is unknown to us.
	zone     *time.Location
	zoneName string
	// foreignKeys is set by readForeignKeys.
	foreignKeys []*rowsql.ForeignKey
}

// newCatalog takes the zone of the server, unless the operator has passed one.
func newCatalog(s *session, zone *time.Location) (*catalog, error) {
	c := &catalog{session: s, tables: map[string]*table{}, zone: zone}
	if zone != nil {
		return c, nil
	}
	return c, s.query("SELECT @@global.time_zone, @@system_time_zone", func(r []string) {
		// Only TiDB has the name of its system's zone. Others have an abbreviation, such as CST.
		c.zoneName = r[0]
		if r[0] == "SYSTEM" && (s.target == rowsql.TiDB || r[1] == "UTC") {
			c.zoneName = r[1]
		}
		c.zone, _ = export.ParseZone(c.zoneName) // readTable refuses the tables that need it
	})
}

// Zoned says in which zone a run has written the tables that depend on it.
type Zoned struct {
	Zone   string   `json:"zone"`
	Tables []string `json:"tables"`
}

// listZoned returns nil if no table so far depends on the zone.
func (c *catalog) listZoned() *Zoned {
	var names []string
	for _, name := range slices.Sorted(maps.Keys(c.tables)) {
		if t := c.tables[name]; t.flaw == nil && rowsql.NeedsZone(t.info) {
			names = append(names, name)
		}
	}
	if names == nil {
		return nil
	}
	return &Zoned{rowsql.ZoneName(c.zone), names}
}

// findTable returns the table for a name of the file. The name of the database and that of the
// table can both contain dots.
func (c *catalog) findTable(name string) (*table, error) {
	if t := c.tables[name]; t != nil {
		return t, nil
	}
	t := &table{name: strings.Clone(name), forms: map[string]*form{}}
	var dots []int
	for i := 1; i < len(name)-1; i++ {
		if name[i] != '.' {
			continue
		}
		exists, err := c.hasTable(rowsql.QuoteTable(name[:i], name[i+1:]))
		if err != nil {
			return nil, err
		}
		if exists {
			dots = append(dots, i)
		}
	}
	switch {
	case !strings.Contains(name, "."):
		t.flaw = mismatchf("the file has rows of %s, which no schema names", name)
	case len(dots) > 1:
		t.flaw = mismatchf("several tables have the name %s", name)
	case len(dots) == 0:
		t.flaw, t.isMissing = mismatch("the table is missing"), true
	default:
		t.database = t.name[:dots[0]]
		if t.flaw = c.readTable(t, t.name[dots[0]+1:]); t.flaw != nil && !isMismatch(t.flaw) {
			return nil, t.flaw
		}
	}
	c.tables[t.name] = t
	return t, nil
}

// readTable sets t.info. It returns a mismatch for a table that cannot be written safely.
func (c *catalog) readTable(t *table, name string) error {
	var create string
	err := c.query("SHOW CREATE TABLE "+rowsql.QuoteTable(t.database, name),
		func(r []string) { create = r[1] })
	if err != nil {
		return err
	}
	if t.info, err = ddl.ParseShown(create); err != nil {
		return mismatchf("cannot use the definition of %s: %v", t.name, err)
	}
	if c.zone == nil && rowsql.NeedsZone(t.info) {
		return mismatchf("%s depends on the time zone, and the server only calls its zone %s: "+
			"pass --time-zone", t.name, c.zoneName)
	}
	if c.target == rowsql.TiDB { // it has one engine, and no triggers
		return nil
	}
	names := []any{rowsql.QuoteText(t.database), rowsql.QuoteText(name)}
	canRollBack, err := c.hasRow("SELECT 1 FROM information_schema.tables WHERE table_schema = %s "+
		"AND table_name = %s AND engine IN (SELECT engine FROM information_schema.engines WHERE "+
		"transactions = 'YES')", names...)
	if err == nil && !canRollBack {
		return mismatchf("the engine of %s has no transactions", t.name)
	} else if err != nil {
		return err
	}
	hasTrigger, err := c.hasRow("SELECT 1 FROM information_schema.triggers WHERE "+
		"event_object_schema = %s AND event_object_table = %s", names...)
	if hasTrigger {
		return mismatchf("%s has a trigger, which could change other rows", t.name)
	}
	return err
}

// readForeignKeys sets c.foreignKeys, unless the server does not enforce them. Its applications can
// then have children without a parent. TiDB before v6.6 is such a server, also after an upgrade.
func (c *catalog) readForeignKeys() error {
	var last string
	return c.query("SELECT table_schema, table_name, constraint_name, column_name, "+
		"referenced_table_schema, referenced_table_name, referenced_column_name FROM "+
		"information_schema.key_column_usage WHERE referenced_table_name IS NOT NULL AND "+
		"CONCAT(@@global.foreign_key_checks) IN ('1', 'ON') ORDER BY 1, 2, 3, ordinal_position",
		func(r []string) {
			if constraint := fmt.Sprintf("%q", r[:3]); constraint != last {
				last = constraint
				c.foreignKeys = append(c.foreignKeys, &rowsql.ForeignKey{
					Child: rowsql.QuoteTable(r[0], r[1]), Parent: rowsql.QuoteTable(r[4], r[5])})
			}
			f := c.foreignKeys[len(c.foreignKeys)-1]
			f.Columns, f.Refers = append(f.Columns, r[3]), append(f.Refers, r[6])
		})
}
