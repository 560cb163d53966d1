package decide

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file gathers the facts by which internal/verdict/choice weighs a rewind against keeping all
// commits. They do not move the consistent time.

// describeOutage returns nil if no region can be missing writes, or if the reports cannot tell.
// missing has the oldest write that each piece is known to be missing.
func (rv *review) describeOutage(e *consistent.Evidence, times *consistent.Time,
	missing lags) *plan.Outage {
	if rv.opt.Outage != nil {
		return rv.opt.Outage
	}
	hasLostMajority := rv.hasLostMajority()
	if len(e.Ranges) == 0 && !hasLostMajority || rv.Alone() || !rv.HasActivity() {
		return nil
	}
	site := rv.ends.site
	o := &plan.Outage{Newest: e.Newest, Partial: map[mvcc.TS]bool{},
		Unsynced:    rv.ends.skewed || site != nil && site.DRState != "sync",
		LagIsProven: len(rv.txns.tears) > 0 || provesLag(e, times)}
	o.Stopped, o.LastServed = rv.findLastWrites()
	for i := range e.Ranges {
		o.Stopped = max(o.Stopped, e.Ranges[i].Mark, e.Ranges[i].LastLocked)
	}
	for _, written := range missing {
		o.Stopped = max(o.Stopped, written)
	}
	for _, t := range rv.txns.tears {
		o.Stopped, o.Partial[t.startTS] = max(o.Stopped, t.commitTS), true
	}
	if hasLostMajority {
		o.WorkedUntil = max(e.Newest, rv.lastResolvedTS())
	}
	rv.inheritOutage(o)
	o.WorkedUntilTime = o.WorkedUntil.RFC3339()
	if times.TS != 0 && !o.IsRecent(times.TS) && !o.LagIsProven {
		o.ShortTS = findShortRewind(*e, o)
	}
	return o
}

// hasLostMajority tells whether lost stores can have committed entries that no survivor has.
func (rv *review) hasLostMajority() bool {
	for i := range rv.keys.pieces {
		x := &rv.keys.pieces[i]
		if len(rv.opt.FailedStores) > 0 && !x.packed && rv.provenCompleteUntil(x) != mvcc.MaxTS {
			return true
		}
	}
	return false
}

// lastResolvedTS returns PD's last min-resolved-ts; 0 if it is unknown. It advances only while the
// regions have leaders, whereas PD's own timestamps also advance after all stores have failed.
func (rv *review) lastResolvedTS() (ts mvcc.TS) {
	for _, pd := range rv.reports.PD {
		ts = max(ts, min(pd.MinResolvedTS, pd.TSO))
	}
	return ts
}

// provesLag tells whether a kept replica is known to be missing a write. Another replica counts
// only if it shows that its store stopped near the consistent time: at any crash, some followers
// are milliseconds behind.
func provesLag(e *consistent.Evidence, times *consistent.Time) bool {
	isMissingWrite := func(r consistent.Range) bool { return r.Short || r.Lacks != 0 }
	explainsTime := func(r consistent.Replica) bool {
		return r.Store == times.Cause.Store &&
			consistent.Before(r.Mark, plan.ShortRewind) < times.TS
	}
	return slices.ContainsFunc(e.Ranges, isMissingWrite) ||
		slices.ContainsFunc(e.Behind, explainsTime)
}

// findLastWrites returns the last write to a region without a quorum, and the last commit of user
// data in a region with one.
func (rv *review) findLastWrites() (stopped, served mvcc.TS) {
	peersOf := rv.reports.PeersOf()
	var live []*plan.PeerReport // reused, to save an allocation for each region
	for _, a := range rv.reports.Activity {
		if a.Bound <= min(stopped, served) {
			continue // this saves unpacking most regions
		}
		live = slices.DeleteFunc(append(live[:0], peersOf(a.RegionID)...),
			func(p *plan.PeerReport) bool { return !p.Live() })
		if len(live) == 0 {
			continue
		}
		region := rv.Latest(live)
		if !rv.ends.hasQuorum(region) {
			stopped = max(stopped, a.Mark)
			continue
		}
		for _, t := range a.Tables {
			if t.LastCommit > served && rv.isUserData(t.Table, region) {
				served = t.LastCommit
			}
		}
	}
	return stopped, served
}

// isUserData tells whether applications write the keys of a table in a region. Table 0 has the keys
// outside of all tables.
func (rv *review) isUserData(table int64, r *raftstate.Region) bool {
	if table == 0 {
		return !rv.SchemaIn(r.StartKey, r.EndKey)
	}
	return plan.OwnerOf(rv.reports.TableName(table)) < plan.OwnerSystem
}

// findShortRewind returns the consistent time if all replicas without a recent write were idle. It
// returns 0 if that needs no rewind, or still a long one.
func findShortRewind(e consistent.Evidence, o *plan.Outage) mvcc.TS {
	e.Ranges = slices.Clone(e.Ranges)
	for i, r := range e.Ranges {
		if !o.IsRecent(max(r.Mark, r.Locked)) {
			e.Ranges[i].Replica = consistent.Replica{Store: r.Store, Mark: r.Mark, Quiet: true}
		}
	}
	if ts := consistent.Find(&e).TS; o.IsRecent(ts) {
		return ts
	}
	return 0
}

// backdateEnds corrects the ends of the replicas after a partial outage. consistent.Find believes
// that a replica received entries for as long as its store did. But a region without a quorum
// receives none, so its silence since then does not show that its tables were idle.
func backdateEnds(e *consistent.Evidence, times *consistent.Time, o *plan.Outage) {
	if !o.IsPartial() {
		return
	}
	for i := range e.Ranges {
		end := times.At(e.Ranges[i].Start)
		end.Heard = min(end.Heard, o.Stopped)
		if !end.Silent && end.Proven != 0 && o.IsTooLate(end.Believed) {
			end.Silent, end.Suspected = true, end.Proven
		}
	}
}

// noteRecoveryPoint completes the outage of a verdict, unless a first plan has done so.
func (rv *review) noteRecoveryPoint(verdict *plan.Consistency) {
	if verdict.Outage != nil && rv.opt.Outage == nil {
		verdict.Outage.ConsistentTS = rv.opt.At(verdict).ToTS
	}
}

// listPartial groups tears by their transactions, the oldest first.
func (rv *review) listPartial(tears []*tear) (txns []plan.PartialTxn) {
	compare := func(a, b *tear) int {
		return cmp.Or(cmp.Compare(a.commitTS, b.commitTS), cmp.Compare(a.startTS, b.startTS),
			bytes.Compare(a.key, b.key))
	}
	tears = slices.SortedFunc(slices.Values(tears), compare)
	// Several stores can report the same key.
	for _, t := range slices.CompactFunc(tears,
		func(a, b *tear) bool { return compare(a, b) == 0 }) {
		if len(txns) == 0 || txns[len(txns)-1].StartTS != t.startTS {
			txns = append(txns, plan.PartialTxn{StartTS: t.startTS, CommitTS: t.commitTS,
				CommitTime: t.commitTS.RFC3339()})
		}
		key := plan.MissingKey{Key: t.key, Decoded: mvcc.DescribeKey(t.key, rv.Layout.Keyspaces)}
		if table := tableOf(t.key); table != 0 {
			key.Table = rv.reports.TableName(table)
		}
		last := &txns[len(txns)-1]
		last.Missing = append(last.Missing, key)
	}
	return txns
}
