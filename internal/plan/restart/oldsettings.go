package restart

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// The steps after a repair change settings of PD: they stop its schedulers, and let it add replicas
// faster. This file restores the old values, and lists those that still differ.
//
// scheduleLimits has the limits of the schedulers, with PD's defaults. The steps set all to 0. The
// first is the limit for replicas, which addCompleteReplicas raises again before the others. So
// scheduleLimits[1:] are the limits that stay 0 until the end.

// limitOf returns PD's value for one of scheduleLimits. If p is nil or
// lacks the limit, it returns PD's default, l.Value.
func limitOf(p *pdstate.ClusterState, l pdstate.Limit) int {
	if p != nil {
		for _, x := range p.Limits {
			if x.Name == l.Name {
				return x.Value
			}
		}
	}
	return l.Value
}

// Halted tells whether PD's limits look like those of an unfinished attempt at the steps. Such an
// attempt sets all limits to 0, and raises that for replicas only after the speed of the stores.
// Any other 0 is the choice of the operator.
func Halted(p *pdstate.ClusterState) bool {
	if !areSchedulersOff(p) {
		return false
	}
	return limitOf(p, replicaLimit) == 0 || p.DefaultAddPeer == addPeerFast ||
		slices.Contains(slices.Collect(maps.Values(p.AddPeer)), addPeerFast)
}

// areSchedulersOff tells whether all limits are 0, except perhaps that for replicas.
func areSchedulersOff(p *pdstate.ClusterState) bool {
	return !slices.ContainsFunc(scheduleLimits[1:], func(l pdstate.Limit) bool {
		return limitOf(p, l) != 0
	})
}

// DefaultLimits returns the limits of a new PD.
func DefaultLimits() []pdstate.Limit { return slices.Clone(scheduleLimits) }

// addResumeSchedulers adds the step that restores the schedule limits and the store limits. If the
// old schedule limits are unknown, or were left at 0 by an earlier attempt, it sets PD's defaults.
func (s *stepBuilder) addResumeSchedulers() {
	step := Step{What: "Start PD's other schedulers again",
		Why: "now all regions have their replicas"}
	limits, halted := map[string]int{}, Halted(s.pd)
	for _, l := range scheduleLimits[1:] {
		limits[l.Name] = limitOf(s.pd, l)
		if halted {
			limits[l.Name] = l.Value
		}
	}
	switch {
	case s.pd == nil:
		step.Warnings = []string{
			"these are PD's defaults: if your cluster had other values, use them"}
	case halted:
		step.Warnings = []string{"PD had 0 for all of these limits, as after an earlier attempt " +
			"at these steps. This sets the defaults: if your cluster had other values, use them"}
	case areSchedulersOff(s.pd):
		step.Warnings = []string{"PD had 0 for all of these limits, and keeps that. It balances " +
			"no regions or leaders until you raise them"}
	case limitOf(s.pd, replicaLimit) == 0:
		// The operator had chosen 0, and addCompleteReplicas has raised it.
		limits[replicaLimit.Name] = 0
	}
	var stores []uint64
	if s.pd != nil {
		for _, st := range s.remainingStores() {
			stores = append(stores, st.ID)
		}
	}
	s.addRequests(&step, storeLimitRequests(s.pd, stores)...)
	s.addRequests(&step, post("config/schedule", limits))
	s.add(step)
}

// storeLimitRequests returns the requests that restore the add-peer rates in old: how fast PD may
// add replicas to each store. The first request sets the default rate for all stores, future ones
// included. One more follows for each store that had its own rate. old is nil if it is unknown.
func storeLimitRequests(old *pdstate.ClusterState, stores []uint64) []pdstate.Request {
	if old == nil {
		return []pdstate.Request{storesLimit("stores", addPeerDefault)}
	}
	usual := cmp.Or(old.DefaultAddPeer, addPeerDefault)
	out := []pdstate.Request{storesLimit("stores", usual)}
	for _, id := range stores {
		if rate := old.AddPeer[id]; rate > 0 && rate != usual {
			out = append(out, storesLimit(fmt.Sprint("store/", id), rate))
		}
	}
	return out
}

// Changed names the settings of PD that differ from those before the steps.
type Changed struct {
	Settings []string `json:"settings"`
	Restore  []string `json:"restore"` // commands
	// Unread: PD did not answer, so some of the settings may have their old values.
	Unread bool `json:"unread,omitempty"`
}

// Compare lists the settings that the steps have left changed, with the commands that restore them
// on the PD at url. old and now are PD's settings before the steps and at present. steps[:sent]
// have been sent to PD.
//
// now is nil if PD does not answer. All limits then count as changed.
func Compare(url string, old, now *pdstate.ClusterState, steps []Step, sent int) Changed {
	c := Changed{Settings: []string{}, Restore: []string{}, Unread: now == nil}
	restore := func(requests ...pdstate.Request) {
		for _, r := range requests {
			c.Restore = append(c.Restore, Curl(url, r))
		}
	}
	limits := map[string]int{}
	for _, l := range scheduleLimits {
		if was := limitOf(old, l); now == nil || limitOf(now, l) != was {
			c.Settings, limits[l.Name] = append(c.Settings, l.Name), was
		}
	}
	if len(limits) > 0 {
		restore(post("config/schedule", limits))
	}
	// Compare the add-peer limits, except for the stores that the steps make tombstones.
	stores := slices.DeleteFunc(slices.Sorted(maps.Keys(old.AddPeer)), func(id uint64) bool {
		return slices.ContainsFunc(steps, func(s Step) bool {
			return s.Kind == KindTombstone && slices.Contains(s.Stores, id)
		})
	})
	rateDiffers := func(id uint64) bool {
		return now.AddPeer[id] != 0 && now.AddPeer[id] != old.AddPeer[id]
	}
	if now == nil || slices.ContainsFunc(stores, rateDiffers) {
		c.Settings = append(c.Settings, "store-limit")
		restore(storeLimitRequests(old, stores)...)
	}
	// The steps switch strictly-match-label on for a while, so that PD refuses the lost stores. A
	// step of KindAnyLabels switches it off again. Without such a step, leave the setting alone.
	if Has(steps, KindAnyLabels) && (now == nil || now.StrictLabels) {
		c.Settings = append(c.Settings, strictSetting)
		restore(strictLabels(false))
	}
	// The step that raises PD's ids sets the marker snapshot-recovering for a moment. A TiKV that
	// starts while it is set does not serve. Suggest its removal only if one of these steps sets
	// it: otherwise it may belong to a restore with BR. Automatic means that the step has requests.
	setsMarker := slices.ContainsFunc(steps, func(s Step) bool {
		return s.Automatic() && s.Requests[0].Method == "POST" &&
			s.Requests[0].Path == recoveringMarker
	})
	if setsMarker && now != nil && slices.Contains(now.Markers, "snapshot-recovering") {
		c.Settings = append(c.Settings, "the marker snapshot-recovering")
		restore(del(recoveringMarker))
	}
	c.Add(steps[:sent])
	return c
}

// Add adds the settings that the sent steps have changed, and that resume does not restore, such as
// a lower max-replicas. Such a step has Later set, and its LaterCommand restores the old value.
func (c *Changed) Add(sent []Step) {
	for _, s := range sent {
		if s.Later == "" || !s.Automatic() {
			continue
		}
		if !slices.Contains(c.Settings, s.setting()) {
			c.Settings = append(c.Settings, s.setting())
		}
		c.Restore = append(c.Restore, s.laterCommands()...)
	}
}

// setting names the setting that a step changes for good.
func (p Step) setting() string {
	switch path := p.Requests[0].Path; {
	case p.Kind == KindCancelScaleIn:
		return fmt.Sprint("the state of store ", p.Stores[0])
	case path == "config/replicate":
		return "max-replicas"
	case path == "config/rules/batch":
		return "placement-rules"
	default:
		return strings.TrimPrefix(path, "config/")
	}
}
