package choice

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// Reason names the state of the cluster that has decided a recommendation.
type Reason string

// The reasons.
const (
	// Unsynced: the stores are snapshots of different moments, or a DR site that was not in sync.
	Unsynced Reason = "unsynced"
	// TooCostly: a rewind deletes too many commits for what it cures.
	TooCostly Reason = "kept-serving"
	// Uncounted: the stores have yet to count these commits.
	Uncounted Reason = "uncounted"
	// ProvenLag: a rewind cures enough partial transactions for these commits.
	ProvenLag Reason = "proven-lag"
	// SuspectedLag: no partial transaction and no missing write is known.
	SuspectedLag Reason = "suspected-lag"
)

// Recommendation is a choice with its reason. It has no reason if there is nothing to weigh.
type Recommendation struct {
	RecoverFlags
	Reason Reason
}

// Recommend returns the longest rewind that is worth its cost, or else keeps all commits. o is nil
// if all regions are proven complete.
func Recommend(o *report.Outage) Recommendation {
	keep, consistent := RecoverFlags{Kind: KeepAll}, RecoverFlags{Kind: Consistent}
	switch {
	case o == nil || o.ConsistentTS == 0 && !o.IsPartial():
		return Recommendation{RecoverFlags: keep}
	case !o.Uncounted && isWorthwhile(furthestStep(o)):
		return Recommendation{consistent, ProvenLag}
	case o.Unsynced && o.ShortTS == 0: // no quorum shows that a later commit is consistent
		return Recommendation{consistent, Unsynced}
	case o.Unsynced:
		return Recommendation{RecoverFlags{Kind: Short, T: o.ShortTS}, Unsynced}
	case o.Uncounted:
		return Recommendation{keep, Uncounted}
	case rewindsShort(o):
		return Recommendation{RecoverFlags{Kind: Short, T: o.ShortTS}, ProvenLag}
	case o.LagIsProven || o.IsPartial():
		return Recommendation{keep, TooCostly}
	}
	return Recommendation{keep, SuspectedLag}
}

// rewindsShort tells whether at least the Short rewind is recommended.
func rewindsShort(o *report.Outage) bool {
	return o.ShortTS != 0 && (o.Unsynced || isWorthwhile(o.Short))
}

// furthestStep returns what the Consistent rewind adds to the best other choice. The cures of a
// Short rewind do not justify the deletion of older commits.
func furthestStep(o *report.Outage) report.Tradeoff {
	t := o.Consistent
	if rewindsShort(o) {
		t.Cures = max(t.Cures-o.Short.Cures, 0) // estimates can be out of order
		t.Others, t.Rows = max(t.Others-o.Short.Others, 0), t.Rows-o.Short.Rows
	}
	return t
}

// isWorthwhile tells whether a rewind cures enough for the commits that it deletes.
func isWorthwhile(t report.Tradeoff) bool {
	return t.Cures > 0 && countDeleted(t) <= limitOfDeleted(t)
}

// rowsPerCommit is how many rows count as a commit, so that an import does not look cheap.
const rowsPerCommit = 100

// countDeleted returns the number of commits that a rewind deletes, with the partial ones.
func countDeleted(t report.Tradeoff) int64 {
	return max(t.Cures+t.Others, t.Rows/rowsPerCommit)
}

// limitOfDeleted returns how many commits a rewind may delete for its cures.
func limitOfDeleted(t report.Tradeoff) int64 {
	const correctable = 100 // people can correct so many partial transactions in SQL
	if t.Cures > correctable {
		return 100 * t.Cures
	}
	return 10 * t.Cures
}

// RecommendInstead returns the recommendation, if the plan p does something else.
func RecommendInstead(p *plan.Plan) (r Recommendation, differs bool) {
	c := p.Verdict()
	if c == nil || c.Outage == nil || !p.Final {
		return r, false
	}
	r = Recommend(c.Outage)
	t := r.T
	if r.Kind == Consistent {
		t = c.Outage.ConsistentTS
	}
	return r, r.Reason != "" && t != p.ToTS && (p.ToTS != 0 || mayPreferRewind(p))
}

// mayPreferRewind is prefersRewind for a plan without a rewind, which foresees only some refusals.
func mayPreferRewind(p *plan.Plan) bool {
	c := p.Verdict()
	risksRows := func(name string) bool { return name != new(problem.JobAtT).Name() }
	return recoverypoint.Cures(p) &&
		(c.PartialCount > 0 || !slices.ContainsFunc(c.Refusals, risksRows))
}

// Explain returns the reason as sentences without the last full stop; "" if there is none. They
// have the figures that Recommend has compared.
func (r Reason) Explain(o *report.Outage) string {
	switch {
	case r == "":
		return ""
	case r == Unsynced:
		return "The stores are from different moments, or their site was not in sync"
	case r == Uncounted:
		return "The commits that a rewind would delete are not counted yet"
	case r != ProvenLag || !rewindsShort(o):
		return "A rewind " + describeTradeoff(o.Consistent)
	}
	return "A short rewind " + describeTradeoff(o.Short) + ". Going further back " +
		describeTradeoff(furthestStep(o))
}

// describeTradeoff returns words such as "cures 32 partial transactions and deletes 182 commits
// (limit 320)".
func describeTradeoff(t report.Tradeoff) string {
	if t.Cures == 0 {
		return "cures no known partial transaction"
	}
	about, whose, comparison := "", "", "over the limit of"
	if t.Estimated {
		about = "about "
	}
	if t.IgnoresSome {
		whose = "user "
	}
	if isWorthwhile(t) {
		comparison = "limit"
	}
	deleted := about + humanize.Count(countDeleted(t), whose+"commit", whose+"commits")
	if countDeleted(t) > t.Cures+t.Others {
		deleted = fmt.Sprintf("about %s rows, which count as %s commits", humanize.Number(t.Rows),
			humanize.Number(countDeleted(t)))
	}
	return fmt.Sprintf("cures %s and deletes %s (%s %s)",
		about+humanize.Count(t.Cures, "partial transaction", "partial transactions"), deleted,
		comparison, humanize.Number(limitOfDeleted(t)))
}
