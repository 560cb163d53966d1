package look

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/export"
	"github.com/tikv-repair/tikv-repair/plan/text"
)

// schemaFlags are for clusters whose schema is lost.
func schemaFlags(cmd *cobra.Command) {
	cmd.Flags().StringArray("schema", nil,
		"`file` or folder with CREATE TABLE, for a lost schema")
	cmd.Flags().StringArray("table-id", nil, "`id` of a table, as db.table=ID; with --schema")
}

func hasSchema(cmd *cobra.Command) bool {
	return slices.ContainsFunc(values(cmd, "schema"), func(s string) bool { return s != "" })
}

func values(cmd *cobra.Command, flag string) []string {
	return cmd.Flags().Lookup(flag).Value.(pflag.SliceValue).GetSlice()
}

// tableIDs returns the values of --table-id, by table.
func tableIDs(cmd *cobra.Command) (map[string][]int64, error) {
	ids := map[string][]int64{}
	for _, w := range values(cmd, "table-id") {
		at := strings.LastIndex(w, "=")
		name, ok := tableName(w[:max(at, 0)], func(s string) string { return s })
		for word := range strings.SplitSeq(w[at+1:], ",") {
			id, err := strconv.ParseInt(strings.TrimSpace(word), 10, 64)
			if err != nil || !ok {
				return nil, console.Usagef("--table-id is db.table=ID, not %q", w)
			}
			ids[name] = append(ids[name], id)
		}
	}
	if len(ids) > 0 && !hasSchema(cmd) {
		return nil, console.Usagef("--table-id needs --schema")
	}
	return ids, nil
}

// givenSchema finds the tables of --schema in the cluster.
func (a *App) givenSchema(cmd *cobra.Command, c *export.Cluster,
	ids map[string][]int64) (_ []*export.Table, err error) {
	first := a.statements == nil // diff asks twice, and a pipe can be read only once
	if first {
		a.statements, err = export.ReadStatements(a.FS, values(cmd, "schema"), int64(a.Memory))
		if err != nil {
			return nil, err
		}
	}
	m, err := c.Given(cmd.Context(), a.statements, ids)
	if err != nil || !first {
		return m.Tables, err
	}
	if n := a.statements.Others; n > 0 {
		a.Warn("--schema has %s: load them from there, after the tables",
			text.Plural(n, "view, sequence or stored program",
				"views, sequences or stored programs"))
	}
	for _, name := range m.Empty {
		a.Warn("%s: no rows on the disks fit this table. If columns were added or dropped, give "+
			"its first CREATE TABLE and these ALTER TABLE statements", name)
	}
	if n := len(m.Unused); n > 0 { // TiDB's own tables have the lowest ids
		a.Warn("the rows of %s fit no table of --schema, the highest: %s. Dropped tables and "+
			"TiDB's own can be among them", text.Plural(n, "table id", "table ids"),
			text.IDs(m.Unused[max(0, n-console.LinesShown):]))
	}
	return m.Tables, nil
}
