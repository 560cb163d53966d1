package decide

import (
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The prover shows that a replica on a damaged store has lost nothing, by comparing its checksums
// with those of another replica. Both must be at the same log index. If one has applied entry 100
// and the other 105, the first must include the entries 101 to 105 in its checksums.
//
// That works for puts and deletes of single records, but not for every command. This file uses
// the reports to check whether the entries in between allow it.

// route describes how one store catches up to a target index of a region, for the keys that are
// compared. With a merge on the way, several replicas of the store take part.
type route struct {
	// peers are the replicas that have the keys now.
	peers []*report.PeerReport
	// sources are the regions that merge into the region on the way.
	sources []report.MergeSource
	// region and state are the descriptor and the peer state at the target index.
	region *raftstate.Region
	state  raftstate.PeerState
	// idle is true if no entry on the way changes a record or the region.
	idle bool
}

// route walks the log of replica from its applied index to index. It returns nil if the checksums
// of keys cannot include these entries, or if the region lacks some of the keys at index.
//
// Changes of peers, splits and merges can be on the way. A range deletion, an ingest or a flashback
// cannot. Nor can a split that takes some of the keys away.
func (pr *prover) route(replica *report.PeerReport, index uint64, keys []keyrange.Span) *route {
	if !replica.Usable {
		return nil
	}
	needsEntries := index > replica.Applied
	if needsEntries && (index > replica.Last || replica.Region.IsInFlashback) {
		return nil
	}
	r := &route{region: replica.Region, state: replica.State, idle: true}
	if len(inside(keys, replica.Region)) > 0 {
		r.peers = append(r.peers, replica)
	}
	for _, entries := range between(replica.Log, replica.Applied, index) {
		switch {
		case entries.Kind != report.GroupAdmin && entries.Kind != report.GroupConfChange:
			if !hasOnlyPlainWrites(entries, r.region) {
				return nil
			}
			r.idle = r.idle && entries.Write == nil
		case entries.Changes(r.region):
			// The commands for flashback, witnesses and hash checks rule out a route.
			if entries.Admin.Effect().Has(raftstate.NeedsOldDescriptor) {
				return nil
			}
			after, state, _ := r.region.After(r.state, asApplied(replica, r.region, entries))
			// The region must lose none of the keys, and the source of a merge needs its own route.
			lostKeys := outside(inside(keys, r.region), &after)
			if len(lostKeys) > 0 {
				return nil
			}
			if entries.Admin != nil && entries.Admin.Source != nil {
				if ok := pr.addMergeSource(r, replica.StoreID, entries.Admin, keys); !ok {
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
func (pr *prover) addMergeSource(r *route, store uint64, merge *raftstate.Admin,
	keys []keyrange.Span) bool {
	if keys = inside(keys, merge.Source); len(keys) == 0 {
		return true
	}
	source := pr.peer(merge.Source.ID, store)
	if source == nil {
		return false
	}
	// merge is a CommitMerge. At its index Commit, the source must have applied PrepareMerge, and
	// have the epoch that the command expects.
	from := pr.route(source, max(merge.Commit, source.Applied), keys)
	if from == nil || from.state != raftstate.Merging || from.region.Epoch != merge.Source.Epoch {
		return false
	}
	r.peers = append(r.peers, from.peers...)
	r.sources = append(append(r.sources, from.sources...),
		report.MergeSource{RegionID: merge.Source.ID, Version: merge.Source.Epoch.Version,
			Last: merge.Commit})
	return true
}

// peer returns the live replica of a region on a store; nil if there is none.
func (pr *prover) peer(region, store uint64) *report.PeerReport {
	return livePeer(pr.peers, report.RegionStore{Region: region, Store: store})
}

// hasOnlyPlainWrites tells whether log entries do no more than put and delete single records of a
// region.
func hasOnlyPlainWrites(g report.LogGroup, r *raftstate.Region) bool {
	emptyOrWrite := g.Kind == report.GroupEmpty || g.Kind == report.GroupWrite
	if !emptyOrWrite || g.Blocked != "" {
		return false
	}
	if g.Write == nil {
		return true
	}
	return g.Write.Ingests+g.Write.DeleteRanges == 0 && g.Epoch.Version == r.Epoch.Version
}

// inside returns the parts of some spans that are in a region, and outside returns the others.
func inside(keys []keyrange.Span, r *raftstate.Region) []keyrange.Span {
	return keyrange.Outside(keys, outside(keys, r))
}

func outside(keys []keyrange.Span, r *raftstate.Region) []keyrange.Span {
	return keyrange.Outside(keys, []keyrange.Span{spanOf(r)})
}
