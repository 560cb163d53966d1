// Package resume brings a repaired cluster back to service. It carries out the steps of package
// restart on a running PD, and waits where they need time.
package resume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/pd/api"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/steps"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Options say what was repaired, and how to reach PD.
type Options struct {
	URL, CACert, Cert, Key string // of PD; the last three are files
	Plan                   string // file; or else Dirs
	Dirs                   []string
	Results                []string // of Plan: files, or data directories
	Scan                   scan.Options
	State                  string // file; empty: stateFile
	Release                string // of the TiKV that starts; empty: the same as before
	DryRun                 bool

	Now func() time.Time
	// Sleep waits, and returns an error when the run must end.
	Sleep   func(context.Context, time.Duration) error
	Say     func(format string, args ...any)
	Preview func([]restart.Step)
	Confirm func() (bool, error)
}

// State of a Result.
const (
	StateDryRun = "dry-run"
	StateDone   = "done"
	StateBefore = "done-before"
)

// Result tells what was done, and what is left for people.
type Result struct {
	State     string `json:"state"`
	URL       string `json:"pd_url"`
	ClusterID uint64 `json:"cluster_id"`
	// File has the steps that are done, and the old values of PD's settings.
	File  string         `json:"state_file"`
	Steps []restart.Step `json:"steps"`
	Left  []restart.Step `json:"left"`
}

type run struct {
	Options
	fs  base.FS
	pd  *api.Client
	m   *memory
	res *Result
}

// Run brings the cluster back to service. If it is interrupted, the same call continues.
func Run(ctx context.Context, fs base.FS, o Options) (*Result, error) {
	pd, err := api.New(fs, api.Options{URL: o.URL, CACert: o.CACert, Cert: o.Cert, Key: o.Key})
	if err != nil {
		return nil, err
	}
	r := &run{Options: o, fs: fs, pd: pd}
	if err := r.leader(ctx); err != nil {
		return nil, err
	}
	live, err := pd.State(ctx)
	if err != nil {
		return nil, err
	}
	if o.State == "" {
		r.State = stateFile(live.ClusterID)
	}
	r.res = &Result{URL: pd.URL(), ClusterID: live.ClusterID, File: r.State, Left: []restart.Step{}}
	if r.m, err = readMemory(fs, r.State); err != nil {
		return nil, err
	}
	if err := r.prepare(ctx, live); err != nil {
		return nil, err
	}
	r.res.Steps = r.m.Steps
	var later []restart.Step
	for _, s := range r.m.Steps {
		if s.Kind == restart.KindAfter {
			r.res.Left = append(r.res.Left, s)
		}
		if s.Later != "" {
			later = append(later, restart.Step{What: "Later, " + s.Later,
				Commands: []string{s.LaterCommand}})
		}
	}
	r.res.Left = append(r.res.Left, later...)
	if r.m.Finished != "" {
		r.res.State = StateBefore
		return r.res, nil
	}
	r.Preview(r.m.Steps[r.m.Done:])
	if o.DryRun {
		r.res.State = StateDryRun
		return r.res, nil
	}
	if ok, err := o.Confirm(); err != nil {
		return nil, err
	} else if !ok {
		return nil, &base.Error{Class: base.ErrDeclined, Op: "resume",
			Reason: "you did not answer yes; nothing was sent"}
	}
	r.res.State = StateDone
	return r.res, r.do(ctx)
}

// prepare finds the steps: in the file of an interrupted run, or from the plan.
func (r *run) prepare(ctx context.Context, live *pdstate.Summary) error {
	in, p, err := r.read()
	unfinished := r.m != nil && r.m.Finished == ""
	if err != nil && !(unfinished && errors.Is(err, base.ErrInUse)) {
		return err
	}
	if p != nil && p.ClusterID != live.ClusterID {
		return r.otherCluster(live.ClusterID, "the plan", p.ClusterID)
	}
	if unfinished {
		if err := r.claim(in, p, live.ClusterID); err != nil {
			return err
		}
	}
	if unfinished && (p == nil || p.PlanID == r.m.PlanID) {
		r.Say("continuing from %s", r.State)
		if start := startOf(r.m.Steps); r.m.Done < start {
			return r.stopped(ctx, r.m.Steps[start].Stores)
		}
		return nil // TiKV runs since the interrupted run
	}
	if p == nil {
		return &base.Error{Class: base.ErrUsage, Op: "resume",
			Reason: "these stores were not repaired since TiKV last ran",
			Next: "start TiKV as usual. To resume after a repair, give the plan with --plan, or " +
				"the data directories of the repaired stores"}
	}
	if r.m != nil && r.m.Finished != "" && r.m.PlanID == p.PlanID {
		return nil
	}
	if unfinished { // of an earlier repair: PD still has its settings
		live.Limits, live.AddPeer = r.m.Limits, r.m.AddPeer
	}
	in.Live, in.URL, in.Release = live, r.pd.URL(), r.Release
	list := restart.Steps(in)
	if err := r.stopped(ctx, list[startOf(list)].Stores); err != nil {
		return err
	}
	if err := r.fresh(ctx, p); err != nil {
		return err
	}
	r.m = &memory{Format: memoryFormat, PlanID: p.PlanID, ClusterID: p.ClusterID,
		Limits: live.Limits, AddPeer: live.AddPeer, Regions: in.Regions, Steps: list}
	for _, s := range live.Stores {
		if s.TiFlash() {
			r.m.TiFlash = append(r.m.TiFlash, s.ID)
		}
	}
	return nil
}

// read returns the repair that was done.
func (r *run) read() (restart.Input, *plan.Plan, error) {
	var in restart.Input
	var p *plan.Plan
	var err error
	switch {
	case r.Plan != "":
		if p, err = repair.ReadPlan(r.fs, r.Plan); err == nil {
			in, err = plan.RestartOf(p), r.applied(p)
		}
	case len(r.Dirs) > 0:
		if in, p, err = steps.Read(r.fs, r.Dirs, r.Scan); p != nil && in.PD == nil {
			in.PD, in.PDUnseen = p.PD, p.PD == nil
		}
	case r.m == nil || r.m.Finished != "":
		err = &base.Error{Class: base.ErrUsage, Op: "usage",
			Reason: "missing argument: the data directories of the repaired stores, or --plan PLAN"}
	}
	return in, p, err
}

// applied refuses if a store has not applied the plan. Without any result, it names the stores to
// look at.
func (r *run) applied(p *plan.Plan) error {
	all := r.beside(p)
	for _, path := range r.Results {
		some, err := repair.ReadResults(r.fs, path, p)
		if err != nil {
			return err
		}
		all = append(all, some...)
	}
	missing := repair.Missing(p, all)
	switch {
	case len(missing) == 0:
		return nil
	case len(all)+len(r.Results) == 0:
		var ids []uint64
		for _, s := range p.Stores {
			if !s.Idle() {
				ids = append(ids, s.StoreID)
			}
		}
		r.Say("warning: resume cannot see that the plan was applied on %s: there are no results "+
			"of apply beside %s. Start none of these stores before release has let it go",
			text.Stores(ids), r.Plan)
		return nil
	}
	return &base.Error{Class: base.ErrPlanMismatch, Op: "resume", Path: r.Plan,
		Reason: "these stores have not applied the plan: " + strings.Join(missing, "; "),
		Next: "on each: tikv-repair apply --plan PLAN DIR. If its result is elsewhere, add that " +
			"file to this command"}
}

// beside returns the results of the plan that lie in its directory, where the scripts for fleets
// put them.
func (r *run) beside(p *plan.Plan) (out []*repair.Result) {
	dir := r.fs.PathDir(r.Plan)
	names, err := r.fs.List(dir)
	if err != nil {
		return nil // resume works without them
	}
	for _, name := range names {
		if !strings.HasSuffix(name, ".result") && !strings.HasSuffix(name, ".results") {
			continue
		}
		some, err := repair.ReadResults(r.fs, r.fs.PathJoin(dir, name), p)
		if err != nil {
			continue
		}
		for _, x := range some {
			if x.PlanID == p.PlanID {
				out = append(out, x)
			}
		}
	}
	return out
}

// leader waits until PD has a leader. Without a majority of its members, PD does not answer at all.
func (r *run) leader(ctx context.Context) error {
	began, told := r.Now(), false
	return r.wait(ctx, waiting{what: "waiting for a leader of PD", check: func() (int, error) {
		ready, err := r.pd.Ready(ctx)
		if ready {
			return 0, err
		}
		if !told && r.Now().Sub(began) > leaderPatience {
			told = true
			r.Say("PD has no leader yet. Do its other members still have their disks? Then start " +
				"them, too. If they are lost for ever, stop PD, and follow the first steps of: " +
				"tikv-repair inspect --pd-steps PD-DIR… DIR…")
		}
		return 1, err
	}})
}

// leaderPatience is how long PD may take before resume asks for its other members.
const leaderPatience = 20 * time.Second

// stopped refuses if TiKV runs: PD must be ready before the first store registers.
func (r *run) stopped(ctx context.Context, ids []uint64) error {
	start, err := r.pd.Started(ctx)
	if err != nil {
		return err
	}
	stores, err := r.pd.Stores(ctx)
	if err != nil {
		return err
	}
	var running []uint64
	for _, s := range stores {
		if slices.Contains(ids, s.ID) && s.Heartbeat.After(start) {
			running = append(running, s.ID)
		}
	}
	if len(running) == 0 {
		return nil
	}
	return &base.Error{Class: base.ErrInUse, Op: "resume", Path: r.pd.URL(),
		Reason: "TiKV runs on " + text.Stores(running) + ", and PD is not ready for it",
		Next:   "stop TiKV on all stores, restart PD, and run the same command again"}
}

// fresh refuses if PD remembers regions that are newer than the repaired ones. PD would reject the
// repaired ones.
func (r *run) fresh(ctx context.Context, p *plan.Plan) error {
	known := 0
	var stale []uint64
	for x, err := range r.pd.Regions(ctx, "") {
		if err != nil {
			return err
		}
		known++
		if r.rejects(p, x) {
			stale = append(stale, x.ID)
		}
	}
	if len(stale) == 0 {
		return nil
	}
	return &base.Error{Class: base.ErrProblems, Op: "resume", Path: r.pd.URL(),
		Reason: fmt.Sprintf("PD remembers newer states of %s of %d, and would reject the "+
			"repaired ones", text.Plural(len(stale), "region", "regions"), known),
		Next: "stop all PD members, run on each: tikv-repair clean PD-DIR. Then start PD, and run " +
			"the same command again"}
}

// rejects tells whether PD, which remembers x, would reject a region of the plan (tikv/pd
// release-8.5 pkg/core/region.go PreCheckPutRegion: an overlapping region with a higher version, or
// the same region with a higher epoch).
func (r *run) rejects(p *plan.Plan, x api.Region) bool {
	return slices.ContainsFunc(p.Regions, func(c plan.RegionPlan) bool {
		n := c.New
		start, end := strings.ToUpper(x.Start), strings.ToUpper(x.End)
		if n.ID == 0 || end != "" && end <= n.StartKey.String() ||
			len(n.EndKey) > 0 && start >= n.EndKey.String() {
			return false
		}
		return x.Epoch.Version > n.Epoch.Version ||
			x.ID == n.ID && x.Epoch.ConfVer > n.Epoch.ConfVer
	})
}
