package look

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/export"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file has the part of dump that writes the rows of SQL tables.

// One output file gets the rows from at least chunkSize bytes of SSTs.
const chunkSize = 64 << 20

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
	query := tableQuery{readTS: t, patterns: o.tables, withDropped: o.dropped}
	findSpans := a.spanFinderOf(cmd, query)
	return a.withCompared(cmd.Context(), dirs, t, findSpans, func(stores *cluster.Cluster) error {
		c, tables, unread, err := a.openTables(cmd, stores, query)
		if err != nil {
			return err
		}
		c.Lower, c.Upper = lower, upper
		a.warnOfBoundsWithoutKeyspace(cmd, lower, upper)
		if err := c.UseZone(cmd.Context(), o.timeZone.zone); err != nil {
			return err
		}
		meter := new(scan.Meter)
		stopProgress := console.Watch(a.FS, cmd.Name(), meter)
		counts, err := a.exportTables(cmd.Context(), c, tables, o, meter)
		stopProgress()
		if err != nil {
			return err
		}
		for _, line := range c.Warnings(counts, export.Format(o.format)) {
			a.Warn("%s", line)
		}
		const exact = true // the output claims to have all rows of t
		return a.reportMissing(c, tables, counts, unread, exact)
	})
}

// spanFinderOf limits the comparison of replicas, which precedes the dump, to the tables of
// --table. Without that flag it returns nil, for no limit.
func (a *App) spanFinderOf(cmd *cobra.Command, query tableQuery) spanFinder {
	if len(query.patterns) == 0 {
		return nil
	}
	return func(stores *cluster.Cluster) []cluster.Span {
		c, tables, _, err := a.selectTables(cmd, stores, query)
		if err != nil {
			// The schema may have come from a wrong replica, so compare all rows. The dump then
			// reads the schema again, and reports the error if it remains.
			return nil
		}
		return c.Spans(tables)
	}
}

// exportTables sends the rows to the folder of -o, or else to standard output. It returns the
// counts of each table.
func (a *App) exportTables(ctx context.Context, c *export.Cluster, tables []*export.Table,
	o *dumpOptions, meter *scan.Meter) ([]*export.Done, error) {
	options := export.Options{Threads: a.threads(), Meter: meter, ChunkSize: chunkSize,
		Format: export.Format(o.format), AllDatabases: len(o.tables) == 0}
	if err := c.Where(o.handles); err != nil { // limits c to these rows
		return nil, console.Usagef(
			"--where-handle is a range such as 100..200, 100.. or ..200: %v", err)
	}
	if o.out != "" {
		return a.writeTables(ctx, c, tables, options, string(o.out))
	}
	return a.printOnlyTable(ctx, c, tables, options)
}

func (a *App) writeTables(ctx context.Context, c *export.Cluster, tables []*export.Table,
	options export.Options, folder string) ([]*export.Done, error) {
	counts, err := c.Write(ctx, a.FS, folder, tables, options)
	if err != nil {
		return counts, err
	}
	a.Say("%s", describeWritten(counts, folder))
	if settingForNewCluster := c.Needs(); settingForNewCluster != "" {
		a.Warn("%s", settingForNewCluster)
	}
	return counts, nil
}

func (a *App) printOnlyTable(ctx context.Context, c *export.Cluster, tables []*export.Table,
	options export.Options) ([]*export.Done, error) {
	if len(tables) != 1 {
		return nil, console.Usagef("%s match: name a folder with -o, or one table with --table",
			text.Plural(len(tables), "table", "tables"))
	}
	unfit := &lineWriter{func(line string) { a.Warn("a row does not match its table: %s", line) }}
	counts, err := c.Print(ctx, tables[0], options, a.Stdout, unfit)
	return []*export.Done{counts}, err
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
