package look

import (
	"bytes"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair/export"
	"github.com/tikv-repair/tikv-repair/repair/replay"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/show"
)

type dumpOptions struct {
	at, format string
	from, to   string
	handles    string
	out        console.Directory
	tables     []string
	dropped    bool
}

func (a *App) dumpCmd() *cobra.Command {
	var o dumpOptions
	cmd := console.Command("dump", func(cmd *cobra.Command, args []string) error {
		switch export.Format(o.format) {
		case export.SQL, export.CSV:
			return a.dumpTables(cmd, args, &o)
		}
		if len(args) > 1 || o.out != "" || len(o.tables) > 0 || o.dropped || o.handles != "" {
			return console.Usagef("several directories, -o, --table, --include-dropped and " +
				"--where-handle need --format sql or csv")
		}
		return a.dump(cmd, args[0], &o)
	})
	f := cmd.Flags()
	f.StringVar(&o.at, "at", "", "time `T` to read at, or: consistent")
	f.StringVar(&o.format, "format", string(show.TSV), "`form` of the rows: tsv, jsonl, sql or csv")
	f.VarP(&o.out, "output", "o", "`folder` for the tables; sql and csv")
	tableFlag(cmd, &o.tables)
	f.BoolVar(&o.dropped, "include-dropped", false,
		"also dropped tables whose rows are still there")
	f.StringVar(&o.handles, "where-handle", "",
		"only rows with these `numbers` in their keys: 100..200")
	schemaFlags(cmd)
	f.StringVar(&o.from, "from", "", "first user `key`, in hex")
	f.StringVar(&o.to, "to", "", "user `key` to stop before, in hex")
	a.readFlags(f)
	return cmd
}

func (a *App) dump(cmd *cobra.Command, dir string, o *dumpOptions) error {
	d := show.DumpOptions{Format: show.DumpFormat(o.format), T: mvcc.MaxTS}
	if d.Format != show.TSV && d.Format != show.JSONL {
		return console.Usagef("--format is tsv, jsonl, sql or csv, not %q", o.format)
	}
	if a.JSON {
		d.Format = show.JSONL
	}
	var err error
	if d.Keyspace, err = keyspace(cmd); err != nil {
		return err
	}
	if d.Lower, err = userKey("from", o.from); err != nil {
		return err
	}
	if d.Upper, err = userKey("to", o.to); err != nil {
		return err
	}
	if d.Lower != nil && d.Upper != nil && bytes.Compare(d.Lower, d.Upper) > 0 {
		return console.Usagef("--from must be before --to")
	}
	if o.at != "" {
		if d.T, err = a.readT(cmd.Context(), o.at, []string{dir}); err != nil {
			return err
		}
	}
	how := a.readRows()
	if o.at == console.Consistent { // the time counts the entries of the raft log
		how = a.readAll()
	}
	s, err := a.OpenStore(dir, readStrays(how))
	if err != nil {
		return err
	}
	defer a.closeStore(s)
	if s.Raft != nil {
		if _, err := replay.ReadAhead(s); err != nil {
			return err
		}
	}
	mode, err := s.RawMode()
	if err != nil {
		return err
	}
	switch {
	case d.Keyspace != nil && mode != scan.RawV2:
		return console.Usagef("--keyspace is for stores of API V2: leave it out")
	case !mode.Versioned() && o.at == "":
		a.Say("raw data of API %s has no versions: the pairs are printed as they are", mode)
	case !mode.Versioned():
		a.Say("raw data of API %s has no versions: the pairs are printed as they are, without "+
			"those that had expired at %s", mode, d.T.RFC3339())
	default:
		if o.at == "" {
			return MissingTime("at")
		}
		if err := a.EchoT(s, d.T); err != nil {
			return err
		}
		a.settled(d.T, s)
	}
	if mode == scan.RawNone {
		if err := a.warnBare(s, "printed"); err != nil {
			return err
		}
	}
	view, err := s.NewView(d.T)
	if err != nil {
		return err
	}
	d.Meter, d.Threads = new(scan.Meter), a.Threads
	d.Bad = func(err error) {
		console.PrintError(a.Stderr, err)
		a.Log.Error(err.Error(), "next", base.Next(err))
	}
	stop := a.Watch("dump", d.Meter)
	res, err := show.Dump(cmd.Context(), view, a.Stdout, d)
	stop()
	if err != nil {
		return err
	}
	a.Say("%s, %s", text.Plural(res.Rows, "row", "rows"), console.Bytes(uint64(res.Bytes)))
	for _, p := range view.Problems {
		a.Warn("%s: %s", p.Name(), problem.What(p))
	}
	if len(view.Problems) > 0 {
		return &base.Error{Class: base.ErrProblems, Op: "dump", Path: dir,
			Reason: "the outcome of some transactions is not in this store: their rows are " +
				"printed as if they had not committed",
			Next: problem.Next(view.Problems[0])}
	}
	return nil
}

// warnBare says that raw data of API V1 beside transactional data is left out. done is what the
// command does with the other data.
func (a *App) warnBare(s *scan.Store, done string) error {
	n, err := s.BareKeys()
	if n > 0 {
		a.Warn("the default column family also holds keys that are not transactional (%d seen in "+
			"the logs and at table borders): raw data of API V1 beside transactional data is not %s",
			n, done)
	}
	return err
}
