package main

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/backup"
)

// This file keeps scripts working that were written for earlier releases of tikv-repair. A
// "released" name is the old name of a command, flag, problem or JSON field. Help texts do not show
// these names. Only releasedStores is about something else: the command release, which removes
// fences.

// dropPeers is the released name of recover.
const dropPeers = "drop-peers"

// retiredProblems are accepted by --force without an effect: nothing reports them any more.
var retiredProblems = []string{"pd-newer", "stale-leftover", "tail-strategy",
	"unknown-allocator"}

// releasedFlags are the hidden flags that plan and recover keep from earlier releases.
type releasedFlags struct {
	keep, holeFill string
	recreate       console.IDs
}

func (o *releasedFlags) add(f *pflag.FlagSet) {
	f.StringVar(&o.keep, "keep", "all", "")
	f.StringVar(&o.holeFill, "hole-fill", "empty", "")
	f.Var(&o.recreate, "recreate", "")
	for _, name := range []string{"keep", "hole-fill", "recreate"} {
		f.Lookup(name).Hidden = true
	}
}

// applyTo copies --recreate into the options of the planner. --keep and --hole-fill are accepted
// only with their defaults. Ignoring another value would give a plan that the operator has not
// asked for, so the error names the flag to use instead.
func (o *releasedFlags) applyTo(out *plan.Options) error {
	instead := func(flag, reason, next string) error {
		return &base.Error{Class: base.ErrUsage, Op: "usage", Reason: flag + ": " + reason,
			Advice: advice.Words(next)}
	}
	switch o.keep {
	case "", "all": // "": reset has no such flags
	case "winner":
		return instead("--keep=winner", "this version keeps all replicas that can be made equal",
			"specify each replica to delete: --tombstone REGION@STORE")
	default:
		return console.Usagef("--keep is all, not %q", o.keep)
	}
	switch o.holeFill {
	case "", "empty":
	case "stale":
		return instead("--hole-fill=stale",
			"this version uses an old copy where no newer one is left",
			"to accept the old copies: --force="+(*problem.StaleCopy)(nil).Name())
	default:
		return console.Usagef("--hole-fill is empty, not %q", o.holeFill)
	}
	out.Recreate = o.recreate
	return nil
}

// tails are the values of the released flag --tail of reset. A rewind now applies the unapplied
// entries that change something at or below T, and deletes the others, whichever value is given.
var tails = []string{"auto", "apply", "keep", "neutralise", "drop"}

// addTailFlag adds --tail to f. The returned function checks its value.
func addTailFlag(f *pflag.FlagSet) (check func() error) {
	tail := f.String("tail", tails[0], "")
	f.Lookup("tail").Hidden = true
	return func() error {
		if !slices.Contains(tails, *tail) {
			return console.Usagef("--tail=%s: known are %s", *tail, strings.Join(tails, " "))
		}
		return nil
	}
}

// PrintJSON prints a document with the released names of its fields beside today's.
func (a *app) PrintJSON(v any) error {
	switch r := v.(type) {
	case *plan.Plan:
		v = releasedPlan(r)
	case *repair.ClusterResult:
		v = struct {
			*repair.ClusterResult
			Plan any `json:"plan"`
		}{r, releasedPlan(r.Plan)}
	}
	return a.App.PrintJSON(v)
}

// releasedStores is the JSON result of the command release. The fields of the first store also
// stand at the top level, where scripts for a single store read them.
type releasedStores struct {
	*backup.Released
	Stores []*backup.Released `json:"stores"`
}
