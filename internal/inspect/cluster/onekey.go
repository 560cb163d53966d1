package cluster

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file answers questions about one key or one transaction.

// KeyReplica has the records of a key in one replica.
type KeyReplica struct {
	*describe.KeyReport
	On *Member
	// Index is the last log entry that the replica has applied; 0 if no region has the key.
	Index uint64
}

func (c *Cluster) replicasOfKey(user []byte) []StoreReplica {
	return keyrange.Overlapping(c.ranges, keySpan(c.Key(user)))[0].replicas
}

// ReadReplicas returns the records of a key in each of its replicas, the best one first. If no
// region has the key, it returns those of the first store that has any. Damage in the best
// replica is an error, unless q.PastDamage is set, and some of its records are left.
func (c *Cluster) ReadReplicas(ctx context.Context, q describe.KeyQuery) (_ []KeyReplica,
	err error) {
	user, members := q.User, c.Members
	for _, k := range c.chunks(bestLayer, keySpan(c.Key(user))) {
		members = []*Member{k.on}
	}
	var best KeyReplica
	for _, best.On = range members {
		best.KeyReport, err = askKey.Of(ctx, best.On, q)
		if err == nil && q.PastDamage && best.Empty() { // damage must not look like an absent key
			_, err = askKey.Of(ctx, best.On, describe.KeyQuery{User: user, Limit: q.Limit})
		}
		if err != nil {
			return nil, err
		}
		if !best.Empty() {
			break
		}
	}
	all := []KeyReplica{best}
	q.PastDamage = true
	for _, r := range c.replicasOfKey(user) {
		if r.On == best.On {
			all[0].Index = r.Index
			continue
		}
		found, err := askKey.Of(ctx, r.On, q)
		if err != nil {
			return nil, err
		}
		all = append(all, KeyReplica{found, r.On, r.Index})
	}
	return all, nil
}

// JudgeTxn returns the outcome of one transaction.
//
// Any replica can prove a commit or a rollback by its record. To prove that there is no such
// record takes a stopped majority of the voters. Without one, the outcome is unknown, and needed
// has the stores of the other voters, as far as they are known.
func (c *Cluster) JudgeTxn(ctx context.Context, k mvcc.TxnKey) (v txn.Status, needed []uint64,
	err error) {
	return c.judgeTxn(ctx, k, false)
}

// ObserveTxn is JudgeTxn for people, and also counts running stores towards a majority. A
// transaction that is open there can commit a moment later, so no repair may rely on the result.
func ObserveTxn(ctx context.Context, c *Cluster, k mvcc.TxnKey) (txn.Status, error) {
	v, needed, err := c.JudgeTxn(ctx, k)
	if err != nil || needed == nil {
		return v, err
	}
	v, needed, err = c.judgeTxn(ctx, k, true)
	switch {
	case err != nil || needed != nil:
		return v, err
	case v.Outcome == txn.OutcomePending:
		v.Reason = "its primary key was locked when the stores were read"
	default:
		// A missing lock proves no rollback: it may be only in memory, or still on its way.
		v = txn.Status{Reason: "TiKV is running, and its files do not show the outcome yet"}
	}
	return v, nil
}

func (c *Cluster) judgeTxn(ctx context.Context, k mvcc.TxnKey, countsRunning bool) (v txn.Status,
	needed []uint64, err error) {
	e := &quorumEvidence{evidence: evidence{c: c, lookups: map[*Member]*txn.Lookups{}},
		countsRunning: countsRunning}
	for hasNews := true; hasNews; {
		e.openStarts, e.needed = nil, nil
		if v, err = txn.NewJudge(mvcc.MaxTS, e).Verdict(k); err != nil {
			return v, nil, err
		}
		hasNews, err = e.lookUp(ctx)
		if err == nil && !hasNews && e.openStarts != nil && e.commits == nil {
			hasNews = true
			e.commits, err = c.Unresolved().searchCommits(ctx, e.openStarts)
		}
		if err != nil {
			return v, nil, err
		}
	}
	// The judge searches other keys only if the primary key has no record.
	hasRecord := v.Outcome == txn.OutcomeCommitted || e.openStarts == nil
	if hasRecord || e.needed == nil {
		return v, nil, nil
	}
	slices.Sort(e.needed)
	needed = slices.Compact(e.needed)
	return txn.Status{Reason: "it may have committed on " + humanize.Stores(needed)}, needed, nil
}

// quorumEvidence notes the stores that are missing for a majority at any key that the judge reads.
type quorumEvidence struct {
	evidence
	countsRunning bool // a running store is not missing
	needed        []uint64
}

func (e *quorumEvidence) Here(user []byte) bool {
	replicas := e.c.replicasOfKey(user)
	if len(replicas) == 0 {
		return false
	}
	region := replicas[0].Region
	var given, missing []uint64
	for _, p := range region.Peers {
		isGiven := slices.ContainsFunc(replicas, func(r StoreReplica) bool {
			return r.On.StoreID == p.StoreID && (e.countsRunning || r.On.AsOf.IsZero())
		})
		switch {
		case p.Role == raftstate.Learner:
		case isGiven:
			given = append(given, p.StoreID)
		default:
			missing = append(missing, p.StoreID)
		}
	}
	if len(given) <= len(missing) || region.IsJoint() { // a joint region has two majorities
		e.needed = append(e.needed, missing...)
	}
	return true
}
