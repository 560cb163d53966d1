package lossanalysis

import (
	"cmp"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A repair removes evidence, such as the lost peers of a region. To a second repair, the stores
// then look better than they are. So if TiKV has not run since, each report carries the previous
// verdict on transactions, in its field Earlier. This file adds its doubts to the new verdict.
//
// These parts of a verdict matter here:
//   - TS, the consistent time, is the newest time at which no replica shows a lag. It is 0 if no
//     commit is newer, so that a rewind would gain nothing.
//   - SafeTS is more cautious: up to it, all replicas with recent writes are proven complete.
//   - Unproven, Behind, Incomplete and GivenUp list tables. A list with 0 Regions is empty.

// addEarlierRepairDoubts adds the doubts of the previous repair to the verdict.
func (la *Analysis) addEarlierRepairDoubts(verdict *report.Consistency) {
	for _, s := range la.Reports.Stores {
		if s.Earlier != nil {
			la.inheritDoubts(verdict, s.Earlier)
		}
	}
}

func (la *Analysis) inheritDoubts(verdict, previous *report.Consistency) {
	// Tables that were being written may lag without a sign. They are proven complete up to SafeTS,
	// so a rewind to that time ends the doubt.
	if la.lastKeptTS() > previous.SafeTS && previous.Unproven.Regions > verdict.Unproven.Regions {
		verdict.Unproven = previous.Unproven
	}
	if previous.Sampled.Regions > verdict.Sampled.Regions {
		verdict.Sampled = previous.Sampled // that repair may have emptied the logs
	}
	if previous.Holds() {
		return // that repair has found no partial transaction, no lag and no missing rows
	}
	// No T brings back the rows that are lost or given up.
	if verdict.Incomplete.Regions == 0 {
		verdict.Incomplete = previous.Incomplete
	}
	if verdict.GivenUp.Regions == 0 {
		verdict.GivenUp = previous.GivenUp
	}
	if previous.Silent.Regions > 0 && la.lastKeptTS() > previous.SilentSince {
		verdict.Silent, verdict.SilentSince = previous.Silent, previous.SilentSince
	}
	if previous.TS != 0 {
		// If this repair keeps later commits, the tables that lagged then still do.
		verdict.TS = olderNonZero(verdict.TS, previous.TS)
		if la.lastKeptTS() > previous.TS && verdict.Behind.Regions == 0 {
			verdict.Behind = previous.Behind
		}
	}
	if la.keepsCurableTxns(previous) {
		la.inheritPartial(verdict, previous)
	}
}

// inheritOutage takes over the facts whose evidence the previous repair has removed.
func (la *Analysis) inheritOutage(o *report.Outage) {
	for _, s := range la.Reports.Stores {
		if s.Earlier == nil {
			continue
		}
		previous := cmp.Or(s.Earlier.Outage, &report.Outage{Stopped: s.Earlier.PartialSince})
		o.Stopped = max(o.Stopped, previous.Stopped)
		if !s.Earlier.HoldsWithoutGC() {
			o.Unsynced = o.Unsynced || previous.Unsynced
			o.LagIsProven = o.LagIsProven || previous.LagIsProven || s.Earlier.PartialCount > 0
		}
	}
}

// inheritedCurableTS returns the oldest commit_ts of the transactions that the previous repair has
// left partial, if an older T would delete them. Otherwise it returns 0.
func (la *Analysis) inheritedCurableTS() (curableTS mvcc.TS) {
	for _, s := range la.Reports.Stores {
		if s.Earlier != nil && la.keepsCurableTxns(s.Earlier) {
			curableTS = s.Earlier.PartialSince
		}
	}
	return curableTS
}

// keepsCurableTxns tells whether this repair keeps the oldest partial transaction of the previous
// one, although a rewind to the previous consistent time would delete it.
func (la *Analysis) keepsCurableTxns(previous *report.Consistency) bool {
	if previous.PartialCount == 0 || previous.TS == 0 {
		return false
	}
	oldestCommit := previous.PartialSince
	return previous.TS < oldestCommit && oldestCommit <= la.lastKeptTS()
}

// inheritPartial takes over the partial transactions. A rewind may delete some of them. Then only
// the oldest one is certain.
func (la *Analysis) inheritPartial(verdict, previous *report.Consistency) {
	verdict.PartialSince = olderNonZero(verdict.PartialSince, previous.PartialSince)
	if !la.Rewinds() && previous.PartialCount > verdict.PartialCount {
		verdict.PartialCount, verdict.PartialIn = previous.PartialCount, previous.PartialIn
	}
	verdict.PartialCount = max(verdict.PartialCount, 1)
}
