package agent

import (
	"context"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/losscheck"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/internal/repair/salvage"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
	"github.com/tikv-repair/tikv-repair/scan"
)

// CommandApply is the command name of apply in journals.
const CommandApply = "apply"

// CommandRecover and CommandReset are the commands that make a plan, and apply it to all stores.
const (
	CommandRecover = "recover"
	CommandReset   = "reset"
)

// storeChange translates the planner's actions for one store into changes of its files. Its input
// is storePlan, and its output is Change. It works in these calls of the driver:
//   - Prepare creates it, and calls planChange for the actions on regions.
//   - MakePreview adds the rewind.
//   - Commit writes the files. Until then, the changes are only in the store's view.
type storeChange struct {
	// Part has all that is needed to write a store, with or without a plan:
	//   - the opened Store, and the Change of its files
	//   - the Problems that refuse the repair, and the Result for the operator
	//   - the undo files (Tx), and the callbacks Record and Verify
	//   - erased, in which the actions note deleted rows for the loss check
	Part
	// plan is the plan of the cluster, perhaps only its Part for this store. storePlan has the
	// store's actions. TakePlan replaces both when the previews have amended the plan.
	plan      *plan.Plan
	storePlan *plan.StorePlan
	packed    PackedPlan // set by KeepPlan
	threads   int
	memory    int64
	heal      *salvage.Plan // nil: no file is damaged
	quick     bool          // do not read the rows at T
	// raftLost: a raft directory that is missing is lost for good.
	raftLost bool
	// noPrompt: nobody waits for the preview, so a rewind may write SSTs while it reads.
	noPrompt bool
	// wantsHashes: Verify also computes Result.Hashes, the checksums of the rewound replicas.
	wantsHashes bool
	// alone means that the command names no other store. A rewind then decides locks by this
	// store's records, and not by the plan.
	alone bool
	// countsLossAlone: the driver cannot read all stores together, so this one estimates its own
	// share of the data loss of a rewind.
	countsLossAlone bool

	// The actions collect their output here, for assembleChange.
	records    *rocks.Run // new records of the raft column family
	raftBatch  *raftlog.Batch
	sstsToSave []string // TiKV deletes them at its next start

	// brokenBefore are the regions that TiKV would not start before the plan, and that the plan
	// does not change. The verification must not blame the repair for them.
	brokenBefore []uint64
	// unapplied are the rewound regions that have unapplied entries. describeUnapplied adds them.
	unapplied []RegionLine
}

// newStoreChange returns a change that is still empty. The caller must set its storePlan.
func newStoreChange(s *openedStore, p *plan.Plan, threads int, memory int64) *storeChange {
	sc := &storeChange{plan: p, threads: threads, memory: memory, heal: s.heal,
		records: &rocks.Run{}, raftBatch: &raftlog.Batch{}, unapplied: []RegionLine{}}
	sc.Store, sc.Problems = s.Store, s.problems
	sc.Result = &Result{RepairID: p.PlanID, PlanID: p.PlanID, ClusterID: p.ClusterID,
		StoreID: s.Ident.StoreID, Dir: s.Layout.Dir, Lines: []RegionResult{},
		Problems: []problem.Record{}}
	if p.Mend != nil {
		sc.describeMend()
	}
	sc.erased = map[uint64]losscheck.Erased{}
	sc.Record, sc.Verify = sc.encodeUndoRecord, sc.verifyAgainstPlan // called by Fence and Commit
	return sc
}

// planChange turns the actions of storePlan and the healing into sc.Change. It applies log
// entries to the store's view. planRewind adds the change of the SSTs later.
func (sc *storeChange) planChange(ctx context.Context, o *Options) error {
	sc.dropProblemsSolvedByActions()
	if sc.heal != nil {
		sc.moveHealedProblemsToLosses()
		sc.Result.Tables = len(sc.heal.SSTs) // "tables" as in RocksDB, not in SQL
		sc.Result.Locks, sc.Result.StaleLocks = sc.heal.Locks, sc.heal.StaleLocks
		sc.Result.Restored, sc.Result.DamagedSSTs = sc.heal.Restored, sc.heal.Paths()
	}
	if err := sc.deleteOrphanRaftRecords(); err != nil {
		return err
	}
	if err := sc.noteBrokenRegions(); err != nil {
		return err
	}
	if err := sc.planActions(ctx); err != nil {
		return err
	}
	// The actions may have left versions without their values, or broken locks.
	if err := sc.cleanUpBrokenTxns(); err != nil {
		return err
	}
	if sc.plan.Mend != nil {
		if err := sc.finishMend(); err != nil {
			return err
		}
	}
	if err := sc.assembleChange(o); err != nil {
		return err
	}
	sc.forecastFromPlan(o) // estimates the remaining work, for the progress display
	return nil
}

// dropProblemsSolvedByActions keeps such problems from refusing the repair.
func (sc *storeChange) dropProblemsSolvedByActions() {
	isSolved := func(p problem.Problem) bool { return plan.Solve(sc.storePlan.Actions, p) }
	sc.Problems = slices.DeleteFunc(slices.Clone(sc.Problems), isSolved)
}

// moveHealedProblemsToLosses moves the problems that the healing solves to Result.Lost. The healing
// drops unreadable data. So such a problem no longer refuses the repair, but describes a loss.
func (sc *storeChange) moveHealedProblemsToLosses() {
	var healed, remaining []problem.Problem
	for _, p := range sc.Problems {
		if salvage.Solves(p) {
			healed = append(healed, p)
		} else {
			remaining = append(remaining, p)
		}
	}
	sc.Problems, sc.Result.Lost = remaining, problem.Describe(healed)
}

// planActions plans each action on a region, and describes it in a line of the result.
func (sc *storeChange) planActions(ctx context.Context) error {
	sc.Result.Lines = slices.Grow(sc.Result.Lines, len(sc.storePlan.Actions))
	for _, act := range sc.storePlan.Actions {
		line, err := sc.planAction(ctx, &act)
		if err != nil {
			return err
		}
		sc.Result.Lines = append(sc.Result.Lines, *line)
	}
	return nil
}

// noteBrokenRegions sets sc.brokenBefore, unless an earlier run has recorded that list.
func (sc *storeChange) noteBrokenRegions() error {
	broken, err := commit.WontStart(sc.Store)
	if err != nil {
		return err
	}
	if sc.brokenBefore == nil {
		changed := sc.changedRegions()
		sc.brokenBefore = slices.DeleteFunc(broken, func(id uint64) bool { return changed[id] })
	}
	return nil
}

// changedRegions returns the regions for which the plan has an action on this store.
func (sc *storeChange) changedRegions() map[uint64]bool {
	changed := map[uint64]bool{}
	for _, act := range sc.storePlan.Actions {
		changed[act.RegionID] = true
	}
	return changed
}

// assembleChange sets sc.Change from the output of the actions, and from the healing.
func (sc *storeChange) assembleChange(o *Options) (err error) {
	c := &commit.Change{Store: sc.Store, Records: sc.records, Save: sc.sstsToSave}
	if sc.heal != nil {
		if err := sc.heal.Complete(c, sc.raftBatch, o.Now); err != nil {
			return err
		}
		c.Save, err = fsys.Existing(sc.Store.FS, c.Save)
		if err != nil {
			return err
		}
	}
	if c.Raft == nil { // the healing has not planned a new raft store
		c.Raft, err = raftlog.PlanEdit(sc.Store.Raft, sc.raftBatch, o.Now)
		if err != nil {
			return err
		}
	}
	if err := rewrite.ReadPlacesOfIngests(sc.Store.DB); err != nil {
		return err
	}
	if !c.Raft.Empty() {
		sum := c.Raft.Summary()
		sc.Result.Raft = &sum
	}
	sc.Change, sc.records, sc.raftBatch = c, nil, nil // only c keeps their memory
	return nil
}

// verifyAgainstPlan returns why the written store is not as planned; "" if it is.
func (sc *storeChange) verifyAgainstPlan(ctx context.Context) (string, error) {
	violations, err := verify.Part(ctx, sc.Store, sc.plan, sc.storePlan, sc.Tx, sc.brokenBefore,
		sc.threads)
	if err != nil {
		return "", err
	}
	if len(violations) > 0 {
		count := humanize.Plural(len(violations), "problem", "problems")
		return fmt.Sprintf("%s (%s)", violations[0], count), nil
	}
	if sc.wantsHashes {
		sc.Result.Hashes, err = sc.hashReplicas(ctx)
	}
	return "", err
}

// hashReplicas returns the hashes of the replicas that a rewind keeps on several stores.
func (sc *storeChange) hashReplicas(ctx context.Context) (map[uint64]scan.RegionHash, error) {
	phase := progress.Begin(sc.Store.FS, "verify").Needs(progress.Bytes, 0, "")
	defer phase.End()
	return verify.Hashes(ctx, sc.Store, sc.plan, phase.Meter)
}
