package look

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/internal/choice"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/restart"
)

// This file chooses the one piece of advice with which check ends. It decides by the problems, and
// by the rehearsals: silent dry runs of the repairs that might help. c.recovery is the rehearsal of
// recover; nil if there was none.
//
// In advice.Say, backquotes enclose a command, and %D stands for directories.

// nextStep is the advice at the end of the output.
type nextStep struct {
	// text is nil if check has no advice.
	text advice.Text
	// covers tells whether the step deals with a problem, which then needs no step of its own. It
	// may be nil.
	covers func(problem.Problem) bool
	// steps follow the text. They have commands of other programs.
	steps []restart.Step
	// choices is set if the step is recover.
	choices []choice.JSON
}

// next returns what to do about all directories. The first rule that has an answer wins: an
// unfinished repair, an unknown format, unseen parts of the cluster, PD, running stores, recover, a
// start without a repair, and finally the advice of the errors themselves.
func (c *checkRun) next() nextStep {
	errors, coversAll := c.errors(), func(problem.Problem) bool { return true }
	switch {
	case c.lastRepair.Mixed(): // that also explains why the stores differ
		return nextStep{text: c.lastRepair.Next, covers: coversAll}
	case c.findUnsupported() != nil: // any repair might delete what the tool cannot read
		return nextStep{text: problem.Advice(c.findUnsupported()), covers: coversAll}
	case c.hasUncheckedData():
		// A directory could not be checked. Suggest nothing: a repair of the other stores would
		// take that store for lost.
		return nextStep{}
	case len(errors) == 0 && slices.ContainsFunc(c.allProblems(), hasType[*problem.Fenced]):
		return nextStep{text: advice.Say("`status %D`", c.storeDirs),
			covers: hasType[*problem.Fenced]}
	}
	// The cluster may have parts that check has not seen, such as another TidbCluster. Their
	// servers look missing, but may be sound. So suggest no repair that would give them up.
	if next := c.deployment.Live.adviseOutside(); next != nil && !c.checksOnlySomeNodes() {
		return nextStep{text: joinAdvice(next, c.adviseEndOfHold()), covers: isCuredByRecover}
	}
	if next := c.advisePDRepair(); next != nil {
		return nextStep{text: next, covers: func(p problem.Problem) bool {
			// The step covers a member that cannot start only if it contains that member's command.
			return hasType[*problem.PDStart](p) && strings.Contains(next.String(), problem.Next(p))
		}}
	}
	if next := c.nextWhileRunning(); next.text != nil {
		return next
	}
	if c.needsRecover() {
		return nextStep{text: c.adviseRecover(), covers: isCuredByRecover,
			choices: c.describeChoices()}
	}
	if !slices.ContainsFunc(c.errorsOfStores(), c.needsOwnStep) {
		if start := c.nextStart(isAboutMissing); start.text != nil {
			return start
		}
	}
	if len(errors) == 0 {
		return nextStep{}
	}
	return c.nextWithoutRecover(errors)
}

// advisePDRepair returns the advice for the errors of PD; nil if there is none. PD comes before the
// stores, because their repair reads PD.
func (c *checkRun) advisePDRepair() advice.Text {
	errors := c.errors()
	// PDIDs says that PD would give out ids that the stores use. If resume will follow, that needs
	// no advice, because resume raises the ids.
	if c.needsRecover() || c.awaitsResume() {
		errors = slices.DeleteFunc(errors, hasType[*problem.PDIDs])
	}
	next := PDNext(errors, slices.DeleteFunc(slices.Clone(c.givenDirs),
		func(dir string) bool { return slices.Contains(c.setup.otherPDs, dir) }))
	if next != nil && c.hasRecoverPlan() && !c.needsRecover() && len(c.errorsOfStores()) == 0 {
		return joinAdvice(advice.Words("the stores need no repair, but PD does"), next)
	}
	return next
}

// needsRecover tells whether check ends with recover.
func (c *checkRun) needsRecover() bool {
	r, errors := c.recovery, c.errorsOfStores()
	return r != nil && r.IsNeeded(choice.Signs{NoQuorum: c.noQuorum, Errors: len(errors) > 0,
		Curable: slices.ContainsFunc(errors, isCuredByRecover), Planned: r.planWithoutRewind != nil,
		Unfinished: c.lastRepair.Next.Suggests("recover")})
}

// hasRecoverPlan tells whether check has rehearsed recover, and has got as far as a plan.
func (c *checkRun) hasRecoverPlan() bool { return c.recovery != nil && c.recovery.Plan != nil }

// needsOwnStep tells whether the operator must deal with the error p before the cluster starts.
//
// That is nearly always so. The exception is an error that comes from an unusable directory, such
// as a new, empty store: the cluster can start without that directory. check assumes this if all of
// these hold:
//   - There is an unusable directory, and no usable store has an error of its own.
//   - p does not say that the directories belong to different clusters (ClusterMix).
//   - The rehearsal of recover has made a plan for the usable stores.
func (c *checkRun) needsOwnStep(p problem.Problem) bool {
	usableHasError := slices.ContainsFunc(c.usable, func(s checkedStore) bool {
		return slices.ContainsFunc(s.Problems, isError)
	})
	comesFromUnusable := len(c.unusable) > 0 && !usableHasError &&
		!hasType[*problem.ClusterMix](p) && c.hasRecoverPlan()
	return !comesFromUnusable
}
