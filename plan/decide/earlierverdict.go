package decide

import (
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

// A repair removes evidence, such as the lost peers of a region. To a second repair, the stores
// then look better than they are. So if TiKV has not run since, each report carries the earlier
// verdict on transactions. This file adds its doubts to the new verdict.
//
// A verdict has several lists of tables (plan.Tables). A list is empty if it counts 0 Regions.

// addEarlierRepairDoubts adds the doubts of the last repair to the verdict. That repair may have
// left torn transactions that an earlier T would delete. The result is then their oldest commit_ts,
// and otherwise 0.
func (rv *review) addEarlierRepairDoubts(verdict *plan.Consistency) (curableTS mvcc.TS) {
	for _, s := range rv.reports.Stores {
		earlier := s.Earlier
		if earlier == nil {
			continue
		}
		rv.inheritUnproven(verdict, earlier)
		if earlier.Holds() {
			continue // that repair has found nothing against whole transactions
		}
		inheritMissingRows(verdict, earlier)
		if earlier.TS == 0 {
			continue // no commit was later than its consistent time
		}
		rv.inheritLag(verdict, earlier)
		if rv.keepsCurableTears(earlier) {
			rv.inheritTears(verdict, earlier)
			curableTS = earlier.TornSince
		}
	}
	return curableTS
}

// inheritUnproven takes over the tables that were being written, and may lag without a sign. They
// are proven complete up to SafeTS, so a rewind to that time ends the doubt.
func (rv *review) inheritUnproven(verdict, earlier *plan.Consistency) {
	if rv.lastKeptTS() > earlier.SafeTS && earlier.Unproven.Regions > verdict.Unproven.Regions {
		verdict.Unproven = earlier.Unproven
	}
}

// inheritMissingRows takes over the tables whose rows are lost or given up. No T brings them back.
func inheritMissingRows(verdict, earlier *plan.Consistency) {
	if verdict.Incomplete.Regions == 0 {
		verdict.Incomplete = earlier.Incomplete
	}
	if verdict.GivenUp.Regions == 0 {
		verdict.GivenUp = earlier.GivenUp
	}
}

// inheritLag takes over the consistent time (TS): the newest time at which no replica showed a lag.
// If this repair keeps later commits, the tables that lagged then still do.
func (rv *review) inheritLag(verdict, earlier *plan.Consistency) {
	verdict.TS = olderNonZero(verdict.TS, earlier.TS)
	if rv.lastKeptTS() > earlier.TS && verdict.Behind.Regions == 0 {
		verdict.Behind = earlier.Behind
	}
}

// keepsCurableTears tells whether this repair keeps the oldest torn transaction of the earlier one,
// although a rewind to the earlier consistent time would delete it.
func (rv *review) keepsCurableTears(earlier *plan.Consistency) bool {
	oldestCommit := earlier.TornSince
	return earlier.Torn != 0 && earlier.TS < oldestCommit && oldestCommit <= rv.lastKeptTS()
}

// inheritTears takes over the torn transactions. A rewind may delete some of them. Then only the
// oldest one is certain.
func (rv *review) inheritTears(verdict, earlier *plan.Consistency) {
	verdict.TornSince = olderNonZero(verdict.TornSince, earlier.TornSince)
	if !rv.rewinds() && earlier.Torn > verdict.Torn {
		verdict.Torn, verdict.TornIn = earlier.Torn, earlier.TornIn
	}
	verdict.Torn = max(verdict.Torn, 1)
}
