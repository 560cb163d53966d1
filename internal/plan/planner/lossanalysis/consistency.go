package lossanalysis

import (
	"cmp"
	"maps"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file makes the verdict on transactions (report.Consistency): are they consistent after the
// repair, and if not, which T would help? For example, the kept replica of one region ends at
// 10:00, and that of another at 10:05. A transaction of 10:03 with keys in both is partial. A
// rewind to before 10:00 deletes it.
//
// The consistent time, verdict.TS, is the newest time at which no kept replica shows a lag. It is 0
// if a rewind to that time would delete nothing. A replica can also lag without a sign.
// verdict.Proven is the time up to which even that is ruled out. See docs/internals/consistency.md.

// judgeConsistency returns the verdict on transactions, and the doubts behind it: the key ranges
// that may lack their last writes.
//
// counterLags are signs of a lag from TiDB's id counters. If the data use an id above its counter,
// the replica with that counter has missed a write.
func (la *Analysis) judgeConsistency(counterLags decide.Lags) (*report.Consistency, []*doubt) {
	// Find the consistent time, and the keys that may lack writes.
	missing := maps.Clone(la.Lags)
	for x, written := range counterLags {
		missing.Add(x, written)
	}
	evidence, incomplete := la.EvidenceOfLags(missing)
	times := recoverypoint.Find(evidence)
	outage := la.describeOutage(evidence, times, missing)
	backdateEnds(evidence, times, outage)
	doubts := la.findDoubts(times, counterLags)
	verdict := la.newVerdict(times, evidence.Newest, incomplete)
	verdict.Outage = outage
	verdict.Collected = la.checkGC() // whether GC may have deleted versions of T

	// Count the partial transactions: first those that show now, then those of a previous repair.
	missingKeys := la.missingAfterRepair()
	la.countPartial(verdict, missingKeys)
	la.addEarlierRepairDoubts(verdict)

	// The count and the consistent time now include the previous repair. Explain them.
	verdict.SetBy = la.decidingLag(times, verdict.PartialCount)
	la.countLossOfConsistentTime(verdict)
	la.classifyDoubts(verdict, times, doubts)
	verdict.Refusals = la.foreseeRefusals(verdict)
	la.reportCurableTxns(verdict, olderNonZero(oldestCurableTS(missingKeys),
		la.inheritedCurableTS()))

	// Sum up, and write the timestamps for people.
	verdict.State = consistencyStateOf(verdict)
	verdict.Time, verdict.ProvenTime = verdict.TS.RFC3339(), verdict.Proven.RFC3339()
	verdict.PartialSinceTime = verdict.PartialSince.RFC3339()
	return verdict, doubts
}

// newVerdict copies the results of the steps so far. incomplete may lack rows of any age.
func (la *Analysis) newVerdict(times *recoverypoint.Time, newestCommit mvcc.TS,
	incomplete []keyrange.Span) *report.Consistency {
	return &report.Consistency{
		TS:         times.TS,
		Newest:     newestCommit,
		Proven:     times.Proven,
		Incomplete: la.Tables(incomplete),
		GivenUp:    la.Tables(la.disputedKeys()),
		Unanswered: la.Evidence.Unanswered,
		NoEvidence: !la.HasActivity && la.MayLag(),
		Stuck:      la.StuckCount,
		Completed:  la.CompletedCount,
	}
}

// lastKeptTS returns the newest commit_ts that the repair keeps: T, or without a rewind the end of
// time.
func (la *Analysis) lastKeptTS() mvcc.TS { return cmp.Or(la.Opt.ToTS, mvcc.MaxTS-1) }

// disputedKeys returns the keys at which replicas differ or may differ, and nothing proves
// one right. The plan keeps the rows of one replica there, and gives up those of the others.
func (la *Analysis) disputedKeys() (keys []keyrange.Span) {
	for _, f := range la.notes.Losses {
		switch f.Cause {
		case replicastate.LossDisputed, replicastate.LossChosen, replicastate.LossUnconfirmed,
			replicastate.LossDeleted:
			keys = append(keys, f.Span)
		}
	}
	return keys
}

// missingAfterRepair returns the keys that stay missing after the plan. Each is one that a
// committed transaction has written, and that the cluster lacks.
func (la *Analysis) missingAfterRepair() []*decide.MissingKey {
	left := make([]*decide.MissingKey, 0, len(la.MissingKeys))
	for i := range la.MissingKeys {
		missed := &la.MissingKeys[i]
		if missed.CommitTS > la.lastKeptTS() {
			continue // the rewind deletes the transaction
		}
		if la.GainsRows[string(missed.Assigned.Start)] {
			continue // the repair adds rows to this range, and these may include the key
		}
		left = append(left, missed)
	}
	return left
}

// countPartial sets which transactions are partial, since when, and in which tables.
func (la *Analysis) countPartial(verdict *report.Consistency, missingKeys []*decide.MissingKey) {
	regions := map[*decide.AssignedRange]bool{}
	var keys []keyrange.Span
	for _, missed := range missingKeys {
		key := mvcc.EncodeBytes(nil, missed.Key)
		keys = append(keys, keyrange.Span{Start: key, End: append(key, 0)})
		verdict.PartialSince = min(cmp.Or(verdict.PartialSince, missed.CommitTS), missed.CommitTS)
		regions[missed.Assigned] = true
	}
	verdict.Partial = la.listPartial(missingKeys)
	verdict.PartialCount, verdict.PartialIn = len(verdict.Partial), la.Tables(keys)
	verdict.PartialIn.Regions = len(regions)
}

// oldestCurableTS returns the oldest commit_ts of the curable missing keys; 0 if there is none. A
// key is curable if it has a replica that only lags, so that an older T helps.
func oldestCurableTS(missingKeys []*decide.MissingKey) (curableTS mvcc.TS) {
	for _, missed := range missingKeys {
		if missed.Assigned.HasReplica() && !missed.PredatesCopies {
			curableTS = min(cmp.Or(curableTS, missed.CommitTS), missed.CommitTS)
		}
	}
	return curableTS
}

// decidingLag describes the lag that has determined the consistent time; nil if there is none.
func (la *Analysis) decidingLag(times *recoverypoint.Time, partial int) *report.Lag {
	if times.TS == 0 {
		return nil
	}
	lag := &report.Lag{Sign: times.Cause.Sign, Store: times.Cause.Store, PartialCount: partial}
	if times.Cause.Keys != nil {
		lag.In = la.Tables([]keyrange.Span{*times.Cause.Keys})
	}
	return lag
}

// countLossOfConsistentTime sets how many commits a rewind to the consistent time deletes.
func (la *Analysis) countLossOfConsistentTime(verdict *report.Consistency) {
	// --to-ts consistent plans twice: first to find T, and then to rewind. The second plan states T
	// as its consistent time. It takes the numbers of the first, which has seen the locks after T.
	if first := la.Opt.Found; first != nil && la.Rewinds() {
		verdict.TS = la.Opt.ToTS
		verdict.Newest, verdict.DeletedCommits, verdict.SetBy =
			first.Newest, first.DeletedCommits, first.SetBy
		if verdict.DeletedCommits == nil {
			la.setDeletedCommits(verdict)
		}
		return
	}
	if verdict.TS == 0 || verdict.TS >= la.lastKeptTS() {
		return // such a rewind would delete no more than this plan does
	}
	if verdict.Unanswered {
		// Missing answers can still move the consistent time. Ask the stores for the commits after
		// it already: if the time stays, that saves a round of questions.
		la.askAhead(verdict.TS)
		return
	}
	la.setDeletedCommits(verdict)
}

// foreseeRefusals returns the problems that would refuse the rewind which a verdict offers, as far
// as this plan knows them.
func (la *Analysis) foreseeRefusals(verdict *report.Consistency) (names []string) {
	t := cmp.Or(verdict.SilentSince, verdict.SafeTS)
	if verdict.TS != 0 && verdict.TS < la.lastKeptTS() {
		t = verdict.TS
		if step := la.moveTBeforeJob(la.jobs.periods, t); step != nil {
			t = step.To
		}
	}
	if t == 0 {
		return nil
	}
	if periodAt(la.jobs.periods, t) != nil {
		names = append(names, new(problem.JobAtT).Name())
	}
	for _, s := range la.Reports.Stores {
		if raw := clusterinfo.RawProblem(s); raw != nil && raw.Severity() > problem.Warning {
			return append(names, raw.Name())
		}
	}
	return names
}

// reportCurableTxns adds a problem if T leaves partial transactions that an older T would avoid.
func (la *Analysis) reportCurableTxns(verdict *report.Consistency, curableTS mvcc.TS) {
	// The rewind of one store (Alone) cannot judge that: it does not see the keys of other stores.
	if la.Rewinds() && curableTS != 0 && !la.Alone() {
		la.notes.AddProblem(&problem.PartialTransactions{T: la.Opt.ToTS,
			Count: verdict.PartialCount, Since: curableTS, Data: verdict.PartialIn.Names})
	}
}

func consistencyStateOf(verdict *report.Consistency) report.ConsistencyState {
	switch {
	case verdict.PartialCount > 0:
		return report.TxnsPartial
	case verdict.Verified() && verdict.Idle.Regions+verdict.Housekeeping.Regions == 0:
		// No doubt is left, not even about tables without recent writes (Idle).
		return report.TxnsConsistent
	}
	return report.TxnsNotProvable
}

// olderNonZero returns the older of two timestamps, of which 0 means none.
func olderNonZero(a, b mvcc.TS) mvcc.TS {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
