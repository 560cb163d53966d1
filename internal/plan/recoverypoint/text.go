package recoverypoint

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// This file puts a report.Consistency into words for the operator. That is the planner's answer to
// the question whether all transactions are consistent after the repair. There are four answers:
//
//	proven consistent   no doubt is left
//	consistent, if ...  the only doubt is whether tables without recent writes (Idle) lack some
//	not provable        there is an obstacle to a proof
//	INCONSISTENT        a transaction is known to lack keys

// Verdict says whether transactions are consistent, in sentences without a full stop. The first one
// begins with the state. It returns nil if c is nil.
func Verdict(c *report.Consistency) []string {
	if c == nil {
		return nil
	}
	sentences := describeState(c)
	if c.Completed > 0 {
		sentences = append(sentences,
			fmt.Sprintf("the plan commits %s that clients could not finish",
				humanize.Plural(c.Completed, "transaction", "transactions")))
	}
	return sentences
}

func describeState(c *report.Consistency) []string {
	const ifIdle = "consistent, if these were idle when the outage began: "
	obstacles := describeObstacles(c)
	switch {
	case c.State == report.TxnsConsistent: // the planner sets this state only without obstacles
		return append([]string{"proven consistent"}, obstacles...)
	case c.Verified() && c.Idle.Regions == 0:
		return []string{"proven consistent, except in " + loss.HousekeepingName}
	case c.Verified() && c.Housekeeping.Regions > 0:
		return []string{ifIdle + tableNames(c.Idle)}
	case c.Verified(): // no obstacle, but Idle tables
		return []string{ifIdle + tableNames(c.Idle), "all other regions are proven to be complete"}
	case c.State == report.TxnsNotProvable:
		return append([]string{"not verified: " + obstacles[0]}, obstacles[1:]...)
	default: // report.TxnsPartial: the first obstacle begins with "INCONSISTENT"
		return obstacles
	}
}

// describeObstacles returns a sentence for each obstacle to a proof that transactions are
// consistent. There is at least one, unless c.Verified is true.
func describeObstacles(c *report.Consistency) (out []string) {
	sayIf := func(applies bool, format string, args ...any) {
		if applies {
			out = append(out, fmt.Sprintf(format, args...))
		}
	}
	sayIf(c.PartialCount > 0, "INCONSISTENT: since %s, at least %s partially committed in: %s",
		c.PartialSinceTime, humanize.Plural(c.PartialCount, "transaction is", "transactions are"),
		tableNames(c.PartialIn))
	sayIf(c.Incomplete.Regions > 0, "%s", Lost(c))
	sayIf(c.GivenUp.Regions > 0, "rows are discarded, or chosen without proof, in: %s",
		tableNames(c.GivenUp))
	// Behind tables show a sign of lag.
	sayIf(c.PartialCount == 0 && c.Behind.Regions > 0, "replicas stopped at different times. "+
		"Transactions after %s may be partially committed in: %s", c.Time, tableNames(c.Behind))
	sayIf(c.Silent.Regions > 0, "%s", Suspicion(c))
	sayIf(c.Stuck > 0,
		"clients cannot finish %s: run recover again after TiKV has applied its logs",
		humanize.Plural(c.Stuck, "committed transaction", "committed transactions"))
	sayIf(c.Collected, "GC may have deleted rows of that time")
	sayIf(c.NoEvidence, "an older version made the reports: run collect again")
	sayIf(c.Unanswered, "the stores have not yet answered the questions of this plan")
	// Unproven tables were being written, and show no sign of lag. This weakest doubt is named only
	// if none of the above applies (Holds), or beside a suspicion: it has the less likely ones.
	sayIf(c.Holds() && c.Unproven.Regions != 0,
		"no partially committed transaction was found, but the surviving replica may have been "+
			"behind its leader in: %s", tableNames(c.Unproven))
	sayIf(c.Silent.Regions != 0 && c.Unproven.Regions != 0, "a replica may also lag in: %s",
		tableNames(c.Unproven))
	sayIf(c.Holds() && c.Sampled.Regions != 0, "only a sample of the transactions in the raft "+
		"logs was checked. Others may be partially committed in: %s", tableNames(c.Sampled))
	return out
}

// Suspicion returns the sentence about the Silent tables. Only the operator can tell whether their
// clients have stopped, or their replicas lag.
func Suspicion(c *report.Consistency) string {
	since := "since " + c.SilentSinceTime
	if c.SilentSince == 0 {
		since = "from before the GC safe point"
	}
	return fmt.Sprintf("writes stop abruptly, or leave a lock behind, in: %s. Their replicas may "+
		"have been lagging %s",
		tableNames(c.Silent), since)
}

// Lost returns the sentence about tables without an intact replica. They lack rows "at every time":
// no choice of T helps.
func Lost(c *report.Consistency) string {
	return "rows are missing at every recovery point in: " + tableNames(c.Incomplete)
}

// tableNames returns the tables, or counts the regions if they have none.
func tableNames(t report.Tables) string {
	if t.Names != "" {
		return t.Names
	}
	return humanize.Plural(t.Regions, "region", "regions")
}
