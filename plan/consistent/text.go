package consistent

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
)

// This file puts a plan.Consistency into words for the operator. That is the planner's answer to
// the question whether all transactions are whole after the repair. Its field TS is the consistent
// time: the newest time at which no replica shows a lag.

// tableNames returns the tables, or counts the regions if they have none.
func tableNames(t plan.Tables) string {
	if t.Names != "" {
		return t.Names
	}
	return text.Plural(t.Regions, "region", "regions")
}

// Verdict says whether transactions are whole, in sentences without a full stop. The first one
// begins with the state. It returns nil for the plan of an older version.
//
// There are three states: proven whole, torn, and not provable. Each obstacle to a proof gets one
// sentence. A field such as c.Behind lists the tables with one obstacle, and its Regions is 0 if
// there are none.
func Verdict(c *plan.Consistency) (out []string) {
	if c == nil {
		return nil
	}
	sayIf := func(applies bool, format string, args ...any) {
		if applies {
			out = append(out, fmt.Sprintf(format, args...))
		}
	}
	sayIf(c.State == plan.TxnsWhole, "proven whole")
	sayIf(c.Torn > 0, "TORN: since %s, at least %s keys in: %s", c.TornSinceTime,
		text.Plural(c.Torn, "transaction lacks", "transactions lack"), tableNames(c.TornIn))
	sayIf(c.Incomplete.Regions > 0, "%s", Lost(c))
	sayIf(c.GivenUp.Regions > 0, "rows are given up, or chosen without a majority, in: %s",
		tableNames(c.GivenUp))
	sayIf(c.Torn == 0 && c.Behind.Regions > 0, "replicas end at different times. Commits after %s "+
		"may lack keys in: %s", c.Time, tableNames(c.Behind))
	// The writes to Silent tables stop long before the end: their work has ended, or they lag.
	sayIf(c.Silent.Regions > 0, "writes end abruptly in: %s. If they have gone on in truth, use "+
		"--to-ts %s (%s)", tableNames(c.Silent), c.SilentSince, c.SilentSinceTime)
	sayIf(c.Stuck > 0,
		"clients cannot finish %s: run recover again after TiKV has applied its logs",
		text.Plural(c.Stuck, "committed transaction", "committed transactions"))
	sayIf(c.Collected, "GC may have deleted rows of that time")
	sayIf(c.OldVersion, "an older version made the reports: run collect again")
	sayIf(c.Unanswered, "the stores have yet to answer the questions of this plan")
	// c.Holds means that none of the obstacles above applies. c.Verified means that, in addition,
	// all recently written tables are proven complete. The only doubt left is then about tables
	// without recent writes (c.Idle): their replicas may have missed writes.
	sayIf(c.Holds() && !c.Verified(), "no torn one was found, but a replica may lag unseen in: %s",
		tableNames(c.Unproven))
	if c.Verified() && c.State != plan.TxnsWhole {
		out = append(out, "whole, if these were idle at the end: "+tableNames(c.Idle),
			"all other regions are proven to be complete")
	} else if c.State == plan.TxnsNotProvable {
		out[0] = "not provable: " + out[0]
	}
	sayIf(c.Completed > 0, "the plan commits %s that clients could not finish",
		text.Plural(c.Completed, "transaction", "transactions"))
	return out
}

// Sign describes the evidence of a lagging replica that has determined the consistent time. The
// sentence has no full stop, and its "there" means that time.
func Sign(l *plan.Lag) string {
	replica := fmt.Sprintf("a replica on store %d", l.Store)
	if l.In.Names != "" {
		replica = fmt.Sprintf("the replica of %s on store %d", l.In.Names, l.Store)
	}
	switch l.Sign {
	case plan.SignStoreEnds:
		return fmt.Sprintf("store %d ends there, and the cluster may have gone on", l.Store)
	case plan.SignFallsQuiet:
		return replica + " was busy, and then got no more writes. Its work may also have ended"
	case plan.SignLocked:
		return replica + " ends among the locks of a transaction"
	case plan.SignUndecided:
		return "a transaction has locks, and its commit record may be lost in: " + tableNames(l.In)
	}
	return replica + " lacks writes"
}

// Lost names the data that lack rows at every time.
func Lost(c *plan.Consistency) string {
	return "rows are missing at every time in: " + tableNames(c.Incomplete)
}

// Price says what a rewind to the consistent time deletes: "18 commits, the last 1.5s".
func Price(c *plan.Consistency) string { return describePrice(c.Price, c.TS, c.Newest) }

// SafePrice says what a rewind to c.SafeTS deletes. That is the more careful choice of T: all
// replicas with recent writes are proven complete until then.
func SafePrice(c *plan.Consistency) string { return describePrice(c.SafePrice, c.SafeTS, c.Newest) }

func describePrice(p *plan.Price, at, newest mvcc.TS) string {
	if p == nil {
		return "all later commits"
	}
	about := ""
	if p.Estimated {
		about = "about "
	}
	last := max(0, newest.Time().Sub(at.Time()))
	if last >= 50*time.Millisecond { // a shorter time would become 0s
		last = last.Round(100 * time.Millisecond)
	}
	return fmt.Sprintf("%s%s, the last %s", about, text.Plural(p.Commits, "commit", "commits"),
		last)
}

// Cures tells whether --to-ts consistent would give a better result than the plan p. All of this
// must hold:
//   - There are commits after the consistent time (c.TS is not 0).
//   - The plan was not made with --to-ts consistent already (p.Consistent).
//   - The plan is not for one store without the rest of its cluster (p.Alone).
//   - The plan has no rewind (p.ToTS is 0), or rewinds to a later time.
//   - The operator can accept each problem of the plan with --force.
func Cures(p *plan.Plan) bool {
	c := p.Consistency
	if c == nil || c.TS == 0 || p.Consistent || p.Alone {
		return false
	}
	keepsLaterCommits := p.ToTS == 0 || p.ToTS > c.TS
	cannotAccept := func(j problem.JSON) bool { return !j.Forceable }
	return keepsLaterCommits && !slices.ContainsFunc(p.Problems, cannotAccept)
}

// Loss says which data may lack their last writes, in sentences without a full stop.
//
// As a rule, it names all affected data (Summary.Data). If only some of the affected tables were
// written recently (c.Written), it names just these. It does not narrow the list if a region has no
// intact replica (c.Incomplete), because old rows can be missing there, too.
func Loss(p *plan.Plan) []string {
	c, s := p.Consistency, p.Summary
	if c == nil || c.Written.Names == "" || c.Incomplete.Regions > 0 ||
		len(c.Written.IDs) >= len(s.AffectedTables) {
		all := cmp.Or(s.Data, "keys that belong to no known table")
		return []string{"the last writes in: " + all}
	}
	return []string{"the last writes in: " + c.Written.Names, "other tables show no recent write"}
}
