package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/readcmd"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
)

type verifyOptions struct {
	toTS  string
	quick bool

	plan, out string
	hash      bool
}

func (a *app) verifyCmd() *cobra.Command {
	var o verifyOptions
	cmd := term.Command("verify", func(cmd *cobra.Command, args []string) error {
		switch {
		case o.plan != "" && o.toTS != "":
			return term.Usagef("--to-ts and --plan exclude each other: the plan has its own T")
		case o.plan != "" && o.quick:
			return term.Usagef("--quick goes with --to-ts, not with --plan")
		case o.plan != "":
			return a.verifyPlan(cmd, args, &o)
		case len(args) > 1 || o.hash || o.out != "":
			return term.Usagef("several directories, --hash and -o need --plan")
		}
		return a.verify(cmd.Context(), args[0], &o)
	})
	f := cmd.Flags()
	f.StringVar(&o.toTS, "to-ts", "", "time `T` (default that of the newest rewind)")
	f.BoolVar(&o.quick, "quick", false, term.QuickHelp)
	f.StringVar(&o.plan, "plan", "", "`file` that plan has written")
	f.BoolVar(&o.hash, "hash", false, "compare the data of the replicas")
	f.StringVarP(&o.out, "output", "o", "", "write the result for one store to this `file`")
	a.StoreFlags(f)
	return cmd
}

func (a *app) verify(ctx context.Context, dir string, o *verifyOptions) (err error) {
	args := datadir.VerifyArgs{Full: !o.quick, Now: a.Now()}
	if o.toTS != "" {
		if args.T, err = readcmd.ParseT("to-ts", o.toTS); err != nil {
			return err
		}
	}
	places, err := a.Reach([]string{dir})
	if err != nil {
		return err
	}
	v, err := datadir.AskVerify.Of(ctx, a.At(places[0]), args)
	if err != nil {
		return err
	}
	a.Page.Violations(v.Violations)
	var d term.Doc
	d.List(len(v.Violations), 3*term.LinesShown, func(d *term.Doc, i int) {
		d.Line("%s", v.Violations[i])
	})
	switch {
	case len(v.Violations) > 0:
	case v.Unread:
		d.Verdict(term.Unmarked, "%s: all that can be read is at %s. The rest is not verified.",
			v.Dir, v.ToTime)
	case o.quick:
		d.Verdict(term.Unmarked, "%s is at %s. Older data was not read.", v.Dir, v.ToTime)
	default:
		d.Verdict(term.Unmarked, "%s is at %s: all checks passed.", v.Dir, v.ToTime)
	}
	if err := a.OutputDoc(v.VerifyResult, &d); err != nil {
		return err
	}
	if len(v.Violations) == 0 {
		return nil
	}
	return &errs.Error{Class: errs.ErrProblems, Op: "verify", Path: v.Dir,
		Reason: fmt.Sprintf("%s: this store is not at %s",
			humanize.Plural(len(v.Violations), "problem", "problems"), v.ToTime),
		Advice: v.Next}
}
