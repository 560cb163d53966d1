package readcmd

import (
	"context"
	"encoding/json"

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
		ChunkSize: pairChunk}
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
