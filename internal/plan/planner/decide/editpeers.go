package decide

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// A comparison can show that a replica is worse than its store has reported. This file finds the
// report of such a replica, copies it, and gives the copy gaps. The original stays unchanged.
//
// A report describes its gaps with these fields:
//   - Gaps is their reason, as a sentence; "" if the replica is intact.
//   - GapKeys narrows them to some keys. A reason without GapKeys means the entire range.
//   - Damage lists the lost records, for the loss statement. If it is empty, the method Damages
//     derives that list from the gaps.
//   - Restored says that the raft log has given all records back, so that nothing is lost.

// editPeer replaces a live replica in peers by a copy, and returns that; nil if there is none.
func editPeer(peers []*report.PeerReport, replica report.RegionStore) *report.PeerReport {
	p := livePeer(peers, replica)
	if p == nil {
		return nil
	}
	peers, edited := peersOfRegion(peers, replica.Region), copyPeer(p)
	peers[slices.Index(peers, p)] = edited
	return edited
}

// copyPeer returns a copy of p with its own PeerRecords, so that the caller can set their fields.
func copyPeer(p *report.PeerReport) *report.PeerReport {
	q := *p
	q.PeerRecords = new(*p.PeerRecords)
	return &q
}

// livePeer returns a live replica among peers; nil if there is none.
func livePeer(peers []*report.PeerReport, replica report.RegionStore) *report.PeerReport {
	for _, p := range peersOfRegion(peers, replica.Region) {
		if p.StoreID == replica.Store && p.Live() {
			return p
		}
	}
	return nil
}

// peersOfRegion returns the part of peers that belongs to one region. peers are sorted by region.
func peersOfRegion(peers []*report.PeerReport, region uint64) []*report.PeerReport {
	return ofRegion(peers, region, func(p *report.PeerReport) uint64 { return p.RegionID })
}

// differsFromOthers is the reason of the gaps that a comparison has found.
const differsFromOthers = "it differs from other replicas"

// markFault gives the replica q the gaps that a comparison has found. fault.Wrong means that q has
// a record that the majority contradicts. fault.Lacks covers rows that q only lacks. explained is
// true if known damage or GC accounts for the difference.
func markFault(q *report.PeerReport, fault plan.ReplicaFault, explained bool) {
	q.Differs = true
	q.OnlyLog = false // the damage is no longer limited to the raft log
	q.Outvoted = q.Outvoted || fault.Wrong
	if !isFaultLocated(q, fault, explained) {
		makeEntireRangeGap(q, differsFromOthers)
	} else if len(fault.Lacks) > 0 {
		addGapSpans(q, fault.Lacks)
	}
}

// isFaultLocated tells whether the known gaps of q and fault.Lacks cover the fault. Otherwise any
// key of q may be affected.
func isFaultLocated(q *report.PeerReport, fault plan.ReplicaFault, explained bool) bool {
	hasKnownGaps := q.Gaps != ""
	if fault.Wrong {
		return explained && hasKnownGaps
	}
	return hasKnownGaps || len(fault.Lacks) > 0
}

// makeEntireRangeGap distrusts all keys of q. Differs keeps a later checksum from proving q intact.
func makeEntireRangeGap(q *report.PeerReport, why string) {
	q.Differs, q.Gaps = true, why
	q.GapKeys, q.Damage, q.Restored = nil, nil, false
}

// addGapSpans adds some spans to the gaps of q, and to its losses.
func addGapSpans(q *report.PeerReport, rows []keyrange.Span) {
	entireRangeIsGap := q.Gaps != "" && len(q.GapKeys) == 0
	q.Damage, q.GapKeys = slices.Clone(q.Damages()), slices.Clone(q.GapKeys)
	q.Gaps, q.Restored = cmp.Or(q.Gaps, differsFromOthers), false
	for _, s := range rows {
		gap := replicastate.Gap{Span: s}
		q.Damage = append(q.Damage, replicastate.Damage{Gap: gap, Cause: replicastate.LossGaps})
		if !entireRangeIsGap { // GapKeys would narrow that gap
			q.GapKeys = append(q.GapKeys, gap)
		}
	}
}

// mapPeers returns a copy of the reports in which each peer is replaced by the result of edit.
func mapPeers(in report.Input, edit func(*report.PeerReport) *report.PeerReport) report.Input {
	in.Peers = slices.Clone(in.Peers)
	for i, p := range in.Peers {
		in.Peers[i] = edit(p)
	}
	return in
}
