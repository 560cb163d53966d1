package readcmd

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file reads the schema of a cluster, and selects the tables on which a command works.

// tableQuery says which tables a command wants.
type tableQuery struct {
	readTS mvcc.TS // the time of the schema and of the rows
	// since adds the tables that have existed after this time, and are gone at readTS; 0: none.
	since    mvcc.TS
	patterns []string // the values of --table; none: all tables
	handles  string   // the value of --where-handle
	// withDropped adds the dropped tables whose rows are still there.
	withDropped bool
	// withNameless adds the tables whose schema cannot be read, unless there are patterns.
	withNameless bool
	// mayHaveNoTables: the keyspace is the right one, even if only others have tables.
	mayHaveNoTables bool
}

// openTables is selectTables, but also announces the time, and requires a match for each pattern.
func (a *App) openTables(cmd *cobra.Command, stores export.Stores,
	query tableQuery) (c *export.Cluster, tables []*export.Table, err error) {
	if query.readTS != mvcc.MaxTS {
		a.announceReadTime(stores.Cluster, query.readTS)
	}
	if c, tables, err = a.selectTables(cmd, stores, query); err != nil {
		return nil, nil, err
	}
	return c, tables, checkAllPatternsMatch(tables, query.patterns)
}

// spanFinderOf limits the comparison of replicas, which precedes the read, to the tables of
// --table. Without that flag it returns nil, for no limit.
func (a *App) spanFinderOf(cmd *cobra.Command, query tableQuery) spanFinder {
	if len(query.patterns) == 0 {
		return nil
	}
	return func(stores *cluster.Cluster) []cluster.Span {
		c, tables, err := a.selectTables(cmd, export.Stores{Cluster: stores}, query)
		if err != nil || c.Where(query.handles) != nil {
			// The schema may have come from a wrong replica, so compare all rows. The command then
			// reads the schema again, and reports the error if it remains.
			return nil
		}
		return c.Spans(tables)
	}
}

// selectTables returns the cluster at the time of the query, and the tables that match. If no table
// matches, it returns c beside the error.
func (a *App) selectTables(cmd *cobra.Command, stores export.Stores,
	query tableQuery) (c *export.Cluster, tables []*export.Table, err error) {
	c, inSchema, unread, err := a.readSchema(cmd, stores, query)
	if err != nil {
		return nil, nil, err
	}
	if len(inSchema) == 0 {
		if err := query.explainEmptySchema(cmd.Context(), c, unread); err != nil {
			return nil, nil, err
		}
	}
	if hasSchemaFlag(cmd) {
		query.since = 0 // the statements have no history
	}
	candidates, err := query.appendExtraTables(cmd.Context(), c, inSchema)
	if err != nil {
		return nil, nil, err
	}
	tables, err = matchingTables(candidates, query.patterns)
	if err != nil {
		return c, nil, explainNoMatch(cmd.Context(), stores.Cluster, unread, err)
	}
	return c, tables, nil
}

// explainEmptySchema returns an error if the time is before the GC safe point, or if the tables
// are in another keyspace.
func (q tableQuery) explainEmptySchema(ctx context.Context, c *export.Cluster,
	unread []string) error {
	if safePoint := c.KnownSafePoint(); safePoint > q.readTS {
		return &errs.Error{Class: errs.ErrUsage, Op: "read the schema",
			Reason: "garbage collection has deleted the schema of this time",
			Advice: hint.Say("choose a time from the GC safe point on: %s = %s",
				safePoint, safePoint.RFC3339())}
	}
	hasUndecodableSchema := len(unread) > 0
	if hasUndecodableSchema || q.mayHaveNoTables {
		return nil
	}
	others, err := c.Keyspaces(ctx)
	if err != nil {
		return err
	}
	if len(others) > 0 {
		return term.Usagef("these tables are in the keyspaces %s: name one with --keyspace",
			humanize.IDs(others))
	}
	return nil
}

// appendExtraTables appends the dropped, former and nameless tables, as far as q asks for them.
func (q tableQuery) appendExtraTables(ctx context.Context, c *export.Cluster,
	tables []*export.Table) ([]*export.Table, error) {
	if q.withDropped {
		dropped, err := c.Dropped(ctx, q.readTS, tables)
		if err != nil {
			return nil, err
		}
		tables = append(tables, dropped...)
	}
	if q.since != 0 {
		former, err := c.Former(ctx, q.since, tables)
		if err != nil {
			return nil, err
		}
		tables = append(tables, former...)
	}
	if q.withNameless && len(q.patterns) == 0 {
		nameless, err := c.Nameless(ctx, tables)
		if err != nil {
			return nil, err
		}
		tables = append(tables, nameless...)
	}
	return tables, nil
}

// explainNoMatch returns matchErr, unless the stores are damaged. Then the table may exist all the
// same, and the error says so.
func explainNoMatch(ctx context.Context, stores *cluster.Cluster, unread []string,
	matchErr error) error {
	damage, err := stores.Damage(ctx)
	if err != nil {
		return err
	}
	if !damage.Any && len(unread) == 0 {
		return matchErr
	}
	return &errs.Error{Class: errs.ErrCorrupt, Op: "read the schema",
		Reason: "what can be read of it has no table that matches" +
			strings.Join(append([]string{""}, unread...), "; "),
		Advice: hint.Say("pass the directories of more stores; or print keys and values: `dump " +
			"--format jsonl --at T DIR`")}
}

// readSchema returns the cluster at the time of the query with all its tables: those of its schema,
// or of --schema. unread are those whose schema does not decode.
func (a *App) readSchema(cmd *cobra.Command, stores export.Stores,
	query tableQuery) (c *export.Cluster, all []*export.Table, unread []string, err error) {
	ids, err := tableIDs(cmd)
	if err != nil {
		return nil, nil, nil, err
	}
	if c, err = openCluster(cmd, stores, query.readTS); err != nil {
		return nil, nil, nil, err
	}
	c.Since(query.since)
	if hasSchemaFlag(cmd) {
		all, err = a.readGivenSchema(cmd, c, ids, query.patterns)
	} else {
		all, unread, err = c.Tables(cmd.Context())
	}
	return c, all, unread, err
}

// openCluster returns the cluster at t, in the keyspace of --keyspace.
func openCluster(cmd *cobra.Command, stores export.Stores, t mvcc.TS) (*export.Cluster, error) {
	space, err := keyspace(cmd)
	if err != nil {
		return nil, err
	}
	c, err := export.Open(cmd.Context(), stores, t)
	if err != nil {
		return c, err
	}
	if space != nil {
		c.Keyspace(*space)
	}
	return c, nil
}

func addTableFlags(cmd *cobra.Command, patterns *[]string) {
	cmd.Flags().StringArrayVar(patterns, "table", nil,
		"only this `table`: db.table or id; * is any name")
	markAsList(cmd, "table")
	cmd.Flags().Uint32("keyspace", 0, "`id` of the only keyspace to read (API V2)")
}

// keyspace returns the value of --keyspace; nil if it is not given.
func keyspace(cmd *cobra.Command) (*uint32, error) {
	id, err := cmd.Flags().GetUint32("keyspace")
	if err != nil || !cmd.Flags().Changed("keyspace") {
		return nil, err
	}
	if id >= 1<<24 {
		return nil, term.Usagef("--keyspace %d: a keyspace id has 24 bits", id)
	}
	return &id, nil
}

// zoneFlag is the value of --time-zone.
type zoneFlag struct {
	zone *time.Location // nil: not given
}

func addZoneFlag(cmd *cobra.Command, f *zoneFlag) {
	cmd.Flags().Var(f, "time-zone", "`zone` in which generated columns were written")
}

func (f *zoneFlag) Set(name string) (err error) {
	f.zone, err = export.ParseZone(name)
	return err
}

func (f *zoneFlag) Type() string { return "string" }

func (f *zoneFlag) String() string {
	if f.zone == nil {
		return ""
	}
	return f.zone.String()
}
