package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/backup"
	"github.com/tikv-repair/tikv-repair/repair/verify"
)

type verifyOptions struct {
	toTS  string
	quick bool

	plan, out string
	hash      bool
}

func (a *app) verifyCmd() *cobra.Command {
	var o verifyOptions
	cmd := console.Command("verify", func(cmd *cobra.Command, args []string) error {
		switch {
		case o.plan != "" && o.toTS != "":
			return console.Usagef("--to-ts and --plan exclude each other: the plan has its own T")
		case o.plan != "" && o.quick:
			return console.Usagef("--quick goes with --to-ts, not with --plan")
		case o.plan != "":
			return a.verifyPlan(cmd, args, &o)
		case len(args) > 1 || o.hash || o.out != "":
			return console.Usagef("several directories, --hash and -o need --plan")
		}
		return a.verify(cmd, args[0], &o)
	})
	f := cmd.Flags()
	f.StringVar(&o.toTS, "to-ts", "", "time `T` (default that of the newest rewind)")
	f.BoolVar(&o.quick, "quick", false, "do not read all records")
	f.StringVar(&o.plan, "plan", "", "`file` that plan has written")
	f.BoolVar(&o.hash, "hash", false, "compare the data of the replicas")
	f.StringVarP(&o.out, "output", "o", "", "write the result for one store to this `file`")
	a.StoreFlags(f)
	return cmd
}

type verifyResult struct {
	Dir      string             `json:"dir"`
	ToTS     string             `json:"to_ts"`
	ToTime   string             `json:"to_time"`
	Full     bool               `json:"full"`
	Holds    bool               `json:"holds"`
	Findings []verify.Violation `json:"findings"`
}

func (a *app) verify(cmd *cobra.Command, dir string, o *verifyOptions) error {
	if o.toTS == "" {
		bs, err := backup.Status(a.FS, dir)
		if err != nil {
			return err
		}
		for _, b := range bs { // the newest is the last
			if b.State == "done" && b.ToTS != 0 {
				o.toTS = b.ToTS.String()
			}
		}
	}
	t, err := look.ParseT("to-ts", o.toTS)
	if err != nil {
		return err
	}
	s, err := a.OpenStore(dir, a.ScanOptions().PastDamage())
	if err != nil {
		return err
	}
	defer s.Close()
	if err := a.EchoT(s, t); err != nil {
		return err
	}
	fs, err := verify.Rewind(cmd.Context(), s, verify.Options{T: t, Threads: a.Threads,
		Full: !o.quick})
	if err != nil {
		return err
	}
	before, err := agent.RewoundBefore(s, t)
	unread := base.Unreadable(err) // the backup of an earlier repair
	if err != nil && !unread {
		return err
	}
	a.FailWith(err)
	next := advice.Say("`reset --to-ts %s %D`", t, dir)
	if p := before; p != nil {
		fs = append(fs, verify.Violation{Truth: p.Name(), What: problem.What(p)})
		next = problem.Advice(p)
	}
	a.Page.Violations(fs)
	a.TellDamage(s)
	holds := "%s is at %s: everything holds."
	if unread = unread || len(s.Damage()) > 0; unread {
		holds = "%s: all that can be read is at %s. The rest is not verified."
	}
	if a.JSON {
		if fs == nil {
			fs = []verify.Violation{}
		}
		err = a.PrintJSON(verifyResult{Dir: dir, ToTS: t.String(), ToTime: t.RFC3339(),
			Full: !o.quick, Holds: len(fs) == 0 && !unread, Findings: fs})
	} else {
		var d console.Doc
		for _, f := range fs {
			d.Line("%s", f)
		}
		if len(fs) == 0 {
			d.Verdict(console.Unmarked, holds, a.Locate(dir), t.RFC3339())
		}
		err = a.PrintDoc(&d)
	}
	if err != nil || len(fs) == 0 {
		return err
	}
	return &base.Error{Class: base.ErrProblems, Op: "verify", Path: dir,
		Reason: fmt.Sprintf("%s: this store is not at %s",
			text.Plural(len(fs), "problem", "problems"), t.RFC3339()),
		Advice: next}
}
