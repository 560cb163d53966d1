package readcmd

import (
	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
)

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
