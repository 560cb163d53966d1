package report

import (
	"reflect"
	"slices"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Most replicas are healthy, and equal to the others of their region. This file recognizes them, so
// that they can share memory.

// equal tells whether two replicas can share one PeerRecords. It is false unless isShareable is
// true for both.
func (r *PeerRecords) equal(o *PeerRecords) bool {
	return r.RegionID == o.RegionID && r.RaftNumbers == o.RaftNumbers && r.Sums == o.Sums &&
		slices.EqualFunc(r.Log, o.Log, LogGroup.equal) && r.Region.Equal(*o.Region) &&
		r.isShareable() && o.isShareable()
}

// isShareable tells whether all fields that equal does not compare have their usual values. Then
// the descriptor, the raft numbers and the log say everything about the peer.
func (r *PeerRecords) isShareable() bool {
	if !r.isHealthy() || r.Overlaps != 0 {
		return false
	}
	raftStoreDamaged := r.OnlyLog || r.PastCut
	dataDamaged := r.Mended || r.Restored || r.GapKeys != nil || r.Damage != nil || r.Doubt != nil
	contradictsOthers := r.Differs || r.Outvoted
	hasStaleLocks := r.LockedAt != 0
	return !raftStoreDamaged && !dataDamaged && !contradictsOthers && !hasStaleLocks
}

// isHealthy tells whether a peer is usable and in the state Normal, has all its state records, and
// has no gaps, no merge and no snapshot.
func (r *PeerRecords) isHealthy() bool {
	return r.Usable && r.State == raftstate.Normal && !r.NoRaft && !r.NoApply && r.Reason == "" &&
		r.Gaps == "" && r.MergeState == nil && r.Snapshot == nil && len(r.StartRules) == 0
}

// Plain tells whether a peer is healthy, and its log holds only writes and CompactLog. It is not
// about memory: it tells the planner that the log changes neither the range nor the peers.
func (r *PeerRecords) Plain() bool {
	return r.isHealthy() && r.Applied <= r.Last && !slices.ContainsFunc(r.Log, LogGroup.isSpecial)
}

// isSpecial tells whether log entries are blocked, or do more than write rows and compact the log.
func (g LogGroup) isSpecial() bool {
	// To save memory, shareCompactLogs has replaced each CompactLog command with this one pointer.
	compactsLog := g.Admin == sharedCompactLog
	routine := g.Kind == GroupEmpty || g.Kind == GroupWrite || compactsLog
	return !routine || g.Blocked != ""
}

// equal compares two groups of log entries.
func (g LogGroup) equal(o LogGroup) bool {
	sameWrite := g.Write == o.Write
	if g.Write != nil && o.Write != nil {
		sameWrite = *g.Write == *o.Write
	}
	same := sameWrite && (g.Admin == o.Admin || reflect.DeepEqual(g.Admin, o.Admin))
	// Without the pointers, == compares the other fields.
	g.Write, o.Write, g.Admin, o.Admin = nil, nil, nil, nil
	return same && g == o
}
