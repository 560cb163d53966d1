package readcmd

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
)

// addSchemaFlags adds --schema and --table-id. With them, the operator supplies the definitions of
// the tables if TiDB's schema is lost.
func addSchemaFlags(cmd *cobra.Command) {
	cmd.Flags().StringArray("schema", nil,
		"`file` or folder with CREATE TABLE, for a lost schema")
	cmd.Flags().StringArray("table-id", nil, "`id` of a table, as db.table=ID; with --schema")
	markAsList(cmd, "table-id")
}

// markAsList lets package term join the values of a flag that the shell has split at spaces.
func markAsList(cmd *cobra.Command, flag string) {
	cmd.Flag(flag).Annotations = map[string][]string{term.TakesList: nil}
}

func hasSchemaFlag(cmd *cobra.Command) bool {
	return slices.ContainsFunc(flagValues(cmd, "schema"), func(s string) bool { return s != "" })
}

func flagValues(cmd *cobra.Command, flag string) []string {
	return cmd.Flags().Lookup(flag).Value.(pflag.SliceValue).GetSlice()
}

// tableIDs returns the values of --table-id, by table.
func tableIDs(cmd *cobra.Command) (map[string][]int64, error) {
	ids := map[string][]int64{}
	for _, value := range flagValues(cmd, "table-id") {
		wellFormed := addTableIDs(ids, value)
		if !wellFormed {
			return nil, term.Usagef("--table-id is db.table=ID, not %q", value)
		}
	}
	if len(ids) > 0 && !hasSchemaFlag(cmd) {
		return nil, term.Usagef("--table-id needs --schema")
	}
	return ids, nil
}

// addTableIDs adds one value of --table-id to ids, and returns false if it is malformed. The forms
// are "db.t=5", "db.t=5,6" for a table with partitions, and "db.t=5,db.u=7".
func addTableIDs(ids map[string][]int64, value string) bool {
	// Split the value only if it begins with a complete db.table=ID. Otherwise the separator may be
	// a part of the name, as in "db.a,b=5".
	entries := []string{value}
	if list := term.SplitList(value); len(list) > 1 && hasID.MatchString(list[0]) {
		entries = list
	}
	// An entry without "=" adds ids to the table of the entry before it.
	name, ok := "", false
	for _, entry := range entries {
		if at := strings.LastIndex(entry, "="); at >= 0 {
			noEscaping := func(s string) string { return s }
			name, ok = tableName(entry[:at], noEscaping)
			entry = entry[at+1:]
		}
		words := term.SplitList(entry)
		if !ok || len(words) == 0 {
			return false
		}
		for _, word := range words {
			id, err := strconv.ParseInt(word, 10, 64)
			if err != nil {
				return false
			}
			ids[name] = append(ids[name], id)
		}
	}
	return true
}

// hasID matches an entry of the form db.table=ID.
var hasID = regexp.MustCompile(`(?s)\..*=[0-9]+$`)

// readGivenSchema reads the CREATE TABLE statements of --schema, and returns the tables whose rows
// are in the cluster. A statement has no table id, so c.Given looks for rows that fit its columns.
// ids has the ids that the operator has fixed with --table-id. patterns are those of --table.
//
// The first call also warns of the rows that have found no match.
func (a *App) readGivenSchema(cmd *cobra.Command, c *export.Cluster,
	ids map[string][]int64, patterns []string) (_ []*export.Table, err error) {
	firstCall := a.statements == nil // diff asks twice, and a pipe can be read only once
	if firstCall {
		a.statements, err = export.ReadStatements(a.FS, flagValues(cmd, "schema"), int64(a.Memory))
		if err != nil {
			return nil, err
		}
	}
	matched, err := c.Given(cmd.Context(), a.statements, ids)
	unmatched, _ := matchingTables(matched.Unmatched, patterns) // the error says that none matches
	c.NoteUnmatched(unmatched)
	if err != nil || !firstCall {
		return matched.Tables, err
	}
	if n := a.statements.Others; n > 0 {
		a.Warn("--schema has %s: load them from there, sequences before the tables",
			humanize.Plural(n, "view, sequence or stored program",
				"views, sequences or stored programs"))
	}
	if n := len(matched.Unused); n > 0 { // TiDB's own tables have the lowest ids
		a.Warn("the rows of %s match no table of --schema, the highest: %s. Dropped tables and "+
			"TiDB's own can be among them", humanize.Plural(n, "table id", "table ids"),
			humanize.IDs(matched.Unused[max(0, n-term.LinesShown):]))
	}
	return matched.Tables, nil
}
