package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// differs is why a replica cannot stay beside a kept replica with gaps.
const differs = "the kept copy may lack records that this one has"

// gaps returns why a replica may lack records among those that it has applied; "" if it is intact.
// o is the outcome of its log: a merge brings in the gaps of its source.
func (pl *planner) gaps(p *plan.PeerReport, o outcome) string {
	if p.Gaps != "" {
		return p.Gaps
	}
	for _, s := range o.steps {
		if s.admin == nil || s.admin.Type != raftstate.AdminCommitMerge {
			continue
		}
		if q := pl.group(s.admin.Source.ID).peerOn(p.StoreID); q != nil && q.Gaps != "" {
			return fmt.Sprintf("it merges region %d in: %s", q.RegionID, q.Gaps)
		}
	}
	return ""
}

func outlived(a, b *plan.PeerReport) bool { return plan.Outlived(a.Region, b.Region) }

// joinAndNote returns the rows that the kept replica p of a region takes from others. It adds the
// gaps that remain in the span to the region's loss.
func (pl *planner) joinAndNote(rp *plan.RegionPlan, p *plan.PeerReport, o outcome, in plan.Span,
	t *taking) *plan.JoinRows {
	j, l := pl.joinRows(rp.ID, t), &rp.Loss
	if j != nil {
		pl.group(p.RegionID).joins = true
	}
	if pl.noteDamage(p, o, in, t, j) {
		pl.lacking[p.StoreID] = true
		if l.Certainty == plan.LossNone {
			l.Certainty = plan.LossPossible
		}
		l.Notes = append(l.Notes, fmt.Sprintf("the copy of store %d may lack records: %s",
			p.StoreID, pl.gaps(p, o)))
	}
	return j
}

// heals tells whether the plan takes damage out of the files of a store.
func (pl *planner) heals() bool {
	return slices.ContainsFunc(pl.in.Stores, func(s *plan.StoreReport) bool { return s.Damaged })
}

// healed decides whether damaged files cost data. The repair takes out what cannot be read. That is
// a loss only if a kept replica of the store lacks records. A damaged raft log may have had
// committed entries that no other log has, if a majority of a region has such logs.
func (pl *planner) healed() {
	logs := map[uint64]bool{}
	for _, p := range pl.problems {
		if store, d := problem.DamageOf(p); d != nil &&
			d.Name() == (*problem.RaftLogDamage)(nil).Name() {
			logs[store] = true
		}
	}
	unsure := len(logs) > 0 && slices.ContainsFunc(pl.groups, func(g group) bool {
		return len(g.peers) > 0 && plan.Quorum(pl.Latest(g.peers),
			func(q raftstate.Peer) bool { return logs[q.StoreID] })
	})
	for i, p := range pl.problems {
		store, d := problem.DamageOf(p)
		if d == nil || !pl.Store(store).Damaged {
			continue
		}
		d.Lost = pl.lacking[store] || unsure && logs[store]
		pl.problems[i] = d
	}
}
