package repair

import (
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
)

// mode has the differences between the commands that share the driver: `recover`, `apply`, `mend`
// and `plan`. It holds for one attempt: a pass from opening the stores to the preview.
type mode struct {
	// reading says whether the stores look for damage in all files (ReadAll), only if opening shows
	// some (ReadQuick), or fail when they meet any (ReadStrict).
	reading agent.Reading
	// retriesOnDamage means that this attempt skips the slow search for damage. If it meets damage
	// anyway, a second attempt searches all files.
	retriesOnDamage bool
	// planIsFixed means that the driver makes no plan. It uses the one that was given to `apply`,
	// or that of an interrupted run.
	planIsFixed bool
	// comparesAllRows is false for `apply` and --quick. Their examination compares the region
	// records, and at most the rows that a rewind depends on.
	comparesAllRows bool

	// fromFiles is set for `plan`. The operator must carry each question to the stores as a file.
	// So there is no examination, and the reports are not made again for a consistent T.
	fromFiles bool
	// onePart is set for `apply` on one store. The other stores of the plan cannot be asked, so
	// only the plan can give this store its lost records back.
	onePart bool
	// isMend is set for `mend`, which writes only the first store, and shows only its result. The
	// other stores may still be damaged afterwards, so there is no examination after the repair.
	isMend bool
}

// modeOf returns the mode of the next attempt. fixedPlan is nil if the driver must make a plan.
func modeOf(o *ClusterOptions, fixedPlan *plan.Plan) mode {
	m := mode{
		planIsFixed:     fixedPlan != nil,
		comparesAllRows: !o.Quick && o.Given == nil,
		fromFiles:       o.reports != nil,
		onePart:         o.onePart,
		isMend:          o.Plan.Mend != nil,
	}
	switch {
	case o.Plan.Running: // damage may be an illusion, so nothing is searched or healed
		m.reading = agent.ReadStrict
	case m.onePart:
		m.reading = readingForOnePart(fixedPlan)
	case m.planIsFixed:
		m.reading = readingForFixedPlan(o, fixedPlan)
	default:
		m.reading, m.retriesOnDamage = readingForNewPlan(o)
	}
	return m
}

func readingForOnePart(p *plan.Plan) agent.Reading {
	if p.Heals() {
		return agent.ReadQuick // this store may be the damaged one, and must open anyway
	}
	return agent.ReadStrict // the plan has not allowed for damage
}

func readingForFixedPlan(o *ClusterOptions, p *plan.Plan) agent.Reading {
	if p.ToTS != 0 && !p.Heals() {
		return agent.ReadStrict // the planned rewind has not allowed for damage
	}
	if !o.Quick {
		return agent.ReadAll
	}
	return agent.ReadQuick
}

func readingForNewPlan(o *ClusterOptions) (reading agent.Reading, retriesOnDamage bool) {
	if !o.Quick {
		return agent.ReadAll, false
	}
	if o.Plan.ToTS == 0 && (!o.Plan.Consistent || o.expectsNoRewind) {
		return agent.ReadQuick, true
	}
	// A rewind must not pass over damage, so it reads strictly. It does so before T is known,
	// too, which saves opening the stores again.
	return agent.ReadStrict, true
}
