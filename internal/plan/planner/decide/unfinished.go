package decide

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file recognises a region in which an earlier repair has changed only some of the replicas. A
// repair raises conf_ver by at least EpochMargin, without a log entry. So the sign is a replica or
// a tombstone whose conf_ver is far ahead.

// smallConfVerLead is a lead in conf_ver that is well below that of a repair, and so no sign of
// one.
const smallConfVerLead = raftstate.EpochMargin / 2

// whyHalfRepaired returns a reason if an earlier repair has changed only some replicas of g.
func (ch *clusterHealth) whyHalfRepaired(g *RegionReplicas) string {
	for _, newer := range ch.Current(g.Peers) { // Current leaves abandoned stores out
		for _, older := range g.Peers {
			if isAheadByRepair(newer, older) {
				return fmt.Sprintf("an earlier repair has changed store %d, and not yet store %d",
					newer.StoreID, older.StoreID)
			}
		}
	}
	newestConfVer := ch.Latest(g.Peers).Epoch.ConfVer
	for _, t := range ch.tombstonesOf(g.id) {
		if t.Epoch.ConfVer > newestConfVer+smallConfVerLead {
			return fmt.Sprintf("an earlier repair has deleted its replica on store %d, and was "+
				"not finished", t.StoreID)
		}
	}
	return ""
}

// isAheadByRepair tells whether the newer replica still lists the older one as a peer, and leads in
// conf_ver by more than the log entries between them explain.
func isAheadByRepair(newer, older *report.PeerReport) bool {
	if !isListedIn(newer.Region, older) {
		return false
	}
	high, low := newer.Region.Epoch.ConfVer, older.Region.Epoch.ConfVer
	return high > low && high-low > max(estimateConfChanges(newer, older.Applied), smallConfVerLead)
}

// estimateConfChanges estimates by how much the entries that p has applied after index can have
// raised conf_ver.
func estimateConfChanges(p *report.PeerReport, index uint64) uint64 {
	const maxChangesPerEntry = 8                      // replicas that one log entry changes
	estimate := max(p.Truncated.Index, index) - index // each truncated entry may be a conf change
	for _, e := range p.EntriesAbove(index) {
		if e.First <= p.Applied && (e.Admin != nil || e.Kind == report.GroupMissing) {
			estimate += maxChangesPerEntry
		}
	}
	return estimate
}
