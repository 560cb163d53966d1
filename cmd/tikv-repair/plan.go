package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/internal/readcmd"
	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// planOptions are the flags of plan, recover and reset.
type planOptions struct {
	writeFlags          // plan has only force
	failed, tiflash     []string
	toTS, safePoint     string
	allocID             uint64
	winners, tombstones []string
	// pd are the directories of --pd, and out is the file of -o.
	pd          []string
	out         string
	recreate    term.IDs
	deletedRows string
	// plan lacks the flags from here on.
	quick, raftLost    bool
	storeID, clusterID uint64
	// inherited are flags of a repair that this one has undone.
	inherited []hint.Flag
}

func (o *planOptions) add(f *pflag.FlagSet) {
	f.Var((*term.List)(&o.failed), "failed-stores",
		"`ids` or addresses of permanently lost stores")
	f.StringVar(&o.toTS, "to-ts", "", "also delete all commits after time `T`, or: consistent")
	f.StringVar(&o.safePoint, "safe-point", "", "GC safe point of the cluster, a `TSO`")
	f.Var((*term.List)(&o.tiflash), "tiflash-stores",
		"`ids` of the TiFlash stores; not needed with --pd")
	f.Uint64Var(&o.allocID, "alloc-id", 0, "`id` above all ids of PD, if PD is lost")
	f.Var((*term.List)(&o.winners), "winner",
		"keep this replica: `region=store`; repeat for more")
	f.Var((*term.List)(&o.tombstones), "tombstone",
		"delete this replica: `region@store`; repeat for more")
	f.Var((*term.Places)(&o.pd), "pd",
		"data `directory` of the stopped PD; repeat for more members")
	o.addForce(f)
	// Only a problem and the rerun of a stored repair name --recreate.
	f.Var(&o.recreate, "recreate", "")
	f.Lookup("recreate").Hidden = true
}

// buildPlanOptions turns the flags into the options of the planner. The plan id begins with
// command.
func (a *app) buildPlanOptions(command string, o *planOptions) (plan.Options, []*report.PDReport,
	error) {
	out, err := o.parse()
	if err != nil {
		return out, nil, err
	}
	now := a.Now().UTC()
	out.PlanID = fmt.Sprintf("%s-%s-%06x", command, now.Format("20060102T150405Z"),
		now.Nanosecond()/1000)
	out.Tool, out.Made = a.Version, now.Format("2006-01-02T15:04:05Z")
	if a.deployed != nil {
		out.LostNodes, out.LivingNodes = a.deployed.LeftOut.IDs(), a.deployed.ListLivingNodes()
	}
	reports, evidence, err := a.PDReports(o.pd)
	if err != nil {
		return out, nil, err
	}
	// Without --pd, the command plan finds the min resolved ts later, in its reports.
	if o.toTS == readcmd.MinResolvedTS && (command != "plan" || evidence != nil) {
		out.ToTS, err = a.ParseTWithPD("to-ts", o.toTS, evidence)
	}
	return out, reports, err
}

// parse returns the options of the planner that follow from the flags alone.
func (o *planOptions) parse() (out plan.Options, err error) {
	out = plan.Options{AllocID: o.allocID, Winners: map[uint64]uint64{},
		Consistent: o.toTS == term.Consistent}
	out.Recreate = o.recreate
	if o.toTS != "" && !out.Consistent && o.toTS != readcmd.MinResolvedTS {
		if out.ToTS, err = readcmd.ParseT("to-ts", o.toTS); err != nil {
			return out, err
		}
	}
	if o.safePoint != "" {
		if out.SafePoint, err = mvcc.ParseTS(o.safePoint); err != nil {
			return out, term.Usagef("--safe-point: %v", err)
		}
		out.GCNeverRan = out.SafePoint == 0
	}
	for _, w := range o.winners {
		region, store, err := parseIDPair(w, "=")
		if err != nil {
			return out, term.Usagef("--winner %s: %v", w, err)
		}
		out.Winners[region] = store
	}
	for _, w := range o.tombstones {
		region, store, err := parseIDPair(w, "@")
		if err != nil {
			return out, term.Usagef("--tombstone %s: %v", w, err)
		}
		out.Tombstones = append(out.Tombstones, report.RegionStore{Region: region, Store: store})
	}
	force, err := parseForce(o.force)
	out.Forced = slices.Sorted(maps.Keys(force))
	return out, err
}

// nameStores puts the stores of --failed-stores and --tiflash-stores into the options of the
// planner. pds know their addresses.
func (a *app) nameStores(out *plan.Options, o *planOptions, pds []*report.PDReport) (err error) {
	o.failed = append(o.failed, a.deployed.StillFailedStores()...)
	if out.FailedStores, err = plan.FindStores(o.failed, pds); err != nil {
		return term.Usagef("--failed-stores: %v", err)
	}
	if out.TiFlashStores, err = plan.FindStores(o.tiflash, pds); err != nil {
		return term.Usagef("--tiflash-stores: %v", err)
	}
	if unknown := plan.UnknownStores(out.FailedStores, pds); len(unknown) > 0 {
		a.Warn("PD does not know %s: check --failed-stores", humanize.Stores(unknown))
	}
	return nil
}

// parseIDPair reads two ids with a sign between them.
func parseIDPair(text, sign string) (region, store uint64, err error) {
	r, s, ok := strings.Cut(text, sign)
	if !ok {
		return 0, 0, fmt.Errorf("write region%sstore, such as 42%s7", sign, sign)
	}
	if region, err = strconv.ParseUint(r, 10, 64); err != nil {
		return 0, 0, fmt.Errorf("%q is not a region id", r)
	}
	if store, err = strconv.ParseUint(s, 10, 64); err != nil {
		return 0, 0, fmt.Errorf("%q is not a store id", s)
	}
	return region, store, nil
}

// onlyNone is --deleted-rows of plan and apply, which write no deleted-rows file.
type onlyNone string

const onlyNoneHelp = "declare that the deleted rows need no file: `none`"

func (v *onlyNone) String() string { return string(*v) }
func (v *onlyNone) Type() string   { return "string" }

func (v *onlyNone) Set(value string) error {
	if value != deletedrows.None {
		return errors.New("it can only be none; for a file, run deleted-rows after apply")
	}
	*v = deletedrows.None
	return nil
}

func (a *app) planCmd() *cobra.Command {
	var o planOptions
	cmd := term.Command("plan", func(cmd *cobra.Command, args []string) error {
		return a.plan(cmd.Context(), args, o.out, &o)
	})
	cmd.Args = func(_ *cobra.Command, args []string) error {
		if len(args) == 0 {
			return term.Usagef("missing argument: the reports of all surviving stores, " +
				"written by collect")
		}
		return nil
	}
	f := cmd.Flags()
	f.StringVarP(&o.out, "output", "o", "", "write the plan to this `file`")
	f.Var((*onlyNone)(&o.deletedRows), "deleted-rows", onlyNoneHelp)
	o.add(f)
	return cmd
}

// plan makes a plan from the reports in files, and prints it. Unless a problem refuses the plan, it
// writes it to out, if that is given.
func (a *app) plan(ctx context.Context, files []string, out string, o *planOptions) error {
	po, pd, err := a.buildPlanOptions("plan", o)
	if err != nil {
		return err
	}
	defer a.WarnOfMemory()
	var in report.Input
	if err := collect.ReadFiles(a.FS, files, &in); err != nil {
		return err
	}
	in.PD = append(in.PD, pd...)
	if err := a.nameStores(&po, o, in.PD); err != nil {
		return err
	}
	if o.toTS == readcmd.MinResolvedTS && len(o.pd) == 0 {
		if po.ToTS, err = a.findMinResolvedTS(in.PD); err != nil {
			return err
		}
	}
	if err := repair.RefuseFutureT(po.ToTS, a.Now(), &in); err != nil {
		return err
	}
	var sum *repair.Overview
	err = a.Compute("deciding for all regions", func() (err error) {
		sum, err = repair.PlanReports(rpc.WithSay(ctx, a.Say), &in, po,
			deletedrows.Options{File: o.deletedRows})
		return err
	})
	if err != nil {
		return err
	}
	p := sum.Plan
	// Record the checks that still wait for answers. That changes the plan, so it needs a new hash.
	if p.Unchecked = p.OpenChecks(); p.Unchecked != nil {
		p.Seal()
	}
	screen := a.screen("plan", p.Forced)
	// The screen is the result of plan, so --quiet does not hide it. --json does.
	screen.Consistent, screen.Quiet = a.consistentPlanCommand(p), a.JSON
	a.addToPage(sum)
	d := new(term.Doc)
	// A plan without stores has decided nothing yet. Show its questions instead.
	if len(p.Stores) > 0 {
		d = screen.Cluster(sum)
	} else {
		d.List(len(p.Questions), term.LinesShown, func(d *term.Doc, i int) {
			q := p.Questions[i]
			d.Line("No plan yet for %s: %s.", humanize.Stores(q.Stores), q.Reason)
		})
	}
	if a.JSON {
		err = a.PrintJSON(p)
	} else {
		err = a.PrintDoc(d) // at once, because the next step follows
	}
	if err != nil {
		return err
	}
	// bad are the fatal problems, and the errors that --force has not accepted.
	bad := p.Blocking()
	if len(p.Questions) > 0 {
		// The answers may still solve the other problems, so only fatal ones refuse now.
		bad = slices.DeleteFunc(bad, func(d problem.Record) bool {
			return d.Severity != problem.Fatal
		})
	}
	if reason, next := screen.Refusal(bad); reason != "" {
		if len(render.MissingStores(bad)) > 0 {
			a.warnOfEmpty(files)
		}
		return &errs.Error{Class: errs.ErrProblems, Op: "plan", Reason: reason, Advice: next}
	}
	if out != "" {
		if err := agent.WritePlan(a.FS, out, p); err != nil {
			return err
		}
	}
	a.sayNextAfterPlan(p, out)
	return nil
}

// warnOfEmpty warns of each empty file. A file of answers may be empty, but a report only after a
// failure.
func (a *app) warnOfEmpty(files []string) {
	for _, file := range files {
		if st, err := a.FS.Stat(file); err == nil && st.Mode().IsRegular() && st.Size() == 0 {
			a.Warn("%s is empty: if it is a report, copy or collect it again", file)
		}
	}
}

// sayNextAfterPlan says what to do with a plan. out is its file; "" if it has none.
//
// A plan may have questions to the stores. If their answers could change an action or the loss
// statement, p.Unchecked is set, and collect --answer comes next. Otherwise apply does.
func (a *app) sayNextAfterPlan(p *plan.Plan, out string) {
	questions := humanize.Plural(len(p.AllQuestions()), "question", "questions")
	switch {
	case out == "" && p.Unchecked == nil:
		a.Say("The plan was not written. To write it: -o FILE")
	case out == "":
		a.SayNext("The plan was not written. It has %s. Write it with -o FILE. Then, on each "+
			"store: `collect --answer FILE DIR -o ANSWERS`", questions)
	case p.Unchecked != nil:
		a.Say("Written to %s. It has %s. Plan again with the reports and the answers.", out,
			questions)
		a.SayNext("Next, on each store: `collect --answer %F DIR -o ANSWERS`", out)
	default:
		if len(p.Optional) > 0 {
			a.SayNext("The plan is complete. To learn more about transactions, plan again after: "+
				"`collect --answer %F DIR -o ANSWERS`", out)
		}
		a.SayNext("Written to %s. Next, on each store: `apply --plan %F DIR`", out, out)
	}
}

// warnUnchecked warns before apply carries out a plan that answers could still change.
func (a *app) warnUnchecked(p *plan.Plan, file string) {
	open := p.OpenChecks()
	if !p.Final || len(open) == 0 { // apply refuses a plan that is not final
		return
	}
	for _, c := range open {
		a.Warn("the plan has not checked %s", c)
	}
	a.Say("%s", a.Spell(hint.Say("To check that, plan again after this command on each store: "+
		"`collect --answer %F DIR -o ANSWERS`", file)))
}

// findMinResolvedTS returns the newest time up to which a report of PD proves the data complete.
func (a *app) findMinResolvedTS(pds []*report.PDReport) (mvcc.TS, error) {
	if len(pds) == 0 {
		return a.ParseTWithPD("to-ts", readcmd.MinResolvedTS, nil) // fails, and asks for --pd
	}
	newest := pds[0]
	for _, pd := range pds {
		if pd.ConsistentTS == 0 {
			return 0, term.Usagef("%s: no T is known to be consistent: %s; "+
				"pass a timestamp with --to-ts", pd.DataDir, pd.ConsistentWhy)
		}
		if pd.ConsistentTS > newest.ConsistentTS {
			newest = pd
		}
	}
	t := newest.ConsistentTS
	a.Say("min-resolved-ts is %s = %s: %s", t, t.RFC3339(), newest.ConsistentWhy)
	return t, nil
}

// consistentPlanCommand returns the command line of plan with --to-ts consistent. If p has a T, its
// reports serve only that T. The advice then says to collect new reports first.
func (a *app) consistentPlanCommand(p *plan.Plan) hint.Message {
	again := term.WithT(a.Args, term.Consistent)
	if p.ToTS != 0 {
		return hint.Say("run collect again with --to-ts consistent; then: %s", again)
	}
	return again
}
