package readcmd

import (
	"cmp"
	"context"
	"time"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/internal/repair/summarize"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// planner implements recommend.Planner for one run of check. It turns each command line into the
// options of a dry run that prints nothing.
type planner struct {
	*App
	ctx context.Context
	run *checkRun

	// examined are the stores of the last Examine, and args its arguments.
	examined *repair.Examined
	args     recommend.RecoverArgs
	clients  []rpc.Client
}

func (r *planner) Examine(args recommend.RecoverArgs) (found repair.Found) {
	r.args = args
	r.examined, found = repair.Examine(r.ctx, r.reach(args.Dirs),
		r.recoverOptions(new(choice.DryRun), args.FailedStores, choice.RecoverFlags{}))
	return found
}

func (r *planner) Plan(failedStores []uint64, flags choice.RecoverFlags) (out choice.DryRun) {
	res, err := r.examined.Plan(r.ctx, r.recoverOptions(&out, failedStores, flags))
	if res != nil && res.DoneBefore { // the driver then makes no plan
		out.Plan = &plan.Plan{Final: true}
	}
	out.Err, out.MetDamage, out.Forecast = err, r.examined.HasMetDamage(), r.examined.Forecast()
	return out
}

// reach returns the stores for the next dry runs, instead of those of the earlier ones.
func (r *planner) reach(dirs []string) []rpc.Client {
	r.close()
	r.clients = r.AtAll(r.TryReach(dirs))
	return r.clients
}

// close closes the stores of the last dry run.
func (r *planner) close() {
	if r.examined != nil {
		r.examined.Close()
	}
	closeLocal(r.clients)
	r.examined, r.clients = nil, nil
}

// recoverOptions returns the options of one choice for the stores of r.args.
func (r *planner) recoverOptions(out *choice.DryRun, failedStores []uint64,
	flags choice.RecoverFlags) repair.ClusterOptions {
	o := r.newOptions(agent.CommandRecover, out, flags.Forced())
	o.Quick, o.RaftLost, o.PD = r.args.Quick, r.args.RaftLost, r.reportPD(r.args)
	o.StoreID, o.ClusterID, o.Plan.FailedStores = r.args.StoreID, r.args.ClusterID, failedStores
	o.Plan.Consistent, o.Plan.ToTS = flags.Kind == choice.Consistent, flags.T
	o.Silent.HasReadOldData = !r.run.Quick && !r.run.HasRunningStore()
	return o
}

func (r *planner) Survey(args recommend.RecoverArgs) *plan.Plan {
	r.close()
	o := r.newOptions(agent.CommandRecover, new(choice.DryRun), nil).Plan
	o.FailedStores, o.Running, o.MayOutline = args.FailedStores, r.run.HasRunningStore(), true
	reports, closeStores := r.OpenReports(r.ctx, args.Dirs)
	defer closeStores()
	p, err := repair.Survey(reports, r.reportPD(args), o)
	if err != nil {
		r.Log.Info("cannot tell whether a rewind is needed: " + err.Error())
	}
	return p
}

func (r *planner) reportPD(args recommend.RecoverArgs) []*report.PDReport {
	if args.PD == nil {
		return nil
	}
	return []*report.PDReport{collect.FromPD(args.PD, r.Version)}
}

func (r *planner) Mend(how plan.Mend, raftLost bool) (out choice.DryRun) {
	o := r.newOptions(agent.CommandMend, &out, nil)
	o.RaftLost, o.Others = raftLost, r.Nodes.Cluster.OtherStores()
	if r.run.Stores[0].StoreID == 0 {
		o.StoreID, o.ClusterID = r.Nodes.Cluster.FindLostIdentity(r.ctx)
	}
	res, err := repair.Mend(r.ctx, r.reach(r.run.StoreDirs)[0], nil, how, o)
	out.Err = err
	if res != nil {
		out.StoreLoss = summarize.Store(res, nil, nil)
	}
	return out
}

func (r *planner) Tombstone(regions []uint64) (out choice.DryRun) {
	o := regionedit.Options{Command: regionedit.Tombstone, Args: regionedit.Args{Regions: regions},
		DryRun: true, Now: r.Now(), Version: r.Version, Others: r.Nodes.Cluster.OtherStores(),
		Preview: func(res *agent.Result) {
			out.StoreLoss = summarize.Store(res, nil, nil)
			setRefusals(&out, res.Problems, nil)
		}}
	_, out.Err = regionedit.Edit(r.ctx, r.reach(r.run.StoreDirs)[0], o)
	return out
}

func (r *planner) FindStoppedOthers() []string {
	return r.Nodes.Cluster.FindStoppedOthers(r.ctx).IDs()
}

// DryRunOn lets dryRun read some stores, which may be running, and gives it its time limit.
func (a *App) DryRunOn(dirs []string, dryRun func([]rpc.Client, *repair.Silent) error) error {
	stores := a.AtAll(a.TryReach(dirs))
	defer closeLocal(stores)
	return dryRun(stores, &repair.Silent{Patience: a.patience()})
}

// newOptions returns the options of a dry run that writes its preview into out. forced are the
// problems that the command accepts.
func (r *planner) newOptions(command string, out *choice.DryRun,
	forced []string) repair.ClusterOptions {
	o := plan.Options{PlanID: command + "-dry-run", Tool: r.Version,
		Made:      r.run.compareOptions.Now.UTC().Format(time.RFC3339),
		SafePoint: r.run.options.SafePoint, Forced: forced}
	// The real command will stop PD and read its files, but the dry run cannot. So it accepts an
	// unknown GC safe point, and takes the stores of TiFlash from PD's answer over the network.
	if live := r.Nodes.Live; live != nil && live.PDRuns {
		o.Forced = append(forced, new(problem.UnknownSafePoint).Name())
		if live.PD != nil {
			o.TiFlashStores = pdstate.TiFlashIDs(live.PD.Stores)
		}
	}
	return repair.ClusterOptions{Command: command, DryRun: true, Plan: o,
		Silent: &repair.Silent{Patience: r.patience()},
		Now:    r.run.compareOptions.Now, Threads: r.Threads, Memory: int64(r.Memory),
		Version: r.Version, DeletedRows: deletedrows.Options{FS: r.FS, Dirs: r.OutputDirs},
		Show: func(s *repair.Overview) {
			out.Plan = s.Plan
			setRefusals(out, render.Problems(s), o.Forced)
		}}
}

// setRefusals notes those of a preview's problems with which the command would refuse.
func setRefusals(out *choice.DryRun, all []problem.Record, forced []string) {
	run := render.CommandInfo{Accepted: map[string]bool{}}
	for _, name := range forced {
		run.Accepted[name] = true
	}
	out.Refusals = run.Blocking(all)
	out.Announced = render.FirstOfEachName(out.Refusals)
}

// patience is how long one step of check may read data before a command is suggested. A dry run
// ends with repair.ErrTooLong before a step that would take longer.
func (a *App) patience() time.Duration { return cmp.Or(a.Patience, time.Minute) }
