package main

import (
	"context"
	"os"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/readcmd"
	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/ops/reenter"
)

func (a *app) reenterCmd() *cobra.Command {
	var o reenter.EnterOptions
	var sink reenter.RevertOptions
	var revert bool
	var checkpoint string
	cmd := term.Command("reenter", func(cmd *cobra.Command, args []string) (err error) {
		o.FS, o.File, o.Server.Password = a.FS, args[0], os.Getenv("MYSQL_PWD")
		if home, err := os.UserHomeDir(); err == nil {
			o.Server.OptionFile = a.FS.PathJoin(home, ".my.cnf")
		}
		if !revert {
			return a.enter(cmd.Context(), o)
		}
		if cmd.Flags().Changed("checkpoint") {
			if sink.Checkpoint, err = readcmd.ParseT("checkpoint", checkpoint); err != nil {
				return err
			}
		}
		sink.Options = o.Options
		result, err := reenter.Revert(cmd.Context(), sink)
		if err != nil {
			return err
		}
		return a.OutputDoc(result, render.Reverted(result))
	})
	cmd.Args = cobra.ArbitraryArgs // with a deployment, Args would not be called
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		if term.NamesDeployment(cmd) {
			return term.Usagef("reenter reads no store: pass the address of TiDB with --host")
		}
		if len(args) != 1 {
			return term.Usagef("reenter takes one argument: the deleted-rows file")
		}
		return checkReenterFlags(cmd.Flags().Changed, revert)
	}
	f := cmd.Flags()
	f.StringArrayVar(&o.Shapes, "shape", nil, "enter the transactions of this `shape`")
	f.StringArrayVar(&o.Amounts, "amount", nil, "add the difference to this `column`")
	f.StringArrayVar(&o.Include, "include", nil, "only these `transactions`: ids, @FILE or T1..T2")
	f.StringArrayVar(&o.Exclude, "exclude", nil, "not these `transactions`: ids, @FILE or T1..T2")
	f.BoolVar(&revert, "revert", false, "return the sink of a paused changefeed to T")
	f.StringVar(&checkpoint, "checkpoint", "", "with --revert: checkpoint `TSO` of the changefeed")
	f.StringArrayVar(&sink.IgnoredTables, "ignore-table", nil,
		"with --revert: `DB.TABLE` is not replicated")
	f.StringVar(&o.Server.Host, "host", "127.0.0.1", "`host` of TiDB, or of the sink")
	f.Uint16Var(&o.Server.Port, "port", 4000, "its `port`")
	f.StringVar(&o.Server.User, "user", "root", "`name` of the SQL user")
	f.StringVar(&o.Server.CACert, "cacert", "", "certificate `file` of the CA; requires TLS")
	f.StringVar(&o.Server.Cert, "cert", "", "certificate `file` of this client")
	f.StringVar(&o.Server.Key, "key", "", "key `file` of this client")
	f.BoolVarP(&o.DryRun, "dry-run", "n", false, "try all statements, and roll them back")
	return cmd
}

func checkReenterFlags(has func(flag string) bool, revert bool) error {
	switch {
	case has("cert") != has("key"):
		return term.Usagef("--cert and --key need each other")
	case !revert && (has("checkpoint") || has("ignore-table")):
		return term.Usagef("--checkpoint and --ignore-table need --revert")
	case revert && !(has("host") && has("port")): // the default is the repaired cluster
		return term.Usagef("--revert needs --host and --port")
	case revert && (has("shape") || has("amount") || has("include") || has("exclude")):
		return term.Usagef("--revert uses the entire file: omit --shape, --amount, --include " +
			"and --exclude")
	}
	return nil
}

func (a *app) enter(ctx context.Context, o reenter.EnterOptions) error {
	o.Memory, o.TempDir = int64(a.Memory), a.Temp
	o.OnConflict = func(c reenter.Conflict) { a.Warn("%s", c) }
	result, err := reenter.Enter(ctx, o)
	if err != nil {
		return err
	}
	if result.Failed > 0 {
		a.FailWith(a.Told(&errs.Error{Class: errs.ErrProblems, Op: "enter",
			Reason: humanize.Plural(result.Failed, "transaction", "transactions"),
			Advice: hint.Words("correct the conflicts, and run the same command again")}))
	}
	return a.OutputDoc(result, render.Entered(result, o.File))
}
