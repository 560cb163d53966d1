package agent

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Load is the workload of a repair on one store: roughly how much it has to read. The control host
// predicts a duration from it. Computing it reads no old rows.
type Load struct {
	All, Quick int64 // bytes, without and with Job.Quick
	// Logs is the work on the logs and the regions, in bytes. It comes on top of both.
	Logs int64
	// Passed is the part of All that the command `check` has read already. Its dry run of a
	// repair does not read that part again.
	Passed   int64
	Replicas int
	// WithoutQuorum counts the replicas whose regions lose their quorum with Job.Failed.
	WithoutQuorum int
	Threads       int // of the host
}

// OfReplicas estimates the bytes of n replicas of the store.
func (l Load) OfReplicas(n int) int64 {
	return int64(float64(l.All) * min(1, float64(n)/float64(max(l.Replicas, 1))))
}

// loadOf estimates how much a job has to read of a store. threads are those of its host.
func loadOf(s *scan.Store, j Job, threads int) Load {
	if s.Layout.Tablets {
		return Load{}
	}
	l := Load{All: s.DataBytes(), Threads: threads}
	const passes = 3 // the opening, the report, and the lookup of the logged records
	l.Logs = passes * (s.RaftBytes() + s.LogBytes() + regionWork(s))
	survives := func(p raftstate.Peer) bool { return !slices.Contains(j.Failed, p.StoreID) }
	for i := range s.Regions {
		if r := &s.Regions[i]; r.Live() {
			l.Replicas++
			l.WithoutQuorum += replicastate.Btoi(!replicastate.Quorum(&r.State.Region, survives))
		}
	}
	l.Passed = l.OfReplicas(countSkippedReplicas(s, j))
	if len(s.Damage()) > 0 { // a quick run reads all of a damaged store
		l.Quick = l.All
	} else if j.Rewinds {
		compared := int64(float64(l.All) * comparedShare(s, j))
		const quick, readsValues = true, false
		l.Quick = min(l.All, rewrite.BytesToRead(s, expectedT(s, j), quick, readsValues)+compared)
	}
	return l
}

// countSkippedReplicas returns how many replicas a job need not read, because the command `check`
// has read them, and found them clean. The result is 0 if the job needs facts that this earlier
// pass lacks: the versions that a rewind deletes, checksums by another rule, or the state of
// Titan's files.
func countSkippedReplicas(s *scan.Store, j Job) (n int) {
	earlierPass := s.Passed
	lacksSums := j.Sums != nil && (earlierPass.Rule == nil || *earlierPass.Rule != *j.Sums)
	if j.Rewinds || lacksSums {
		return 0
	}
	if s.Titan != nil && !s.PassedAll() {
		return 0
	}
	for _, r := range earlierPass.Replicas {
		n += replicastate.Btoi(r.Clean)
	}
	return n
}

// expectedT returns the T of a rewind. A consistent one is mostly near the last flush.
func expectedT(s *scan.Store, j Job) mvcc.TS {
	return cmp.Or(j.T, s.LastFlush(), mvcc.FromTime(j.Now, false))
}

// comparedShare estimates the share of the regions whose rows a quick rewind compares; see
// verify.Kept. They have another replica left. With a known safe point, it compares hardly any.
func comparedShare(s *scan.Store, j Job) float64 {
	if j.KnowsSafePoint {
		return 0
	}
	survivesElsewhere := func(p raftstate.Peer) bool {
		return p.StoreID != s.Ident.StoreID && !slices.Contains(j.Failed, p.StoreID)
	}
	replicas, compared := 0, 0
	for r := range s.RegionFinder().Regions() {
		replicas++
		compared += replicastate.Btoi(slices.ContainsFunc(r.State.Region.Peers, survivesElsewhere))
	}
	return float64(compared) / float64(max(replicas, 1))
}
