package decide

import (
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A replica without new writes may lag, or its region may just be idle. This file collects the
// signs from which recoverypoint.Find estimates when a replica or a store stopped getting writes.
//
// The reports tell two things about the time around the mark of a replica, its newest timestamp:
//
//	write write write write | CompactLog
//	         Busy          mark   Quiet
//
// Busy is about the time before the mark: the region was written continuously. Quiet is about the
// time after it: the log shows an idle region, usually by a CompactLog. If both hold, the workload
// has ended. A replica that is busy and not quiet may have been cut off from its leader.
//
// That suspicion is the sign CutOff. The sign Short is stronger: another replica proves that this
// one lacks entries, and it counts as having stopped at its mark.

// replicaEnd describes the last write of a replica. Pause is the longest time between two of its
// recent writes.
func replicaEnd(p *report.PeerReport, a report.Activity) recoverypoint.Replica {
	return recoverypoint.Replica{Store: p.StoreID, Mark: a.Mark, CutOff: a.Busy && !p.Quiet(),
		Pause: time.Duration(a.PauseMS) * time.Millisecond, Quiet: p.Quiet(),
		EmptyLog: len(p.Log) == 0, Unconfirmed: p.Last > p.Commit}
}

// storeEnds describes the last write of each store, by store id.
func (le *logEnds) storeEnds() map[uint64]recoverypoint.Store {
	writes := map[uint64]storeWrites{}
	for _, s := range le.Reports.Stores {
		writes[s.StoreID] = storeWrites{last: s.NewestCommit, marks: new(recoverypoint.Recent)}
	}
	peersOf, g := le.Reports.PeersOf(), RegionReplicas{}
	for i, a := range le.Reports.Activity {
		// Look the peers up only when the region changes.
		if i == 0 || a.RegionID != g.id {
			g = RegionReplicas{id: a.RegionID, Peers: peersOf(a.RegionID)}
		}
		if p := g.PeerOn(a.StoreID); p != nil && p.Live() {
			w := writes[a.StoreID]
			w.add(p, a)
			writes[a.StoreID] = w
		}
	}
	ends := map[uint64]recoverypoint.Store{}
	for id, w := range writes {
		ends[id] = recoverypoint.Store{Last: w.last, Streaming: w.wasStreaming()}
	}
	return ends
}

// storeWrites sums up the activity of the replicas of one store.
type storeWrites struct {
	last mvcc.TS // of any replica
	// Quiet replicas do not count for the other two fields.
	marks          *recoverypoint.Recent
	newestBusyMark mvcc.TS
}

func (w *storeWrites) add(p *report.PeerReport, a *report.Activity) {
	w.last = max(w.last, a.Mark)
	if p.Quiet() {
		return
	}
	w.marks.Add(a.Mark)
	if a.Busy {
		w.newestBusyMark = max(w.newestBusyMark, a.Mark)
	}
}

// wasStreaming tells whether the store was still written continuously in the minute before its
// last write. The workload has then probably gone on without the store.
func (w *storeWrites) wasStreaming() bool {
	minuteBefore := recoverypoint.Before(w.last, recoverypoint.Window)
	// The writes may be spread over so many replicas that none of them is busy. So apply the same
	// test to their marks, as if these were the writes of one replica.
	if busyTogether := w.marks.Busy(); busyTogether {
		return w.marks.Mark() > minuteBefore
	}
	return w.newestBusyMark > minuteBefore
}

// replicasBehind returns the replicas that lack writes which the best one of their region has.
func (le *logEnds) replicasBehind() (lagging []recoverypoint.Replica) {
	for i := range le.replicas.Regions {
		g := &le.replicas.Regions[i]
		if g.best == nil {
			continue
		}
		bestMark := le.Reports.ActivityOf(g.id, g.best.StoreID).Mark
		for _, p := range le.Current(g.Peers) { // without those on abandoned stores
			if end, lags := le.endBehindBest(g, p, bestMark); lags {
				lagging = append(lagging, end)
			}
		}
	}
	return lagging
}

// endBehindBest describes the end of p, if p lacks writes of the best replica of its region.
func (le *logEnds) endBehindBest(g *RegionReplicas, p *report.PeerReport, bestMark mvcc.TS) (
	end recoverypoint.Replica, lags bool) {
	lastIndex := max(p.Last, p.Applied)
	end = replicaEnd(p, le.Reports.ActivityOf(g.id, p.StoreID))
	if g.best.Applied <= lastIndex || bestMark <= end.Mark {
		return recoverypoint.Replica{}, false
	}
	end.Short = stoppedAtMark(lastIndex, end.Mark, g.best, bestMark)
	// Lacks is the time of the oldest write that p lacks.
	end.Lacks = min(bestMark, oldestWriteAfter(g.best, lastIndex, end.Mark))
	return end, true
}

// stoppedAtMark tells whether a lagging replica, which ends at lastIndex and mark, counts as having
// lost contact right after its last write.
func stoppedAtMark(lastIndex uint64, mark mvcc.TS, best *report.PeerReport, bestMark mvcc.TS) bool {
	if isLongBefore(mark, bestMark) { // by more than ten minutes
		return false // the region may have been idle at first, and the lag may have begun later
	}
	// The leader truncates entries that a follower lacks only after a long lag.
	return best.Truncated.Index > lastIndex
}

// oldestWriteAfter returns the time of the oldest write in the log of p that is after both index
// and ts; mvcc.MaxTS if there is none.
func oldestWriteAfter(p *report.PeerReport, index uint64, ts mvcc.TS) mvcc.TS {
	oldest := mvcc.MaxTS
	for _, entries := range p.EntriesAbove(index) {
		if entries.Write == nil {
			continue
		}
		if written := max(entries.Write.MaxCommitTS, entries.Write.MaxStartTS); written > ts {
			oldest = min(oldest, written)
		}
	}
	return oldest
}

// Activity returns when the replica of a range was last written; zero if it has no recent writes.
//
// The reported mark includes all committed entries. If the repair cannot apply some of them,
// activity lowers the mark to their oldest timestamp.
func (rs *replicaSet) Activity(x *AssignedRange) report.Activity {
	a := rs.Reports.ActivityOf(x.Replica.RegionID, x.Replica.StoreID)
	for _, entries := range x.Replica.EntriesAbove(rs.follow(x.Replica).Index) {
		// The repair cannot apply these entries. Only committed writes count for the mark.
		if entries.Write != nil && entries.Last <= x.Replica.Commit {
			a.Mark = min(a.Mark, entries.Write.MinTS())
		}
	}
	return a
}
