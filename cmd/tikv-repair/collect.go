package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/show"
)

type collectOptions struct {
	out, toTS, safePoint, answer string
	pd                           []string
	quick, raftLost              bool
}

func (a *app) collectCmd() *cobra.Command {
	var o collectOptions
	cmd := console.Command("collect", func(cmd *cobra.Command, args []string) error {
		return a.collect(cmd, args, &o)
	})
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 && len(o.pd) > 0 {
			return nil
		}
		return console.DirArgs(true)(cmd, args)
	}
	f := cmd.Flags()
	f.StringVarP(&o.out, "output", "o", "", "write the report to this `file`")
	f.StringVar(&o.toTS, "to-ts", "", "time `T` to which the plan will return, or: consistent")
	f.StringVar(&o.safePoint, "safe-point", "", "GC safe point of the cluster, a `TSO`")
	f.Var((*console.Directories)(&o.pd), "pd",
		"data `directory` of the stopped PD; repeat for more members")
	f.StringVar(&o.answer, "answer", "", "answer the questions of this `plan`")
	f.BoolVar(&o.quick, "quick", false, "do not look for damage in all tables")
	f.BoolVar(&o.raftLost, "raft-lost", false, "the raft directory is missing, and lost for good")
	a.StoreFlags(f)
	a.LookInFlag(f)
	return cmd
}

// collected is the JSON form of the result.
type collected struct {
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
		return console.Usagef("missing flag: -o FILE, the file for the report")
	case o.answer != "" && o.toTS+o.safePoint != "":
		return console.Usagef("--answer takes everything from the plan: leave --to-ts and " +
			"--safe-point out")
	case o.answer != "" && len(o.pd) > 0:
		return console.Usagef("--answer is about stores: leave --pd out")
	case len(dirs) == 0 && o.toTS+o.safePoint != "":
		return console.Usagef("--to-ts and --safe-point go into reports of stores: leave them " +
			"out, or name the stores")
	}
	return nil
}

func (a *app) collect(cmd *cobra.Command, dirs []string, o *collectOptions) error {
	a.Known = func(problem.Problem) bool { return true } // the report names all damage
	if err := cmp.Or(a.OneStore(dirs), o.check(dirs)); err != nil {
		return err
	}
	known, evidence, err := a.PDReports(o.pd)
	if err != nil {
		return err
	}
	ro, err := a.reportOptions(o, evidence)
	if err != nil {
		return err
	}
	if o.answer != "" && len(ro.Questions) == 0 { // a script takes the same steps for every plan
		if err := base.WriteFileSync(a.FS, o.out, nil, ""); err != nil {
			return err
		}
		return a.Print(fmt.Sprintf("Nothing to do: %s has no questions. Next, on each store: "+
			"tikv-repair apply --plan %s DIR\n", o.answer, o.answer))
	}
	ro.PD = known
	c, err := a.writeReport(cmd.Context(), dirs, o, ro, known, evidence)
	if errors.Is(err, repair.ErrDamageMet) {
		ro.Quick = false
		c, err = a.writeReport(cmd.Context(), dirs, o, ro, known, evidence)
	}
	if err == nil {
		err = a.ShowReport(o.out)
	}
	if err != nil || a.Quiet && !a.JSON { // the result is the file
		return err
	}
	return a.Output(c, c.text(o.answer != ""))
}

// writeReport writes the report of PD, and those of all stores.
func (a *app) writeReport(ctx context.Context, dirs []string, o *collectOptions,
	ro repair.CollectOptions, known []*plan.PDReport, evidence *show.PDEvidence) (*collected,
	error) {
	c := &collected{File: o.out, Format: plan.ReportFormat, Stores: []collectedStore{},
		PD: []collectedPD{}}
	return c, report.WriteFile(a.FS, o.out, func(w io.Writer) error {
		for _, p := range known {
			if err := report.WritePD(w, p); err != nil {
				return err
			}
			c.PD = append(c.PD, collectedPD{evidence.Dirs, p.ClusterID, len(p.Stores),
				len(p.Regions)})
		}
		for _, dir := range dirs {
			if err := a.collectStore(ctx, w, dir, ro, evidence, c); err != nil {
				return err
			}
		}
		return nil
	})
}

func (a *app) reportOptions(o *collectOptions,
	evidence *show.PDEvidence) (ro repair.CollectOptions, err error) {
	ro.Now, ro.Tool, ro.Threads, ro.Quick = a.Now(), a.Version, a.Threads, o.quick
	ro.Say, ro.RaftLost = a.Say, o.raftLost || o.answer != ""
	ro.Host, _ = os.Hostname() // only for people: collect goes on without it
	if ro.Consistent = o.toTS == console.Consistent; o.toTS != "" && !ro.Consistent {
		if ro.ToTS, err = a.ParseTWithPD("to-ts", o.toTS, evidence); err != nil {
			return ro, err
		}
	}
	if o.safePoint != "" {
		if ro.SafePoint, err = look.ParseT("safe-point", o.safePoint); err != nil {
			return ro, err
		}
	}
	if o.answer != "" {
		p, err := repair.ReadPlan(a.FS, o.answer)
		if err != nil {
			return ro, err
		}
		ro.Questions, ro.PlanID, ro.ToTS = p.AllQuestions(), p.PlanID, p.ToTS
		ro.Plan, ro.Strict = p, p.ToTS != 0 && !p.Heals()
		ro.Healed = func(store uint64) bool {
			part := p.Store(store)
			return part != nil && part.Heal
		}
	}
	return ro, nil
}

// collectStore writes the report of one store.
func (a *app) collectStore(ctx context.Context, w io.Writer, dir string, o repair.CollectOptions,
	evidence *show.PDEvidence, c *collected) error {
	so := a.ReadOptions()
	so.NoRegions, so.Overrides.RaftLost = o.PlanID == "", o.RaftLost
	regions := uint64(0)
	o.Regions = &regions
	s, err := repair.Collect(ctx, w, so, o, func(so scan.Options) (*scan.Store, error) {
		s, err := scan.Open(a.FS, dir, so)
		if err == nil && evidence != nil && !s.IdentLost &&
			s.Ident.ClusterID != evidence.ClusterID {
			err = errors.Join(console.Usagef("%s is a store of cluster %d, %s a PD of cluster %d",
				dir, s.Ident.ClusterID, evidence.Dirs[0], evidence.ClusterID), s.Close())
		}
		return s, err
	})
	if s == nil {
		return err
	}
	defer s.Close()
	a.TellOpened(s)
	c.tablets = c.tablets || s.Layout.Tablets
	c.Stores = append(c.Stores, collectedStore{dir, s.Ident.StoreID, int(regions)})
	return err
}

func (c *collected) text(answers bool) string {
	var b strings.Builder
	for _, p := range c.PD {
		fmt.Fprintf(&b, "%s: PD of cluster %d, %s, %s\n", strings.Join(p.Dirs, ", "), p.ClusterID,
			text.Plural(p.Stores, "store", "stores"), text.Plural(p.Regions, "region", "regions"))
	}
	for _, d := range c.Stores {
		fmt.Fprintf(&b, "%s: store %d, %s\n", d.Dir, d.StoreID,
			text.Plural(d.Regions, "region", "regions"))
	}
	next := "tikv-repair plan " + c.File + " …"
	if answers {
		next = "tikv-repair plan REPORT… " + c.File + " -o PLAN"
	}
	if c.tablets {
		fmt.Fprintf(&b, "Written to %s. plan refuses it, because a store is one of "+
			"partitioned-raft-kv.\nNext: %s\n", c.File, problem.OnlineRecovery)
	} else {
		fmt.Fprintf(&b, "Written to %s. Next, with the files of all stores: %s\n", c.File, next)
	}
	return b.String()
}
