package choice

import (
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
	// TooCostly: a rewind deletes too many consistent commits for what it cures.
	TooCostly Reason = "kept-serving"
	// Uncounted: the stores have yet to count these commits.
	Uncounted Reason = "uncounted"
	// ProvenLag: the partial transactions outweigh these commits.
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
	if o == nil || o.ConsistentTS == 0 && !o.IsPartial() {
		return Recommendation{RecoverFlags: keep}
	}
	// First decide on the recent signs of lag. If there are older ones, that takes a Short rewind.
	recent, effect := consistent, o.Consistent
	if o.ShortTS != 0 {
		recent, effect = RecoverFlags{Kind: Short, T: o.ShortTS}, o.Short
	}
	best, paid := Recommendation{keep, TooCostly}, report.Tradeoff{}
	switch {
	case o.Unsynced: // the replicas contradict each other, so no quorum proves a commit consistent
		best, paid = Recommendation{recent, Unsynced}, effect
	case o.Uncounted:
		best.Reason = Uncounted
	case isWorthwhile(effect):
		best, paid = Recommendation{recent, ProvenLag}, effect
	case o.LagIsProven, o.IsPartial(), effect.Deletes > 0: // a suspicion is no reason then
	case o.IsRecent(max(o.ConsistentTS, o.ShortTS)):
		best = Recommendation{recent, SuspectedLag}
	default:
		best.Reason = SuspectedLag
	}
	// The older signs must justify the further commits by themselves.
	further := report.Tradeoff{Cures: o.Consistent.Cures - paid.Cures,
		Deletes: o.Consistent.Deletes - paid.Deletes}
	if !o.Uncounted && isWorthwhile(further) {
		return Recommendation{consistent, ProvenLag}
	}
	return best
}

// mostPerCure is how many consistent commits the cure of one partial transaction may cost at most.
const mostPerCure = 100

// isWorthwhile tells whether a rewind cures enough for the consistent commits that it deletes.
//
// People can correct a few partial transactions in SQL, but not hundreds. So each one weighs as
// many commits as there are partial transactions, up to mostPerCure: 3 outweigh 9 commits, and 200
// outweigh 20,000.
func isWorthwhile(t report.Tradeoff) bool {
	return t.Cures > 0 && t.Deletes <= t.Cures*min(t.Cures, mostPerCure)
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
	return recoverypoint.Cures(p) && (c.Torn > 0 || !slices.ContainsFunc(c.Refusals, risksRows))
}

// Explain returns the reason as a sentence without a full stop; "" if there is none.
func (r Reason) Explain(o *report.Outage) string {
	switch {
	case r == Unsynced:
		return "The stores are from different moments, or their site was not in sync"
	case r == TooCostly && o.Consistent.Cures > 0:
		return "A rewind would delete too many consistent commits for the partial transactions " +
			"that it cures"
	case r == TooCostly && o.Stopped == 0:
		return "Only regions with a quorum show recent commits"
	case r == TooCostly:
		return "The regions with a quorum kept serving for " + humanize.Between(o.Stopped, o.Newest)
	case r == Uncounted:
		return "The consistent commits that a rewind would delete are not counted yet"
	case r == ProvenLag:
		return "The missing writes outweigh the consistent commits that the rewind deletes"
	case r == SuspectedLag:
		return "Replication lag is only suspected, which justifies a rewind of at most one minute"
	}
	return ""
}
