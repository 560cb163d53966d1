package lossanalysis

import (
	"cmp"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file counts what a rewind cures, and what it costs. A commit after the recovery point is one
// of three:
//
//	partial     it is known to be missing a key
//	in doubt    it is from the moments in which the lagging replicas stopped; see doubtEnds
//	consistent  any other one

// weighRewinds sets the Tradeoffs of an outage, or Uncounted if it has to ask the stores.
func (la *Analysis) weighRewinds(verdict *report.Consistency) {
	o := verdict.Outage
	if o.ConsistentTS == 0 || o.Unsynced && o.ShortTS == 0 {
		return // there is no choice
	}
	o.Consistent.Cures = la.countCures(o.ConsistentTS)
	if verdict.TornSince > o.ConsistentTS { // an earlier repair may have removed their traces
		o.Consistent.Cures = max(o.Consistent.Cures, int64(verdict.Torn))
	}
	if o.LagIsProven && !o.IsTooLate(o.ConsistentTS) { // a missing write counts as one
		o.Consistent.Cures = max(o.Consistent.Cures, 1)
	}
	if o.ShortTS != 0 {
		o.Short.Cures = la.countCures(o.ShortTS)
	}

	// Ask only if the count can decide something.
	earliest := o.ConsistentTS
	if o.Consistent.Cures == 0 {
		earliest = max(earliest, o.ShortTS)
		if o.IsPartial() || !o.IsRecent(earliest) {
			return
		}
	}
	if doubtEnds(o, earliest) >= o.Newest {
		return
	}
	// This is the question for the price. A job moves the recovery point only by seconds.
	from := cmp.Or(verdict.TS, o.ConsistentTS)
	if !verdict.Unanswered { // other answers can still move the time
		la.askPrice(from, decide.AnswerOptional)
	}
	q := la.priceQuestion(from)
	answers := la.Answers(q.ID)
	o.Uncounted = !la.IsAnswered(q) || slices.ContainsFunc(answers,
		func(a *report.Answer) bool { return report.AskNewer.Value(a).Changes == nil })
	if o.Uncounted {
		return
	}
	o.Consistent.Deletes = la.countConsistent(o, answers, o.ConsistentTS)
	if o.ShortTS != 0 {
		o.Short.Deletes = la.countConsistent(o, answers, o.ShortTS)
	}
}

// doubtEnds returns the time up to which the commits after t may be partial without a trace. That
// is shortly after the last write to a region that may lag, but at most a minute after t: a longer
// lag leaves traces, from which countCures estimates it.
func doubtEnds(o *report.Outage, t mvcc.TS) mvcc.TS {
	after := func(ts mvcc.TS, d time.Duration) mvcc.TS {
		return mvcc.FromTime(ts.Time().Add(d), true)
	}
	return min(after(max(o.Stopped, t), recoverypoint.SuspicionPrice), after(t, report.ShortRewind))
}

// countCures estimates the partial transactions that committed after t.
//
// TiKV truncates raft logs within seconds, so the known ones of a long lag are only the last few.
// But a busy replica that is missing a late commit has also missed the writes before it, at no less
// than the slowest pace that it has shown.
func (la *Analysis) countCures(t mvcc.TS) int64 {
	known, lastMissing := map[mvcc.TS]bool{}, map[*decide.AssignedRange]mvcc.TS{}
	for _, tear := range la.Tears {
		if x := tear.Assigned; tear.CommitTS > t {
			known[tear.StartTS], lastMissing[x] = true, max(lastMissing[x], tear.CommitTS)
		}
	}
	const timestampsPerTxn = 2
	var missed int64
	for x, last := range lastMissing {
		if !x.HasReplica() || x.Replica.Quiet() {
			continue
		}
		if a := la.Activity(x); a.Busy && last > a.Mark {
			lag := last.Time().Sub(max(a.Mark, t).Time())
			missed += lag.Milliseconds() / (timestampsPerTxn * max(int64(a.PauseMS), 1))
		}
	}
	return max(int64(len(known)), missed)
}

// countConsistent returns report.Tradeoff.Deletes for a rewind to t, from the answers to AskNewer.
func (la *Analysis) countConsistent(o *report.Outage, answers []*report.Answer, t mvcc.TS) int64 {
	since := doubtEnds(o, t)
	var all txn.Changes
	for _, a := range answers {
		all.Join(report.AskNewer.Value(a).Changes, func(table int64, start, commit mvcc.TS) bool {
			return commit > since && !o.Partial[start] && la.isUserData(table)
		})
	}
	return all.CountDistinct()
}

// isUserData tells whether applications write the keys of a table of txn.Changes.
func (la *Analysis) isUserData(table int64) bool {
	if table == txn.SchemaTable {
		return !la.SchemaIn(keyrange.SchemaSpan.Start, keyrange.SchemaSpan.End)
	}
	return !loss.OwnerOf(la.Reports.Tables, table).IsTiDB()
}
