package decide

import (
	"fmt"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/loss"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file makes the loss statement: which keys lack writes after the repair, of which time, and
// why.

// stateLosses returns the loss statement. It adds the doubts and the torn transactions to the
// losses that the steps have noted. The rewind of a single store has no statement.
func (rv *review) stateLosses(doubts []doubt) *plan.Losses {
	if rv.Alone() {
		return nil
	}
	until := rv.opt.ToTS // no missing write is newer; 0: not known
	for _, p := range rv.reports.PD {
		// Without a rewind, PD's last timestamp (TSO) bounds the missing writes. That fails if a
		// later timestamp is known: this directory of PD is then old. It also fails if stores are
		// lost: they may have gone on with other members of PD.
		if !rv.rewinds() && p.TSO >= rv.MaxTS() && len(rv.opt.FailedStores) == 0 {
			until = max(until, p.TSO)
		}
	}
	for _, d := range doubts {
		d.Until = until
		// Imported rows can have timestamps of any age.
		if d.importing {
			d.Since = 0
		}
		rv.notes.losses = append(rv.notes.losses, d.Finding)
	}
	for _, t := range rv.txns.tears {
		// The missing key of a torn transaction is lost, with three exceptions. Its range has no
		// replica, and is named already. A join may bring the key. Or the rewind deletes the
		// transaction anyway.
		if t.in.claim == nil || rv.effects.joins[t.in.g] || t.commit > rv.lastTS() {
			continue
		}
		key := mvcc.EncodeBytes(nil, t.key)
		rv.notes.losses = append(rv.notes.losses, loss.Finding{
			Span: plan.Span{Start: key, End: append(slices.Clip(key), 0)},
			Missing: plan.Missing{Fate: plan.FateLost, Cause: plan.LossTorn, Rows: 1,
				Since: t.commit - 1, Until: t.commit}})
	}
	return rv.Catalog().OfCluster(rv.notes.losses)
}

// whyEndUnproven returns why the replica of the piece x may lack the last entries of its region.
// The caller has found that nothing proves it complete. If several causes apply, the first one
// counts. skewed means that the stores are of different moments, and repaired that an earlier
// repair has left doubts.
func (rv *review) whyEndUnproven(x *piece) plan.LossCause {
	members := rv.Latest(x.g.peers).Peers
	logDamaged := func(q raftstate.Peer) bool { return rv.ends.logDamaged[q.StoreID] }
	storeLost := func(q raftstate.Peer) bool {
		return rv.Store(q.StoreID) == nil || rv.Abandoned(q.StoreID)
	}
	_, onlyOldReplica := rv.effects.stale[string(x.start)]
	switch {
	case onlyOldReplica:
		return plan.LossOldReplica
	case slices.ContainsFunc(members, logDamaged):
		return plan.LossRaftLog
	case slices.ContainsFunc(members, storeLost):
		return plan.LossStores
	case rv.ends.lacksCommitted(x):
		return plan.LossEntries
	case rv.ends.skewed:
		return plan.LossSkewed
	case rv.ends.repaired:
		return plan.LossEarlier
	}
	return plan.LossStores
}

// rateDamage sets Lost in each problem about a damaged file, if that damage may cost data. It costs
// nothing if other replicas have the records. Lost is set in two cases:
//   - The plan keeps a replica of that store, and the replica still lacks records.
//   - The store has a damaged raft log, and such stores are a majority of some region. A committed
//     entry may then be in no log.
func (rv *review) rateDamage() {
	logDamaged := map[uint64]bool{}
	for _, p := range rv.notes.problems {
		if store, d := problem.DamageOf(p); d != nil &&
			d.Name() == (*problem.RaftLogDamage)(nil).Name() {
			logDamaged[store] = true
		}
	}
	majorityDamaged := len(logDamaged) > 0 &&
		slices.ContainsFunc(rv.replicas.groups, func(g group) bool {
			return len(g.peers) > 0 && plan.Quorum(rv.Latest(g.peers),
				func(q raftstate.Peer) bool { return logDamaged[q.StoreID] })
		})
	for i, p := range rv.notes.problems {
		store, d := problem.DamageOf(p)
		if d == nil || !rv.Store(store).Damaged {
			continue
		}
		mayLoseEntries := majorityDamaged && logDamaged[store]
		d.Lost = rv.effects.lacking[store] || mayLoseEntries
		rv.notes.problems[i] = d
	}
}

// describeWindow returns the time from which writes may be missing: from the end of the first
// replica to PD's last timestamp.
func (rv *review) describeWindow(c *plan.Consistency) string {
	last := mvcc.TS(0)
	for _, p := range rv.reports.PD {
		last = max(last, p.TSO)
	}
	since := rv.newestCommit()
	if since == 0 {
		return ""
	}
	s := "the newest commit that is left is of " + since.RFC3339()
	if c.TS != 0 {
		since, s = c.TS, "commits may be missing from "+c.Time+" on"
	}
	if last > since {
		s += fmt.Sprintf("; PD gave out timestamps until %s at the latest, %s later",
			last.RFC3339(), last.Time().Sub(since.Time()).Round(100*time.Millisecond))
	}
	return s
}
