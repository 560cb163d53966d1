package readcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

func (a *App) scanCmd() *cobra.Command {
	var o datadir.ScanArgs
	var from, to string
	cmd := term.Command("scan", func(cmd *cobra.Command, args []string) error {
		return a.scan(cmd, args[0], from, to, &o)
	})
	f := cmd.Flags()
	f.StringVar(&o.CF, "cf", "", "column `family`: default, lock, write or raft")
	f.StringVar(&from, "from", "", "first database `key`, in hex or escaped")
	f.StringVar(&to, "to", "", "database `key` to stop before")
	f.Uint64Var(&o.Region, "region", 0, "`id` of the only region to print")
	f.Int64Var(&o.Limit, "limit", 0, "stop after this `number` of records")
	f.BoolVar(&o.Physical, "physical", false, "also print deleted and overwritten records")
	a.addReadFlags(f)
	return cmd
}

func (a *App) scan(cmd *cobra.Command, dir, from, to string, o *datadir.ScanArgs) error {
	switch o.CF {
	case scan.CFDefault, scan.CFLock, scan.CFWrite, scan.CFRaft:
	case "":
		return term.Usagef("missing flag: --cf default, lock, write or raft")
	default:
		return term.Usagef("--cf is default, lock, write or raft, not %q", o.CF)
	}
	if o.Limit < 0 {
		return term.Usagef("--limit %d: the limit must not be negative", o.Limit)
	}
	var err error
	if o.Lower, o.Upper, err = parseBounds(a.parseDBBound, "from", from, "to", to); err != nil {
		return err
	}
	o.JSON = a.JSON
	return printFrom(cmd.Context(), a, dir, datadir.ForRecords, datadir.AskScan, o)
}

// printFrom opens the store in dir, asks it the question q with arg, and copies the text that q
// writes to standard output.
func printFrom[A any](ctx context.Context, a *App, dir string, p datadir.Purpose,
	q rpc.Question[A, rpc.Empty], arg A) error {
	places, err := a.Reach([]string{dir})
	if err != nil {
		return err
	}
	stores := a.AtAll(places)
	defer closeLocal(stores)
	if err := datadir.AskOpenFor.Do(ctx, stores[0], p); err != nil {
		return err
	}
	return q.Copy(rpc.WithSay(ctx, a.Say), stores[0], arg, term.WriterFunc(func(p []byte) error {
		_, err := a.Stdout.Write(p)
		return errs.IO("write", "the output", err)
	}))
}

func (a *App) raftLogCmd() *cobra.Command {
	var o datadir.RaftLogArgs
	cmd := term.Command("raft-log", func(cmd *cobra.Command, args []string) error {
		return a.runRaftLog(cmd, args[0], &o)
	})
	f := cmd.Flags()
	f.Uint64Var(&o.Region, "region", 0, "`id` of the region")
	f.Uint64Var(&o.From, "from", 0, "first `index`")
	f.Uint64Var(&o.To, "to", 0, "last `index`")
	f.BoolVar(&o.Unapplied, "tail", false, "print only unapplied entries")
	f.BoolVar(&o.Full, "full", false, "print long values in full")
	f.StringVar(&o.Format, "format", "text", "`form` of the entries: text or jsonl")
	a.addReadFlags(f)
	return cmd
}

func (a *App) runRaftLog(cmd *cobra.Command, dir string, o *datadir.RaftLogArgs) error {
	switch {
	case o.Region == 0:
		return term.Usagef("missing flag: --region ID; %s lists the regions",
			hint.Say("`region %D`", dir))
	case o.Format != "text" && o.Format != "jsonl":
		return term.Usagef("--format is text or jsonl, not %q", o.Format)
	case o.To != 0 && o.From > o.To:
		return term.Usagef("--from must be before --to")
	}
	if a.JSON {
		o.Format = "json"
	}
	return printFrom(cmd.Context(), a, dir, datadir.ForRaftLog, datadir.AskRaftLog, o)
}
