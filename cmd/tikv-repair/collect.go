package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/readcmd"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
)

// collect is the first step of a repair through files: collect, plan, apply. It reads stores and
// PD, and writes their reports into one file. If plan needs more facts, it puts questions into the
// plan file, and collect --answer writes the answers.
//
// app.collect runs on the control host. Each store streams its report back. In suggested commands,
// %F stands for a file.

type collectOptions struct {
	out, toTS, safePoint, answer string
	pd                           []string
	quick, raftLost              bool
}

func (a *app) collectCmd() *cobra.Command {
	var o collectOptions
	cmd := term.Command("collect", func(cmd *cobra.Command, args []string) error {
		return a.collect(cmd, args, &o)
	})
	cmd.Args = dirsOrPD(&o.pd)
	f := cmd.Flags()
	f.StringVarP(&o.out, "output", "o", "", "write the report to this `file`")
	f.StringVar(&o.toTS, "to-ts", "", "time `T` to which the plan will rewind, or: consistent")
	f.StringVar(&o.safePoint, "safe-point", "", "GC safe point of the cluster, a `TSO`")
	f.Var((*term.Places)(&o.pd), "pd",
		"data `directory` of the stopped PD; repeat for more members")
	f.StringVar(&o.answer, "answer", "", "answer the questions of this `plan`")
	f.BoolVar(&o.quick, "quick", false, term.QuickHelp)
	f.BoolVar(&o.raftLost, "raft-lost", false,
		"the raft directory is missing, and permanently lost")
	a.StoreFlags(f)
	a.LookInFlag(f)
	return cmd
}

// dirsOrPD checks the arguments of a command that needs no store if it has --pd.
func dirsOrPD(pd *[]string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 && len(*pd) > 0 {
			return nil
		}
		const many = true
		return term.DirArgs(many)(cmd, args)
	}
}

// collectResult is the JSON form of the result.
type collectResult struct {
	File   string                   `json:"file"`
	Format int                      `json:"format"`
	Stores []datadir.CollectedStore `json:"stores"`
	PD     []collectedPD            `json:"pd"`

	tablets bool // a store has partitioned-raft-kv
}

type collectedPD struct {
	Dirs      []string `json:"dirs"`
	ClusterID uint64   `json:"cluster_id"`
	Stores    int      `json:"stores"`
	Regions   int      `json:"regions"`
}

func (o *collectOptions) check(dirs []string) error {
	switch {
	case o.out == "":
		return term.Usagef("missing flag: -o FILE, the file for the report")
	case o.answer != "" && o.toTS+o.safePoint != "":
		return term.Usagef("--answer takes everything from the plan: " +
			"omit --to-ts and --safe-point")
	case o.answer != "" && len(o.pd) > 0:
		return term.Usagef("--answer is about stores: omit --pd")
	case len(dirs) == 0 && o.toTS+o.safePoint != "":
		return term.Usagef("--to-ts and --safe-point go into reports of stores: leave them " +
			"out, or specify the stores")
	}
	return nil
}

func (a *app) collect(cmd *cobra.Command, dirs []string, o *collectOptions) error {
	dirs = a.WithoutLinks(dirs)
	dirsErr := a.OneStore(dirs)
	flagsErr := o.check(dirs)
	outErr := collect.MayReplace(a.FS, o.out, collect.ReportFile)
	if err := cmp.Or(dirsErr, flagsErr, outErr); err != nil {
		return err
	}
	// Connect to the hosts of the stores and of PD at once. Only the stores get datadir.AskCollect.
	stores, err := a.Reach(slices.Concat(dirs, o.pd))
	if err != nil {
		return err
	}
	stores = stores[:len(dirs)]
	pdReports, evidence, err := a.PDReports(o.pd)
	if err != nil {
		return err
	}
	args, err := a.newCollectArgs(o, evidence)
	if err != nil {
		return err
	}
	if o.answer != "" && len(args.Answer.AllQuestions()) == 0 {
		// Write an empty file, so that a script can take the same steps for every plan.
		if err := fsys.WriteOutputBytes(a.FS, o.out, nil); err != nil {
			return err
		}
		var d term.Doc
		d.Next("Nothing to do: %s has no questions. Next, on each store: `apply --plan %F DIR`",
			o.answer, o.answer)
		return a.PrintDoc(&d)
	}
	args.PD = pdReports
	result, err := a.writeReport(cmd.Context(), stores, o.out, args)
	// --quick has met damage. Start again, and read all data.
	if errors.Is(err, agent.ErrDamageMet) {
		args.Quick = false
		result, err = a.writeReport(cmd.Context(), stores, o.out, args)
	}
	if err != nil {
		return err
	}
	if err := a.ShowReport(o.out); err != nil {
		return err
	}
	if a.Quiet && !a.JSON { // the result is the file
		return nil
	}
	return a.OutputDoc(result, result.doc(o.answer != ""))
}

// writeReport writes the report of PD, and those of all stores.
func (a *app) writeReport(ctx context.Context, stores []term.Store, file string,
	args datadir.CollectArgs) (*collectResult, error) {
	c := &collectResult{File: file, Format: report.ReportFormat, Stores: []datadir.CollectedStore{},
		PD: []collectedPD{}}
	err := collect.WriteFile(a.FS, file, func(w io.Writer) error {
		for _, p := range args.PD {
			if err := collect.WriteLine(w, p); err != nil {
				return err
			}
			c.PD = append(c.PD, collectedPD{args.PDDirs, p.ClusterID, len(p.Stores),
				len(p.Regions)})
		}
		all, err := datadir.AskCollect.All(ctx, a.AtAll(stores), args, w)
		for _, s := range all {
			c.Stores, c.tablets = append(c.Stores, s.Store), c.tablets || s.Tablets
		}
		return cmp.Or(err, fsys.TransientError(a.FS)) // it may have hit the files of PD
	})
	return c, err
}

func (a *app) newCollectArgs(o *collectOptions,
	evidence *describe.PDEvidence) (c datadir.CollectArgs, err error) {
	// --answer implies --raft-lost, so that the operator need not repeat the flag of the report.
	c.Now, c.Quick, c.RaftLost = a.Now(), o.quick, o.raftLost || o.answer != ""
	if evidence != nil {
		c.PDDirs = evidence.Dirs
	}
	// Consistent asks for a report whose T the command plan finds later. That is also needed for
	// min-resolved-ts without --pd, because only PD knows that time.
	waitsForPD := o.toTS == readcmd.MinResolvedTS && evidence == nil
	c.Consistent = o.toTS == term.Consistent || waitsForPD
	if o.toTS != "" && !c.Consistent {
		if c.ToTS, err = a.ParseTWithPD("to-ts", o.toTS, evidence); err != nil {
			return c, err
		}
	}
	if o.safePoint != "" {
		if c.SafePoint, err = readcmd.ParseSafePoint(o.safePoint); err != nil {
			return c, err
		}
	}
	if o.answer != "" {
		p, err := agent.ReadOutlineWithRows(a.FS, o.answer)
		if err != nil {
			return c, err
		}
		c.Answer = &agent.PlanFile{Plan: p}
	}
	return c, nil
}

// doc returns the text of the result, with the next command. answers is true for --answer.
func (c *collectResult) doc(answers bool) *term.Doc {
	d := new(term.Doc)
	for _, p := range c.PD {
		d.Line("%s: PD of cluster %d, %s, %s", strings.Join(p.Dirs, ", "), p.ClusterID,
			humanize.Plural(p.Stores, "store", "stores"), humanize.Plural(p.Regions, "region",
				"regions"))
	}
	d.List(len(c.Stores), 3*term.LinesShown, func(d *term.Doc, i int) {
		if s := c.Stores[i]; s.StoreID == 0 {
			d.Line("%s: a store without identity", s.Dir)
		} else {
			d.Line("%s: store %d, %s", s.Dir, s.StoreID,
				humanize.Plural(s.Regions, "region", "regions"))
		}
	})
	next := hint.Say("`plan %F …`", c.File)
	if answers {
		next = hint.Say("`plan REPORT… %F -o PLAN`", c.File)
	}
	if c.tablets {
		d.Line("Written to %s. plan refuses it, because a store is one of partitioned-raft-kv.",
			c.File)
		d.Next("Next: %s", problem.OnlineRecovery)
	} else {
		d.Next("Written to %s. Next, with the files of all stores: %s", c.File, next)
	}
	return d
}
