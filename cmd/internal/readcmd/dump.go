package readcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

type dumpOptions struct {
	at, format string
	from, to   string
	handles    string
	out        term.Directory
	tables     []string
	dropped    bool
	timeZone   zoneFlag
}

// dumpCmd returns the command dump, which exports the data of some stores as of a time T. The
// formats sql and csv decode TiDB's tables. tsv and jsonl print plain pairs of key and value.
func (a *App) dumpCmd() *cobra.Command {
	var o dumpOptions
	cmd := term.Command("dump", func(cmd *cobra.Command, args []string) error {
		switch export.Format(o.format) {
		case export.SQL, export.CSV:
			if o.out == "" {
				a.warnJSONIgnored(o.format)
			}
			return a.dumpTables(cmd, args, &o)
		}
		if o.out != "" || len(o.tables) > 0 || o.dropped || o.handles != "" {
			return term.Usagef("-o, --table, --include-dropped and --where-handle need " +
				"--format sql or csv")
		}
		if o.timeZone.zone != nil {
			return term.Usagef("--time-zone needs --format sql or csv")
		}
		return a.dump(cmd, args, &o)
	})
	f := cmd.Flags()
	f.StringVar(&o.at, "at", "", "time `T` to read at, or: consistent")
	f.StringVar(&o.format, "format", string(export.TSV),
		"`form` of the rows: tsv, jsonl, sql or csv")
	f.VarP(&o.out, "output", "o", "`folder` for the tables; sql and csv")
	addTableFlags(cmd, &o.tables)
	f.BoolVar(&o.dropped, "include-dropped", false,
		"also dropped tables whose rows are still there")
	f.StringVar(&o.handles, "where-handle", "",
		"only rows with these `numbers` in their keys: 100..200")
	addSchemaFlags(cmd)
	addZoneFlag(cmd, &o.timeZone)
	f.StringVar(&o.from, "from", "", "first user `key`, in hex")
	f.StringVar(&o.to, "to", "", "user `key` to stop before, in hex")
	a.addReadFlags(f)
	return cmd
}

// warnJSONIgnored says that --json does not change the output of a format.
func (a *App) warnJSONIgnored(format string) {
	if a.JSON {
		a.Warn("--json does not apply to the rows of --format %s", format)
	}
}

// A thread prints the rows from at least pairChunk bytes of SSTs at a time.
const pairChunk = 2 << 20

// dump prints keys and values.
func (a *App) dump(cmd *cobra.Command, dirs []string, o *dumpOptions) error {
	format := export.Format(o.format)
	if format != export.TSV && format != export.JSONL {
		return term.Usagef("--format is tsv, jsonl, sql or csv, not %q", o.format)
	}
	if a.JSON {
		format = export.JSONL
	}
	space, err := keyspace(cmd)
	if err != nil {
		return err
	}
	lower, upper, err := parseBounds(a.parseUserKey, "from", o.from, "to", o.to)
	if err != nil {
		return err
	}
	request := rowRequest{at: mvcc.MaxTS}
	if o.at != "" {
		if request, err = a.readT(cmd.Context(), o.at, dirs); err != nil {
			return err
		}
	}
	request.findSpans = spanFinderOfKeys(lower, upper)
	return a.withRows(cmd.Context(), dirs, request, func(stores export.Stores) error {
		if space != nil && stores.Raw != scan.RawV2 {
			return term.Usagef("--keyspace is for stores of API V2: leave it out")
		}
		if err := a.checkDump(stores.Cluster, request.at, o.at != ""); err != nil {
			return err
		}
		c, err := openCluster(cmd, stores, request.at)
		if err != nil {
			return err
		}
		c.Lower, c.Upper = lower, upper
		a.warnOfBoundsWithoutKeyspace(cmd, lower, upper)
		return a.dumpPairs(cmd.Context(), c, format)
	})
}

// checkDump tells the operator which state of the data the dump shows. Data with versions need
// --at, so it fails for them unless hasT is set. RawKV data of API V1 need no time.
func (a *App) checkDump(c *cluster.Cluster, t mvcc.TS, hasT bool) error {
	switch {
	case !c.Raw.Versioned() && !hasT:
		a.Say("raw data of API %s has no versions: the pairs are printed as they are", c.Raw)
	case !c.Raw.Versioned():
		a.Say("raw data of API %s has no versions: the pairs are printed as they are, without "+
			"those that had expired at %s", c.Raw, t.RFC3339())
	case !hasT:
		return datadir.MissingTime("at")
	default:
		a.announceReadTime(c, t)
	}
	return nil
}

// dumpPairs prints all readable pairs. If they may be incomplete, JSONL ends with a line that has
// the verdict.
func (a *App) dumpPairs(ctx context.Context, c *export.Cluster, f export.Format) error {
	o := export.Options{Format: f, Threads: a.Threads, Meter: new(scan.Meter),
		ChunkSize: pairChunk, Memory: a.Opener.Memory}
	stop := progress.Watch(a.FS, "dump", o.Meter).End
	done, err := c.PrintPairs(ctx, o, a.Stdout, func(err error) {
		a.PrintError(err)
		a.Log.Error(err.Error(), "next", a.NextStep(err).String())
	})
	stop()
	if err != nil {
		return err
	}
	a.Say("%s, %s", humanize.Plural(done.Rows, "row", "rows"), humanize.Bytes(uint64(done.Bytes)))
	verdict, err := c.Judge(ctx, nil)
	if err == nil && f == export.JSONL && verdict.Err() != nil {
		err = errs.IO("write", "the output", json.NewEncoder(a.Stdout).Encode(verdict))
	}
	if err != nil {
		return err
	}
	return a.reportVerdict(verdict)
}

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
	query := tableQuery{readTS: request.at, patterns: o.tables, handles: o.handles,
		withDropped: o.dropped}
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
		Memory: a.Opener.Memory, Format: export.Format(o.format), AllDatabases: len(o.tables) == 0}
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
