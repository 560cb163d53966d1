package look

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/cmd/preview"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/backup"
	"github.com/tikv-repair/tikv-repair/repair/region"
)

// This file finds the flags of the repair that check suggests, by trial. It rehearses the command:
// it makes a dry run that prints nothing. If the rehearsal asks for a flag, such as --raft-lost, it
// adds that flag and rehearses again.
//
// A rehearsal ends in one of four ways. It works. It is refused, because of problems that the
// operator has to settle. It fails with another error. Or its outcome is unknown, because it would
// take too long.

// rehearsal is how a command would end.
type rehearsal struct {
	plan *plan.Plan // nil if it ends before it has one
	// refusals are the problems that the operator would have to settle.
	refusals []problem.JSON
	// err is nil if the command would work. It is repair.ErrTooLong if the outcome is unknown,
	// because the rehearsal would take too long or stores run.
	err error
}

// changesStores tells whether the plan of the command has something to do.
func (r rehearsal) changesStores() bool { return r.plan != nil && r.plan.Busy() > 0 }

// isRefusedEarly tells whether the command is refused before it has a complete plan. Then it may
// have work to do, although changesStores is false. A plan is incomplete if it has open questions
// (it is not Final), or a problem that --force cannot accept.
func (r rehearsal) isRefusedEarly() bool {
	isFatal := func(p problem.JSON) bool { return !p.Forceable }
	return len(r.refusals) > 0 &&
		(r.plan == nil || !r.plan.Final || slices.ContainsFunc(r.refusals, isFatal))
}

// fails tells whether the command would end with an error other than a refusal. Files that cannot
// be read are a failure, even if there are refusals too. An unknown outcome is no failure.
func (r rehearsal) fails() bool {
	isRefusal := len(r.refusals) > 0 && !base.Unreadable(r.err)
	return r.err != nil && !isRefusal && !errors.Is(r.err, repair.ErrTooLong)
}

// lacksRaftDir tells whether the command would end at a store without a raft directory.
func (r rehearsal) lacksRaftDir() bool {
	return r.fails() && base.Advice(r.err).HasFlag("raft-lost")
}

// recoverRehearsal is a command line of recover for the usable stores, and its rehearsal.
type recoverRehearsal struct {
	// raftLost is --raft-lost, and rewinds is --to-ts consistent.
	raftLost, rewinds bool
	// dirWithoutID is a store that cannot tell its id, and candidates are the stores that it can
	// be. The command takes it for the last one. guessIdentity sets both.
	dirWithoutID string
	candidates   []MissingStore
	// storeID and clusterID are the flags of these names; 0: the command lacks them.
	storeID, clusterID uint64
	// onlyPlan stops the rehearsal as soon as it has a plan. That is faster, but misses the
	// refusals of the later steps.
	onlyPlan bool
	// planWithoutRewind is the plan of the rehearsal without a rewind; nil if that has made none.
	planWithoutRewind *plan.Plan
	rehearsal
}

// findRecoverCommand finds the flags with which recover repairs the cluster. It first finds those
// that a repair without a rewind needs. Then it decides whether to add --to-ts consistent.
//
// On the way, adjust may move directories from c.usable to c.unusable, and add to c.missing.
func (a *App) findRecoverCommand(ctx context.Context, c *checkRun) *recoverRehearsal {
	// Rehearse without a rewind, and adjust the flags until no change helps. A cluster without
	// damage mostly needs nothing, or a rewind. The plan is enough to tell which, so stop there.
	r := &recoverRehearsal{onlyPlan: c.rehearsesQuickly()}
	for again := true; again; {
		r.rehearsal = a.rehearseRecover(ctx, c, r)
		again = c.adjust(r)
	}
	r.planWithoutRewind = r.plan
	if r.plan == nil {
		// The outcome is unknown, or a failure. If it is unknown and stores are missing, suggest
		// --to-ts consistent: the flag costs nothing if no rewind is needed.
		r.rewinds = errors.Is(r.err, repair.ErrTooLong) && len(c.missing) > 0
		return r
	}
	var rewound *recoverRehearsal
	// Rehearse with --to-ts consistent if that gives a better result. But after an earlier repair,
	// torn transactions alone are no reason for it. If TiKV has run since, a rewind would delete
	// all new commits. If that repair waits for resume, the operator has just chosen its time.
	wasRepaired := c.lastRepair.Phase == backup.InService || c.lastRepair.Next.Suggests("resume")
	mayRewind := r.changesStores() || !wasRepaired
	if consistent.Cures(r.plan) && mayRewind {
		rewound = new(*r)
		rewound.rewinds, rewound.onlyPlan = true, false
		rewound.rehearsal = a.rehearseRecover(ctx, c, rewound)
		// Take the rewind if it is the only repair that changes anything, or if it is no worse.
		if !r.changesStores() || !isWorse(rewound.rehearsal, r.rehearsal) {
			return rewound
		}
	}
	// Finish the rehearsal without a rewind. It may meet the same refusals, and then the rewind is
	// no worse after all.
	if r.onlyPlan && r.changesStores() {
		r.onlyPlan = false
		r.rehearsal = a.rehearseRecover(ctx, c, r)
	}
	if rewound != nil && !isWorse(rewound.rehearsal, r.rehearsal) {
		return rewound
	}
	return r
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

// isWorse tells whether r fails, or is refused for a kind of problem that does not refuse other.
func isWorse(r, other rehearsal) bool {
	return r.fails() || slices.ContainsFunc(r.refusals, func(p problem.JSON) bool {
		return !slices.ContainsFunc(other.refusals,
			func(o problem.JSON) bool { return o.Name == p.Name })
	})
}

// adjust changes the command after a rehearsal, and returns whether another rehearsal is
// worthwhile. Each call makes one kind of change. It adds --raft-lost, declares stores missing or
// present, supplies the id of a store, or gives up a directory that cannot be read.
func (c *checkRun) adjust(r *recoverRehearsal) bool {
	if r.lacksRaftDir() && !r.raftLost {
		r.raftLost = true
		return true
	}
	dropped := c.dropPresentStores(r.err)
	if dropped {
		return true
	}
	added := false
	for _, id := range preview.MissingStores(r.refusals) {
		isNew := c.addMissing(c.missingStoreOf(id))
		added = added || isNew
	}
	if added {
		return true
	}
	if !r.fails() {
		return false
	}
	return c.adjustForBadStore(r)
}

// adjustForBadStore is adjust for a rehearsal that has failed. It can help only if the cause is one
// empty or damaged store.
func (c *checkRun) adjustForBadStore(r *recoverRehearsal) bool {
	isEmpty := errors.Is(r.err, base.ErrNotStore)
	if !isEmpty && !base.Unreadable(r.err) {
		return false
	}
	i := slices.Index(c.usableDirs(), base.StoreOf(r.err))
	if i < 0 { // the error names no usable store
		return false
	}
	// Giving up a damaged store does not help if the operator must supply the id of the cluster.
	if c.lacksClusterID() && !isEmpty {
		return false
	}
	s := c.usable[i]
	if s.StoreID == 0 && !isEmpty && r.dirWithoutID == "" {
		guessed := c.guessIdentity(r, s.Dir)
		if guessed {
			return true
		}
	}
	if len(c.usable) == 1 {
		// The last store cannot be given up. Try once more, with --store-id and --cluster-id. check
		// may have read these ids from a damaged block, which the repair does not use.
		untried := r.storeID == 0 && s.StoreID != 0
		r.storeID, r.clusterID = s.StoreID, s.ClusterID
		return untried
	}
	// Give up the directory.
	if s.Dir == r.dirWithoutID { // the guess has not helped
		c.missing = slices.DeleteFunc(c.missing, r.isCandidate)
		r.dirWithoutID, r.candidates = "", nil
	}
	givenUp := unusableDir{dir: s.Dir, why: "cannot be read"}
	if isEmpty {
		givenUp.why = "has no data"
	}
	c.unusable, c.usable = append(c.unusable, givenUp), slices.Delete(c.usable, i, i+1)
	c.findMissing()
	return true
}

// dropPresentStores takes the stores off c.missing that a failed rehearsal has found in a given
// directory, and returns whether there were any. check can have read another id there: it also
// reads damaged files that a repair leaves out. Gone nodes stay, because they have no directory.
func (c *checkRun) dropPresentStores(err error) bool {
	noPlan, ok := errors.AsType[*repair.NoPlanError](err)
	if !ok {
		return false
	}
	before := len(c.missing)
	for _, p := range noPlan.Problems {
		if mismatch, ok := p.(*problem.ReportMismatch); ok {
			c.missing = slices.DeleteFunc(c.missing,
				func(m MissingStore) bool { return m.Node == "" && m.ID == mismatch.Store })
		}
	}
	return len(c.missing) < before
}

// isCandidate tells whether the store without an id may be this one.
func (r *recoverRehearsal) isCandidate(m MissingStore) bool {
	return r != nil && slices.Contains(r.candidates, m)
}

// lacksClusterID tells whether no directory knows the id of the cluster. Each repair needs it.
func (c *checkRun) lacksClusterID() bool {
	if m := c.mending; m != nil && m.plan != nil && m.plan.ClusterID != 0 {
		return false // a repair also reads the rest of a cut SST
	}
	return c.pdSummary == nil &&
		!slices.ContainsFunc(c.Stores, func(s checkedStore) bool { return s.ClusterID != 0 })
}

// missingStoreOf returns a missing store with the address that PD knows.
func (c *checkRun) missingStoreOf(id uint64) MissingStore {
	for _, m := range c.findUnseen() {
		if m.ID == id {
			return m
		}
	}
	return MissingStore{ID: id}
}

// guessIdentity guesses the id of the store in dir, which has lost it. The candidates are the ids
// that PD or a region lists, and that are neither usable nor known to be missing.
//
// With the candidates 4, 5 and 6, it declares 4 and 5 missing, so that recover takes dir for store
// 6. The guess only serves the rehearsal: the advice has one command for each candidate. With fewer
// than two candidates there is nothing to guess, and it returns false.
func (c *checkRun) guessIdentity(r *recoverRehearsal, dir string) bool {
	candidates := slices.DeleteFunc(c.findUnseen(), func(m MissingStore) bool {
		return slices.ContainsFunc(c.missing, func(o MissingStore) bool { return o.ID == m.ID })
	})
	if len(candidates) < 2 {
		return false
	}
	r.dirWithoutID, r.candidates = dir, candidates
	for _, m := range candidates[:len(candidates)-1] {
		c.addMissing(m)
	}
	return true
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

// rehearseMend rehearses mend on the only store of a check.
func (a *App) rehearseMend(ctx context.Context, c *checkRun, m *mendRehearsal) (out rehearsal) {
	o := a.rehearsalOptions(c, agent.CommandMend, &out)
	o.RaftLost = m.raftLost
	stores := a.AtAll(a.TryReach(c.storeDirs))
	defer closeLocal(stores)
	out.err = retryBetweenCrashes(ctx, c.options.MayRun, func() error {
		_, err := repair.Mend(ctx, stores[0], nil, m.Mend, o)
		return err
	})
	return out
}

// rehearsalOptions returns the options of a rehearsal that writes its preview into out.
func (a *App) rehearsalOptions(c *checkRun, command string, out *rehearsal) repair.ClusterOptions {
	return repair.ClusterOptions{Command: command, DryRun: true,
		Rehearsal: &repair.Rehearsal{Patience: a.patience()},
		Plan: plan.Options{PlanID: command + "-rehearsal", Tool: a.Version,
			SafePoint: c.options.SafePoint},
		PD: c.pdReport, Now: c.compareOptions.Now, Threads: a.Threads, Memory: int64(a.Memory),
		Version: a.Version,
		Show: func(s *repair.Summary) {
			// While PD runs, an unknown GC safe point is no refusal. The real command stops PD, and
			// then reads the safe point.
			run := preview.Run{Accepted: map[string]bool{
				unknownSafePoint: c.deployment.Live.hasRunningPD()}}
			out.plan, out.refusals = s.Plan, run.Blocking(preview.Problems(s))
		}}
}

// patience is how long one step of check may read data before a command is suggested. A rehearsal
// ends with repair.ErrTooLong before a step that would take longer.
func (a *App) patience() time.Duration { return cmp.Or(a.Patience, time.Minute) }

// mendRehearsal is a command line of mend, and its rehearsal.
type mendRehearsal struct {
	plan.Mend
	// raftLost is --raft-lost. findMendCommand sets it if a rehearsal misses the raft directory.
	raftLost bool
	rehearsal
}

// findMendCommand finds the flags with which mend repairs the only store of a check. If mend needs
// to know the state of the other replicas, it assumes that they are intact. It fails only if it is
// interrupted.
func (a *App) findMendCommand(ctx context.Context, c *checkRun) (*mendRehearsal, error) {
	// Records is --key all: no file is damaged, but single records are broken.
	m := &mendRehearsal{Mend: plan.Mend{Records: mendKindOf(
		c.Stores[0].CheckResult) == needsRecordMend}}
	asksForOthers := func(p problem.JSON) bool {
		return p.Name == new(problem.OtherReplicas).Name()
	}
	// Add the flag that each rehearsal asks for: --raft-lost, or --other-replicas=whole. If the
	// rehearsal takes too long, assume that a store with other replicas needs the second one.
	for {
		m.rehearsal = a.rehearseMend(ctx, c, m)
		unknown := errors.Is(m.err, repair.ErrTooLong) && c.Stores[0].HasOtherReplicas()
		switch {
		case base.IsInterrupted(m.err):
			return nil, m.err
		case m.lacksRaftDir() && !m.raftLost:
			m.raftLost = true
		case m.Others == "" && (unknown || slices.ContainsFunc(m.refusals, asksForOthers)):
			m.Others = plan.OthersWhole
		default:
			return m, nil
		}
	}
}

// tombstoneRehearsal is a command line of tombstone, and its rehearsal.
type tombstoneRehearsal struct {
	regions []uint64
	rehearsal
}

// rehearseTombstone rehearses tombstone on the only store of a check. It fails only if it is
// interrupted.
func (a *App) rehearseTombstone(ctx context.Context, c *checkRun,
	regions []uint64) (*tombstoneRehearsal,
	error) {
	d := &tombstoneRehearsal{regions: regions}
	stores := a.AtAll(a.TryReach(c.storeDirs))
	defer closeLocal(stores)
	o := region.Options{Command: region.Tombstone,
		Args: region.Args{Regions: regions}, DryRun: true, Now: a.Now(), Version: a.Version,
		Preview: func(r *agent.Result) { d.refusals = preview.Run{}.Blocking(r.Problems) }}
	d.err = retryBetweenCrashes(ctx, c.options.MayRun, func() error {
		_, err := region.Edit(ctx, stores[0], o)
		return err
	})
	if base.IsInterrupted(d.err) {
		return nil, d.err
	}
	return d, nil
}
