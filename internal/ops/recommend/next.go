package recommend

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
)

// This file chooses the one piece of advice with which check ends. It decides by the problems, and
// by silent dry runs of the repairs that might help. c.recovery is that of recover; nil if there
// was none.

// next returns what to do about all directories. If that is to recover them, the action has only
// its Kind: nextRecovery has the rest, which may need a survey first.
func (c *recommender) next() NextAction {
	return c.offerApplyTail(c.unshareFirst(c.chooseNext()))
}

// chooseNext returns the step of the first rule that has an answer: an unfinished repair, an
// unknown format, a lost repair, unseen parts of the cluster, no data, a move of a raft log, PD,
// running stores, recover, a start without a repair, and finally the advice of the errors.
func (c *recommender) chooseNext() NextAction {
	errors, coversAll := c.errors(), func(problem.Problem) bool { return true }
	switch {
	case c.LastRepair.Mixed(): // that also explains why the stores differ
		return AfterRepair(c.LastRepair).covering(coversAll)
	case c.findUnsupported() != nil: // any repair might delete what the tool cannot read
		return NextAction{Kind: ByHand, Reason: problem.Advice(c.findUnsupported()),
			covers: coversAll}
	case c.hasUncheckedData():
		// A directory could not be checked. Suggest nothing: a repair of the other stores would
		// take that store for lost.
		return NextAction{}
	case c.unrepaired != nil:
		return c.nextForUnrepaired()
	case len(errors) == 0 && slices.ContainsFunc(c.allProblems(), hasType[*problem.Fenced]):
		return do(FinishRepair, "find out what the unfinished repair needs",
			hint.Say("`status %D`", c.StoreDirs)).covering(hasType[*problem.Fenced])
	}
	// The cluster may have parts that check has not seen, such as another TidbCluster. Their
	// servers look missing, but may be sound. So suggest no repair that would give them up.
	if next := c.Nodes.Live.adviseOutside(); next != nil && !c.checksOnlySomeNodes() {
		return c.thenEndHold(NextAction{Kind: ByHand, Reason: next, covers: isCuredByRecover})
	}
	for _, rule := range []func() NextAction{c.nextWithoutData, c.nextForPending, c.nextForRaftMove,
		c.nextForAdmission, c.nextForPD, c.nextWhileRunning} {
		if next := rule(); next.Exists() {
			return next
		}
	}
	if c.needsRecover() {
		return NextAction{Kind: Recover}
	}
	if c.setup.otherStores != nil {
		return c.nextWithoutOtherStores()
	}
	if !slices.ContainsFunc(c.errorsOfStores(), c.needsOwnStep) {
		if start := c.nextStart(isAboutMissing); start.Exists() {
			return start
		}
	}
	if len(errors) == 0 {
		return NextAction{}
	}
	return c.nextWithoutRecover(errors)
}

// nextRecovery returns PD's online recovery if that can do the job, and otherwise recover.
func (c *recommender) nextRecovery() NextAction {
	obstacle := c.findOnlineObstacle()
	if obstacle == noObstacle {
		return c.nextOnlineRecovery()
	}
	return c.nextRecover().given(c.explainOnlineObstacle(obstacle))
}

// nextForPD returns the step for the errors of PD. It does not exist if there is none. PD comes
// before the stores, because their repair reads PD.
func (c *recommender) nextForPD() NextAction {
	// Different histories need no step before a repair. chooseStart has theirs.
	errors := slices.DeleteFunc(c.errors(), hasType[*problem.PDHistories])
	// PDIDs says that PD would give out ids that the stores use. If resume will follow, that needs
	// no advice, because resume raises the ids.
	if c.needsRecover() || c.awaitsResume() || c.needsIsolation() {
		errors = slices.DeleteFunc(errors, hasType[*problem.PDIDs])
	}
	next := PDNext(errors, slices.DeleteFunc(slices.Clone(c.GivenDirs),
		func(dir string) bool { return slices.Contains(c.setup.otherPDs, dir) }))
	step := NextAction{Kind: Prepare, Reason: next}
	if next != nil && c.hasRecoverPlan() && !c.needsRecover() && len(c.errorsOfStores()) == 0 {
		step.Conditions = hint.Words(c.describeSoundStores() + ", but PD does")
	}
	if !slices.ContainsFunc(errors, needsPDSteps) { // its Reason has the command of each member
		step.covers = hasType[*problem.PDStart]
	}
	return step
}

// needsRecover tells whether check ends with recover.
func (c *recommender) needsRecover() bool {
	r, errors := c.recovery, c.errorsOfStores()
	return r != nil && r.IsNeeded(choice.Signs{NoQuorum: c.noQuorum, Errors: len(errors) > 0,
		Curable: slices.ContainsFunc(errors, isCuredByRecover), Planned: r.planWithoutRewind != nil,
		Unfinished: c.LastRepair.AwaitsRecover()})
}

// hasRecoverPlan tells whether the dry run of recover has got as far as a plan.
func (c *recommender) hasRecoverPlan() bool { return c.recovery != nil && c.recovery.Plan != nil }

// needsOwnStep tells whether the operator must deal with the error p before the cluster starts.
//
// That is nearly always so. The exception is an error that comes from an unusable directory, such
// as a new, empty store: the cluster can start without that directory. check assumes this if all of
// these hold:
//   - There is an unusable directory, and no usable store has an error of its own.
//   - p does not say that the directories belong to different clusters (ClusterMix).
//   - The dry run of recover has made a plan for the usable stores.
func (c *recommender) needsOwnStep(p problem.Problem) bool {
	comesFromUnusable := len(c.unusable) > 0 && !c.hasDamagedStore() &&
		!hasType[*problem.ClusterMix](p) && c.hasRecoverPlan()
	return !comesFromUnusable
}

// PDNext returns the advice for the errors of PD among problems; nil if there are none. dirs are
// all directories of PD and of the stores.
//
// If each error has one command that cures it, the advice joins these commands with &&. Otherwise
// it suggests inspect --pd-steps, which prints a longer procedure.
func PDNext(problems []problem.Problem, dirs []string) hint.Message {
	var next hint.Message
	seen := map[string]bool{}
	for _, p := range problems {
		start, _ := p.(*problem.PDStart)
		switch {
		case needsPDSteps(p):
			return hint.Say("print the steps for PD. Pass all PD members and all surviving "+
				"stores: `inspect --pd-steps %D`", dirs)
		case start != nil && !seen[start.Command.String()]:
			seen[start.Command.String()] = true
			if next != nil {
				next = hint.Say("%s && ", next)
			}
			next = hint.Say("%s%s", next, problem.Advice(p))
		}
	}
	return next
}

// needsPDSteps tells whether no single command cures an error of PD: a member cannot start, PD
// knows no cluster, has two histories, or would give out ids that the stores use.
func needsPDSteps(p problem.Problem) bool {
	if start, ok := p.(*problem.PDStart); ok {
		return len(start.Command) == 0
	}
	return hasType[*problem.PDNew](p) || hasType[*problem.PDIDs](p) ||
		hasType[*problem.PDHistories](p)
}
