package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Result is the cluster as the steps have decided it. Its exported members, with those of the
// embedded results, are all that package lossanalysis knows of the planner. Nothing may set them:
// tests/arch checks that.
type Result struct {
	*Input
	*replicaSet   // the surviving replicas of each region
	*keyMap       // which replica serves each key after the repair
	*logEnds      // how far the kept replicas reach in time; nil for mend
	*transactions // the outcome of the transactions that were open
	*effects      // what the planned changes mean for the data
}

// ToUnpack returns the packed regions that a step, or a reader of the result, has looked for. If
// there are any, the result is void: the caller must unpack them, and call Run again.
func (res *Result) ToUnpack() []uint64 { return res.toUnpack.regions }

// NewestCommit returns the newest commit_ts in the data of the stores, in the locks that the plan
// commits, and in unapplied entries.
func (res *Result) NewestCommit() (ts mvcc.TS) {
	for _, s := range res.Reports.Stores {
		ts = max(ts, s.NewestCommit)
	}
	for _, commit := range res.CommitTSByStart {
		ts = max(ts, commit)
	}
	return max(ts, res.newestPackedCommit, newestUnapplied(res.Reports.Peers))
}

// newestUnapplied returns the newest commit_ts in the unapplied entries of some peers.
func newestUnapplied(peers []*report.PeerReport) (ts mvcc.TS) {
	for _, p := range peers {
		for _, g := range p.EntriesAbove(p.Applied) {
			if g.Write != nil {
				ts = max(ts, g.Write.MaxCommitTS)
			}
		}
	}
	return ts
}

// KeptRows returns, by store id, how to read the rows of spans from the replicas that the plan
// keeps. Each store gets its share of the spans, the unapplied entries to apply first, and the
// locks to count as committed.
//
// complete is false if some keys have no replica, or one with gaps or with an unapplied snapshot.
func (res *Result) KeptRows(spans []keyrange.Span) (kept map[uint64]*report.KeptRows,
	complete bool) {
	kept, complete = map[uint64]*report.KeptRows{}, true
	regions, logs := map[report.RegionStore]bool{}, res.newKeptLogs()
	for _, s := range keyrange.Union(spans) {
		for _, assigned := range res.RangesOf(s.Start, s.End) {
			if !assigned.HasReplica() || assigned.Replica.HasSnapshot() {
				complete = false
				continue
			}
			complete = complete && !res.HasGaps(assigned.Replica)
			store := assigned.Replica.StoreID
			if kept[store] == nil {
				kept[store] = &report.KeptRows{}
			}
			logs.add(assigned.Replica)
			part, _ := s.Cut(assigned.Start, assigned.End)
			kept[store].Spans = append(kept[store].Spans, part)
			kept[store].Logs = logs.byStore[store]
			regions[report.RegionStore{Region: assigned.Replica.RegionID, Store: store}] = true
		}
	}
	// Tell each store which locks in these replicas belong to committed transactions.
	for _, lock := range res.Reports.Locks {
		c := report.FoundCommit{StartTS: lock.StartTS,
			CommitTS: res.CommitTSByStart[lock.StartTS]}
		if c.CommitTS != 0 &&
			regions[report.RegionStore{Region: lock.RegionID, Store: lock.StoreID}] &&
			!slices.Contains(kept[lock.StoreID].Commits, c) {
			kept[lock.StoreID].Commits = append(kept[lock.StoreID].Commits, c)
		}
	}
	return kept, complete
}

// LogsIn returns, by store id, the unapplied entries of all usable replicas with keys in spans. It
// skips the packed regions, whose entries change nothing.
func (res *Result) LogsIn(spans []keyrange.Span) map[uint64][]report.KeptLog {
	logs := res.newKeptLogs()
	for i := range res.Regions {
		for _, p := range res.Regions[i].Peers {
			if keyrange.Touches(spans, spanOf(p.Region)) && res.IsUsable(p) && !p.HasSnapshot() {
				logs.add(p)
			}
		}
	}
	return logs.byStore
}

// WhyEndUnproven returns why the replica of the range x may lack the last log entries of its
// region. The caller has found no proof that the replica is complete. The first cause that applies
// counts.
func (res *Result) WhyEndUnproven(x *AssignedRange) replicastate.LossCause {
	members := res.Latest(x.Survivors.Peers).Peers
	logDamaged := func(q raftstate.Peer) bool { return res.logDamaged[q.StoreID] }
	storeLost := func(q raftstate.Peer) bool {
		return res.Store(q.StoreID) == nil || res.Abandoned(q.StoreID)
	}
	switch {
	case res.isStale(x):
		return replicastate.LossOldReplica
	case slices.ContainsFunc(members, logDamaged):
		return replicastate.LossRaftLog
	case slices.ContainsFunc(members, storeLost):
		return replicastate.LossStores
	case res.lacksCommitted(x):
		return replicastate.LossEntries
	case res.Skewed: // the stores are of different moments
		return replicastate.LossSkewed
	case res.earlierRepairLeftDoubts:
		return replicastate.LossEarlier
	}
	return replicastate.LossStores
}
