package recommend

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
)

// This file has the next step of check while TiKV runs on some stores. The cluster may still serve,
// and recover would stop it. So check prefers milder steps, such as the repair of one store.

// nextWhileRunning returns such a mild step. If there is none, the result does not exist, and the
// caller tries its other rules, beginning with recover.
func (c *recommender) nextWhileRunning() NextAction {
	switch {
	case !c.HasRunningStore():
		return NextAction{}
	case c.Checksums: // checksums alone do not show whether the cluster needs a repair
		return NextAction{}
	case c.noQuorum: // no mild step restores a quorum
		return NextAction{}
	case c.recovery == nil: // check has not considered a repair of the entire cluster
		return c.nextWiderCheck()
	}
	damaged, down := c.findDamagedAndDown()
	isRestHealthy := len(down) == 0 && len(c.missing) == 0 && !c.hasLostPDQuorum()
	switch {
	case len(damaged) == 1 && isRestHealthy:
		return do(Check, "the other stores run, so this one can be repaired alone. For the command",
			c.command("check", nil, damaged)).covering(isCuredByRecover)
	case len(damaged) > 0: // a damaged store together with any other fault needs recover
		return NextAction{}
	case c.hasLostPDQuorum():
		return c.nextRevival().covering(isAboutMissing)
	}
	if next := c.nextForSetup(); next.Exists() {
		next.covers = func(p problem.Problem) bool {
			return isAboutMissing(p) || c.isCuredBySetupSteps(p)
		}
		return next
	}
	next := c.nextIfUndamaged(down)
	if next.Kind == Serving && c.lacksSQL() {
		return NextAction{Kind: Prepare,
			Conditions: hint.Join(c.describeMissing(), c.adviseReplacement()),
			Reason:     hint.Words(c.describeSoundStores() + ", but SQL is not available:"),
			Steps:      slices.Concat(c.Nodes.Live.StartSQL, c.stepsForLostPods()),
			covers: func(p problem.Problem) bool {
				return isAboutMissing(p) || hasType[*problem.NoSQL](p)
			}}
	}
	next.Steps = c.stepsForLostPods()
	return next.covering(isAboutMissing)
}

// nextWiderCheck suggests a check of all stores, if the operator has named only some, and these
// have no error.
func (c *recommender) nextWiderCheck() NextAction {
	if len(c.errors()) > 0 || !c.checksOnlySomeNodes() {
		return NextAction{}
	}
	return do(Check, "if the cluster does not serve, check all its stores", c.checkOfAll()).
		or(hint.Say("to read the files of a running store: %s",
			c.command("check", hint.Args("--checksums"), c.StoreDirs)))
}

// findDamagedAndDown looks at the stores that a repair would get. It returns the directories with
// errors, and the sound ones on which no TiKV runs.
func (c *recommender) findDamagedAndDown() (damaged, down []string) {
	for _, s := range c.usable {
		if slices.ContainsFunc(s.Problems, isError) {
			damaged = append(damaged, s.Dir)
		} else if !s.Running {
			down = append(down, s.Dir)
		}
	}
	return damaged, down
}

// nextIfUndamaged returns the action if no store is damaged, and all regions have a quorum. down
// are the directories on which no TiKV runs.
func (c *recommender) nextIfUndamaged(down []string) NextAction {
	pdAnswers, isHeld := c.Nodes.Live.PD != nil, c.Nodes.Live.Holds
	notes := hint.Join(c.describeMissing(), c.adviseReplacement())
	if len(down) == 0 && pdAnswers && !isHeld {
		return NextAction{Kind: Serving,
			Reason: c.sayNothingToRepair(": PD and a quorum of each region run")}.
			or(hint.Words("check has not read the rows of running stores. check --checksums and "+
				"compare do that"), notes)
	}
	if len(down) > 0 && !isHeld {
		notes = hint.Join(notes, hint.Words("TiKV does not run on "+SomeDirs(down)+
			". Search docs/errors.md for the last lines of its log"))
	}
	// check cannot tell whether the cluster serves. Stores from snapshots of different moments also
	// look like this: none has an error, and only some start. So the operator must decide.
	next := do(RecoverUntried, "ONLY if it does not, or if its volumes come from snapshots, stop "+
		"and repair it. That may delete the last seconds", c.commandOf(c.recovery.Choice))
	return c.thenEndHold(next.given(notes, hint.Words("if the cluster serves, it needs no repair")))
}

// guessRecoverCommand guesses which recover command to suggest while stores run. Normally check
// finds the flags by a dry run, but that needs stopped stores. The guess has a rewind, which
// intact stores with a quorum need only if they are snapshots. In any other case,
// withSurvey decides again.
func (c *recommender) guessRecoverCommand() *recovery {
	r := c.newRecovery()
	r.Kind, r.DryRun = choice.Consistent, choice.UnknownOutcome()
	return r
}
