package recommend

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// This file finds the flags of the recover that check suggests, by trial. It rehearses the command:
// it makes a dry run that prints nothing. If the rehearsal asks for a flag, such as --raft-lost, it
// adds that flag and rehearses again. Package choice then decides for or against a rewind.

// recoverRehearsal is a command line of recover for the usable stores, and its rehearsal.
type recoverRehearsal struct {
	raftLost bool // --raft-lost
	// dirWithoutID is a store that cannot tell its id, and possibleIdentities are the stores that
	// it can be. guessIdentity sets both.
	dirWithoutID       string
	possibleIdentities []MissingStore
	// storeID and clusterID are the flags of these names; 0: the command lacks them.
	storeID, clusterID uint64
	// onlyPlan stops the rehearsal as soon as it has a plan. That is faster, but misses the
	// refusals of the later steps.
	onlyPlan bool
	// seemsIntact: neither check nor a dry run has met a sign of damage.
	seemsIntact bool
	// planWithoutRewind is the plan of the rehearsal without a rewind; nil if that has made none.
	planWithoutRewind *plan.Plan
	// survey takes its place if weighUnrehearsed has succeeded.
	survey *plan.Plan
	// Choice is the advised one. others are shown before it.
	choice.Choice
	others []choice.Choice
}

// findRecoverCommand returns the recover to suggest, and the other choices. On the way, it may move
// directories from c.usable to c.unusable, and change c.missing.
func (c *recommender) findRecoverCommand() *recoverRehearsal {
	// A cluster without damage mostly needs nothing, or a rewind. The plan is enough to tell which.
	// One without a quorum needs a repair, so a rehearsal that ends at the plan would be repeated.
	r := &recoverRehearsal{onlyPlan: c.rehearsesQuickly() && !c.noQuorum,
		seemsIntact: !c.hintsAtDamage()}
	for changed := true; changed; changed = c.adjust(r) {
		r.DryRun = c.rehearseRecover(r, choice.RecoverFlags{Kind: choice.KeepAll})
	}
	facts := choice.Facts{Plain: r.DryRun, OnlyPlanned: r.onlyPlan,
		Repaired: c.LastRepair.Phase == undo.InService || c.awaitsResume()}
	r.planWithoutRewind, r.onlyPlan = r.Plan, false
	r.choose(choice.Decide(facts, func(t choice.RecoverFlags) choice.DryRun {
		return c.rehearseRecover(r, t)
	}))
	return r
}

// weighUnrehearsed chooses for or against a rewind, if no rehearsal has got as far as a plan. That
// reads the raft logs, so it waits until recover is known to be the next step.
func (c *recommender) weighUnrehearsed() {
	r := c.recovery
	if r.planWithoutRewind != nil || !r.IsOutcomeUnknown() {
		return
	}
	r.survey = c.rehearser.Survey(c.recoverArgs(r, choice.RecoverFlags{Kind: choice.KeepAll}))
	c.countCheckpoints(r.survey)
	mayBeUnsynced := c.HasRunningStore() && !c.noQuorum
	r.choose(choice.DecideUnrehearsed(r.DryRun, r.survey, mayBeUnsynced))
}

// choose sets the advised choice, which is the last of all, and the others.
func (r *recoverRehearsal) choose(all []choice.Choice) {
	r.others, r.Choice = all[:len(all)-1], all[len(all)-1]
}

// choices returns all choices, the advised one last.
func (r *recoverRehearsal) choices() []choice.Choice {
	return append(slices.Clip(r.others), r.Choice)
}

func (r *recoverRehearsal) rewinds() bool { return r.Kind != choice.KeepAll }

// rehearseRecover rehearses one command line.
func (c *recommender) rehearseRecover(r *recoverRehearsal, t choice.RecoverFlags) choice.DryRun {
	rehearsal := c.rehearser.Recover(c.recoverArgs(r, t))
	c.countCheckpoints(rehearsal.Plan)
	r.seemsIntact = r.seemsIntact && !rehearsal.MetDamage
	return rehearsal
}

// countCheckpoints extends the period in which commits may be missing to the last checkpoint in a
// running PD. The planner gets only the files of a stopped one. p may be nil.
func (c *recommender) countCheckpoints(p *plan.Plan) {
	if p == nil || p.Verdict() == nil || !c.Nodes.Live.hasRunningPD() {
		return
	}
	o, checkpoint := p.Verdict().Outage, c.pdSummary.LastCheckpoint()
	if o != nil && o.WorkedUntil != 0 && o.WorkedUntil < checkpoint {
		o.WorkedUntil, o.WorkedUntilTime = checkpoint, checkpoint.RFC3339()
	}
}

func (c *recommender) recoverArgs(r *recoverRehearsal, t choice.RecoverFlags) RecoverArgs {
	args := RecoverArgs{RecoverFlags: t, Dirs: c.usableDirs(), PD: c.pdEvidence,
		RaftLost: r.raftLost,
		StoreID:  r.storeID, ClusterID: r.clusterID, Quick: c.rehearsesQuickly(),
		OnlyPlan: r.onlyPlan}
	args.FailedStores = c.listMissingIDs()
	return args
}

// rehearsesQuickly tells whether a rehearsal can skip old data: the operator has asked for that, or
// nothing hints at damage.
func (c *recommender) rehearsesQuickly() bool {
	return c.Quick && !c.StoppedEarly || !c.hintsAtDamage()
}
