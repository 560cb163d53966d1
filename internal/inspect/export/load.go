package export

import (
	"cmp"
	_ "embed"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// loader is the script that loads a folder.
//
//go:embed load.sh
var loader string

// loadScript returns load.sh with its variables filled in: the old cluster's collation setting,
// whether a table has CHECK constraints, and the SQL mode.
func (c *Cluster) loadScript(tables []*Table) string {
	checks := ""
	if slices.ContainsFunc(tables, func(t *Table) bool { return len(t.Info.Checks) > 0 }) {
		checks = "1"
	}
	return strings.Replace(loader, "collations='' checks='' sql_mode=''",
		"collations='"+c.collations+"' checks='"+checks+"' sql_mode='"+rowsql.Mode+"'", 1)
}

// Needs returns advice on the collation setting that a new cluster needs to load the dump. It
// returns "" unless the old cluster is known to have had new collations turned off.
func (c *Cluster) Needs() string {
	if c.collations != "False" {
		return ""
	}
	return "the old cluster compared texts in the way of TiDB before v6.0: make the new one with " +
		"new_collations_enabled_on_first_bootstrap = false in tidb.toml, or some rows do not fit"
}

// noteCollation takes any row of mysql.tidb, and sets c.collations if the row is
// new_collation_enabled. A bootstrapped cluster without that row has the old collations.
func (c *Cluster) noteCollation(values []tidb.Value) {
	for i, v := range values {
		switch string(v.Data) {
		case "new_collation_enabled":
			// The value of the variable is in one of the columns after its name.
			for _, column := range values[i+1:] {
				if s := string(column.Data); s == "True" || s == "False" {
					c.collations = s
				}
			}
		case "bootstrapped":
			c.collations = cmp.Or(c.collations, "False")
		}
	}
}

// importInto returns the session settings, and the beginning of an IMPORT INTO. Without the
// settings, TiDB would refuse zero dates. Without the list of columns, it would expect values for
// generated columns, too. load.sh also takes the zone for Lightning from here.
func (c *Cluster) importInto(t *Table) string {
	var names []string
	for _, c := range tidb.NewRows(t.Info).Columns {
		names = append(names, tidb.Quote(string(c.Name)))
	}
	session := t.session()
	if zone := c.zoneFor(t); zone != nil {
		session += rowsql.SetZone(rowsql.ZoneName(zone))
	}
	return session + "IMPORT INTO " + t.quotedName() + " (" + strings.Join(names, ",") + ")\n"
}

func (t *Table) quotedName() string { return rowsql.QuoteTable(t.DB.Name, string(t.Info.Name)) }
