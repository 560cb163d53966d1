package readcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/inspect/tsbounds"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

func (a *App) inspectCmd() *cobra.Command {
	var limits, pdSteps, space bool
	var pd []string // --pd DIR means the same as the argument DIR
	cmd := term.Command("inspect", func(cmd *cobra.Command, args []string) error {
		args = slices.Concat(args, pd)
		switch {
		case space:
			return a.printSpace(args)
		case limits && pdSteps:
			return term.Usagef("--limits and --pd-steps exclude each other")
		case limits:
			return a.printLimits(cmd.Context(), args)
		case pdSteps:
			return a.printPDSteps(args)
		}
		return a.inspect(cmd.Context(), args)
	})
	f := cmd.Flags()
	f.BoolVar(&limits, "limits", false, "show the facts that limit a recovery point")
	f.BoolVar(&pdSteps, "pd-steps", false, "print the steps to a running cluster")
	f.BoolVar(&space, "space", false, "show what can be deleted when a disk is full")
	f.Var((*term.Places)(&pd), "pd", "data `directory` of the stopped PD")
	a.addReadFlags(f)
	return cmd
}

// inspectResult is the result of inspect.
type inspectResult struct {
	Stores []*describe.Inspection `json:"stores"`
	PD     []*describe.PD         `json:"pd"`
	// RunningPD is set if a directory is that of a running member.
	RunningPD *render.RunningPD `json:"running_pd,omitempty"`
	failures
}

// inspect shows all directories. It goes on after one that cannot be opened.
func (a *App) inspect(ctx context.Context, dirs []string) error {
	if err := a.OneStore(dirs); err != nil {
		return err
	}
	out := &inspectResult{Stores: []*describe.Inspection{},
		failures: failures{Failed: []failedDir{}}}
	var members []*pd.MemberState
	var runningMembers []string
	var inUse error
	for _, o := range datadir.AskInspect.Try(ctx, a.AtAll(a.TryReach(dirs)), rpc.Empty{}) {
		in, err := o.Answer, o.Err
		var m *pd.MemberState
		if in == nil && err == nil { // the directory is one of PD
			m, err = describe.AskPDMember(ctx, o.Client)
		}
		switch {
		case o.Err == nil && isServerRunning(err):
			runningMembers, inUse = append(runningMembers, o.Dir()), err
		case err != nil:
			a.recordFailure(&out.failures, o.Dir(), err, len(dirs) > 1)
		case m != nil:
			members = append(members, m)
		default:
			in.Dir, out.Stores = o.Dir(), append(out.Stores, in)
			if len(in.Unreadable) > 0 && out.firstErr == nil {
				out.firstErr = &errs.Error{Class: errs.ErrCorrupt, Op: "inspect", Path: o.Dir(),
					Reason: in.Unreadable[0]}
			}
		}
	}
	if runningMembers != nil {
		var live *pd.Evidence
		if t := a.Nodes.Cluster; t != nil && containsAll(a.Nodes.PDs, runningMembers) {
			live, _ = t.AskPDNow(ctx)
		}
		if live == nil && len(runningMembers) == len(dirs) { // there is nothing to show
			return inUse
		}
		out.RunningPD = render.NewRunningPD(runningMembers, live)
	}
	var err error
	if out.PD, err = describe.GroupPD(members); err != nil {
		return err
	}
	if err := a.OutputDoc(out, render.InspectDoc(out.Stores, out.PD, out.RunningPD)); err != nil {
		return err
	}
	if out.firstErr != nil && len(dirs) > 1 {
		return &errs.Error{Class: term.ClassOf(out.firstErr), Op: "inspect",
			Reason: fmt.Sprintf("not all of %d directories could be read", len(dirs))}
	}
	return out.firstErr
}

// printLimits implements --limits, which helps the operator to choose the time T of a rewind. It
// prints the newest commits, unfinished transactions, differences between replicas, and the
// timestamps of PD. For a TiDB cluster, it adds the periods of DDL jobs and imports, in which a
// rewind refuses T. dirs are the directories of stores, and optionally of PD.
func (a *App) printLimits(ctx context.Context, dirs []string) error {
	names, pdDirs, err := a.storesAndPD(dirs, "--limits")
	if err != nil {
		return err
	}
	places, err := a.Reach(names)
	if err != nil {
		return err
	}
	// Open each store on its host. The method All of a question calls all stores.
	stores := a.AtAll(places)
	defer closeLocal(stores)
	opened, err := datadir.AskOpenFor.All(ctx, stores, datadir.ForRaftLog, nil)
	if err != nil {
		return err
	}
	read := readStores{dirs: names, clusterID: opened[0].ClusterID}
	var reports repair.Reports = func(o collect.Options, w io.Writer) error {
		_, err := datadir.AskOpenReport.All(ctx, stores, o, w)
		return err
	}
	o := tsbounds.Options{Memory: int64(a.Memory), ListUnfinished: reports.ListUnfinished}
	for i, s := range opened {
		if !s.AsOf.IsZero() {
			settled := mvcc.FromTime(s.AsOf.Add(-cluster.SettleTime), false)
			o.Settled = min(cmp.Or(o.Settled, settled), settled)
			read.running = append(read.running, stores[i])
		}
	}
	found, err := a.findPD(ctx, read, pdDirs)
	if err != nil {
		return err
	}
	if found.Evidence != nil {
		o.PD = collect.FromPD(found.Evidence, a.Version)
	}
	limits, err := tsbounds.Find(ctx, stores, o)
	if err != nil {
		return err
	}
	hasTiDB, err := datadir.AskHasTiDB.All(ctx, stores, rpc.Empty{}, nil)
	if err != nil {
		return err
	}
	if slices.Contains(hasTiDB, true) {
		limits.Jobs, err = repair.FindJobs(reports)
		if err != nil && ctx.Err() != nil {
			return err
		} else if err != nil {
			// Still print the other evidence, with a sentence about the failure.
			limits.Words = append(limits.Words,
				"DDL jobs and imports could not be looked at: "+err.Error())
		}
	}
	return a.OutputDoc(limits, render.TimeBounds(limits))
}

// StepsDirs reaches the directories from which the steps are computed.
func (a *App) StepsDirs(dirs []string) (steps.Dirs, error) {
	places, err := a.Reach(dirs)
	return steps.Dirs{FS: a.FS, Temp: a.Temp, Stores: a.AtAll(places)}, err
}

// printPDSteps is inspect --pd-steps. It prints the steps for the given directories of PD and TiKV,
// and the numbers from which they are computed.
func (a *App) printPDSteps(dirs []string) error {
	// Refuse flags such as --raft-dir if they would apply to several stores of a host.
	if err := a.OneStore(dirs); err != nil {
		return err
	}
	from, err := a.StepsDirs(dirs)
	if err != nil {
		return err
	}
	from.Tablets = true // accept stores of partitioned-raft-kv
	if from.Location, err = a.FindLocation(a.Root.Context(), dirs); err != nil {
		return err
	}
	if t := a.Nodes.Cluster; t != nil {
		from.URL = t.FirstMember().Advertised
	}
	given := a.TryReach(dirs)
	from.Loss = a.State(a.Root.Context(), given).LossSummary
	if err := term.FindMalformedAnswer(given); err != nil {
		return err
	}
	s, err := from.ForPD(a.Root.Context())
	if t := a.Nodes.Cluster; isServerRunning(err) && t.RunsEntirely(a.Root.Context()) {
		var d term.Doc
		d.Line("PD and TiKV are running, so no step is needed to start them.")
		d.Line("For the open steps of a repair: %s", t.Command("status"))
		none := steps.Restart{Numbers: []restart.PDNumber{}, Steps: []restart.Step{}}
		return a.OutputDoc(none, &d)
	}
	if err != nil {
		return err
	}
	if s.Steps, err = a.withoutRejectedStart(a.Root.Context(), s.Steps, dirs); err != nil {
		return err
	}
	for _, dir := range given { // a check goes on without a host whose link has failed
		if dir.Session != nil && dir.Session.LinkError() != nil {
			return dir.Session.LinkError()
		}
	}
	a.SpellSteps(s.Steps)
	var d term.Doc
	t := d.IfRoom(term.Roomy - 1).Table()
	for _, n := range s.Numbers {
		value := n.Value
		if n.Time != "" {
			value += " = " + n.Time
		}
		t.Add(n.Name, value, n.Source)
	}
	d.Fit(func(d *term.Doc, room int) {
		if room < term.Roomy-1 {
			d.Line("--verbose adds the numbers from which the steps are computed.")
		}
	})
	d.Gap()
	d.Append(render.RestartDoc(s.Steps))
	return a.OutputDoc(s, &d)
}

// SpellSteps prepares steps for --json. It adds the flags for reaching the hosts to each command.
func (a *App) SpellSteps(steps []restart.Step) {
	for i, s := range steps {
		if s.Run != nil {
			steps[i].Commands = []string{a.Spell(s.Run).String()}
		}
	}
}
