package repair

import (
	"errors"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// DryRun has the options of a silent dry run. Before check suggests a repair command, it
// rehearses that command, to learn whether and why the command would refuse. The run goes no
// further than the preview. The stores reuse the results of check (scan.Pass), so they read less.
type DryRun struct {
	// Patience is the time limit for each step of the driver. If a step is estimated to take
	// longer, the rehearsal ends with ErrTooLong before that step. If the plan exists by then,
	// ClusterOptions.Show is still called with the plan.
	Patience time.Duration
	// OnlyPlan ends the rehearsal as soon as the plan exists. The stores then do not prepare their
	// parts, and the guard reads no rows.
	OnlyPlan bool
	// HasReadOldData: check has found no damage in the data that ClusterOptions.Quick skips.
	HasReadOldData bool
	// MetDamage is set by the driver if it has begun again, to search all files.
	MetDamage bool
}

// ErrTooLong ends a rehearsal that would read for longer than its Patience.
var ErrTooLong = errors.New("that would take too long")

// limitRehearsal returns ErrTooLong if this is a rehearsal, and its next step would take too long.
// bytes estimates how much that step reads of a store.
func (d *driver) limitRehearsal(bytes func(*clusterStore) int64) error {
	if d.options.Rehearsal == nil {
		return nil
	}
	load := func(s *clusterStore) agent.Load {
		return agent.Load{All: bytes(s), Threads: s.load.Threads}
	}
	if d.forecast(load).All > d.options.Rehearsal.Patience {
		return ErrTooLong
	}
	return nil
}

// bytesToPlan estimates the bytes that a store reads for the search for damage, the examination,
// and the preview of a rewind.
func (d *driver) bytesToPlan(s *clusterStore) int64 {
	// All and Quick are the bytes of a full and of a quick run. Passed are the bytes that check has
	// read already.
	if d.mode.reading == agent.ReadAll {
		return s.load.All - s.load.Passed
	}
	return max(0, s.load.Quick-s.load.Passed)
}

// bytesToGuard estimates the bytes that the guard reads on a store: one replica of average size for
// each replica that loses rows. Most actions of a plan change only the peers of a region.
func (d *driver) bytesToGuard(s *clusterStore) int64 {
	return s.load.OfReplicas(countLosers(d.plan, s.StoreID, d.options.Quick))
}

// countLosers returns how many replicas of a store a plan deletes, empties or joins with others, or
// leaves as learners whose rows the leader may replace. With quick, the guard skips a learner that
// has the same log as the replica that the plan prefers.
func countLosers(p *plan.Plan, store uint64, quick bool) (n int) {
	part := p.Store(store)
	if part == nil {
		return 0
	}
	lagsBehind := map[uint64]bool{}
	for _, r := range p.Regions {
		logs := map[uint64]report.RaftNumbers{}
		for _, s := range r.Survivors {
			logs[s.StoreID] = s.RaftNumbers
		}
		lagsBehind[r.ID] = logs[store].Applied != logs[r.WinnerStore].Applied ||
			logs[store].Last != logs[r.WinnerStore].Last
	}
	for _, a := range part.Actions {
		own, _ := a.New.Region.PeerOn(store)
		isReplaced := own.Role == raftstate.Learner &&
			(!quick || a.Apply != nil || lagsBehind[a.RegionID])
		if a.Kind == plan.ActionTombstone || a.DeleteData || a.Join != nil || isReplaced {
			n++
		}
	}
	return n
}
