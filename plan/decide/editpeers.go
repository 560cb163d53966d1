package decide

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
)

// A comparison can show that a replica is worse than its store has reported. This file finds the
// report of such a replica, copies it, and gives the copy gaps. The original stays unchanged.

// editPeer replaces a live replica in peers by a copy, and returns that; nil if there is none.
func editPeer(peers []*plan.PeerReport, replica plan.RegionStore) *plan.PeerReport {
	i := livePeer(peers, replica)
	if i < 0 {
		return nil
	}
	peers[i] = copyPeer(peers[i])
	return peers[i]
}

// copyPeer returns a copy of p with its own PeerRecords, so that the caller can set their fields.
func copyPeer(p *plan.PeerReport) *plan.PeerReport {
	q := *p
	q.PeerRecords = new(*p.PeerRecords)
	return &q
}

// livePeer returns the index of a replica in peers; -1: none.
func livePeer(peers []*plan.PeerReport, replica plan.RegionStore) int {
	for i := firstPeer(peers, replica.Region); i < len(peers) &&
		peers[i].RegionID == replica.Region; i++ {
		if peers[i].StoreID == replica.Store && peers[i].Live() {
			return i
		}
	}
	return -1
}

// firstPeer returns the index at which the peers of a region begin. peers are sorted by region.
func firstPeer(peers []*plan.PeerReport, region uint64) int {
	i, _ := slices.BinarySearchFunc(peers, region,
		func(p *plan.PeerReport, id uint64) int { return cmp.Compare(p.RegionID, id) })
	return i
}

// differsFromOthers is the reason of the gaps that a comparison has found.
const differsFromOthers = "it differs from other replicas"

// markFault gives the replica q the gaps that a comparison has found. fault.Wrong means that q has
// a record that the majority contradicts. fault.Lacks covers rows that q only lacks. explained is
// true if known damage or GC accounts for the difference.
//
// The entire range becomes a gap if a wrong record has no explanation. It also does if q had no
// gaps so far, and Lacks does not describe the fault completely. Otherwise only Lacks is added.
func markFault(q *plan.PeerReport, fault plan.ReplicaFault, explained bool) {
	q.Differs, q.OnlyLog = true, false
	q.Outvoted = q.Outvoted || fault.Wrong
	lacksTellsAll := !fault.Wrong && len(fault.Lacks) > 0
	switch {
	case fault.Wrong && !explained, q.Gaps == "" && !lacksTellsAll:
		makeEntireRangeGap(q, differsFromOthers)
	case len(fault.Lacks) > 0:
		addGapSpans(q, fault.Lacks)
	}
}

// makeEntireRangeGap makes the entire range of q a gap, for the reason why. It clears the fields
// that would narrow the gap to some keys. Differs keeps a later checksum from proving q intact.
func makeEntireRangeGap(q *plan.PeerReport, why string) {
	q.Differs, q.Gaps = true, why
	q.GapKeys, q.Damage, q.Restored = nil, nil, false
}

// addGapSpans adds some spans to the gaps of q. They go into GapKeys, the keys at which q cannot be
// trusted, and into Damage, from which the loss statement is made.
func addGapSpans(q *plan.PeerReport, rows []plan.Span) {
	// A reason in Gaps without GapKeys means the entire range. GapKeys must then stay empty.
	anywhere := q.Gaps != "" && len(q.GapKeys) == 0
	q.Damage, q.GapKeys = slices.Clone(q.Damages()), slices.Clone(q.GapKeys)
	q.Gaps, q.Restored = cmp.Or(q.Gaps, differsFromOthers), false
	for _, s := range rows {
		gap := plan.Gap{Span: s}
		q.Damage = append(q.Damage, plan.Damage{Gap: gap, Cause: plan.LossGaps})
		if !anywhere {
			q.GapKeys = append(q.GapKeys, gap)
		}
	}
}
