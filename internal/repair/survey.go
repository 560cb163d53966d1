package repair

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Survey plans from the reports alone. Nobody has searched the stores for damage or compared them,
// so the plan must not be applied.
func Survey(reports Reports, pd []*report.PDReport, o plan.Options) (*plan.Plan, error) {
	p, _, err := SurveyFor(nil, reports, pd, o)
	return p, err
}

// fewLocks is the number of locks whose judgement takes less time than to find the keys of a read.
const fewLocks = 5000

// SurveyFor is Survey for a reader of some keys. findKeys returns them as sorted database keys; nil
// means all. If there are many locks, the plan leaves out the transactions that name only other
// keys of users' tables. It then says nothing about these keys, which are in unread.
func SurveyFor(findKeys func() []scan.Span, reports Reports, pd []*report.PDReport,
	o plan.Options) (p *plan.Plan, unread []scan.Span, err error) {
	in := report.Input{PD: pd}
	if err := reports.collect(&in, collect.Options{}); err != nil {
		return nil, nil, err
	}
	if findKeys != nil && len(in.Locks) > limits.Of(fewLocks) {
		if keys := findKeys(); keys != nil {
			unread = keyrange.Outside(spansOfUserTables(in.Tables), keys)
			in.Locks = locksBeside(unread, in.Locks)
		}
	}
	o.PlanID, o.NoCounters = "read", findKeys != nil
	p, err = planWithAnswers(&in, o, reports.collect)
	return p, unread, err
}

func spansOfUserTables(tables map[int64]report.TableName) (spans []scan.Span) {
	for id, t := range tables {
		if keys := keyrange.TableSpan(id); !report.SystemDB(t.DB) {
			spans = append(spans, scan.SpanOf(keys.Start, keys.End))
		}
	}
	return keyrange.Union(spans)
}

// locksBeside returns all locks of the transactions that may have a key outside of some spans.
func locksBeside(spans []scan.Span, locks []*report.LockReport) []*report.LockReport {
	isOutside := func(key raftstate.Key) bool { return !keyrange.HasKey(spans, mvcc.LockKey(key)) }
	isKept := map[mvcc.TS]bool{}
	for _, l := range locks {
		if l.More > 0 || isOutside(l.Key) || isOutside(l.Primary) ||
			slices.ContainsFunc(l.Secondaries, isOutside) {
			isKept[l.StartTS] = true
		}
	}
	return slices.DeleteFunc(locks, func(l *report.LockReport) bool { return !isKept[l.StartTS] })
}
