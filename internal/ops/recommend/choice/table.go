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

// The reasons. Recommend tests them in this order.
const (
	Unsynced     Reason = "unsynced"
	KeptServing  Reason = "kept-serving"
	Uncounted    Reason = "uncounted"
	ProvenLag    Reason = "proven-lag"
	SuspectedLag Reason = "suspected-lag"
)

// Recommendation is a choice with its reason. It has no reason if there is nothing to weigh.
type Recommendation struct {
	RecoverFlags
	Reason Reason
}

// Recommend weighs a rewind against keeping all commits. The first state that applies decides:
//
//	snapshots of different moments, or a DR site that was not in sync   rewind
//	the regions with a quorum kept serving for over a minute            keep all commits
//	they may have, but their commits are not counted yet                keep all commits
//	a partial transaction or a missing write is proven                  rewind as far as needed
//	a lag is only suspected                                             rewind at most a minute
//
// o is nil if all regions are proven complete.
func Recommend(o *report.Outage) Recommendation {
	keep, rewind := RecoverFlags{Kind: KeepAll}, RecoverFlags{Kind: Consistent}
	switch {
	case o == nil, o.ConsistentTS == 0 && !o.IsPartial():
		return Recommendation{RecoverFlags: keep}
	case o.Unsynced:
		return Recommendation{rewind, Unsynced}
	case o.KeptServing():
		return Recommendation{keep, KeptServing}
	case o.Uncounted:
		return Recommendation{keep, Uncounted}
	case o.LagIsProven && o.ConsistentTS != 0:
		return Recommendation{rewind, ProvenLag}
	case o.LagIsProven: // no recovery point repairs it
		return Recommendation{RecoverFlags: keep}
	}
	return Recommendation{chooseShortRewind(o), SuspectedLag}
}

// chooseShortRewind returns a rewind of at most report.ShortRewind, or none if that cannot help.
func chooseShortRewind(o *report.Outage) RecoverFlags {
	switch {
	case o.IsPartial(): // each suspected lag is older
	case o.IsRecent(o.ConsistentTS):
		return RecoverFlags{Kind: Consistent}
	case o.ShortTS != 0:
		return RecoverFlags{Kind: Short, T: o.ShortTS}
	}
	return RecoverFlags{Kind: KeepAll}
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
	case r == KeptServing && o.Stopped == 0:
		return "Only regions with a quorum show recent commits"
	case r == KeptServing:
		return "The regions with a quorum kept serving for " + humanize.Between(o.Stopped,
			o.LastServed)
	case r == Uncounted:
		return "The regions with a quorum may have kept serving, and their commits are not " +
			"counted yet"
	case r == ProvenLag:
		return "A replica is proven to be missing writes"
	case r == SuspectedLag:
		return "Replication lag is only suspected, which justifies a rewind of at most one minute"
	}
	return ""
}
