package lossanalysis

import (
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file counts the two figures of a report.Tradeoff: the partial transactions that a rewind
// cures, and the commits that it deletes.

// weighRewinds sets the Tradeoffs of an outage, or Uncounted if it has to ask the stores.
func (la *Analysis) weighRewinds(verdict *report.Consistency) {
	o := verdict.Outage
	if o.ConsistentTS == 0 || o.Unsynced && o.ShortTS == 0 {
		return // there is no choice
	}
	o.Consistent.Cures = la.countKnownCures(o.ConsistentTS)
	if la.inheritedCurableTS() > o.ConsistentTS { // the earlier repair has removed their traces
		o.Consistent.Cures = max(o.Consistent.Cures, int64(verdict.PartialCount))
	}
	if o.Consistent.Cures == 0 {
		return // no count can speak for a rewind
	}
	q := la.changesQuestion(o.ConsistentTS)
	if !verdict.Unanswered { // other answers can still move the time
		la.Ask(la.notes, q, decide.AnswerOptional)
	}
	answers := la.Answers(q.ID)
	o.Uncounted = !la.IsAnswered(q) || slices.ContainsFunc(answers,
		func(a *report.Answer) bool { return report.AskNewer.Value(a).Changes == nil })
	if o.Uncounted {
		return
	}
	o.Consistent = la.countTradeoff(o, o.ConsistentTS, o.Consistent.Cures, answers)
	if o.ShortTS != 0 {
		o.Short = la.countTradeoff(o, o.ShortTS, la.countKnownCures(o.ShortTS), answers)
	}
}

// countTradeoff returns the effect of a rewind to t, from the answers to AskNewer. known is the
// number of proven partial transactions after t.
func (la *Analysis) countTradeoff(o *report.Outage, t mvcc.TS, known int64,
	answers []*report.Answer) report.Tradeoff {
	n, hasTiDB := la.countOthers(o, t, mvcc.MaxTS, answers)
	hidden, since, until := la.estimateHiddenCures(o, t, answers)
	if hidden > 0 { // each of them is among the commits that the survivors have from that period
		inLag, _ := la.countOthers(o, since, until, answers)
		hidden = min(hidden, inLag.Commits, n.Commits)
	}
	return report.Tradeoff{Cures: known + hidden, Others: n.Commits - hidden + la.countUncured(t),
		Rows: n.Rows, Estimated: n.Estimated || hidden > 0, IgnoresSome: hasTiDB || n.Beats > 0}
}

// countOthers counts the user commits in (since, until] that have no known missing key. hasTiDB
// tells that it has left out some of TiDB's own.
func (la *Analysis) countOthers(o *report.Outage, since, until mvcc.TS,
	answers []*report.Answer) (n txn.Counts, hasTiDB bool) {
	others := joinChanges(answers, func(table int64, start, commit mvcc.TS) bool {
		isOther := commit > since && commit <= until && !o.Partial[start]
		isOfUser := la.isUserData(table)
		hasTiDB = hasTiDB || isOther && !isOfUser
		return isOther && isOfUser
	})
	return others.Count(), hasTiDB
}

// joinChanges joins the changes in the answers to AskNewer for which keep is true.
func joinChanges(answers []*report.Answer,
	keep func(table int64, start, commit mvcc.TS) bool) *txn.Changes {
	all := new(txn.Changes)
	for _, a := range answers {
		all.Join(report.AskNewer.Value(a).Changes, keep)
	}
	return all
}

// countUncured counts the transactions with a missing key that a rewind to t deletes, but that are
// not among its cures.
func (la *Analysis) countUncured(t mvcc.TS) int64 {
	cures, uncured := la.findCures(t), map[mvcc.TS]bool{}
	for _, missed := range la.MissingKeys {
		if missed.CommitTS > t && cures[missed.StartTS] == nil {
			uncured[missed.StartTS] = true
		}
	}
	return int64(len(uncured))
}

// findCures returns a missing key of each transaction that a rewind to t cures. Keys without a
// replica are missing at any T, and those that the repair fetches from another store need no
// rewind.
func (la *Analysis) findCures(t mvcc.TS) map[mvcc.TS]*decide.MissingKey {
	byStart := map[mvcc.TS]*decide.MissingKey{}
	for i := range la.MissingKeys {
		missed, x := &la.MissingKeys[i], la.MissingKeys[i].Assigned
		if missed.CommitTS > t && x.HasReplica() && !la.GainsRows[string(x.Start)] {
			byStart[missed.StartTS] = missed
		}
	}
	return byStart
}

func (la *Analysis) countKnownCures(t mvcc.TS) int64 { return int64(len(la.findCures(t))) }

// estimateHiddenCures estimates the partial transactions after t whose proof TiKV has truncated
// from the raft logs. Each proven one stands for those before the log that has its proof:
//   - If 100 transactions like it have committed in the lag before that log, and 4 in it, it stands
//     for 25. That also holds if the few seconds of the log were slower than the others.
//   - If there are too many to count, seconds serve. If a busy replica has missed 60, and a log has
//     only the last 3, each one stands for 19. A single one shows no rate, so the one with the
//     largest share is left out.
//
// All have committed in (since, until].
func (la *Analysis) estimateHiddenCures(o *report.Outage, t mvcc.TS,
	answers []*report.Answer) (n int64, since, until mvcc.TS) {
	// TiKV truncates a busy log every 3 seconds, so most logs cover less than that. But a few steps
	// of PD's clock, of 50 ms each, show no rate.
	const leastCovered = 500 * time.Millisecond
	alike := joinChanges(answers, func(table int64, _, commit mvcc.TS) bool {
		return commit > t && la.isUserData(table)
	}).ListAlike()
	cures, lagEnds := la.findCures(t), map[*decide.AssignedRange]mvcc.TS{}
	for _, missed := range cures {
		lagEnds[missed.Assigned] = max(lagEnds[missed.Assigned], missed.CommitTS)
	}
	logBegins := map[mvcc.TS]mvcc.TS{}
	for _, logged := range la.Reports.Logged {
		if start := logged.StartTS; cures[start] != nil {
			logBegins[start] = olderNonZero(logBegins[start], logged.LogBegins)
		}
	}
	const one = 1000 // a sum of integers does not depend on their order
	var sum, largest int64
	for start, begins := range logBegins {
		x := cures[start].Assigned
		a, end := la.Activity(x), lagEnds[x]
		if begins == 0 || !a.Busy || x.Replica.Quiet() {
			continue // an idle replica may have missed nothing for most of its silence
		}
		lagBegins := max(a.Mark, t)
		since, until = olderNonZero(since, lagBegins), max(until, end)
		if commits := alike[start]; commits != nil {
			sum += one * countBetween(commits, lagBegins+1, begins) /
				max(countBetween(commits, begins, o.Stopped+1), 1)
			continue
		}
		lag := end.Time().Sub(lagBegins.Time())
		covered := max(end.Time().Sub(begins.Time()), leastCovered)
		share := one * max(lag-covered, 0).Milliseconds() / covered.Milliseconds()
		sum, largest = sum+share, max(largest, share)
	}
	return (sum - largest) / one, since, until
}

// countBetween counts the sorted timestamps in [from, to).
func countBetween(sorted []mvcc.TS, from, to mvcc.TS) int64 {
	i, _ := slices.BinarySearch(sorted, from)
	n, _ := slices.BinarySearch(sorted[i:], to)
	return int64(n)
}

// isUserData tells whether applications write the keys of a table of txn.Changes.
func (la *Analysis) isUserData(table int64) bool {
	if table == txn.SchemaTable {
		return !la.SchemaIn(keyrange.SchemaSpan.Start, keyrange.SchemaSpan.End)
	}
	return !loss.OwnerOf(la.Reports.Tables, table).IsTiDB()
}
