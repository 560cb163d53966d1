package repair

import (
	"errors"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Silent has the options of a dry run that the operator has not asked for. check makes it to learn
// whether and why a command would refuse, and a repair makes it before it stops any server. The run
// goes no further than the preview.
type Silent struct {
	// Patience is the time limit for reading. If the steps before the plan are estimated to take
	// longer, the run ends with ErrTooLong before them. If the loss check is, the run skips it,
	// shows its preview, and ends with ErrTooLong unless it is refused. The loss checks of all
	// choices share the limit.
	Patience time.Duration
	// HasReadOldData: check has found no damage in the data that ClusterOptions.Quick skips.
	HasReadOldData bool
}

// ErrTooLong ends a silent dry run that would read for longer than its Patience.
var ErrTooLong = errors.New("that would take too long")

// limitReading returns ErrTooLong if a silent dry run would read for too long before it has a plan
// and a preview.
func (d *driver) limitReading() error {
	if d.options.Silent == nil {
		return nil
	}
	d.lastForecast = d.forecast(func(s *clusterStore) agent.Load { return s.load })
	if d.timeToRead(d.bytesToPlan) > d.options.Silent.Patience {
		return ErrTooLong
	}
	return nil
}

// hasTimeForLossCheck tells whether the run can afford the loss check. If so, it counts that time
// as spent.
func (d *driver) hasTimeForLossCheck() bool {
	if d.options.Silent == nil {
		return true
	}
	total := d.timeOfLossChecks + d.timeToRead(d.bytesOfLossCheck)
	if total > d.options.Silent.Patience {
		return false
	}
	d.timeOfLossChecks = total
	return true
}

// timeToRead estimates how long a step takes that reads some bytes of each store.
func (d *driver) timeToRead(bytes func(*clusterStore) int64) time.Duration {
	return d.forecast(func(s *clusterStore) agent.Load {
		return agent.Load{All: bytes(s), Threads: s.load.Threads}
	}).All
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

// bytesOfLossCheck estimates the bytes that the loss check reads on a store: one replica of average
// size for each replica that loses rows. Most actions of a plan change only the peers of a region.
func (d *driver) bytesOfLossCheck(s *clusterStore) int64 {
	return s.load.OfReplicas(countLosers(d.plan, s.StoreID, d.options.Quick))
}

// countLosers returns how many replicas of a store a plan deletes, empties or joins with others, or
// leaves as learners whose rows the leader may replace. With quick, the loss check mostly skips a
// learner that applies no entries.
func countLosers(p *plan.Plan, store uint64, quick bool) (n int) {
	part := p.Store(store)
	if part == nil {
		return 0
	}
	for _, a := range part.Actions {
		own, _ := a.New.Region.PeerOn(store)
		isReplaced := own.Role == raftstate.Learner && (!quick || a.Apply != nil)
		if a.Kind == plan.ActionTombstone || a.DeleteData || a.Join != nil || isReplaced {
			n++
		}
	}
	return n
}
