package repair

import (
	"errors"
	"time"

	"github.com/tikv-repair/tikv-repair/repair/agent"
)

// Rehearsal is a dry run by which check learns how a command would end. It ends with the refusals
// of the preview. The stores do not read again what check has read: see scan.Pass.
type Rehearsal struct {
	// Patience bounds each step. The rehearsal ends with ErrTooLong before one that would read for
	// a longer time. If it has a plan by then, ClusterOptions.Show still gets that.
	Patience time.Duration
	// OnlyPlan ends it before the stores prepare their parts, and the guard reads rows.
	OnlyPlan bool
}

// ErrTooLong ends a rehearsal that would read for longer than its Patience.
var ErrTooLong = errors.New("that would take too long")

// limitRehearsal returns ErrTooLong if this is a rehearsal, and its next step would take too long.
// bytes estimates how much that step reads of a store.
func (d *driver) limitRehearsal(bytes func(*clusterStore) int64) error {
	if d.o.Rehearsal == nil {
		return nil
	}
	hosts := map[string][]agent.Load{}
	for _, s := range d.stores {
		hosts[s.Host()] = append(hosts[s.Host()],
			agent.Load{All: bytes(s), Threads: s.load.Threads})
	}
	if ForecastOf(hosts).All > d.o.Rehearsal.Patience {
		return ErrTooLong
	}
	return nil
}

// bytesToPlan estimates the bytes that a store reads for the search for damage, the examination,
// and the preview of a rewind.
func (d *driver) bytesToPlan(s *clusterStore) int64 {
	if d.mode.reading == agent.ReadAll {
		return s.load.All - s.load.Passed
	}
	return max(0, s.load.Quick-s.load.Passed)
}

// bytesToGuard estimates the reading of the replicas that the plan changes.
func (d *driver) bytesToGuard(s *clusterStore) int64 {
	part := d.plan.Store(s.StoreID)
	if part == nil {
		return 0
	}
	return s.load.OfReplicas(len(part.Actions))
}
