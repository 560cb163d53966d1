package repair

import (
	"slices"
	"sync"
	"time"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/capacity"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/summarize"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// Overview is all that the operator is told before a repair writes: its changes, losses, problems,
// space and time. It is plain data. The screen and the page are made from it.
type Overview struct {
	// Plan has the changes, losses and problems of the cluster. It need not be final.
	Plan *plan.Plan
	// Reports are those of which the plan was made; nil if an interrupted repair continues.
	Reports *report.Input
	// Stores are the previews of the stores that change or have problems of their own.
	Stores []*agent.Result
	// Loss is the data that readers lose by a rewind; nil without one.
	Loss *RewindEffect
	// DeletedRows says where the rewind saves the rows that it deletes; nil if there are none.
	DeletedRows *deletedrows.FileStatus
	// Dirs are those of the stores; nil for a plan from reports.
	Dirs []string
	// EnoughSpace: all stores are known to have room for the repair, and for their new replicas.
	EnoughSpace bool
	// Takes estimates the time from the operator's yes to the end; 0: unknown.
	Takes time.Duration
	// DroppedTails describe the incomplete ends of files, which TiKV would drop, too.
	DroppedTails []string
}

// show builds the overview, and passes it to the callback Show, at most once. A run that fails
// after planning calls it too.
//
// show also completes the plan: it adds warnings about disk space and the loss summary, and seals
// the plan, which renews its hash.
func (d *driver) show() {
	if d.overview != nil || d.result.Plan == nil || d.result.DoneBefore {
		return
	}
	d.overview = &Overview{Plan: d.plan, Reports: d.reports, Loss: d.result.Loss,
		DeletedRows: d.result.DeletedRows, Dirs: d.dirs(),
		DroppedTails: d.droppedTails, Takes: timeNeeded(d.members)}
	if saved := d.result.DeletedRows; saved != nil {
		d.overview.Takes += saved.Estimate.Takes
	}
	for _, m := range d.members {
		if m.Changes || d.mode.isMend || len(m.Result.Problems) > 0 {
			d.overview.Stores = append(d.overview.Stores, m.Result)
		}
	}
	d.overview.checkSpace()
	d.summarizeLoss()
	d.sealPlan()
	if d.options.Show != nil {
		d.options.Show(d.overview)
	}
}

// summarizeLoss stores the loss summary in a plan that this run has made. The caller must seal it.
func (d *driver) summarizeLoss() {
	if d.reports == nil {
		return
	}
	e := summarize.Evidence{Names: d.reports.Tables}
	if l := d.result.Loss; l != nil {
		e.Rewound, e.Problems = l.Logical.Tables, slices.Clone(l.Listed)
	}
	for _, m := range d.members {
		e.Problems = append(e.Problems, m.Result.Problems...)
	}
	s := summarize.New(d.plan, e)
	isChecked := d.options.Silent != nil && d.options.Silent.HasReadOldData
	if d.options.Quick && !isChecked && s.IsEmpty() { // "none" would claim more than was read
		s.Unchecked = []string{string(plan.CheckOldData)}
	}
	d.plan.LossSummary = s
}

// sealPlan renews the hash of the plan, and arranges that all stores get this form of it.
func (d *driver) sealPlan() {
	if d.reports != nil { // this run has made the plan
		d.plan.Seal()
	}
	p := d.plan
	pack := sync.OnceValues(func() (*rpc.Shared[agent.PackedPlan], error) { return agent.Pack(p) })
	for _, m := range d.members {
		m.plan, m.packPlan = p, pack
	}
}

// checkSpace adds a warning to the plan for each disk that is too small. The caller must seal the
// plan, also without a warning: the order of its problems may have changed.
func (s *Overview) checkSpace() {
	if s.Reports == nil || !s.Plan.Final || s.Plan.Busy() == 0 {
		return
	}
	written := map[uint64]int64{}
	for _, r := range s.Stores {
		if p := r.Preview; p != nil {
			written[r.StoreID] = p.SpaceNeeded + p.SpaceHeld
		}
	}
	low, known := capacity.Check(s.Plan, s.Reports, written)
	s.EnoughSpace = known && len(low) == 0
	addProblems(s.Plan, problem.Describe(low))
}

// timeNeeded estimates how long the change of all members takes, at the speed of the run so far.
func timeNeeded(members []*Participant) time.Duration {
	hosts := map[string][]progress.Work{}
	for _, m := range members {
		// Work has the effort spent on the store so far, and in Left the forecast for its change.
		w := m.Work
		w.Known = true
		if !m.Changes {
			w.Left = 0
		}
		hosts[m.Host()] = append(hosts[m.Host()], w)
	}
	d, _ := progress.Left(hosts)
	return d
}

// addProblems adds the problems that a plan lacks.
func addProblems(p *plan.Plan, found []problem.Record) {
	p.Problems = problem.Merge(p.Problems, found)
}
