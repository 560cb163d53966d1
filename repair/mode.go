package repair

import (
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/agent"
)

// mode has the differences between the commands that share the driver: recover, reset, apply, mend
// and plan. modeOf sets all fields at the start of an attempt, which is one pass from opening the
// stores to the preview. They do not change during the attempt.
type mode struct {
	// reading says whether the stores look for damage in all files (ReadAll), only if opening shows
	// some (ReadQuick), or fail when they meet any (ReadStrict).
	reading agent.Reading
	// planIsFixed means that the driver makes no plan. The plan is given, as for apply, or is that
	// of an interrupted run.
	planIsFixed bool
	// comparesAllRows means that the examination compares all rows. It is false for reset, apply
	// and --quick. These compare the region records, and at most the rows that a rewind depends on.
	comparesAllRows bool
	// retriesOnDamage means that the attempt does not search all files for damage, and that meeting
	// some starts a second attempt which does.
	retriesOnDamage bool
	// isReset is set for reset. If its rewind meets damage, it refuses instead of healing.
	isReset bool
	// fromFiles is set for plan. The operator must carry each question to the stores as a file. So
	// there is no examination, and the reports are not made again for a consistent T.
	fromFiles bool
	// onePart is set for apply of one store. The other stores of the plan cannot be asked, so only
	// the plan can give this store its lost records back.
	onePart bool
	// isMend is set for mend, which writes only the first store, and shows only its result. The
	// other stores may still be damaged afterwards, so there is no examination after the repair.
	isMend bool
}

// healsOnRetry tells whether a sign of damage should start a second attempt that heals it.
func (m mode) healsOnRetry() bool { return m.retriesOnDamage && !m.isReset }

// modeOf returns the mode of a command. continued is the plan that it continues; nil: it makes one.
//
// A search of all files for damage is slow, so reset and --quick begin without it. They mostly set
// retriesOnDamage instead: if they meet damage, a second attempt does the search.
func modeOf(o *ClusterOptions, continued *plan.Plan) mode {
	reset := o.Command == agent.CommandReset
	thorough := !reset && !o.Quick
	m := mode{planIsFixed: continued != nil, comparesAllRows: thorough && o.Given == nil,
		isReset: reset, onePart: o.onePart, fromFiles: o.reports != nil,
		isMend: o.Plan.Mend != nil}
	// Choose how the stores look for damage.
	switch {
	// The first case that fits decides. Here, apply runs on one store, and the plan heals some
	// store. This may be the damaged one, so it must open in spite of damage.
	case m.onePart && continued.Heals():
		m.reading = agent.ReadQuick
	// The plan exists and heals no store, so it has not allowed for damage. apply on one store, and
	// a continued rewind, fail if they meet any.
	case m.onePart, m.planIsFixed && continued.ToTS != 0 && !continued.Heals():
		m.reading = agent.ReadStrict
	// An earlier attempt has met damage, or the command searches all files anyway.
	case o.damageMet != nil || thorough:
		m.reading = agent.ReadAll
	// Any other existing plan, for reset or with --quick.
	case m.planIsFixed:
		m.reading = agent.ReadQuick
	// The last two cases make a new plan for reset, or with --quick. A rewind must not pass over
	// damage, so it reads strictly.
	case o.Plan.ToTS != 0:
		// reset refuses a damaged store, and so needs no second attempt. Only its dry run makes
		// one, to show the rows that can be read before it refuses.
		m.reading, m.retriesOnDamage = agent.ReadStrict, !reset || o.DryRun
	default:
		m.reading, m.retriesOnDamage = agent.ReadQuick, true
	}
	return m
}
