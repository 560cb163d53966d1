package look

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/export"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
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
		if o.out != "" || len(o.tables) > 0 || o.dropped || o.handles != "" {
			return console.Usagef("-o, --table, --include-dropped and --where-handle need " +
				"--format sql or csv")
		}
		return a.dump(cmd, args, &o)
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

func (a *App) dump(cmd *cobra.Command, dirs []string, o *dumpOptions) error {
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
		if d.T, err = a.readT(cmd.Context(), o.at, dirs); err != nil {
			return err
		}
	}
	open := a.openRows
	if len(dirs) == 1 && o.at != console.Consistent { // the rows that this store has applied
		open = func(dir string) (*scan.Store, error) {
			return a.OpenStore(dir, readStrays(a.readRows()))
		}
	}
	return a.stores(dirs, open, func(stores []*scan.Store) error {
		if err := a.checkDump(stores, d, o.at != ""); err != nil {
			return err
		}
		return a.dumpRows(cmd.Context(), stores, d)
	})
}

// checkDump says how the kind of data changes a dump. hasT: the operator has given a time.
func (a *App) checkDump(stores []*scan.Store, d show.DumpOptions, hasT bool) error {
	s := stores[0]
	mode, err := s.RawMode()
	if err != nil {
		return err
	}
	switch {
	case d.Keyspace != nil && mode != scan.RawV2:
		return console.Usagef("--keyspace is for stores of API V2: leave it out")
	case !mode.Versioned() && !hasT:
		a.Say("raw data of API %s has no versions: the pairs are printed as they are", mode)
	case !mode.Versioned():
		a.Say("raw data of API %s has no versions: the pairs are printed as they are, without "+
			"those that had expired at %s", mode, d.T.RFC3339())
	default:
		if !hasT {
			return MissingTime("at")
		}
		if err := a.EchoT(s, d.T); err != nil {
			return err
		}
		a.settled(d.T, stores...)
	}
	if mode == scan.RawNone {
		return a.warnBare(s, "printed")
	}
	return nil
}

// partsOf returns the parts of the key space with their newest copies, and the locks that cannot be
// decided. A store that was opened without its raft log is read by itself.
func partsOf(stores []*scan.Store, t mvcc.TS) ([]export.Part, []problem.Problem, error) {
	if len(stores) == 1 && stores[0].Raft == nil {
		v, err := stores[0].NewView(t)
		if err != nil {
			return nil, nil, err
		}
		return []export.Part{{View: v}}, v.Problems, nil
	}
	c, err := export.Open(stores, t)
	if err != nil {
		return nil, nil, err
	}
	return c.Parts(), c.Problems, nil
}

func (a *App) dumpRows(ctx context.Context, stores []*scan.Store, d show.DumpOptions) error {
	parts, undecided, err := partsOf(stores, d.T)
	if err != nil {
		return err
	}
	d.Meter, d.Threads = new(scan.Meter), a.Threads
	d.Bad = func(err error) {
		a.PrintError(err)
		a.Log.Error(err.Error(), "next", base.Next(err))
	}
	stop := a.Watch("dump", d.Meter)
	res, err := a.dumpParts(ctx, parts, d)
	if stop(); err != nil {
		return err
	}
	a.Say("%s, %s", text.Plural(res.Rows, "row", "rows"), console.Bytes(uint64(res.Bytes)))
	for _, p := range undecided {
		a.Warn("%s: %s", p.Name(), problem.What(p))
	}
	if len(undecided) > 0 {
		return &base.Error{Class: base.ErrProblems, Op: "dump", Path: stores[0].Layout.Dir,
			Reason: "the outcome of some transactions is not in this store: their rows are " +
				"printed as if they had not committed",
			Advice: problem.Advice(undecided[0])}
	}
	return nil
}

// dumpParts prints the rows of all parts. Rows that cannot be read do not end it.
func (a *App) dumpParts(ctx context.Context, parts []export.Part,
	d show.DumpOptions) (all show.DumpResult, unreadable error) {
	for _, p := range parts {
		one := d
		if one.Lower = scan.MaxKey(d.Lower, p.Lower); p.Upper != nil &&
			(d.Upper == nil || bytes.Compare(p.Upper, d.Upper) < 0) {
			one.Upper = p.Upper
		}
		if one.Upper != nil && bytes.Compare(one.Lower, one.Upper) >= 0 {
			continue
		}
		if p.View == nil {
			a.FailWith(&base.Error{Class: base.ErrProblems, Op: "dump",
				Reason: fmt.Sprintf("no directory has the keys from %q to %q", text.Hex(one.Lower),
					text.Hex(one.Upper)), Next: "give the directories of all stores that are left"})
			continue
		}
		res, err := show.Dump(ctx, p.View, a.Stdout, one)
		all.Rows, all.Bytes = all.Rows+res.Rows, all.Bytes+res.Bytes
		if err != nil && (res.Bad == 0 || !errors.Is(err, base.ErrCorrupt)) {
			return all, err
		}
		unreadable = cmp.Or(unreadable, err)
	}
	return all, unreadable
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
