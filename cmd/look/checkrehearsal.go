package look

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/backup"
)

// This file finds the flags of the recover that check suggests, by trial. It rehearses the command:
// it makes a dry run that prints nothing. If the rehearsal asks for a flag, such as --raft-lost, it
// adds that flag and rehearses again. Finally it decides for or against a rewind.

// recoverRehearsal is a command line of recover for the usable stores, and its rehearsal.
type recoverRehearsal struct {
	// raftLost is --raft-lost, and rewinds is --to-ts consistent.
	raftLost, rewinds bool
	// dirWithoutID is a store that cannot tell its id, and possibleIdentities are the stores that
	// it can be. guessIdentity sets both.
	dirWithoutID       string
	possibleIdentities []MissingStore
	// storeID and clusterID are the flags of these names; 0: the command lacks them.
	storeID, clusterID uint64
	// onlyPlan stops the rehearsal as soon as it has a plan. That is faster, but misses the
	// refusals of the later steps.
	onlyPlan bool
	// planWithoutRewind is the plan of the rehearsal without a rewind; nil if that has made none.
	planWithoutRewind *plan.Plan
	rehearsal
}

// findRecoverCommand returns the recover to suggest: the plain one, or the one with a rewind. On
// the way, it may move directories from c.usable to c.unusable, and change c.missing.
func (a *App) findRecoverCommand(ctx context.Context, c *checkRun) *recoverRehearsal {
	plain := a.findPlainRecover(ctx, c)
	switch {
	case plain.plan == nil:
		// No plan tells whether missing stores call for a rewind. Suggest one if the outcome is
		// unknown: the flag costs nothing if no rewind is needed.
		plain.rewinds = plain.isOutcomeUnknown() && len(c.missing) > 0
		return plain
	case c.shouldTryRewind(plain):
		return a.preferRewind(ctx, c, plain)
	}
	return a.rehearseToEnd(ctx, c, plain)
}

// findPlainRecover rehearses recover without a rewind, and adjusts its flags until no change helps.
func (a *App) findPlainRecover(ctx context.Context, c *checkRun) *recoverRehearsal {
	// A cluster without damage mostly needs nothing, or a rewind. The plan is enough to tell which.
	r := &recoverRehearsal{onlyPlan: c.rehearsesQuickly()}
	for {
		r.rehearsal = a.rehearseRecover(ctx, c, r)
		if changed := c.adjust(r); !changed {
			r.planWithoutRewind = r.plan
			return r
		}
	}
}

// shouldTryRewind tells whether --to-ts consistent may give a better result than the plain recover.
func (c *checkRun) shouldTryRewind(plain *recoverRehearsal) bool {
	wasRepaired := c.lastRepair.Phase == backup.InService || c.awaitsResume()
	if wasRepaired && !plain.changesStores() {
		// Do not repair again just for torn transactions. If TiKV has run since, a rewind would
		// delete all new commits. If resume is still to come, the operator has just chosen a time.
		return false
	}
	return consistent.Cures(plain.plan) // the plan keeps commits after the consistent time
}

// preferRewind rehearses recover with a rewind, and returns that command. It falls back on the
// plain one only if that repairs something, and the rewind fails or meets additional refusals.
func (a *App) preferRewind(ctx context.Context, c *checkRun,
	plain *recoverRehearsal) *recoverRehearsal {
	rewound := new(*plain)
	rewound.rewinds, rewound.onlyPlan = true, false
	rewound.rehearsal = a.rehearseRecover(ctx, c, rewound)
	if !plain.changesStores() || !isWorse(rewound.rehearsal, plain.rehearsal) {
		return rewound
	}
	// The rewind may only look worse, because the plain rehearsal has stopped at its plan. Its
	// later steps may meet the same refusals.
	finished := a.rehearseToEnd(ctx, c, plain)
	if isWorse(rewound.rehearsal, finished.rehearsal) {
		return finished
	}
	return rewound
}

// rehearseToEnd repeats a rehearsal that has stopped at its plan, now with all steps. It returns r
// itself if r has not stopped there, or has nothing to do.
func (a *App) rehearseToEnd(ctx context.Context, c *checkRun,
	r *recoverRehearsal) *recoverRehearsal {
	if !r.onlyPlan || !r.changesStores() {
		return r
	}
	finished := new(*r)
	finished.onlyPlan = false
	finished.rehearsal = a.rehearseRecover(ctx, c, finished)
	return finished
}

// rehearseRecover rehearses one command line.
func (a *App) rehearseRecover(ctx context.Context, c *checkRun,
	r *recoverRehearsal) (out rehearsal) {
	o := a.rehearsalOptions(c, "recover", &out)
	o.RaftLost, o.Plan.Consistent = r.raftLost, r.rewinds
	o.StoreID, o.ClusterID = r.storeID, r.clusterID
	c.deployment.Live.standInForPD(&o.Plan)
	o.Quick, o.Rehearsal.OnlyPlan = c.rehearsesQuickly(), r.onlyPlan
	for _, m := range c.missing {
		if m.ID != 0 {
			o.Plan.FailedStores = append(o.Plan.FailedStores, m.ID)
		}
	}
	stores := a.AtAll(a.TryReach(c.usableDirs()))
	defer closeLocal(stores)
	out.err = retryBetweenCrashes(ctx, c.options.MayRun, func() error {
		res, err := repair.Cluster(ctx, stores, o)
		if res != nil && res.DoneBefore { // the driver then makes no plan
			out.plan = &plan.Plan{Final: true}
		}
		return err
	})
	return out
}

// rehearsesQuickly tells whether a rehearsal can skip old data: check has read it and has found no
// sign of damage, or the command will have --quick.
func (c *checkRun) rehearsesQuickly() bool {
	if c.options.Quick {
		return true
	}
	return len(c.errorsOfStores()) == 0 && !slices.ContainsFunc(c.allProblems(), mayBeLostRecord)
}

// mayBeLostRecord tells whether a problem names raft records of a region that has no region record
// (State is ""). They may be harmless leftovers, or damage may have destroyed the region record. A
// single store cannot tell, so it only warns. The planner can, from the other replicas.
func mayBeLostRecord(p problem.Problem) bool {
	leftover, ok := problem.Facts(p).(*problem.RegionLeftover)
	return ok && leftover.State == ""
}
