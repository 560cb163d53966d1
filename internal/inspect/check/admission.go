package check

import (
	"context"
	"math"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/compat"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/plan/admission"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file gathers what PD will hear from a store, for package admission.

// Admission returns the store as TiKV would register it.
func (r *CheckResult) Admission() admission.Store {
	s := admission.Store{Dir: r.Dir, ID: r.StoreID, ClusterID: r.ClusterID, Address: r.Address,
		Labels: r.labels, Survivors: r.survivors, LastIndexes: r.lastIndexes}
	for i := range r.regions {
		if r.regions[i].Live() {
			s.Replicas = append(s.Replicas, &r.regions[i].State.Region)
		}
	}
	for i := range r.ahead {
		s.Ahead = append(s.Ahead, &r.ahead[i])
	}
	return s
}

// noteLaterEpochs follows the unapplied entries of all replicas. After a power failure, PD can know
// an epoch that only these entries have.
func (c *checker) noteLaterEpochs(ctx context.Context) error {
	if !c.options.Joined || c.store.Raft == nil {
		return nil
	}
	followed := map[uint64]bool{}
	for _, r := range c.store.LiveRegions() {
		if err := errs.Interrupted(ctx); err != nil {
			return err
		}
		c.followLog(r.State, raftstate.Derive(nil, r.Apply).Applied, followed)
	}
	return nil
}

// followLog notes each descriptor that a region gets after an applied index. It also follows the
// regions that its splits create, whose logs may have gone on. It stops at damage, which other
// steps report. followed has the new regions that it has seen.
func (c *checker) followLog(state raftstate.RegionLocalState, applied uint64,
	followed map[uint64]bool) {
	follower := raftstate.NewFollower(state, applied)
	var children []raftstate.Region
	_ = c.store.Raft.Entries(state.Region.ID, raftlog.After(applied), math.MaxUint64,
		func(e raftstate.Entry) error {
			before := follower.Region.Epoch
			outcome, err := follower.Next(e)
			if follower.Region.Epoch != before {
				c.result.ahead = append(c.result.ahead, follower.Region)
			}
			children = append(children, outcome.Children...)
			return err
		})
	for _, child := range children {
		if !followed[child.ID] {
			followed[child.ID], c.result.ahead = true, append(c.result.ahead, child)
			c.followLog(raftstate.RegionLocalState{Region: child}, raftstate.InitLogIndex, followed)
		}
	}
}

// noteLabels takes the labels of the store from a configuration, unless that has none: they can
// also come from a flag, which only last_tikv.toml shows.
func (c *checker) noteLabels(config compat.Settings) {
	labels := map[string]string{}
	for name, value := range config.Values {
		if key, isLabel := strings.CutPrefix(name, "server.labels."); isLabel {
			labels[key] = value
		}
	}
	if len(labels) > 0 {
		c.result.labels = labels
	}
}
