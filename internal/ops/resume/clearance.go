package resume

import (
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// No store starts, and none is advised to start, unless it has passed Gate.Clear as it is now. Each
// run asks the gate before its first change, so that a refusal costs nothing. It asks again
// directly before the start of TiKV, because a prompt or a wait may have taken hours.

// Start describes the servers that are about to start.
type Start struct {
	// Dirs are the directories of the stores, and those of PD if it is stopped.
	Dirs []string
	// Running are those among them on which TiKV runs already. Gate.Clear sets it.
	Running []string
	// Repair is the repair for which resume has begun, or has got the plan; zero without one.
	Repair Repair
	// IsEntireAndUnrepaired: these stores are to serve as a cluster, and no repair has compared
	// them.
	IsEntireAndUnrepaired bool
	// HasClusterRepair: a repair has examined all stores together since TiKV last ran.
	HasClusterRepair bool
	// RevivesPD: Run keeps only one member of PD if that is necessary.
	RevivesPD bool
	// Accepted are the problems that --force has overruled in the run that this one continues.
	Accepted []string
}

// Repair names a repair, and the stores that must have it.
type Repair struct {
	ID        string
	ClusterID uint64 // 0: unknown
	Stores    []uint64
}

func repairOf(p *plan.Plan) Repair {
	r := Repair{ID: p.PlanID, ClusterID: p.ClusterID}
	for _, part := range p.Stores {
		if !part.Idle() {
			r.Stores = append(r.Stores, part.StoreID)
		}
	}
	return r
}

// Clearance is the permission for a Start.
type Clearance struct {
	// Stores are the ids of the stores that have passed.
	Stores []uint64
	// AllRun: TiKV runs on all stores, so that nothing was left to check.
	AllRun bool
	// Accepted are the problems that only --force has overruled.
	Accepted []string
	// AllowsPlainStart: the servers can start without resume.
	AllowsPlainStart bool
}

// Gate checks stores before they start. It repeats a check only if their files have changed.
type Gate struct {
	Reach func(dirs []string) (steps.Dirs, error)
	// Check refuses a start that the command check would reject.
	Check func(context.Context, Start) (Clearance, error)

	// passed is the last result of Check, and seen has the directories as they were before it.
	passed Clearance
	seen   map[string]steps.Glance
}

// Clear returns the permission for a start, or refuses.
func (g *Gate) Clear(ctx context.Context, s Start) (Clearance, error) {
	dirs, err := g.Reach(s.Dirs)
	if err != nil {
		return Clearance{}, err
	}
	now, needsCheck := dirs.Glance(ctx), false
	for _, dir := range s.Dirs {
		if before, wasSeen := g.seen[dir]; now[dir].Runs {
			s.Running = append(s.Running, dir)
		} else if !wasSeen || before != now[dir] {
			needsCheck = true
		}
	}
	if !needsCheck {
		cleared := g.passed
		cleared.AllRun = len(s.Dirs) > 0 && len(s.Running) == len(s.Dirs)
		return cleared, nil
	}
	cleared, err := g.Check(ctx, s)
	if err == nil {
		g.passed, g.seen = cleared, now
	}
	return cleared, err
}

// NewStart returns the start of some directories. It adds the members of PD that place has, unless
// one of them runs.
func NewStart(dirs []string, place relocation.Status) Start {
	s := Start{Dirs: without(dirs, place.Names(relocation.Dir.IsMember))}
	if place.Names(relocation.Dir.IsRunningMember) == nil {
		s.Dirs = slices.Concat(place.Names(relocation.Dir.IsStoppedMember), s.Dirs)
	}
	return s
}

// clearStart sets r.clearance, or refuses. It checks all stores of the repair that it can reach,
// also if the operator has named only some.
func (r *run) clearStart(ctx context.Context) error {
	if r.Gate == nil {
		return nil
	}
	s := NewStart(slices.Concat(r.Dirs, r.ResultDirs), r.Location)
	if r.clearance != nil { // PD may have started since
		s.Dirs = without(s.Dirs, r.Location.Names(relocation.Dir.IsMember))
	}
	if r.Launcher == nil { // a Launcher starts only the stores of r.Dirs
		s.Dirs = append(s.Dirs, without(r.Cluster.Surveyed, s.Dirs)...)
	}
	s.RevivesPD = r.Launcher != nil || r.isolatesStoppedPD
	s.Repair, s.IsEntireAndUnrepaired = r.planned, r.onlyPD != nil
	s.HasClusterRepair = r.Cluster.HasClusterRepair || r.planned.ID != ""
	recorded := r.appliedDirs
	if m := r.findContinued(); m != nil {
		m.describeStart(&s)
		recorded = append(slices.Clone(m.Dirs), without(recorded, m.Dirs)...)
	}
	if r.Cluster.Phase == undo.Undone && r.Cluster.RepairID == s.Repair.ID {
		s.Repair = Repair{} // refuseNoRepair says so
	}
	if len(s.Dirs) == 0 {
		if err := r.recallStores(ctx, &s, recorded); err != nil {
			return err
		}
	}
	cleared, err := r.Gate.Clear(ctx, s)
	if err == nil {
		r.clearance, r.clearedDirs = &cleared, s.Dirs
	}
	return err
}

// describeStart adds to s what an unfinished run knows of the stores.
func (m *savedState) describeStart(s *Start) {
	if m.Loss != nil {
		s.Accepted = m.Loss.Accepted
	}
	switch {
	case m.isOfOnlyPD():
		s.Repair.ClusterID, s.IsEntireAndUnrepaired = m.ClusterID, m.Done <= indexOfStart(m.Steps)
	case s.Repair.ID == "":
		s.Repair = Repair{ID: m.PlanID, ClusterID: m.ClusterID, Stores: m.keptStores()}
		// The steps after an edit of single stores complete no replicas.
		s.HasClusterRepair = restart.Has(m.Steps, restart.KindComplete)
	}
}

// explainDamage returns the refusal of the check, which names a repair, instead of the error of a
// store that is too damaged to be read.
func (r *run) explainDamage(ctx context.Context, err error) error {
	if errs.Unreadable(err) && len(r.Dirs) > 0 {
		return cmp.Or(r.clearStart(ctx), err)
	}
	return err
}

// findContinued returns the unfinished state whose steps will start the stores; nil if the run
// computes new ones.
func (r *run) findContinued() *savedState {
	m, last := cmp.Or(r.saved, r.beforePD), r.Cluster.Coverage
	switch {
	case m == nil || m.Finished != "":
		return nil
	case r.onlyPD != nil && r.onlyPD.PlanID != m.PlanID,
		r.planned.ID != "" && r.planned.ID != m.PlanID,
		last.RepairID != "" && !last.IsInService && last.RepairID != m.PlanID,
		r.Cluster.Phase == undo.Done && r.Cluster.Holders[m.PlanID] == nil && !m.isOfOnlyPD():
		return nil // another repair has come since
	}
	return m
}

// recallStores is for a run without directories. It adds the stopped stores to s that are still at
// the places which the first run, or the results of apply, have recorded.
func (r *run) recallStores(ctx context.Context, s *Start, places []string) error {
	otherRepair := ""
	for _, place := range places {
		dirs, err := r.Reach([]string{place})
		if err != nil {
			continue // listUnchecked names its store
		}
		if pending, isThere := dirs.FindStore(ctx, s.Repair.ClusterID); isThere {
			s.Dirs = append(s.Dirs, place)
			if pending != "" && pending != s.Repair.ID {
				otherRepair = pending
			}
		}
	}
	if otherRepair != "" {
		return &errs.Error{Class: errs.ErrPlanMismatch, Op: "resume",
			Reason: "the stores have another repair by now: " + otherRepair,
			Advice: hint.Say("pass the data directories: `resume --pd-url %s %D`", r.pd.URL(),
				s.Dirs)}
	}
	return nil
}

// listUnchecked returns those of some stores that the operator will start, and whose directories
// the run has not seen.
func (r *run) listUnchecked(ids []uint64) []uint64 {
	if r.Launcher != nil || r.clearance == nil || r.clearance.AllRun {
		return nil
	}
	return without(ids, r.clearance.Stores)
}

// warnOfUnchecked comes before the question, while the operator can still add directories.
func (r *run) warnOfUnchecked() {
	if ids := r.listUnchecked(r.saved.keptStores()); len(ids) > 0 && r.isBeforeStartOfTiKV() {
		r.Say("warning: resume has NOT checked the stores whose data directories it lacks: %s. "+
			"If it can reach them, add them as DIR or HOST:DIR", humanize.IDs(ids))
	}
}

// startTiKV checks the stores a last time. It then starts them, or tells the operator to do so.
func (r *run) startTiKV(ctx context.Context, ids []uint64) error {
	if err := r.clearStart(ctx); err != nil {
		return refusedStart{err}
	}
	if r.Launcher != nil {
		return r.Launcher.TiKV(ctx)
	}
	unchecked := r.listUnchecked(ids)
	if checked := without(ids, unchecked); len(checked) > 0 {
		r.Say("PD is ready. Start TiKV now on %s", r.withAddresses(checked))
	}
	if len(unchecked) > 0 {
		r.Say("%s", hint.Say("PD is ready, but resume has not checked %s. On each host, "+
			"`status DIR` must show %s as done, and `check --quick DIR` must find no error. "+
			"Only then start TiKV there", humanize.Stores(unchecked), r.saved.PlanID))
	}
	return nil
}

// refusedStart is an error of clearStart between the steps. It keeps its own advice, because the
// same command would fail again.
type refusedStart struct{ error }

func (e refusedStart) Unwrap() error { return e.error }

// summarizeLoss returns the loss that the result states. Only the plan of a repair shows that there
// is none.
func (r *run) summarizeLoss(in restart.Input) *loss.Summary {
	lost := cmp.Or(in.Loss, new(loss.Summary))
	if r.onlyPD != nil || in.Edited {
		lost = loss.Merge(lost, &loss.Summary{Unchecked: []string{string(plan.CheckCluster)}})
	}
	if r.clearance != nil {
		lost = lost.Accept(r.clearance.Accepted...)
	}
	return lost
}
