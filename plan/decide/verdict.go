package decide

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
)

// A doubt is a key range that may lack the writes after some time (Since). A transaction with a key
// there may be torn. This file turns the doubts into the lists of tables in the verdict on
// transactions. The loss statement has the same doubts, so both agree.

// classifyDoubts sorts the doubts into the lists of c. ends says, for each key, up to which time
// the kept replica has all commits. The lists are:
//   - Behind: the replica shows that it lags.
//   - Silent: the table was being written, and its writes stop long before the others do.
//   - Unproven: the table was being written. Nothing shows a lag, and nothing rules it out.
//   - Idle: the table was not being written.
//
// Besides, Written lists all doubts whose own keys show recent writes.
//
// For example, the repair keeps commits up to 12:00:05, and the last write of a busy replica is
// from 12:00:03. With a sign that it has missed a write, its table is Behind. Without one, the
// table is Unproven: perhaps nobody wrote there in these two seconds.
func (rv *review) classifyDoubts(c *plan.Consistency, ends *consistent.Time, doubts []doubt) {
	// idleBehind are idle tables in a replica that lags.
	var written, behind, silent, unproven, idle, idleBehind []doubt
	// resultTS is the time of the newest commit that the repair can keep: at most T, in a rewind.
	resultTS := min(rv.lastTS(), c.Newest)
	// safe becomes the earliest Since of the doubts with recent writes.
	safe := mvcc.MaxTS
	for _, d := range doubts {
		if d.hasRecentWrites {
			written = append(written, d)
		}
		if d.Since >= resultTS && !d.importing { // no commit that is left can lack a key here
			continue
		}
		// The replica of the doubt certainly has all commits up to end.Proven. It shows no lag up
		// to end.Believed.
		end := cmp.Or(ends.At(d.piece.start), &consistent.End{Believed: mvcc.MaxTS})
		// c.TS is the newest time at which no replica shows a lag; 0 if no commit is later.
		keepsLaterCommits := c.TS != 0 && resultTS > c.TS
		showsLag := keepsLaterCommits && end.Believed < resultTS
		switch {
		case d.Fate == plan.FateIdle && showsLag:
			idleBehind = append(idleBehind, d)
		case d.Fate == plan.FateIdle:
			idle = append(idle, d)
		case showsLag:
			behind = append(behind, d)
		case end.Silent && d.hasRecentWrites && end.Proven < resultTS:
			silent = append(silent, d)
			c.SilentSince = min(cmp.Or(c.SilentSince, resultTS), end.Proven)
		default:
			unproven = append(unproven, d)
		}
		if d.importing {
			// Imported rows can have timestamps of any age, so no time is safe.
			safe = 0
		} else if d.hasRecentWrites {
			safe = min(safe, d.Since)
		}
	}
	// Idle tables are named as behind only if no other table shows the lag.
	if len(behind) == 0 {
		behind, idleBehind = idleBehind, nil
	}
	// Without new doubts, keep those that addEarlierRepairDoubts has taken from an earlier repair.
	if c.Behind.Regions == 0 || len(behind) > 0 {
		c.Behind = rv.tablesOf(behind)
	}
	if len(unproven) > 0 {
		c.Unproven = rv.tablesOf(unproven)
	}
	c.Written, c.Silent, c.Idle = rv.tablesOf(written), rv.tablesOf(silent),
		rv.tablesOf(append(idle, idleBehind...))
	c.SilentSinceTime = c.SilentSince.RFC3339()
	c.CheckSQL = rv.CheckTables(slices.Concat(c.TornIn.IDs, c.Behind.IDs, c.Silent.IDs,
		c.Unproven.IDs))
	rv.offerCautiousT(c, safe)
}

// offerCautiousT offers safe as a more careful T, with its price. Up to safe, all recently written
// replicas are proven complete.
//
// It offers nothing if safe is not above the GC safe point, or is not earlier than both T and the
// consistent time c.At(). Nor does it for reports of older releases, which have no activity.
func (rv *review) offerCautiousT(c *plan.Consistency, safe mvcc.TS) {
	gcSafePoint, _, _ := rv.SafePoint()
	if safe <= gcSafePoint || safe >= min(c.At(), rv.lastTS()) || !rv.HasActivity() {
		return
	}
	// Prefer the offer of the earlier plan that has chosen T (Found), if it is still safe.
	// Otherwise the stores count the price. The plan does not wait for that answer.
	if earlier := rv.opt.Found; earlier != nil && earlier.SafePrice != nil &&
		earlier.SafeTS <= safe {
		c.SafeTS, c.SafePrice = earlier.SafeTS, earlier.SafePrice
	} else if q := rv.priceQuestion(safe); rv.isAnswered(q) {
		c.SafeTS, c.SafePrice = safe, rv.commitsAfter(safe)
	} else {
		c.SafeTS = safe
		rv.notes.pose(q, answerOptional)
	}
	c.SafeTime = c.SafeTS.RFC3339()
}

// tablesOf names the tables of some doubts for the operator, and counts their regions. It names
// keys outside of tables only if there is nothing else to name.
// A doubt about the entire range of a replica counts as one about tables, because it may
// span several.
func (rv *review) tablesOf(doubts []doubt) plan.Tables {
	var tables, others []plan.Span
	regions := map[*piece]bool{}
	for _, d := range doubts {
		regions[d.piece] = true
		if d.table != 0 || d.coversPiece {
			tables = append(tables, d.Span)
		} else {
			others = append(others, d.Span)
		}
	}
	if len(tables) == 0 {
		tables = others
	}
	t := rv.Tables(plan.Union(tables))
	t.Regions = len(regions)
	return t
}
