package look

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/export"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/scan"
)

// chunkSize is the least size of the tables in a store whose rows make one file.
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
		more := func(c *export.Cluster, all []*export.Table) (out []*export.Table, err error) {
			if dropped {
				out, err = c.Dropped(cmd.Context(), t, all)
			}
			if err != nil {
				return nil, err
			}
			others, err := nameless(cmd, patterns)(c, slices.Concat(all, out))
			return append(out, others...), err
		}
		return a.cluster(cmd, args, t, patterns, more, func(c *export.Cluster,
			tables []*export.Table, o export.Options) ([]*export.Done, error) {
			done, err := c.Count(cmd.Context(), tables, o)
			if err != nil {
				return nil, err
			}
			return done, a.Output(tableLines(done), tablesText(done))
		})
	})
	cmd.Flags().StringVar(&at, "at", "", "time `T` to read at; without it, the newest rows")
	tableFlag(cmd, &patterns)
	cmd.Flags().BoolVar(&dropped, "include-dropped", false,
		"also dropped tables whose rows are still there")
	schemaFlags(cmd)
	a.readFlags(cmd.Flags())
	return cmd
}

func tableFlag(cmd *cobra.Command, patterns *[]string) {
	cmd.Flags().StringArrayVar(patterns, "table", nil,
		"only this `table`, as db.table; * stands for any name")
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
	lower, err := userKey("from", o.from)
	if err != nil {
		return err
	}
	upper, err := userKey("to", o.to)
	if err != nil {
		return err
	}
	var more findTables
	if o.dropped {
		more = func(c *export.Cluster, all []*export.Table) ([]*export.Table, error) {
			return c.Dropped(cmd.Context(), t, all)
		}
	}
	return a.cluster(cmd, dirs, t, o.tables, more, func(c *export.Cluster,
		tables []*export.Table, eo export.Options) ([]*export.Done, error) {
		c.Lower, c.Upper, eo.Format = lower, upper, export.Format(o.format)
		if err := c.Where(o.handles); err != nil {
			return nil, console.Usagef("--where-handle is a range such as 100..200, 100.. or ..200: %v", err)
		}
		if o.out != "" {
			done, err := c.Write(cmd.Context(), a.FS, string(o.out), tables, eo)
			if err == nil {
				a.Say("%s", written(done, string(o.out)))
				if needs := c.Needs(); needs != "" {
					a.Warn("%s", needs)
				}
			}
			return done, err
		}
		if len(tables) != 1 {
			return nil, console.Usagef("%s match: name a folder with -o, or one table with --table",
				text.Plural(len(tables), "table", "tables"))
		}
		unfit := &lineWriter{func(line string) { a.Warn("a row does not fit its table: %s", line) }}
		done, err := c.Print(cmd.Context(), tables[0], eo, a.Stdout, unfit)
		return []*export.Done{done}, err
	})
}

func written(done []*export.Done, dir string) string {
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

// cluster opens the stores, reads the schema at t, calls do with the tables that match, and says
// what is missing.
func (a *App) cluster(cmd *cobra.Command, dirs []string, t mvcc.TS, patterns []string,
	more findTables, do func(*export.Cluster, []*export.Table, export.Options) ([]*export.Done,
		error)) error {
	return a.stores(dirs, a.openRows, func(stores []*scan.Store) error {
		if t != mvcc.MaxTS {
			if err := a.EchoT(stores[0], t); err != nil {
				return err
			}
			a.settled(t, stores...)
		}
		c, tables, unread, err := a.schema(cmd, stores, t, patterns, more)
		if err != nil {
			return err
		}
		o := export.Options{T: t, Threads: a.Threads, Meter: new(scan.Meter), ChunkSize: chunkSize}
		if o.Threads <= 0 {
			o.Threads = runtime.GOMAXPROCS(0)
		}
		stop := a.Watch(cmd.Name(), o.Meter)
		done, err := do(c, tables, o)
		stop()
		if err != nil {
			return err
		}
		return a.missing(c, done, unread)
	})
}

// stores opens the stores of one cluster and calls do with them.
func (a *App) stores(dirs []string, open func(dir string) (*scan.Store, error),
	do func([]*scan.Store) error) error {
	if err := a.OneStore(dirs); err != nil {
		return err
	}
	var stores []*scan.Store
	var cluster uint64
	for _, dir := range dirs {
		s, err := open(dir)
		if err != nil {
			return err
		}
		defer a.closeStore(s)
		stores = append(stores, s)
		// A damaged store may not know its cluster.
		if id := s.Ident.ClusterID; id != 0 && cluster != 0 && id != cluster {
			return console.Usagef("%s and another directory belong to different clusters", dir)
		}
		cluster = cmp.Or(cluster, s.Ident.ClusterID)
	}
	return do(stores)
}

// hidesRows returns an error if damage that was met so far may hide rows.
func hidesRows(stores []*scan.Store) error {
	for _, s := range stores {
		if p := s.HidesRows(); p != nil {
			return &base.Error{Class: base.ErrCorrupt, Op: "read", Path: s.Layout.Dir,
				Reason: p.Name() + " in " + p.Where() + ": rows that are not new could look new"}
		}
	}
	return nil
}

// openCluster returns the cluster at t, in the keyspace of --keyspace.
func openCluster(cmd *cobra.Command, stores []*scan.Store, t mvcc.TS) (*export.Cluster, error) {
	space, err := keyspace(cmd)
	if err != nil {
		return nil, err
	}
	c, err := export.Open(stores, t)
	if err == nil && space != nil {
		c.Keyspace(*space)
	}
	return c, err
}

// snapshot returns the cluster at t with all its tables. unread are those whose schema does not
// decode.
func snapshot(cmd *cobra.Command, stores []*scan.Store, t mvcc.TS) (c *export.Cluster,
	all []*export.Table, unread []string, err error) {
	if c, err = openCluster(cmd, stores, t); err != nil {
		return nil, nil, nil, err
	}
	all, unread, err = c.Tables(cmd.Context())
	return c, all, unread, err
}

// findTables returns tables that are not in the schema.
type findTables func(c *export.Cluster, all []*export.Table) ([]*export.Table, error)

// nameless finds the tables whose schema cannot be read, unless only some tables are wanted.
func nameless(cmd *cobra.Command, patterns []string) findTables {
	return func(c *export.Cluster, all []*export.Table) ([]*export.Table, error) {
		if len(patterns) > 0 {
			return nil, nil
		}
		return c.Nameless(cmd.Context(), all)
	}
}

// schema is snapshot with the tables that match. If more is set, these can match, too.
func (a *App) schema(cmd *cobra.Command, stores []*scan.Store, t mvcc.TS, patterns []string,
	more findTables) (c *export.Cluster, tables []*export.Table, unread []string, err error) {
	c, all, unread, err := a.givenSchema(cmd, stores, t)
	if c == nil && err == nil {
		c, all, unread, err = snapshot(cmd, stores, t)
	}
	if err != nil {
		return nil, nil, nil, err
	}
	if len(all) == 0 && c.Collected > 0 {
		return nil, nil, nil, &base.Error{Class: base.ErrUsage, Op: "read the schema",
			Reason: "garbage collection has deleted the schema of this time",
			Next: fmt.Sprintf("choose a time from the GC safe point on: %s = %s", c.Collected,
				c.Collected.RFC3339())}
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
	damaged := slices.ContainsFunc(stores, func(s *scan.Store) bool { return len(s.Damage()) > 0 })
	if tables, err = matching(all, patterns); err != nil && (damaged || len(unread) > 0) {
		err = &base.Error{Class: base.ErrCorrupt, Op: "read the schema",
			Reason: "what can be read of it has no table that matches" +
				strings.Join(append([]string{""}, unread...), "; "),
			Next: "give the directories of more stores; or print keys and values: " +
				"tikv-repair dump --format jsonl --at T DIR"}
	}
	return c, tables, unread, err
}

// openRows opens a store with its raft log, which has the newest writes, and finds rows without a
// region.
func (a *App) openRows(dir string) (*scan.Store, error) { return a.openWithLog(dir, readStrays) }

// openReplicas is openRows without the rows that have no region.
func (a *App) openReplicas(dir string) (*scan.Store, error) {
	return a.openWithLog(dir, func(o scan.Options) scan.Options { return o })
}

// openWithLog opens a store with its raft log. Without the log, the others can still be read.
func (a *App) openWithLog(dir string, with func(scan.Options) scan.Options) (*scan.Store, error) {
	s, err := a.OpenStore(dir, with(a.readAll()))
	if !errors.Is(err, base.ErrCorrupt) && !errors.Is(err, os.ErrNotExist) {
		return s, err
	}
	if s, err = a.OpenStore(dir, with(a.readRows())); err != nil {
		return nil, err
	}
	next := "tikv-repair check " + dir
	if s.Layout.NoRaft {
		next = "if the raft directory still exists, mount it, or name it with --raft-dir"
	} else {
		a.Warn("%s: the raft log cannot be read: the newest writes may be missing", dir)
	}
	a.FailWith(&base.Error{Class: base.ErrCorrupt, Op: "read the raft log", Path: dir,
		Reason: "the newest writes may be missing", Next: next})
	return s, nil
}

// system has TiDB's own databases. They are read only if --table names them.
var system = []string{"mysql", "information_schema", "performance_schema", "metrics_schema", "sys"}

var errNoTables = &base.Error{Class: base.ErrUsage, Op: "usage",
	Reason: "there are no tables of TiDB in these stores at this time",
	Next: "for all rows by their keys: tikv-repair dump --at T DIR; if only the schema is lost: " +
		"tikv-repair dump --format sql --schema FILE"}

func matching(all []*export.Table, patterns []string) (out []*export.Table, err error) {
	for _, t := range all {
		name := strings.ToLower(t.Name())
		in := len(patterns) == 0
		for _, s := range system {
			in = in && !strings.HasPrefix(name, s+".")
		}
		for _, p := range patterns {
			slash := strings.NewReplacer("/", "\x00") // a name is no path
			ok, err := path.Match(slash.Replace(strings.ToLower(p)), slash.Replace(name))
			if err != nil || !strings.Contains(p, ".") {
				return nil, console.Usagef("--table is db.table, not %q", p)
			}
			in = in || ok
		}
		if in {
			out = append(out, t)
		}
	}
	switch {
	case len(all) == 0:
		return nil, errNoTables
	case len(out) == 0:
		return nil, console.Usagef("no table matches; tikv-repair tables DIR… lists them")
	}
	return out, nil
}

// missing says what is not in the output. Then the exit status is 2.
func (a *App) missing(c *export.Cluster, done []*export.Done, unread []string) error {
	var unfit int64
	lost := len(unread)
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
	for _, d := range done {
		unfit += d.Unfit
		for _, g := range d.Gaps {
			lost++
			a.Warn("%s: no directory has %s", d.Table.Name(), g)
		}
		if d.Missing.Rows > 0 {
			a.Warn("%s: about %s missing, to judge by %s", d.Table.Name(),
				text.Plural(d.Missing.Rows, "row may be", "rows may be"), d.Missing.By)
		}
	}
	for _, s := range c.Spared() {
		a.Warn("some rows between %s and %s are from store %d, whose copy may be older: the newest copy "+
			"is damaged", mvcc.DescribeUserKey(s.Lower), mvcc.DescribeUserKey(s.Upper),
			s.Store)
	}
	for _, r := range c.Rest {
		lost++
		a.Warn("region %d: the writes from log entry %d on are missing: %s", r.Region,
			r.Stopped.Index, r.Stopped.Reason)
	}
	for _, p := range c.Problems {
		lost++
		a.Warn("%s: %s", p.Name(), problem.What(p))
	}
	if unfit > 0 {
		a.Warn("%s not fit the schema", text.Plural(unfit, "row does", "rows do"))
	}
	switch {
	case lost > 0:
		return &base.Error{Class: base.ErrCorrupt, Op: "read the tables",
			Reason: "something is missing: see the warnings",
			Next:   "give the directories of more stores, if there are any"}
	case unfit > 0:
		return &base.Error{Class: base.ErrCorrupt, Op: "read the tables",
			Reason: "some rows are not as their table wants them",
			Next: "in the output, their columns have defaults; with -o, *.unfit.tsv has these " +
				"rows as they are"}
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

func tablesText(done []*export.Done) string {
	var b strings.Builder
	wide := len("table")
	for _, l := range tableLines(done) {
		wide = max(wide, len(l.Database+"."+l.Table))
	}
	fmt.Fprintf(&b, "%-*s %12s %10s  newest change\n", wide, "table", "rows", "size")
	for _, l := range tableLines(done) {
		missing := ""
		switch {
		case l.Missing > 0:
			missing = "about " + text.Plural(l.Missing, "row is missing", "rows are missing")
		case l.Gaps > 0:
			missing = "rows are missing, nobody knows how many"
		}
		b.WriteString(strings.TrimRight(fmt.Sprintf("%-*s %12d %10s  %-24s  %s", wide,
			l.Database+"."+l.Table, l.Rows, console.Bytes(uint64(l.Bytes)), l.Newest, missing),
			" ") + "\n")
	}
	return b.String()
}
