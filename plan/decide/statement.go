package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/loss"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// losses returns the loss statement. It runs after consistency.
func (pl *planner) losses() *plan.Losses {
	if pl.Alone() {
		return nil
	}
	until := pl.opt.ToTS // no missing write is newer; 0: not known
	for _, p := range pl.in.PD {
		// A PD that knows no later time than the stores is an old copy. If stores are lost, PD can
		// have been cut off together with the others.
		if !pl.rewind() && p.TSO >= pl.MaxTS() && len(pl.opt.FailedStores) == 0 {
			until = max(until, p.TSO)
		}
	}
	for _, d := range pl.ends.doubts {
		d.Until = until
		if d.importing {
			d.Since = 0
		}
		pl.found = append(pl.found, d.Finding)
	}
	for _, t := range pl.ends.tears {
		if t.in.claim == nil || t.in.g.joins || t.commit > pl.lastTS() { // a join may bring the key
			continue
		}
		key := mvcc.EncodeBytes(nil, t.key)
		pl.found = append(pl.found, loss.Finding{
			Span: plan.Span{Start: key, End: append(slices.Clip(key), 0)},
			Missing: plan.Missing{Fate: plan.FateLost, Cause: plan.LossTorn, Rows: 1,
				Since: t.commit - 1, Until: t.commit}})
	}
	return pl.Catalog().OfCluster(pl.found)
}

// lose adds a finding about writes of any age.
func (pl *planner) lose(in plan.Span, fate plan.Fate, cause plan.LossCause) {
	pl.found = append(pl.found, loss.Finding{Span: in,
		Missing: plan.Missing{Fate: fate, Cause: cause}})
}

// loseRows adds the rows that a store has counted, and that the result lacks.
func (pl *planner) loseRows(rows []plan.Held, cause plan.LossCause) {
	for _, h := range rows {
		if h.Rows > 0 {
			pl.found = append(pl.found, loss.Finding{Span: h.Span,
				Missing: plan.Missing{Fate: plan.FateLost, Cause: cause, Rows: h.Rows}})
		}
	}
}

func (x *piece) span() plan.Span { return plan.Span{Start: x.start, End: x.end} }

func spanOf(r *raftstate.Region) plan.Span { return plan.Span{Start: r.StartKey, End: r.EndKey} }

// whyOpen returns why nothing proves that a piece has the end of its log.
func (pl *planner) whyOpen(x *piece) plan.LossCause {
	now := pl.Latest(x.g.peers)
	has := func(is func(store uint64) bool) bool {
		return slices.ContainsFunc(now.Peers, func(q raftstate.Peer) bool { return is(q.StoreID) })
	}
	switch _, old := pl.stale[string(x.start)]; {
	case old:
		return plan.LossOldReplica
	case has(func(id uint64) bool { return pl.ends.logDamaged[id] }):
		return plan.LossRaftLog
	case has(func(id uint64) bool { return pl.Store(id) == nil || pl.Abandoned(id) }):
		return plan.LossStores
	case pl.short(x):
		return plan.LossEntries
	case pl.ends.skewed:
		return plan.LossSkewed
	case pl.ends.repaired:
		return plan.LossEarlier
	}
	return plan.LossStores
}
