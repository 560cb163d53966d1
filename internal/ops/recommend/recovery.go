package recommend

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// This file finds the recover that check suggests. The code of recover examines the usable stores
// once, and then plans each choice on them, as far as the preview. Package choice decides for or
// against a rewind.

// recovery is a command line of recover for the usable stores, and its dry run.
type recovery struct {
	raftLost bool // --raft-lost
	// dirWithoutID is a store that cannot tell its id, and possibleIdentities are the stores that
	// it can be. guessIdentity sets both.
	dirWithoutID       string
	possibleIdentities []MissingStore
	// storeID and clusterID are the flags of these names; 0: the command lacks them.
	storeID, clusterID uint64
	// seemsIntact: neither check nor a dry run has met a sign of damage.
	seemsIntact bool
	// planWithoutRewind is the plan of the choice without a rewind; nil if there is none.
	planWithoutRewind *plan.Plan
	// survey takes its place if withSurvey has succeeded.
	survey *plan.Plan
	// Choice is the advised one. others are shown before it.
	choice.Choice
	others []choice.Choice
}

// newRecovery returns a command line with the flags that the checks of the stores call for.
func (c *recommender) newRecovery() *recovery {
	return &recovery{seemsIntact: !c.hintsAtDamage(),
		raftLost: slices.ContainsFunc(c.usable, lacksRaftDir)}
}

func lacksRaftDir(s *check.CheckResult) bool {
	return slices.ContainsFunc(s.Problems, isRaftMissing)
}

// findRecoverCommand returns the recover to suggest, and the other choices. On the way, it may move
// directories from e.usable to e.unusable, and change e.missing.
func (e *examiner) findRecoverCommand() *recovery {
	r := e.newRecovery()
	quick := r.seemsIntact || e.Quick && !e.StoppedEarly
	dryRun := func(flags choice.RecoverFlags) choice.DryRun {
		out := e.planner.Plan(e.listMissingIDs(), flags)
		e.countCheckpoints(out.Plan)
		r.seemsIntact = r.seemsIntact && !out.MetDamage
		return out
	}
	for again := true; again; again = r.Fails() && e.workAround(r, r.Err) {
		e.correctMissing(e.planner.Examine(e.recoverArgs(r, quick)))
		r.DryRun = dryRun(choice.RecoverFlags{Kind: choice.KeepAll})
	}
	r.planWithoutRewind = r.Plan
	r.choose(choice.Decide(choice.Facts{Plain: r.DryRun,
		Repaired: e.LastRepair.Phase == undo.InService || e.awaitsResume()}, dryRun))
	return r
}

// withSurvey returns a copy of the recommender. If no dry run has got as far as a plan, a survey
// chooses for or against a rewind in that copy.
func (e *examiner) withSurvey() *recommender {
	surveyed, r := e.recommender, *e.recovery
	if r.planWithoutRewind != nil || !r.IsOutcomeUnknown() {
		return &surveyed
	}
	const quick = true
	r.survey = e.planner.Survey(e.recoverArgs(&r, quick))
	e.countCheckpoints(r.survey)
	mayBeUnsynced := e.HasRunningStore() && !e.noQuorum
	r.choose(choice.DecideBySurvey(r.DryRun, r.survey, mayBeUnsynced))
	surveyed.recovery = &r
	return &surveyed
}

// choose sets the advised choice, which is the last of all, and the others.
func (r *recovery) choose(all []choice.Choice) {
	r.others, r.Choice = all[:len(all)-1], all[len(all)-1]
}

// choices returns all choices, the advised one last.
func (r *recovery) choices() []choice.Choice {
	return append(slices.Clip(r.others), r.Choice)
}

func (r *recovery) rewinds() bool { return r.Kind != choice.KeepAll }

// countCheckpoints extends the period in which commits may be missing to the last checkpoint in a
// running PD. The planner gets only the files of a stopped one. p may be nil.
func (e *examiner) countCheckpoints(p *plan.Plan) {
	if p == nil || p.Verdict() == nil || !e.Nodes.Live.hasRunningPD() {
		return
	}
	o, checkpoint := p.Verdict().Outage, e.pdSummary.LastCheckpoint()
	if o != nil && o.WorkedUntil != 0 && o.WorkedUntil < checkpoint {
		o.WorkedUntil, o.WorkedUntilTime = checkpoint, checkpoint.RFC3339()
	}
}

func (c *recommender) recoverArgs(r *recovery, quick bool) RecoverArgs {
	return RecoverArgs{Dirs: c.usableDirs(), PD: c.pdEvidence, FailedStores: c.listMissingIDs(),
		Quick: quick, RaftLost: r.raftLost, StoreID: r.storeID, ClusterID: r.clusterID}
}
