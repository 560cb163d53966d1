package decide

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Two replicas can be compared only at the same log entry. The one that lags adds the effect of its
// unapplied entries to its checksums. This file finds out for the prover of intact.go whether it
// can.

// route is how the logs of one store bring some keys to a log entry of a region. On the way, they
// change single records only, so a sum can include their effect.
type route struct {
	// peers are the replicas that have the keys now.
	peers []*plan.PeerReport
	// sources are the regions that merge into the region on the way.
	sources []plan.MergeSource
	// region and state are those at the entry. idle: no entry changes a record or the region.
	region *raftstate.Region
	state  raftstate.PeerState
	idle   bool
}

// route returns the route from the applied index of t to index; nil if there is none.
//
// Changes of peers, splits and merges can be on the way. A range deletion, an ingest or a flashback
// cannot. Nor can a split that takes some of the keys away.
func (x *prover) route(t *plan.PeerReport, index uint64, keys []plan.Span) *route {
	if !t.Usable {
		return nil
	}
	needsEntries := index > t.Applied
	if needsEntries && (index > t.Last || t.Region.IsInFlashback) {
		return nil
	}
	r := &route{region: t.Region, state: t.State, idle: true}
	if len(inside(keys, t.Region)) > 0 {
		r.peers = append(r.peers, t)
	}
	for _, g := range between(t.Log, t.Applied, index) {
		switch {
		case g.Kind != plan.GroupAdmin && g.Kind != plan.GroupConfChange:
			if !hasOnlyPlainWrites(g, r.region) {
				return nil
			}
			r.idle = r.idle && g.Write == nil
		case g.Changes(r.region):
			// notForLearners lists flashbacks, and other commands that need the old descriptor.
			if g.Admin != nil && slices.Contains(notForLearners, g.Admin.Type) {
				return nil
			}
			after, state, _ := r.region.After(r.state, asApplied(t, r.region, g))
			// The region must lose none of the keys, and the source of a merge needs its own route.
			lostKeys := outside(inside(keys, r.region), &after)
			if len(lostKeys) > 0 {
				return nil
			}
			if g.Admin != nil && g.Admin.Source != nil {
				if ok := x.addMergeSource(r, t.StoreID, g.Admin, keys); !ok {
					return nil
				}
			}
			r.region, r.state, r.idle = &after, state, false
		}
	}
	if len(outside(keys, r.region)) > 0 {
		return nil
	}
	return r
}

// addMergeSource adds the source of a merge to a route, if it has some of the keys. It returns
// false if the store cannot bring the source to the merge.
func (x *prover) addMergeSource(r *route, store uint64, a *raftstate.Admin, keys []plan.Span) bool {
	if keys = inside(keys, a.Source); len(keys) == 0 {
		return true
	}
	source := x.peer(a.Source.ID, store)
	if source == nil {
		return false
	}
	from := x.route(source, max(a.Commit, source.Applied), keys)
	if from == nil || from.state != raftstate.Merging || from.region.Epoch != a.Source.Epoch {
		return false
	}
	r.peers = append(r.peers, from.peers...)
	r.sources = append(append(r.sources, from.sources...),
		plan.MergeSource{RegionID: a.Source.ID, Version: a.Source.Epoch.Version, Last: a.Commit})
	return true
}

// replicas returns the peers of a region.
func (x *prover) replicas(region uint64) []*plan.PeerReport {
	byRegion := func(p *plan.PeerReport, id uint64) int { return cmp.Compare(p.RegionID, id) }
	from, _ := slices.BinarySearchFunc(x.peers, region, byRegion)
	to, _ := slices.BinarySearchFunc(x.peers, region+1, byRegion)
	return x.peers[from:to]
}

// peer returns the live replica of a region on a store; nil if there is none.
func (x *prover) peer(region, store uint64) *plan.PeerReport {
	for _, p := range x.replicas(region) {
		if p.StoreID == store && p.Live() {
			return p
		}
	}
	return nil
}

// hasOnlyPlainWrites tells whether log entries do no more than put and delete single records of a
// region.
func hasOnlyPlainWrites(g plan.LogGroup, r *raftstate.Region) bool {
	emptyOrWrite := g.Kind == plan.GroupEmpty || g.Kind == plan.GroupWrite
	if !emptyOrWrite || g.Blocked != "" {
		return false
	}
	if g.Write == nil {
		return true
	}
	return g.Write.Ingests+g.Write.DeleteRanges == 0 && g.Epoch.Version == r.Epoch.Version
}

// inside returns the parts of some spans that are in a region, and outside returns the others.
func inside(keys []plan.Span, r *raftstate.Region) []plan.Span {
	return plan.Outside(keys, outside(keys, r))
}

func outside(keys []plan.Span, r *raftstate.Region) []plan.Span {
	return plan.Outside(keys, []plan.Span{spanOf(r)})
}
