package main

import (
	"context"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/readcmd"
	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/ops/reenter"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

func (a *app) reenterCmd() *cobra.Command {
	var o reenter.EnterOptions
	var sink reenter.RevertOptions
	var revert bool
	var checkpoint, zone string
	var repeated []string
	cmd := term.Command("reenter", func(cmd *cobra.Command, args []string) (err error) {
		o.FS, o.File, o.Server.Password = a.FS, args[0], os.Getenv("MYSQL_PWD")
		if home, err := os.UserHomeDir(); err == nil {
			o.Server.OptionFile = a.FS.PathJoin(home, ".my.cnf")
		}
		if zone != "" {
			if o.Zone, err = export.ParseZone(zone); err != nil {
				return term.Usagef("--time-zone: %v", err)
			}
		}
		for _, text := range repeated {
			id, err := strconv.ParseUint(text, 10, 64)
			if err != nil {
				return term.Usagef("--repeated: %q is not the id of a transaction", text)
			}
			o.Repeated = append(o.Repeated, mvcc.TS(id))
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
		for _, name := range o.Force {
			if !slices.Contains(reenter.Problems, name) {
				return term.Usagef("--force=%s: reenter has only the problems %s", name,
					strings.Join(reenter.Problems, " and "))
			}
		}
		return checkReenterFlags(cmd.Flags().Changed, revert)
	}
	f := cmd.Flags()
	f.BoolVar(&o.All, "all", false, "enter all transactions that are not partial")
	f.StringArrayVar(&o.Shapes, "shape", nil, "enter the transactions of this `shape`")
	f.StringArrayVar(&o.Amounts, "amount", nil, "add the difference to this `column`")
	f.StringArrayVar(&o.Include, "include", nil, "only these `transactions`: ids, @FILE or T1..T2")
	f.StringArrayVar(&o.Exclude, "exclude", nil, "not these `transactions`: ids, @FILE or T1..T2")
	f.Var((*term.List)(&repeated), "repeated", "you have run the DDL with this `id`")
	f.StringVar(&zone, "time-zone", "", "`zone` of the applications, if not the server's")
	f.Var((*term.List)(&o.Force), "force", "accept this `problem`")
	f.BoolVar(&revert, "revert", false, "return the sink of a paused changefeed to T")
	f.StringVar(&checkpoint, "checkpoint", "", "with --revert: checkpoint `TSO` of the changefeed")
	f.StringArrayVar(&sink.IgnoredTables, "ignore-table", nil,
		"with --revert: `DB.TABLE` is not replicated")
	f.StringVar(&o.Server.Host, "host", "", "`host` of TiDB, or of the sink (default 127.0.0.1)")
	f.Uint16Var(&o.Server.Port, "port", 0, "its `port` (default 4000)")
	f.StringVar(&o.Server.User, "user", "", "`name` of the SQL user (default root)")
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
	}
	for _, flag := range []string{"all", "shape", "amount", "include", "exclude", "repeated"} {
		if revert && has(flag) {
			return term.Usagef("--revert uses the entire file: omit --%s", flag)
		}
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
	if !result.IsComplete() {
		a.FailWith(a.Told(&errs.Error{Class: errs.ErrProblems, Op: "enter all transactions",
			Reason: render.LeftOut(result), Advice: render.NextAfterEntering(result)}))
	}
	return a.OutputDoc(result, render.Entered(result, o.File))
}
