package recoverypoint

import (
	"time"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A busy replica that gets no more writes may lag. But it may also pause by chance, or its workload
// may have ended. This file decides which silences count as a lag. Two conditions must hold:
//   - The next write of the replica is overdue, while other replicas on its store still get writes.
//   - The silence began after the horizon of the store: as a rule, in its last seconds. See
//     storeend.go.

// fellSilentRecently tells whether the silence of a replica is too long for a pause, and recent
// enough to count as a lag.
func (m *model) fellSilentRecently(r Replica) bool { return m.isOverdue(r) && m.isNearStoreEnd(r) }

// isOverdue tells whether a busy replica has fallen silent while its store went on.
func (m *model) isOverdue(r Replica) bool {
	newestMarkOnStore := m.Stores[r.Store].Last
	return r.CutOff && m.nextWriteDue(r) < newestMarkOnStore
}

// nextWriteDue returns the time by which a busy replica would have got its next write.
func (m *model) nextWriteDue(r Replica) mvcc.TS {
	return r.Mark + tsDistance(time.Duration(m.pauseFactor)*r.Pause)
}

// isNearStoreEnd tells whether a replica fell silent after the horizon of its store. It is false if
// the store itself has long been silent.
func (m *model) isNearStoreEnd(r Replica) bool {
	return !m.storeEnds[r.Store].silent && max(r.Mark, m.Floor) >= m.horizons[r.Store]
}

// pauseFactorFor returns k, the value of model.pauseFactor. A busy replica counts as lagging if it
// is silent for more than k times its longest recent pause. n is the number of busy replicas: the
// more there are, the longer one of them can be silent by chance.
//
// With random writes, a pause exceeds k times the longest of 16 earlier ones with a chance of 1 in
// (16+k choose k). k is the smallest factor at which n replicas give a false alarm in at most one
// of 20 clusters. For example, n = 100 gives k = 4.
//
// For only a few replicas, k is 0: it costs little to go back to their oldest mark.
func pauseFactorFor(n int) (k int) {
	const few = 8
	if n <= few {
		return 0
	}
	// A busy replica has busyStamps recent timestamps, two for each transaction. The loop computes
	// odds = (earlierPauses+k choose k).
	const earlierPauses, clusters = busyStamps / 2, 20
	for odds := 1; odds < clusters*n; {
		k++
		odds = odds * (earlierPauses + k) / k
	}
	return k
}

// countBusy counts the replicas whose logs end amid steady writes.
func countBusy(ranges []Range) (n int) {
	for i := range ranges {
		n += replicastate.Btoi(ranges[i].CutOff)
	}
	return n
}
