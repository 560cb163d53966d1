package readcmd

import (
	"bytes"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file has the part of dump that writes the rows of SQL tables.

// One output file gets the rows from at least chunkSize bytes of SSTs.
const chunkSize = 64 << 20

// dumpTables prints one table, or writes several into a folder.
func (a *App) dumpTables(cmd *cobra.Command, dirs []string, o *dumpOptions) error {
	request, err := a.readT(cmd.Context(), o.at, dirs)
	if err != nil {
		return err
	}
	lower, upper, err := parseBounds(a.parseUserKey, "from", o.from, "to", o.to)
	if err != nil {
		return err
	}
	query := tableQuery{readTS: request.at, patterns: o.tables, withDropped: o.dropped}
	request.findSpans = a.spanFinderOf(cmd, query)
	return a.withRows(cmd.Context(), dirs, request, func(stores export.Stores) error {
		c, tables, err := a.openTables(cmd, stores, query)
		if err != nil {
			return err
		}
		c.Lower, c.Upper = lower, upper
		a.warnOfBoundsWithoutKeyspace(cmd, lower, upper)
		if err := c.UseZone(cmd.Context(), o.timeZone.zone); err != nil {
			return err
		}
		meter := new(scan.Meter)
		stopProgress := progress.Watch(a.FS, cmd.Name(), meter).End
		counts, err := a.exportTables(cmd.Context(), c, tables, o, meter)
		stopProgress()
		if err != nil {
			return err
		}
		for _, line := range c.Warnings(counts, export.Format(o.format)) {
			a.Warn("%s", line)
		}
		verdict, err := c.Judge(cmd.Context(), tables)
		if err == nil && a.JSON && o.out != "" {
			err = a.PrintJSON(verdict)
		}
		if err != nil {
			return err
		}
		return a.reportVerdict(verdict)
	})
}

// exportTables sends the rows to the folder of -o, or else to standard output. It returns the
// counts of each table.
func (a *App) exportTables(ctx context.Context, c *export.Cluster, tables []*export.Table,
	o *dumpOptions, meter *scan.Meter) ([]*export.Done, error) {
	options := export.Options{Threads: a.Threads, Meter: meter, ChunkSize: chunkSize,
		Format: export.Format(o.format), AllDatabases: len(o.tables) == 0}
	if err := c.Where(o.handles); err != nil { // limits c to these rows
		return nil, term.Usagef(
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
		return nil, term.Usagef("%s match: name a folder with -o, or one table with --table",
			humanize.Plural(len(tables), "table", "tables"))
	}
	unfit := term.WriterFunc(func(line []byte) error {
		a.Warn("a row does not match its table: %s", bytes.TrimSpace(line))
		return nil
	})
	counts, err := c.Print(ctx, tables[0], options, a.Stdout, unfit)
	return []*export.Done{counts}, err
}

func describeWritten(done []*export.Done, dir string) string {
	var rows int64
	kept := 0
	for _, d := range done {
		rows, kept = rows+d.Rows, kept+d.Kept
	}
	s := fmt.Sprintf("%s of %s written to %s", humanize.Plural(rows, "row", "rows"),
		humanize.Plural(len(done), "table", "tables"), dir)
	if kept > 0 {
		s += fmt.Sprintf("; %s there already", humanize.Plural(kept, "file was", "files were"))
	}
	return s
}
