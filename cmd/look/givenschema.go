package look

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/export"
)

// schemaFlags are for clusters whose schema is lost.
func schemaFlags(cmd *cobra.Command) {
	cmd.Flags().String("schema", "", "`file` with CREATE TABLE statements, for a lost schema")
	cmd.Flags().StringArray("table-id", nil, "`id` of a table, as db.table=ID; with --schema")
}

func schemaFile(cmd *cobra.Command) string { return cmd.Flags().Lookup("schema").Value.String() }

// givenSchema finds the tables of --schema in the cluster.
func (a *App) givenSchema(cmd *cobra.Command, c *export.Cluster) ([]*export.Table, error) {
	words, err := cmd.Flags().GetStringArray("table-id")
	if err != nil {
		return nil, err
	}
	ids := map[string][]int64{}
	for _, w := range words {
		name, list, _ := strings.Cut(w, "=")
		for word := range strings.SplitSeq(list, ",") {
			id, err := strconv.ParseInt(word, 10, 64)
			if err != nil || !strings.Contains(name, ".") {
				return nil, console.Usagef("--table-id is db.table=ID, not %q", w)
			}
			ids[strings.ToLower(name)] = append(ids[strings.ToLower(name)], id)
		}
	}
	text, err := base.ReadFile(a.FS, schemaFile(cmd))
	if err != nil {
		return nil, err
	}
	tables, empty, err := c.Given(cmd.Context(), string(text), ids)
	for _, name := range empty {
		a.Warn("%s: no rows on the disks fit this table. If columns were added or dropped, give "+
			"its first CREATE TABLE and these ALTER TABLE statements", name)
	}
	return tables, err
}
