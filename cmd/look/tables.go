package look

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cluster"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/export"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file has the command tables, which counts rows, and the part of dump that writes tables.
// Both work in the same way. withCluster or withCompared opens the stores, and calls a function
// made by onTables. That function reads the schema, selects the tables, runs the command's own
// callback, and reports missing rows. The callback returns an export.Done, with the counts, for
// each table.

// chunkSize is the least size of the SSTs whose rows make one output file.
const chunkSize = 64 << 20

func (a *App) tablesCmd() *cobra.Command {
	var at string
	var patterns []string
	var dropped bool
	cmd := console.Command("tables", func(cmd *cobra.Command, args []string) error {
		t := mvcc.MaxTS
		if at != "" {
			var err error
			if t, err = a.readT(cmd.Context(), at, args); err != nil {
				return err
			}
		}
		// Besides the tables of the schema, list the dropped ones if asked, and those whose schema
		// cannot be read.
		more := func(c *export.Cluster, all []*export.Table) (out []*export.Table, err error) {
			if dropped {
				if out, err = c.Dropped(cmd.Context(), t, all); err != nil {
					return nil, err
				}
			}
			others, err := namelessFinder(cmd, patterns)(c, slices.Concat(all, out))
			return append(out, others...), err
		}
		const exact = false // a replica that may lag is only a warning
		count := a.onTables(cmd, t, patterns, more, exact, func(c *export.Cluster,
			tables []*export.Table, _ export.Options) ([]*export.Done, error) {
			done, err := c.Count(cmd.Context(), tables)
			if err != nil {
				return nil, err
			}
			return done, a.OutputDoc(tableLines(done), tablesDoc(done))
		})
		return a.withCluster(cmd.Context(), args, allRows, count)
	})
	cmd.Flags().StringVar(&at, "at", "", "time `T` to read at; without it, the newest rows")
	addTableFlags(cmd, &patterns)
	cmd.Flags().BoolVar(&dropped, "include-dropped", false,
		"also dropped tables whose rows are still there")
	addSchemaFlags(cmd)
	a.addReadFlags(cmd.Flags())
	return cmd
}

func addTableFlags(cmd *cobra.Command, patterns *[]string) {
	cmd.Flags().StringArrayVar(patterns, "table", nil,
		"only this `table`, as db.table; * stands for any name")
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
		return nil, console.Usagef("--keyspace %d: a keyspace id has 24 bits", id)
	}
	return &id, nil
}

// dumpTables prints one table, or writes several into a folder.
func (a *App) dumpTables(cmd *cobra.Command, dirs []string, o *dumpOptions) error {
	t, err := a.readT(cmd.Context(), o.at, dirs)
	if err != nil {
		return err
	}
	lower, upper, err := o.parseBounds(a)
	if err != nil {
		return err
	}
	var more findTables
	if o.dropped {
		more = func(c *export.Cluster, all []*export.Table) ([]*export.Table, error) {
			return c.Dropped(cmd.Context(), t, all)
		}
	}
	// Except with --at consistent, the output claims to have all rows of t.
	exact := o.at != console.Consistent
	// With --table, only the replicas of these tables are compared before the dump.
	var wanted func(*cluster.Cluster) []cluster.Span
	if len(o.tables) > 0 {
		wanted = func(stores *cluster.Cluster) []cluster.Span {
			c, tables, _, err := a.selectTables(cmd, stores, t, o.tables, more)
			if err != nil {
				return nil // all rows: the schema may be that of a wrong replica
			}
			return c.Spans(tables)
		}
	}
	write := a.onTables(cmd, t, o.tables, more, exact, func(c *export.Cluster,
		tables []*export.Table, eo export.Options) ([]*export.Done, error) {
		c.Lower, c.Upper, eo.Format = lower, upper, export.Format(o.format)
		if err := c.Where(o.handles); err != nil {
			return nil, console.Usagef("--where-handle is a range such as 100..200, 100.. or ..200: %v", err)
		}
		if o.out != "" {
			done, err := c.Write(cmd.Context(), a.FS, string(o.out), tables, eo)
			if err != nil {
				return done, err
			}
			a.Say("%s", describeWritten(done, string(o.out)))
			if needs := c.Needs(); needs != "" {
				a.Warn("%s", needs)
			}
			return done, nil
		}
		if len(tables) != 1 {
			return nil, console.Usagef("%s match: name a folder with -o, or one table with --table",
				text.Plural(len(tables), "table", "tables"))
		}
		unfit := &lineWriter{func(line string) { a.Warn("a row does not fit its table: %s", line) }}
		done, err := c.Print(cmd.Context(), tables[0], eo, a.Stdout, unfit)
		return []*export.Done{done}, err
	})
	return a.withCompared(cmd.Context(), dirs, t, wanted, write)
}

func describeWritten(done []*export.Done, dir string) string {
	var rows int64
	kept := 0
	for _, d := range done {
		rows, kept = rows+d.Rows, kept+d.Kept
	}
	s := fmt.Sprintf("%s of %s written to %s", text.Plural(rows, "row", "rows"),
		text.Plural(len(done), "table", "tables"), dir)
	if kept > 0 {
		s += fmt.Sprintf("; %s there already", text.Plural(kept, "file was", "files were"))
	}
	return s
}

// lineWriter passes each write on as a line.
type lineWriter struct{ say func(line string) }

func (l *lineWriter) Write(p []byte) (int, error) {
	l.say(strings.TrimSpace(string(p)))
	return len(p), nil
}

// onTables returns a function that reads the schema of a cluster at t, calls do with the tables
// that match patterns, and reports missing rows. more may add tables to those of the schema, or be
// nil. exact means that the output claims to have all rows of t. A replica that may lag is then an
// error instead of a warning.
func (a *App) onTables(cmd *cobra.Command, t mvcc.TS, patterns []string, more findTables,
	exact bool, do func(*export.Cluster, []*export.Table, export.Options) ([]*export.Done, error),
) func(*cluster.Cluster) error {
	return func(stores *cluster.Cluster) error {
		if t != mvcc.MaxTS {
			a.announceReadTime(stores, t)
		}
		c, tables, unread, err := a.selectTables(cmd, stores, t, patterns, more)
		if err != nil {
			return err
		}
		if err := checkAllPatternsMatch(tables, patterns); err != nil {
			return err
		}
		o := export.Options{Threads: a.threads(), Meter: new(scan.Meter), ChunkSize: chunkSize}
		stop := console.Watch(a.FS, cmd.Name(), o.Meter)
		done, err := do(c, tables, o)
		stop()
		if err != nil {
			return err
		}
		return a.reportMissing(c, tables, done, unread, exact)
	}
}

// openCluster returns the cluster at t, in the keyspace of --keyspace.
func openCluster(cmd *cobra.Command, stores *cluster.Cluster, t mvcc.TS) (*export.Cluster, error) {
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

// readSchema returns the cluster at t with all its tables: those of its schema, or of --schema.
// unread are those whose schema does not decode.
func (a *App) readSchema(cmd *cobra.Command, stores *cluster.Cluster, t mvcc.TS) (c *export.Cluster,
	all []*export.Table, unread []string, err error) {
	ids, err := tableIDs(cmd)
	if err != nil {
		return nil, nil, nil, err
	}
	if c, err = openCluster(cmd, stores, t); err != nil {
		return nil, nil, nil, err
	}
	if hasSchemaFlag(cmd) {
		all, err = a.readGivenSchema(cmd, c, ids)
	} else {
		all, unread, err = c.Tables(cmd.Context())
	}
	return c, all, unread, err
}

// findTables returns further tables that have rows in the stores, such as dropped ones. all are the
// tables that are known so far.
type findTables func(c *export.Cluster, all []*export.Table) ([]*export.Table, error)

// namelessFinder returns a function that finds the tables whose schema cannot be read. It finds
// none if --table selects tables.
func namelessFinder(cmd *cobra.Command, patterns []string) findTables {
	return func(c *export.Cluster, all []*export.Table) ([]*export.Table, error) {
		if len(patterns) > 0 {
			return nil, nil
		}
		return c.Nameless(cmd.Context(), all)
	}
}

// selectTables is readSchema, but returns only the tables that match the patterns of --table. If
// more is set, the tables that it finds can match, too.
func (a *App) selectTables(cmd *cobra.Command, stores *cluster.Cluster, t mvcc.TS,
	patterns []string,
	more findTables) (c *export.Cluster, tables []*export.Table, unread []string, err error) {
	c, all, unread, err := a.readSchema(cmd, stores, t)
	if err != nil {
		return nil, nil, nil, err
	}
	// Explain an empty schema: t is before the GC safe point (Collected), or the tables are in
	// another keyspace.
	if len(all) == 0 && c.Collected > 0 {
		return nil, nil, nil, &base.Error{Class: base.ErrUsage, Op: "read the schema",
			Reason: "garbage collection has deleted the schema of this time",
			Advice: advice.Say("choose a time from the GC safe point on: %s = %s",
				c.Collected, c.Collected.RFC3339())}
	}
	if len(all)+len(unread) == 0 {
		others, err := c.Keyspaces(cmd.Context())
		if err != nil {
			return nil, nil, nil, err
		}
		if len(others) > 0 {
			return nil, nil, nil, console.Usagef("these tables are in the keyspaces %s: name one "+
				"with --keyspace", text.IDs(others))
		}
	}
	if more != nil {
		others, err := more(c, all)
		if err != nil {
			return nil, nil, nil, err
		}
		all = append(all, others...)
	}
	tables, matchErr := matchingTables(all, patterns)
	if matchErr == nil {
		return c, tables, unread, nil
	}
	// No table matches. If the stores are damaged, the table may exist all the same.
	damage, err := stores.Damage(cmd.Context())
	if err != nil {
		return c, nil, unread, err
	}
	if damage.Any || len(unread) > 0 {
		return c, nil, unread, &base.Error{Class: base.ErrCorrupt, Op: "read the schema",
			Reason: "what can be read of it has no table that matches" +
				strings.Join(append([]string{""}, unread...), "; "),
			Advice: advice.Say("give the directories of more stores; or print keys and values: " +
				"`dump --format jsonl --at T DIR`")}
	}
	return c, nil, unread, matchErr
}

// reportMissing warns of all that the output of tables lacks; if tables is nil, the output of keys.
// If rows are missing or do not fit the schema, it returns an error with exit status 2. exact is
// passed to reportIncomplete.
func (a *App) reportMissing(c *export.Cluster, tables []*export.Table, done []*export.Done,
	unread []string, exact bool) error {
	var unfit int64
	lost := len(unread)
	// Collected is the GC safe point, if the time of the output is before it. Blind says that the
	// safe point is unknown. The first is an error, and the second only a warning.
	if c.Collected > 0 {
		lost++
		a.Warn("the time is before the GC safe point %s = %s: rows that changed before it may be missing",
			c.Collected, c.Collected.RFC3339())
	}
	if c.Blind {
		a.Warn("no directory has the GC safe point: if the time is before it, rows that changed " +
			"since may be missing")
	}
	for _, u := range unread {
		a.Warn("the schema does not decode: %s", u)
	}
	incomplete := c.Incomplete(tables)
	err := a.reportIncomplete(incomplete, exact)
	for _, d := range done {
		unfit += d.Unfit
		if d.Missing.Rows > 0 {
			a.Warn("%s: about %s missing, to judge by %s", d.Table.Name(),
				text.Plural(d.Missing.Rows, "row may be", "rows may be"), d.Missing.By)
		}
	}
	if unfit > 0 {
		a.Warn("%s not fit the schema", text.Plural(unfit, "row does", "rows do"))
	}
	switch {
	case err != nil:
		return err
	// Locks is set if the stores do not have the outcome of some transactions.
	case lost > 0 || incomplete.Locks != nil:
		return &base.Error{Class: base.ErrCorrupt, Op: "read the tables",
			Reason: "something is missing: see the warnings",
			Advice: advice.Words(moreStores)}
	case unfit > 0:
		return &base.Error{Class: base.ErrCorrupt, Op: "read the tables",
			Reason: "some rows are not as their table wants them",
			Advice: advice.Words("in the output, their columns have defaults; with -o, " +
				"*.unfit.tsv has these rows as they are")}
	}
	return nil
}

// tableLine is the JSON form of a table.
type tableLine struct {
	Database string  `json:"database"`
	Table    string  `json:"table"`
	Rows     int64   `json:"rows"`
	Bytes    int64   `json:"bytes"`
	NewestTS mvcc.TS `json:"newest_commit_ts,omitempty"`
	Newest   string  `json:"newest_commit_time,omitempty"`
	Unfit    int64   `json:"unreadable_rows,omitempty"`
	Gaps     int     `json:"missing_ranges,omitempty"`
	Missing  int64   `json:"missing_rows_estimate,omitempty"`
}

func tableLines(done []*export.Done) []tableLine {
	out := []tableLine{}
	for _, d := range done {
		if !d.Table.Info.HasRows() {
			continue
		}
		l := tableLine{Database: d.Table.DB.Name, Table: string(d.Table.Info.Name), Rows: d.Rows,
			Bytes: d.Bytes, NewestTS: d.Newest, Unfit: d.Unfit, Gaps: len(d.Gaps),
			Missing: d.Missing.Rows}
		if d.Newest > 0 {
			l.Newest = d.Newest.RFC3339()
		}
		out = append(out, l)
	}
	return out
}

func tablesDoc(done []*export.Done) *console.Doc {
	d := &console.Doc{Data: true}
	t := d.Table("table", "rows", "size", "newest change", "").Right(1, 2)
	for _, l := range tableLines(done) {
		missing := ""
		switch {
		case l.Missing > 0:
			missing = "about " + text.Plural(l.Missing, "row is missing", "rows are missing")
		case l.Gaps > 0:
			missing = "rows are missing, nobody knows how many"
		}
		t.Add(l.Database+"."+l.Table, l.Rows, console.Bytes(uint64(l.Bytes)), l.Newest, missing)
	}
	return d
}
