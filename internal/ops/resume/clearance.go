package resume

import (
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// Run starts nothing, and advises no start, that the command check would reject. It asks
// Options.Clear once, before its first change.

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

// clearStart sets r.clearance, or refuses. A run that continues an earlier one has passed before,
// and may have started servers. With Options.Plan, there is no directory to check.
func (r *run) clearStart(ctx context.Context) error {
	if r.clearance != nil || r.continues || r.Clear == nil || len(r.Dirs) == 0 {
		return nil
	}
	s := NewStart(r.Dirs, r.Location)
	s.IsEntireAndUnrepaired, s.RevivesPD = r.onlyPD != nil, r.Launcher != nil || r.isolatesStoppedPD
	s.HasClusterRepair = r.Cluster.HasClusterRepair
	if len(s.Dirs) == 0 {
		return nil
	}
	cleared, err := r.Clear(ctx, s)
	if err == nil {
		r.clearance = &cleared
	}
	return err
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
