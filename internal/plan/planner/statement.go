package planner

import (
	"fmt"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/lossranges"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file makes the loss statement. For each affected key range, it tells the operator from which
// time writes are missing after the repair, or may be, and why. It has three sources:
//   - the losses that earlier steps of the planner have put into la.notes.losses;
//   - the doubts: key ranges whose replica may lack the writes after some time (Since);
//   - the tears: single keys that a committed transaction has written, and that the result lacks.

// stateLosses appends the doubts and the tears to la.notes.losses, and returns the statement of all
// losses. It returns nil if the plan rewinds one store without its cluster (Alone).
func (la *lossAnalysis) stateLosses(doubts []*doubt) *plan.Losses {
	if la.Alone() {
		return nil
	}
	var until mvcc.TS // no missing write is newer; 0: not known
	for _, p := range la.reports.PD {
		// PD's last timestamp (TSO) bounds the missing writes. That fails if a later timestamp is
		// known: this directory of PD is then old. It also fails if stores are lost: they may have
		// continued with other PD members.
		if p.TSO >= la.MaxTS() && len(la.opt.FailedStores) == 0 {
			until = max(until, p.TSO)
		}
	}
	la.notes.losses = slices.Grow(la.notes.losses, len(doubts))
	for _, d := range doubts {
		d.Until = until
		// Imported rows can have timestamps of any age.
		if d.importing && d.Since < la.lastTS() {
			d.Since = 0
		}
		la.notes.losses = append(la.notes.losses, d.Finding)
	}
	for _, t := range la.txns.tears {
		// Report the missing key as lost, with three exceptions:
		//   - Its range has no replica, so the entire range is reported already.
		//   - A join may bring the key from another replica.
		//   - The transaction has committed after T, so the rewind deletes it anyway.
		if !t.assigned.hasReplica() || la.effects.joins[t.assigned.survivors] || t.commitTS > la.lastTS() {
			continue
		}
		key := mvcc.EncodeBytes(nil, t.key)
		la.notes.losses = append(la.notes.losses, lossranges.Finding{
			Span: keyrange.Span{Start: key, End: append(slices.Clip(key), 0)},
			MissingWrites: plan.MissingWrites{Fate: plan.FateLost, Cause: replicastate.LossTorn,
				Rows:  1,
				Since: t.commitTS - 1, Until: t.commitTS}})
	}
	return la.Catalog().OfCluster(la.notes.losses)
}

// whyEndUnproven returns why the replica of the range x may lack the last log entries of its
// region. The caller has found no proof that the replica is complete. The first cause that applies
// counts.
func (la *lossAnalysis) whyEndUnproven(x *assignedRange) replicastate.LossCause {
	members := la.Latest(x.survivors.peers).Peers
	logDamaged := func(q raftstate.Peer) bool { return la.ends.logDamaged[q.StoreID] }
	storeLost := func(q raftstate.Peer) bool {
		return la.Store(q.StoreID) == nil || la.Abandoned(q.StoreID)
	}
	switch {
	case la.effects.isStale(x):
		return replicastate.LossOldReplica
	case slices.ContainsFunc(members, logDamaged):
		return replicastate.LossRaftLog
	case slices.ContainsFunc(members, storeLost):
		return replicastate.LossStores
	case la.ends.lacksCommitted(x):
		return replicastate.LossEntries
	case la.ends.skewed: // the stores are of different moments
		return replicastate.LossSkewed
	case la.ends.earlierRepairLeftDoubts:
		return replicastate.LossEarlier
	}
	return replicastate.LossStores
}

// rateDamage sets Lost in each problem about a damaged file, if that damage may cost data. It costs
// nothing if other replicas have the records. Lost is set in two cases:
//   - The plan keeps a replica of that store, and the replica still lacks records.
//   - The store has a damaged raft log, and such stores are a majority of some region. A committed
//     entry may then be in no log.
func (la *lossAnalysis) rateDamage() {
	logDamaged := map[uint64]bool{}
	for _, p := range la.notes.problems {
		if store, d := problem.DamageOf(p); d != nil &&
			d.Name() == (*problem.RaftLogDamage)(nil).Name() {
			logDamaged[store] = true
		}
	}
	majorityDamaged := len(logDamaged) > 0 &&
		slices.ContainsFunc(la.replicas.regions, func(g regionReplicas) bool {
			return len(g.peers) > 0 && replicastate.Quorum(la.Latest(g.peers),
				func(q raftstate.Peer) bool { return logDamaged[q.StoreID] })
		})
	for i, p := range la.notes.problems {
		store, d := problem.DamageOf(p)
		if d == nil || !la.Store(store).Damaged {
			continue
		}
		mayLoseEntries := majorityDamaged && logDamaged[store]
		d.Lost = la.effects.storeLacksRecords[store] || mayLoseEntries
		la.notes.problems[i] = d
	}
}

// describeWindow tells the operator in which period writes may be missing. The period begins at
// the first sign of lag, or else at the newest commit. It ends at PD's last timestamp, if that is
// known. The result is "" if no commit is known.
func (la *lossAnalysis) describeWindow(c *report.Consistency) string {
	last := mvcc.TS(0)
	for _, p := range la.reports.PD {
		last = max(last, p.TSO)
	}
	since := la.newestCommit()
	if since == 0 {
		return ""
	}
	s := "the newest surviving commit is from " + since.RFC3339()
	if lag := olderNonZero(c.TS, c.SilentSince); lag != 0 {
		since, s = lag, "commits may be missing from "+lag.RFC3339()+" on"
	}
	if last > since {
		s += fmt.Sprintf("; PD allocated timestamps until %s at the latest, %s later",
			last.RFC3339(), last.Time().Sub(since.Time()).Round(100*time.Millisecond))
	}
	return s
}
