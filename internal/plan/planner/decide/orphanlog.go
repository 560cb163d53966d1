package decide

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A store whose database has gone back behind a split still has the raft log of the child, without
// a region record: an orphan log. When TiKV applies the split again, the child goes on with that
// log. A report has only its indexes, so the plan cannot take its entries, and must name them.

// orphanLogEnd returns the last entry of an orphan log of g that is committed, or that a majority
// has, or may have had before its logs were damaged, and the store of that log; 0: there is none.
func (in *Input) orphanLogEnd(g *RegionReplicas) (end, store uint64) {
	region := in.Latest(g.Peers)
	for _, member := range region.Peers {
		if g.PeerOn(member.StoreID) != nil {
			continue
		}
		last := in.logEndOn(g, member.StoreID)
		mayHaveLogged := func(q raftstate.Peer) bool {
			return in.logEndOn(g, q.StoreID) >= last || in.storeLostEntries[q.StoreID]
		}
		if last > 0 && !replicastate.Quorum(region, mayHaveLogged) {
			last = in.Store(member.StoreID).LogCommits[g.id]
		}
		if last > max(end, raftstate.InitLogIndex) {
			end, store = last, member.StoreID
		}
	}
	return end, store
}

// logEndOn returns the last entry of g that a store has, in a replica or in an orphan log.
func (in *Input) logEndOn(g *RegionReplicas, store uint64) (end uint64) {
	if p := g.PeerOn(store); p != nil {
		end, _ = p.LogEnd()
	} else if s := in.Store(store); s != nil {
		end = s.Logs[g.id]
	}
	return end
}

// whyOrphanLogLoses returns a reason if a majority can elect a leader without the entries up to
// orphanLogEnd. TiKV would then overwrite them, or stop at the conflict.
func (ch *clusterHealth) whyOrphanLogLoses(g *RegionReplicas) string {
	end, store := ch.orphanLogEnd(g)
	isStaleVoter := func(q raftstate.Peer) bool {
		return ch.logEndOn(g, q.StoreID) < end && ch.countsForQuorum(g, q)
	}
	if end == 0 || !replicastate.Quorum(ch.Latest(g.Peers), isStaleVoter) {
		return ""
	}
	return fmt.Sprintf("a majority can elect a leader without log entry %d, which store %d has",
		end, store)
}

// addOrphanLog adds the entries that only an orphan log has.
func (s *lossSearch) addOrphanLog() {
	if end, store := s.orphanLogEnd(s.survivors); end > s.accounted {
		s.lost = append(s.lost, plan.LostEntries{First: s.accounted + 1, Last: end,
			Why: fmt.Sprintf("they may have been committed, and only store %d has them, in a "+
				"raft log without a region record", store)})
		s.accounted = end
	}
}
