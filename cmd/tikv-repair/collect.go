package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/readcmd"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// collect is the first step of a repair through files: collect, plan, apply. It reads stores and
// PD, and writes their reports into one file. If plan needs more facts, it puts questions into the
// plan file, and collect --answer writes the answers.
//
// app.collect runs on the control host, and sends collectArgs to each store. collectStore runs
// beside the data, and streams the report back. In suggested commands, %F stands for a file.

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
	File   string           `json:"file"`
	Format int              `json:"format"`
	Stores []collectedStore `json:"stores"`
	PD     []collectedPD    `json:"pd"`

	tablets bool // a store has partitioned-raft-kv
}

type collectedPD struct {
	Dirs      []string `json:"dirs"`
	ClusterID uint64   `json:"cluster_id"`
	Stores    int      `json:"stores"`
	Regions   int      `json:"regions"`
}

type collectedStore struct {
	Dir     string `json:"dir"`
	StoreID uint64 `json:"store_id"`
	Regions int    `json:"regions"`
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
	// Connect to the hosts of the stores and of PD at once. Only the stores get askCollect.
	stores, err := a.Reach(slices.Concat(dirs, o.pd))
	if err != nil {
		return err
	}
	stores = stores[:len(dirs)]
	pdReports, evidence, err := a.PDReports(o.pd)
	if err != nil {
		return err
	}
	args, err := a.collectArgs(o, evidence)
	if err != nil {
		return err
	}
	if o.answer != "" && len(args.Answer.File.AllQuestions()) == 0 {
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
	args collectArgs) (*collectResult, error) {
	c := &collectResult{File: file, Format: report.ReportFormat, Stores: []collectedStore{},
		PD: []collectedPD{}}
	err := collect.WriteFile(a.FS, file, func(w io.Writer) error {
		for _, p := range args.PD {
			if err := collect.WritePD(w, p); err != nil {
				return err
			}
			c.PD = append(c.PD, collectedPD{args.PDDirs, p.ClusterID, len(p.Stores),
				len(p.Regions)})
		}
		all, err := askCollect.All(ctx, a.AtAll(stores), args, w)
		for _, s := range all {
			c.Stores, c.tablets = append(c.Stores, s.Store), c.tablets || s.Tablets
		}
		return cmp.Or(err, fsys.TransientError(a.FS)) // it may have hit the files of PD
	})
	return c, err
}

// collectArgs say what each store reports.
type collectArgs struct {
	Now                         time.Time
	ToTS, SafePoint             mvcc.TS
	Consistent, Quick, RaftLost bool
	Answer                      *sentPlan
	PD                          []*report.PDReport
	PDDirs                      []string
}

func (a *app) collectArgs(o *collectOptions, evidence *describe.PDEvidence) (c collectArgs,
	err error) {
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
		p, err := agent.ReadPlan(a.FS, o.answer)
		if err != nil {
			return c, err
		}
		c.Answer = new(newSentPlan(p, o.answer))
	}
	return c, nil
}

// options returns the options with which one store writes its report. With --answer, the store
// answers the questions of a plan instead, and must be read as that plan expects.
func (c collectArgs) options(a *readcmd.App) (ro agent.CollectOptions, err error) {
	ro.Now, ro.Tool, ro.Threads, ro.Say = c.Now, a.Version, a.Threads, a.Say
	ro.Quick, ro.RaftLost, ro.PD = c.Quick, c.RaftLost, c.PD
	ro.ToTS, ro.Consistent, ro.SafePoint = c.ToTS, c.Consistent, c.SafePoint
	ro.Host, _ = os.Hostname() // only for people: collect goes on without it
	if c.Answer == nil {
		return ro, nil
	}
	p := c.Answer.File.Plan
	ro.Questions, ro.PlanID, ro.ToTS = p.AllQuestions(), p.PlanID, p.ToTS
	// Strict makes damage an error: a rewind that heals no store expects sound files.
	ro.Plan, ro.Strict = p, p.ToTS != 0 && !p.Heals()
	ro.Healed = func(store uint64) bool {
		part := p.Store(store)
		return part != nil && part.Heal
	}
	return ro, nil
}

type collectAnswer struct {
	Store   collectedStore
	Tablets bool
}

var askCollect = rpc.NewOutput("collect", collectStore)

// collectStore writes the report of one store.
func collectStore(a readcmd.Job, ctx context.Context, c collectArgs,
	out io.Writer) (r collectAnswer,
	err error) {
	// Damage does not fail collect (Known), because the report passes all of it to the planner.
	a.Known = func(problem.Problem) bool { return true }
	o, err := c.options(a.App)
	if err != nil {
		return r, err
	}
	if a.Name != a.Dir { // this is a far end, and Name is HOST:DIR
		o.Name = a.Name
	}
	openOptions := a.ReadOptions()
	// A plain report, which has no PlanID, reads the regions from disk one by one (NoRegions). For
	// answers, they are loaded into memory.
	openOptions.NoRegions, openOptions.Overrides.RaftLost = o.PlanID == "", o.RaftLost
	regions := uint64(0)
	o.Regions = &regions // receives the number of regions
	s, err := agent.Collect(ctx, out, openOptions, o,
		func(openOptions scan.Options) (*scan.Store, error) {
			s, err := scan.Open(a.FS, a.Dir, openOptions)
			if err != nil {
				return s, err
			}
			if err := repair.RefuseFutureTOn(s, c.ToTS, c.Now, c.PD); err != nil {
				return nil, errors.Join(err, s.Close())
			}
			if c.PD == nil {
				return s, nil
			}
			// PD is given. Refuse a store of another cluster, and one of TiFlash.
			pd := c.PD[0]
			if !s.IdentLost && s.Ident.ClusterID != pd.ClusterID {
				err := term.Usagef("%s is a store of cluster %d, %s a PD of cluster %d",
					a.Name, s.Ident.ClusterID, c.PDDirs[0], pd.ClusterID)
				return s, errors.Join(err, s.Close())
			}
			err = scan.RefuseIfTiFlash(a.Name, s.Ident.StoreID, pdstate.TiFlashIDs(pd.Stores))
			if err != nil {
				return nil, errors.Join(err, s.Close())
			}
			return s, nil
		})
	// Collect may return the store beside an error. Its warnings are printed then, too.
	if s == nil {
		return r, err
	}
	defer s.Close()
	a.TellOpened(s)
	r.Store, r.Tablets = collectedStore{a.Name, s.Ident.StoreID, int(regions)}, s.Layout.Tablets
	// The planner would take the effects of a transient error for damage.
	return r, cmp.Or(err, fsys.TransientError(a.FS))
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
