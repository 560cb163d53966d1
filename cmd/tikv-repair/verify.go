package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/readcmd"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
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

type verifyResult struct {
	Dir      string             `json:"dir"`
	ToTS     string             `json:"to_ts"`
	ToTime   string             `json:"to_time"`
	Full     bool               `json:"full"`
	Holds    bool               `json:"holds"`
	Findings []verify.Violation `json:"findings"`
}

// verifyAnswer is the answer of a store to verify --to-ts.
type verifyAnswer struct {
	verifyResult
	// Unread: a part of the store cannot be read.
	Unread bool
	Next   hint.Message
}

// Locate implements rpc.Located.
func (v *verifyAnswer) Locate(h rpc.Host) {
	v.Dir, v.Next = h.String(), h.Advice(v.Next)
	verify.Locate(v.Findings, h)
}

type verifyArgs struct {
	T    mvcc.TS // 0: that of the newest rewind
	Full bool
	Now  time.Time // of the control host
}

var askVerify = rpc.New("verify", verifyStore)

// verifyStore verifies that one store is at T, as a rewind to T leaves it. The result holds only if
// there is no violation, and all of the store could be read.
func verifyStore(j readcmd.Job, ctx context.Context, o verifyArgs) (v verifyAnswer, err error) {
	t := o.T
	if t == 0 {
		if t, err = newestRewind(j.FS, j.Dir); err != nil {
			return v, err
		}
	}
	s, err := j.OpenStore(j.Dir, j.ScanOptions().PastDamage())
	if err != nil {
		return v, err
	}
	defer s.Close()
	if err := repair.RefuseFutureTOn(s, o.T, o.Now, nil); err != nil {
		return v, err
	}
	if err := j.EchoT(s, t); err != nil {
		return v, err
	}
	found, err := verify.Rewind(ctx, s, verify.Options{T: t, Threads: j.Threads, Full: o.Full})
	if err != nil {
		return v, err
	}
	// After an earlier rewind to a time before t, the store has nothing newer than t either. But it
	// lacks versions of t, and reset cannot bring them back. before is that problem, or nil.
	before, err := agent.RewoundBefore(s, t)
	// That test reads the backups of earlier repairs. If it meets damage, the result is still
	// printed, and FailWith fails the run at its end.
	unread := errs.Unreadable(err)
	if unread {
		j.FailWith(err)
	} else if err != nil {
		return v, err
	}
	v.Next = hint.Say("`reset --to-ts %s %D`", t, j.Dir)
	if p := before; p != nil {
		found = append(found, verify.Violation{Truth: p.Name(), What: problem.What(p)})
		v.Next = problem.Advice(p)
	}
	j.TellDamage(s)
	v.Unread = unread || len(s.Damage()) > 0
	v.verifyResult = verifyResult{Dir: j.Dir, ToTS: t.String(), ToTime: t.RFC3339(), Full: o.Full,
		Holds: len(found) == 0 && !v.Unread, Findings: append([]verify.Violation{}, found...)}
	return v, nil
}

// newestRewind returns the T of the newest rewind that is done.
func newestRewind(fs fsys.FS, dir string) (mvcc.TS, error) {
	backups, err := undo.Status(fs, dir)
	if err != nil {
		return 0, err
	}
	for _, b := range slices.Backward(backups) {
		if b.State == "done" && b.ToTS != 0 {
			return b.ToTS, nil
		}
	}
	return 0, readcmd.MissingTime("to-ts")
}

func (a *app) verify(ctx context.Context, dir string, o *verifyOptions) (err error) {
	args := verifyArgs{Full: !o.quick, Now: a.Now()}
	if o.toTS != "" {
		if args.T, err = readcmd.ParseT("to-ts", o.toTS); err != nil {
			return err
		}
	}
	places, err := a.Reach([]string{dir})
	if err != nil {
		return err
	}
	v, err := askVerify.Of(ctx, a.At(places[0]), args)
	if err != nil {
		return err
	}
	a.Page.Violations(v.Findings)
	var d term.Doc
	d.List(len(v.Findings), 3*term.LinesShown, func(d *term.Doc, i int) {
		d.Line("%s", v.Findings[i])
	})
	switch {
	case len(v.Findings) > 0:
	case v.Unread:
		d.Verdict(term.Unmarked, "%s: all that can be read is at %s. The rest is not verified.",
			v.Dir, v.ToTime)
	case o.quick:
		d.Verdict(term.Unmarked, "%s is at %s. Older data was not read.", v.Dir, v.ToTime)
	default:
		d.Verdict(term.Unmarked, "%s is at %s: all checks passed.", v.Dir, v.ToTime)
	}
	if err := a.OutputDoc(v.verifyResult, &d); err != nil {
		return err
	}
	if len(v.Findings) == 0 {
		return nil
	}
	return &errs.Error{Class: errs.ErrProblems, Op: "verify", Path: v.Dir,
		Reason: fmt.Sprintf("%s: this store is not at %s",
			humanize.Plural(len(v.Findings), "problem", "problems"), v.ToTime),
		Advice: v.Next}
}
