package decide

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Under load, a report has only a sample of the keys that logged transactions name. Nearly all of
// them prove nothing: their replica has been written since. Only the planner knows that for the
// replicas of all stores. So it sends each store the time up to which each range has its commits,
// and gets the keys that were committed later.

// withLateKeys returns the reports with the transactions of the answers to AskLateKeys.
func withLateKeys(reports report.Input) report.Input {
	reports.Logged = slices.Clip(reports.Logged)
	for _, answer := range report.AskLateKeys.Values(reports.Answers) {
		reports.Logged = append(reports.Logged, answer.Txns...)
	}
	return reports
}

// askLateKeys asks all stores for the logged keys that may be missing. complete is false if an
// answer is missing, or is a sample again.
func (tj *txnJudge) askLateKeys() (complete bool) {
	query := report.LateKeysQuery{Ranges: tj.listRangeEnds(), Until: tj.LastTS()}
	q := report.AskLateKeys.Pose("", tj.StoreIDs(), "keys that logged transactions may be missing",
		query)
	q.ID = string(report.AskLateKeys) + "-" + replicastate.FingerprintOf(q.Argument).String()
	// With --to-ts consistent, the answer can move T.
	if !tj.Ask(tj.notes, q, tj.Opt.Consistent) {
		return false
	}
	return !slices.ContainsFunc(q.Stores, func(store uint64) bool {
		return report.AskLateKeys.Value(tj.Answer(q.ID, store)).Sampled
	})
}

// listRangeEnds returns the ranges in which a logged key may be missing, in key order. Each has the
// newest commit_ts for which neither findEarlyMissing nor findMissingKeys would look at a key.
func (tj *txnJudge) listRangeEnds() (ends []report.RangeEnd) {
	add := func(keys keyrange.Span, ts mvcc.TS) {
		last := len(ends) - 1
		if last >= 0 && ends[last].TS == ts && bytes.Equal(ends[last].End, keys.Start) {
			ends[last].End = keys.End
		} else if ts != mvcc.MaxTS {
			ends = append(ends, report.RangeEnd{Span: keys, TS: ts})
		}
	}
	settled := tj.settledBounds
	for i := range tj.keys.Ranges {
		x := &tj.keys.Ranges[i]
		for len(settled) > 0 && keyrange.StartBeforeEnd(settled[0].Start, x.End) {
			if x.Packed {
				add(settled[0].Span, settled[0].bound)
			}
			settled = settled[1:]
		}
		// Keys without a replica are a loss anyway, so the sample is enough for them.
		if x.HasReplica() {
			until := max(recoverypoint.Decided(tj.logEndTime(x)), tj.CollectedUntil())
			if bound := tj.replicas.Activity(x).Bound; bound != 0 {
				until = min(until, bound)
			}
			add(x.Span(), until)
		}
	}
	return ends
}
