package recoverypoint

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// --to-ts consistent rewinds to the consistent time, report.Consistency.TS: the newest time at
// which no replica shows a lag. This file tells the operator whether that helps, and what it costs.

// Cures tells whether --to-ts consistent would give a better result than the plan p.
func Cures(p *plan.Plan) bool {
	c := p.Consistency
	if c == nil || c.TS == 0 {
		return false // the planner sets TS only if there are later commits to delete
	}
	if p.Consistent {
		return false // the plan already uses --to-ts consistent
	}
	if p.Alone {
		return false // the plan is for one store, without the rest of its cluster
	}
	keepsLaterCommits := p.ToTS == 0 || p.ToTS > c.TS
	cannotAccept := func(j problem.Record) bool { return !j.Forceable }
	return keepsLaterCommits && !slices.ContainsFunc(p.Problems, cannotAccept)
}

// DescribeLoss says what a rewind to the consistent time deletes: "18 commits, the last 1.5s".
func DescribeLoss(c *report.Consistency) string {
	return DescribeDeleted(c.DeletedCommits, c.TS, c.Newest)
}

// DescribeSafeLoss says what a rewind to c.SafeTS deletes. That is the more careful choice of T:
// all replicas with recent writes are proven complete until then.
func DescribeSafeLoss(c *report.Consistency) string {
	return DescribeDeleted(c.SafeDeleted, c.SafeTS, c.Newest)
}

// DescribeDeleted says what a rewind from the newest commit to at deletes: "18 commits with 40 rows
// of your tables, the last 1.5s". All screens use these words. p may be nil.
func DescribeDeleted(p *report.DeletedCommits, at, newest mvcc.TS) string {
	if p == nil {
		return "all later commits"
	}
	if p.IsFree() {
		return "no commit"
	}
	var parts []string
	if commits := describeCommits(p); commits != "" {
		parts = append(parts, commits)
	}
	if p.RawEntries > 0 {
		parts = append(parts, humanize.Count(p.RawEntries, "raw entry", "raw entries"))
	}
	return strings.Join(parts, " and ") + ", the last " + humanize.Between(at,
		cmp.Or(p.Newest, newest))
}

// describeCommits counts the deleted transactions and their rows; "" if there are neither.
func describeCommits(p *report.DeletedCommits) string {
	commits := humanize.Count(p.Commits, "commit", "commits")
	if p.Estimated {
		commits = "about " + commits
	}
	var rows string
	switch {
	case p.UserRows > 0:
		rows = humanize.Count(p.UserRows, "row", "rows") + " of your tables"
	case p.Rows > 0:
		rows = humanize.Count(p.Rows, "row", "rows")
	case p.IndexEntries > 0:
		rows = humanize.Count(p.IndexEntries, "index entry", "index entries")
	case p.Commits > 0:
		return commits
	default:
		return ""
	}
	if p.RowsEstimated {
		rows = "about " + rows
	}
	if p.Commits == 0 {
		return "the changes of " + rows
	}
	return commits + " with " + rows
}

// Sign describes the evidence of a lagging replica that has determined the consistent time. The
// sentence has no full stop, and its "there" means that time.
func Sign(l *report.Lag) string {
	replica := fmt.Sprintf("a replica on store %d", l.Store)
	if l.In.Names != "" {
		replica = fmt.Sprintf("the replica of %s on store %d", l.In.Names, l.Store)
	}
	switch l.Sign {
	case report.SignStoreEnds:
		return fmt.Sprintf("store %d stopped receiving writes at about T. Other stores may have "+
			"accepted later ones", l.Store)
	case report.SignFallsQuiet:
		return replica + " was busy until about T, and then received no more writes. It lags, or " +
			"its workload ended"
	case report.SignCommonStop:
		return fmt.Sprintf("the busy regions on store %d all stopped receiving writes at about "+
			"T, as after a network failure", l.Store)
	case report.SignLocked:
		return replica + " stopped receiving writes in the middle of a transaction"
	case report.SignLacks:
		return replica + " is missing writes"
	}
	return "a replica may be missing later writes"
}
