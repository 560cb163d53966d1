package export

import (
	_ "embed"
	"strings"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// loader is the script that loads a folder.
//
//go:embed load.sh
var loader string

// script is the loader with what the new cluster needs.
func (c *Cluster) script(tables []*Table) string {
	checks := ""
	for _, t := range tables {
		if len(t.Info.Checks) > 0 {
			checks = "1"
		}
	}
	return strings.Replace(loader, "collations='' checks=''",
		"collations='"+c.collations+"' checks='"+checks+"'", 1)
}

// Needs says what a new cluster needs to take the tables as they were.
func (c *Cluster) Needs() string {
	if c.collations != "False" {
		return ""
	}
	return "the old cluster compared texts in the way of TiDB before v6.0: make the new one with " +
		"new_collations_enabled_on_first_bootstrap = false in tidb.toml, or some rows do not fit"
}

// collation notes new_collation_enabled, a row of mysql.tidb. Clusters that are older than this row
// do not have the new collations.
func (c *Cluster) collation(values []tidb.Value) {
	for i, v := range values {
		switch string(v.Data) {
		case "new_collation_enabled":
			for _, is := range values[i+1:] {
				if s := string(is.Data); s == "True" || s == "False" {
					c.collations = s
				}
			}
		case "bootstrapped":
			if c.collations == "" {
				c.collations = "False"
			}
		}
	}
}

// importInto is the beginning of IMPORT INTO. It names the columns, because IMPORT INTO goes by
// position, and counts generated columns. It takes the SQL mode of its session: TiDB's default mode
// refuses zero dates.
func (t *Table) importInto() string {
	var names []string
	for _, c := range tidb.NewRows(t.Info).Columns {
		names = append(names, tidb.Quote(string(c.Name)))
	}
	return t.session() + "IMPORT INTO " + t.quoted() + " (" + strings.Join(names, ",") + ")\n"
}
