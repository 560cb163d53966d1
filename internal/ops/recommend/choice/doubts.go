package choice

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file describes what no choice repairs, and what stays open without a rewind. check, the
// previews and the page share these sentences. They have no full stop.

// DescribePartial names a partially committed transaction, and the first key that it is missing.
func DescribePartial(t report.PartialTxn) string {
	first := t.Missing[0]
	key := "key " + humanize.Hex(first.Key)
	switch d := first.Decoded; {
	case first.Table == "":
		key = "key " + humanize.Shorten(d.String())
	case d.UnsignedHandle != 0:
		key = fmt.Sprintf("row %d of %s", d.UnsignedHandle, first.Table)
	case d.Handle != nil:
		key = fmt.Sprintf("row %d of %s", *d.Handle, first.Table)
	default:
		key += " of " + first.Table
	}
	if more := len(t.Missing) - 1; more > 0 {
		key += ", and " + humanize.Count(more, "more key", "more keys")
	}
	return fmt.Sprintf("%s is missing %s", t.StartTS, key)
}

// lagBegins returns the time after which a verdict suspects a lag: that of its earliest sign, or
// else the newest commit. No replica shows a lag up to that time, so check offers it for a rewind.
func lagBegins(c *report.Consistency) mvcc.TS {
	begins := cmp.Or(c.SilentSince, c.At())
	if o := c.Outage; o.IsTooLate(begins) {
		// That time only marks the stop of the healthy regions. No file says when the stores
		// failed, so allow for a lag of a minute.
		return recoverypoint.Before(o.Stopped, report.ShortRewind)
	}
	return begins
}

// lagCauses are the causes of a loss that leave a replica without its last writes. The others are
// about damaged or absent replicas, which a reader notices itself.
var lagCauses = []replicastate.LossCause{replicastate.LossStores, replicastate.LossEntries,
	replicastate.LossRaftLog,
	replicastate.LossOldReplica, replicastate.LossEarlier, replicastate.LossSkewed,
	replicastate.LossPartialTxn, replicastate.LossOutcome}

// SuspectedLags returns the ranges that check suspects of missing the writes after their Since. p
// must keep all commits. The result is nil if p has no loss statement, or no verdict.
func SuspectedLags(p *plan.Plan) *plan.Losses { return withoutAccepted(p, findLags(p)) }

// UnprovenRanges returns the ranges that may be missing the writes after their Since, with or
// without a sign of that. p must keep all commits.
func UnprovenRanges(p *plan.Plan) *plan.Losses {
	if p.Loss() == nil {
		return nil
	}
	unproven := new(plan.Losses)
	for _, r := range p.Loss().Ranges {
		if slices.Contains(lagCauses, r.Cause) {
			unproven.Ranges = append(unproven.Ranges, r)
		}
	}
	return withoutAccepted(p, unproven)
}

// withoutAccepted removes the lags that the operator has accepted in an earlier repair, with the
// locks and partial transactions that they leave. The cluster continues with these rows, so check
// names no lag either. lags may be nil.
func withoutAccepted(p *plan.Plan, lags *plan.Losses) *plan.Losses {
	isOfEarlierRepair := func(r plan.LossRange) bool { return r.Cause == replicastate.LossEarlier }
	if lags != nil && slices.ContainsFunc(p.Loss().Ranges, isOfEarlierRepair) {
		lags.Ranges = slices.DeleteFunc(lags.Ranges, func(r plan.LossRange) bool {
			return isOfEarlierRepair(r) || r.Cause == replicastate.LossOutcome ||
				r.Cause == replicastate.LossPartialTxn
		})
	}
	return lags
}

// findLags returns the ranges of a plan's loss statement that may be missing their last writes. No
// Since is before the earliest sign of lag. A range without a recent write is left out, unless the
// verdict names it as lagging. The result is nil without a loss statement or a verdict.
func findLags(p *plan.Plan) *plan.Losses {
	losses, c := p.Loss(), p.Verdict()
	if losses == nil || c == nil {
		return nil
	}
	begins := lagBegins(c)
	if c.Silent.Regions > 0 && c.SilentSince == 0 {
		begins = 0 // the signs are older than the GC safe point
	}
	// If no recently written range shows the lag, Behind names idle ones. It has no ids for keys
	// outside of tables.
	idleKeysLag := c.Behind.Regions > 0 && c.Written.Regions == 0 && len(c.Behind.IDs) == 0
	named := map[int64]bool{0: idleKeysLag}
	for _, id := range slices.Concat(c.Behind.IDs, c.Silent.IDs) {
		named[id] = true
	}
	lags := &plan.Losses{Layout: losses.Layout}
	for _, r := range losses.Ranges {
		if slices.Contains(lagCauses, r.Cause) && (r.Fate != plan.FateIdle || named[r.Table]) {
			r.Since = max(r.Since, begins)
			r.SinceTime = r.Since.RFC3339()
			lags.Ranges = append(lags.Ranges, r)
		}
	}
	return lags
}

// HistoryCaption stands above the command that HistoryFlags completes.
const HistoryCaption = "List the transactions that may be partially committed"

// HistoryFlags returns the flags with which history lists the transactions that a plan keeps after
// a sign of lag. It returns nil if there are none.
func HistoryFlags(p *plan.Plan) []hint.Arg {
	c := p.Verdict()
	if c == nil || c.PartialCount+c.Behind.Regions+c.Silent.Regions == 0 {
		return nil
	}
	since, until := lagBegins(c), cmp.Or(p.ToTS, c.Newest)
	if o := c.Outage; o.IsPartial() && o.Stopped != 0 {
		// The stores may have failed a while after the last known write. The rest of the wait would
		// bury the few commits that matter.
		until = min(until, mvcc.FromTime(o.Stopped.Time().Add(report.ShortRewind), false))
	}
	if since == 0 || since.Physical() >= until.Physical() { // the flags have only milliseconds
		return nil
	}
	flags := hint.Args("--verbose --since %s --until %s", since.RFC3339(), until.RFC3339())
	if ids := suspectedTables(p, until); len(ids) > 0 {
		flags = append(flags, hint.Args("--table %s", strings.Join(ids, ","))...)
	}
	return flags
}

// suspectedTables returns the ids of the users' tables that may be missing writes up to a time. An
// id also holds if the table had another name then. history finds only the tables of the schema, so
// the others are left out.
func suspectedTables(p *plan.Plan, until mvcc.TS) (ids []string) {
	lags := findLags(p)
	if lags == nil {
		return nil
	}
	for _, r := range lags.Ranges {
		switch {
		case r.Since >= until:
		case len(r.Tables) > 0:
			return nil // the range does not say which of its tables the schema has
		case r.Owner == loss.User:
			ids = append(ids, strconv.FormatInt(r.Table, 10))
		}
	}
	return slices.Compact(ids) // the ranges of a table are neighbours
}
