package look

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/export"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// schemaFlags are for clusters whose schema is lost.
func schemaFlags(cmd *cobra.Command) {
	cmd.Flags().String("schema", "", "`file` with CREATE TABLE statements, for a lost schema")
	cmd.Flags().StringArray("table-id", nil, "`id` of a table, as db.table=ID; with --schema")
}

// givenSchema reads the cluster with the tables of --schema. The cluster is nil if the flag is not
// given.
func (a *App) givenSchema(cmd *cobra.Command, stores []*scan.Store, t mvcc.TS) (c *export.Cluster,
	tables []*export.Table, unread []string, err error) {
	f := cmd.Flags().Lookup("schema")
	if f == nil || f.Value.String() == "" {
		return nil, nil, nil, nil
	}
	words, err := cmd.Flags().GetStringArray("table-id")
	if err != nil {
		return nil, nil, nil, err
	}
	ids := map[string][]int64{}
	for _, w := range words {
		name, list, _ := strings.Cut(w, "=")
		for word := range strings.SplitSeq(list, ",") {
			id, err := strconv.ParseInt(word, 10, 64)
			if err != nil || !strings.Contains(name, ".") {
				return nil, nil, nil, console.Usagef("--table-id is db.table=ID, not %q", w)
			}
			ids[strings.ToLower(name)] = append(ids[strings.ToLower(name)], id)
		}
	}
	text, err := base.ReadFile(a.FS, f.Value.String())
	if err != nil {
		return nil, nil, nil, err
	}
	if c, err = openCluster(cmd, stores, t); err != nil {
		return nil, nil, nil, err
	}
	tables, empty, err := c.Given(cmd.Context(), string(text), ids)
	for _, name := range empty {
		a.Warn("%s: no rows on the disks fit this table. If columns were added or dropped, give "+
			"its first CREATE TABLE and these ALTER TABLE statements", name)
	}
	return c, tables, nil, err
}
