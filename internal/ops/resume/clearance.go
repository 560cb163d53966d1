package resume

import (
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// Run starts nothing, and advises no start, that the command check would reject. It asks
// Options.Clear once, before its first change. So does each run that continues an earlier one,
// until TiKV has started: the stores may have changed in between.

// Start describes the servers that are about to start.
type Start struct {
	// Dirs are the directories of the stores, and those of PD if it is stopped.
	Dirs []string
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

// Clearance is the permission for a Start.
type Clearance struct {
	// Accepted are the problems that only --force has overruled.
	Accepted []string
	// AllowsPlainStart: the servers can start without resume.
	AllowsPlainStart bool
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

// newStart returns the start of the given directories.
func (r *run) newStart() Start {
	s := NewStart(r.Dirs, r.Location)
	s.IsEntireAndUnrepaired, s.RevivesPD = r.onlyPD != nil, r.Launcher != nil || r.isolatesStoppedPD
	s.HasClusterRepair = r.Cluster.HasClusterRepair
	return s
}

// clearStart sets r.clearance, or refuses. It does nothing for a start without directories.
func (r *run) clearStart(ctx context.Context, s Start) error {
	if r.clearance != nil || r.Clear == nil || len(s.Dirs) == 0 {
		return nil
	}
	cleared, err := r.Clear(ctx, s)
	if err == nil {
		r.clearance = &cleared
	}
	return err
}

// clearOrWarn is clearStart directly before the steps, which may also come from a plan or a state
// file. It warns if it has no directory to check.
func (r *run) clearOrWarn(ctx context.Context, s Start) error {
	s.Dirs = slices.Concat(s.Dirs, r.ResultDirs)
	if len(s.Dirs) == 0 {
		r.Say("warning: resume has NOT checked the stores, because it has no data directory. " +
			"Before you start TiKV, run check on each store")
	}
	return r.clearStart(ctx, s)
}

// clearContinued is clearOrWarn for a run that continues the saved steps while TiKV is stopped.
// repair is nil if the stores show none.
func (r *run) clearContinued(ctx context.Context, repair *undo.Outline) error {
	m, s := r.saved, r.newStart()
	if len(r.Dirs) == 0 && r.Plan == "" {
		if s.Dirs, repair = r.readSavedDirs(ctx); repair != nil && repair.PlanID != m.PlanID {
			return &errs.Error{Class: errs.ErrPlanMismatch, Op: "resume", Path: r.State,
				Reason: "this file is for " + m.PlanID + ", and the stores have " + repair.PlanID,
				Advice: hint.Say("pass the data directories: `resume %D`", s.Dirs)}
		}
		s.HasClusterRepair = repair != nil
	}
	// Stores that no longer show their repair must prove that they can serve as a cluster. The
	// steps after an edit complete no replicas, and their stores may be only a part of the cluster.
	s.IsEntireAndUnrepaired = repair == nil && restart.Has(m.Steps, restart.KindComplete)
	if m.Loss != nil {
		s.Accepted = m.Loss.Accepted
	}
	return r.clearOrWarn(ctx, s)
}

// readSavedDirs returns the stores of the first run, and their repair. It returns none if it cannot
// read them, or if their paths now lead to another cluster.
func (r *run) readSavedDirs(ctx context.Context) (stores []string, _ *undo.Outline) {
	dirs, err := r.Reach(r.saved.Dirs)
	if err != nil {
		return nil, nil
	}
	in, repair, err := dirs.Read(ctx)
	if err != nil {
		return nil, nil
	}
	for _, s := range in.Stores {
		if s.ClusterID != r.saved.ClusterID {
			return nil, nil
		}
		stores = append(stores, s.Dir)
	}
	return stores, repair
}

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
