package lossanalysis

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file gathers the facts by which internal/ops/recommend/choice weighs a rewind against
// keeping all commits. They do not move the consistent time.

// describeOutage returns nil if no region can be missing writes. It also does so for reports
// without activity, which show no lag, unless commits may be lost. missing has the oldest write
// that each range is known to be missing.
func (la *Analysis) describeOutage(e *recoverypoint.Evidence, times *recoverypoint.Time,
	missing decide.Lags) *report.Outage {
	if la.Alone() {
		return la.Opt.Outage
	}
	workedUntil := la.findWorkedUntil(e.Newest)
	if first := la.Opt.Outage; first != nil {
		o := *first // the audit of this plan may have refused a replica that the first plan kept
		raiseWorkedUntil(&o, workedUntil)
		return &o
	}
	if workedUntil == 0 && (len(e.Ranges) == 0 || !la.HasActivity) {
		return nil
	}
	site := la.Site
	o := &report.Outage{Newest: e.Newest, Partial: map[mvcc.TS]bool{},
		Unsynced:    la.Skewed || site != nil && site.DRState != "sync",
		LagIsProven: len(la.MissingKeys) > 0 || provesLag(e, times)}
	raiseWorkedUntil(o, workedUntil)
	o.Stopped = la.findLastWriteWithoutQuorum()
	if !la.HasActivity {
		o.Stopped = e.Newest // nothing shows that some regions stopped before the others
	}
	for i := range e.Ranges {
		o.Stopped = max(o.Stopped, e.Ranges[i].Mark, e.Ranges[i].LastLocked)
	}
	for _, written := range missing {
		o.Stopped = max(o.Stopped, written)
	}
	for _, t := range la.MissingKeys {
		o.Stopped, o.Partial[t.StartTS] = max(o.Stopped, t.CommitTS), true
	}
	o.OnlyIndexesMissing = la.findIndexOnlyTxns()
	la.inheritOutage(o)
	if la.Skewed || !o.Unsynced { // in a DR site that was not in sync, old signs are true lags
		o.ShortTS = la.findShortRewind(*e, times.TS)
	}
	return o
}

// findLastWriteWithoutQuorum returns the newest mark of a region without a quorum.
func (la *Analysis) findLastWriteWithoutQuorum() (last mvcc.TS) {
	peersOf := la.Reports.PeersOf()
	var live []*report.PeerReport // reused, to save an allocation for each region
	for _, a := range la.Reports.Activity {
		if a.Mark <= last {
			continue // this saves unpacking regions
		}
		live = slices.DeleteFunc(append(live[:0], peersOf(a.RegionID)...),
			func(p *report.PeerReport) bool { return !p.Live() })
		if len(live) > 0 && !la.HasQuorum(la.Latest(live)) {
			last = a.Mark
		}
	}
	return last
}

// findIndexOnlyTxns tells for each partial transaction whether all its missing keys are index
// entries.
func (la *Analysis) findIndexOnlyTxns() map[mvcc.TS]bool {
	onlyIndexes := map[mvcc.TS]bool{}
	for _, t := range la.MissingKeys {
		if soFar, isKnown := onlyIndexes[t.StartTS]; soFar || !isKnown {
			kind := mvcc.DescribeKey(t.Key, la.Layout.Keyspaces).Kind
			onlyIndexes[t.StartTS] = kind == mvcc.KeyIndex
		}
	}
	return onlyIndexes
}

// unknownTime is the WorkedUntil of a cluster that shows no time at which it has worked.
const unknownTime mvcc.TS = 1

func raiseWorkedUntil(o *report.Outage, ts mvcc.TS) {
	if o.WorkedUntil = max(o.WorkedUntil, ts); o.WorkedUntil != unknownTime {
		o.WorkedUntilTime = o.WorkedUntil.RFC3339()
	}
}

// findWorkedUntil returns report.Outage.WorkedUntil. newest is the newest surviving commit.
func (la *Analysis) findWorkedUntil(newest mvcc.TS) (ts mvcc.TS) {
	for _, s := range la.Reports.Stores {
		if s.Earlier != nil && s.Earlier.Outage != nil { // that repair has removed the lost peers
			ts = max(ts, s.Earlier.Outage.WorkedUntil)
		}
	}
	if !la.hasLostMajority() {
		return ts
	}
	// The min-resolved-ts and the checkpoints advance only while the regions have leaders, whereas
	// PD's own timestamps also advance after all stores have failed.
	for _, pd := range la.Reports.PD {
		ts = max(ts, min(max(pd.MinResolvedTS, pd.Left.LastCheckpoint()), pd.TSO))
	}
	return max(ts, newest, unknownTime)
}

// hasLostMajority tells whether lost stores can have committed entries that no survivor has.
//
// The operator need not declare a store lost if PD has made it a tombstone, or if an earlier repair
// has given it up. But PD also keeps the tombstones of stores that it has emptied. So such a store
// counts only for the regions that list it, and for keys without any replica.
func (la *Analysis) hasLostMajority() bool {
	gone := map[uint64]bool{}
	for _, pd := range la.Reports.PD {
		for _, s := range pd.Stores {
			if s.State == pdstate.StoreTombstone && !s.TiFlash() {
				gone[s.ID] = true
			}
		}
	}
	for _, s := range la.Reports.Stores {
		for _, id := range s.FailedBefore {
			gone[id] = true
		}
	}
	isGone := func(q raftstate.Peer) bool { return gone[q.StoreID] }
	mayHaveLostPeer := func(x *decide.AssignedRange) bool {
		return len(la.Opt.FailedStores) > 0 || len(gone) > 0 &&
			(!x.HasReplica() || slices.ContainsFunc(x.Replica.Region.Peers, isGone))
	}
	for i := range la.Ranges {
		x := &la.Ranges[i]
		if !x.Packed && mayHaveLostPeer(x) && la.ProvenCompleteUntil(x) != mvcc.MaxTS {
			return true
		}
	}
	return false
}

// provesLag tells whether a kept replica is known to be missing a write. Another replica counts
// only if it shows that its store stopped near the consistent time: at any crash, some followers
// are milliseconds behind.
func provesLag(e *recoverypoint.Evidence, times *recoverypoint.Time) bool {
	isMissingWrite := func(r recoverypoint.Range) bool { return r.Short || r.Lacks != 0 }
	explainsTime := func(r recoverypoint.Replica) bool {
		return r.Store == times.Cause.Store &&
			recoverypoint.Before(r.Mark, report.ShortRewind) < times.TS
	}
	return slices.ContainsFunc(e.Ranges, isMissingWrite) ||
		slices.ContainsFunc(e.Behind, explainsTime)
}

// findShortRewind returns the consistent time that results if only the signs of lag in the last
// minute count. For copies of different moments, that is the last minute of the oldest copy. The
// result is 0 if the consistent time is as recent already, or if no such time exists.
func (la *Analysis) findShortRewind(e recoverypoint.Evidence, consistent mvcc.TS) mvcc.TS {
	end := e.Newest
	if la.Skewed {
		for _, s := range e.Stores {
			end = min(end, s.Last)
		}
	}
	since := recoverypoint.Before(end, report.ShortRewind)
	if consistent == 0 || consistent >= since {
		return 0
	}
	isOld := func(r recoverypoint.Replica) bool { return max(r.Mark, r.Locked, r.Lacks) < since }
	e.Ranges, e.Behind = slices.Clone(e.Ranges), slices.DeleteFunc(slices.Clone(e.Behind), isOld)
	for i, r := range e.Ranges {
		if isOld(r.Replica) {
			e.Ranges[i].Replica = recoverypoint.Replica{Store: r.Store, Mark: r.Mark, Quiet: true}
		}
	}
	if ts := recoverypoint.Find(&e).TS; ts >= since {
		return ts
	}
	return 0
}

// backdateEnds corrects the ends of the replicas after a partial outage. recoverypoint.Find
// believes that a replica received entries for as long as its store did. But a region without a
// quorum receives none, so its silence since then does not show that its tables were idle.
func backdateEnds(e *recoverypoint.Evidence, times *recoverypoint.Time, o *report.Outage) {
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
func (la *Analysis) noteRecoveryPoint(verdict *report.Consistency) {
	if verdict.Outage != nil && la.Opt.Outage == nil {
		verdict.Outage.ConsistentTS = la.Opt.At(verdict).ToTS
		la.weighRewinds(verdict)
	}
}

// listPartial groups missing keys by their transactions, the oldest first.
func (la *Analysis) listPartial(missingKeys []*decide.MissingKey) (txns []report.PartialTxn) {
	compare := func(a, b *decide.MissingKey) int {
		return cmp.Or(cmp.Compare(a.CommitTS, b.CommitTS), cmp.Compare(a.StartTS, b.StartTS),
			bytes.Compare(a.Key, b.Key))
	}
	missingKeys = slices.SortedFunc(slices.Values(missingKeys), compare)
	// Several stores can report the same key.
	for _, t := range slices.CompactFunc(missingKeys,
		func(a, b *decide.MissingKey) bool { return compare(a, b) == 0 }) {
		if len(txns) == 0 || txns[len(txns)-1].StartTS != t.StartTS {
			txns = append(txns, report.PartialTxn{StartTS: t.StartTS, CommitTS: t.CommitTS,
				CommitTime: t.CommitTS.RFC3339()})
		}
		key := report.MissingKey{Key: t.Key, Decoded: mvcc.DescribeKey(t.Key, la.Layout.Keyspaces)}
		if table := decide.TableOf(t.Key); table != 0 {
			key.Table = la.Reports.TableName(table)
			if la.Reports.Tables[table].UnsignedHandle {
				key.Decoded = key.Decoded.AsUnsigned()
			}
		}
		last := &txns[len(txns)-1]
		last.Missing = append(last.Missing, key)
	}
	return txns
}
