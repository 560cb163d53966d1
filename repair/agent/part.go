package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/repair/heal"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/repair/verify"
	"github.com/tikv-repair/tikv-repair/scan"
)

// CommandApply is the command name of apply in journals.
const CommandApply = "apply"

// CommandRecover and CommandReset are the commands that make a plan, and apply it to all stores.
const (
	CommandRecover = "recover"
	CommandReset   = "reset"
)

// storeChange turns one store's part of a plan into a commit.Change, in these calls of the driver:
//   - Prepare creates it. The method resume checks that the store fits the plan, and looks for an
//     interrupted run. planChange then carries out the plan's actions.
//   - MakePreview adds the rewind.
//   - Commit writes the files. Until then, the changes are only in the store's view.
//
// The embedded Part has the Store, the Change, the Result for the operator, and the backup (Tx).
type storeChange struct {
	Part
	// plan is the plan of the cluster, and part this store's share, which resume looks up. TakePlan
	// replaces both when the previews have amended the plan.
	plan      *plan.Plan
	storePlan *plan.StorePlan
	threads   int
	memory    int64
	heal      *heal.Healing // nil: no file is damaged
	quick     bool          // do not read the values at T
	// raftLost: a raft directory that is missing is lost for good.
	raftLost bool
	// noPrompt: nobody waits for the preview, so a rewind may write SSTs while it reads.
	noPrompt bool
	// wantsHashes: Verify also computes Result.Hashes, the checksums of the rewound replicas.
	wantsHashes bool
	// alone means that the command names no other store. A rewind then decides locks by this
	// store's records, and not by the plan.
	alone bool

	// records, batch and save collect the output of planChange. records are new records of the raft
	// column family, and batch has the changes of the raft store.
	records      *rocks.Run
	raftBatch    raftlog.Batch
	sstsToBackUp []string // SSTs that TiKV deletes at its next start
	// brokenBefore are the regions that TiKV would not start before the plan, and that the plan
	// does not change. planChange finds them, unless resume has taken them from an earlier run.
	brokenBefore []uint64
	// unapplied are the rewound regions that have unapplied entries. describeUnapplied adds them.
	unapplied []RegionLine
}

// newStoreChange returns the part of a plan for an opened store. It sets two callbacks for later
// steps. Record returns the plan.json of the backup. Verify returns why the written store is not as
// planned, or "".
func newStoreChange(s *openedStore, p *plan.Plan, threads int, memory int64) *storeChange {
	a := &storeChange{plan: p, threads: threads, memory: memory, heal: s.heal,
		records: &rocks.Run{}, unapplied: []RegionLine{}}
	a.Store, a.Problems = s.Store, s.problems
	a.Result = &Result{RepairID: p.PlanID, PlanID: p.PlanID, ClusterID: p.ClusterID,
		StoreID: s.Ident.StoreID, Dir: s.Layout.Dir, Lines: []Line{}, Problems: []problem.JSON{}}
	if p.Mend != nil {
		a.describeMend()
	}
	a.Record, a.erased = a.buildRecord, map[uint64]guard.Erased{}
	a.Verify = func(ctx context.Context) (string, error) {
		found, err := verify.Part(ctx, s.Store, a.plan, a.storePlan, a.Tx, a.brokenBefore, threads)
		if err != nil {
			return "", err
		}
		if len(found) > 0 {
			count := text.Plural(len(found), "problem", "problems")
			return fmt.Sprintf("%s (%s)", found[0], count), nil
		}
		if a.wantsHashes {
			a.Result.Hashes, err = a.hashReplicas(ctx)
		}
		return "", err
	}
	return a
}

// hashReplicas returns the hashes of the replicas that a rewind keeps on several stores.
func (a *storeChange) hashReplicas(ctx context.Context) (map[uint64]scan.RegionHash, error) {
	phase := progress.Begin(a.Store.FS, "verify").Needs(progress.Bytes, 0, "")
	defer phase.End()
	return verify.Hashes(ctx, a.Store, a.plan, phase.Meter)
}

// backupRecord is the content of plan.json in the backup. An interrupted run continues from it.
type backupRecord struct {
	commit.Record
	PlanHash string `json:"plan_hash"`
	// Cluster is the entire plan with its hash. A command for several stores continues with it.
	Cluster json.RawMessage `json:"cluster_plan"`
	Preview *Result         `json:"preview"`
}

// decodeClusterPlan returns the entire plan. Older releases have indented the record, but the hash
// of the plan is that of one line.
func (p *backupRecord) decodeClusterPlan() (*plan.Plan, error) {
	var line bytes.Buffer
	if err := json.Compact(&line, p.Cluster); err != nil {
		return nil, err
	}
	return plan.DecodePlan(line.Bytes())
}

// buildRecord implements Part.Record. It completes r, and returns the JSON of a backupRecord.
func (a *storeChange) buildRecord(r *commit.Record) (any, error) {
	r.RepairID, r.T, r.ToTime, r.Broken = a.plan.PlanID, a.plan.ToTS, a.plan.ToTS.RFC3339(),
		a.brokenBefore
	r.Damaged, r.RaftLost = a.heal != nil, a.raftLost
	a.Result.Command, a.Result.PlanHash = r.Command, a.plan.Hash
	cluster, err := a.plan.Encode()
	if err != nil {
		return nil, err
	}
	// json.Marshal would parse the large plan once more. So encode the record without the plan, and
	// put the plan in the place of the null.
	rest, err := json.Marshal(&backupRecord{Record: *r, PlanHash: a.plan.Hash, Preview: a.Result})
	if err != nil {
		return nil, err
	}
	const key = `"cluster_plan":`
	before, after, _ := bytes.Cut(rest, []byte(key+"null"))
	return edit.Line{before, []byte(key), bytes.TrimSpace(cluster), after}, nil
}

func (a *storeChange) mismatchError(reason string, next advice.Text) error {
	return commit.Mismatch(a.Store, a.plan, reason, next)
}

// continueEarlierRun looks up the store's part of the plan, and continues an earlier run of that
// plan if there is one. It refuses a store that does not fit the plan. done means that the caller
// need not plan the change: the store is idle, or the earlier run has published its files.
func (a *storeChange) continueEarlierRun(o *Options) (done bool, err error) {
	s, dir := a.Store, a.Store.Layout.Dir
	if a.storePlan, err = commit.PartOf(s, a.plan); err != nil {
		return false, err
	}
	a.Result.Before, a.Result.After = a.storePlan.Fingerprint, a.storePlan.Fingerprint
	a.Result.PlanHash, a.Idle = a.plan.Hash, a.storePlan.Idle()
	fence, err := engine.ReadFence(s.FS, dir)
	if err != nil {
		return false, err
	}
	fenced := fence != nil && fence.Ours
	if fenced && fence.PlanID != a.plan.PlanID {
		return false, a.mismatchError("the store is fenced by the unfinished plan "+fence.PlanID,
			advice.Say("finish that plan first, or undo it: `undo %D`", dir))
	}
	// Look for a backup of this plan. An edit.Tx is a backup, and J its journal. A journal without
	// a state belongs to a run that never began.
	backups, err := edit.List(s.FS, dir)
	if err != nil {
		return false, err
	}
	i := slices.IndexFunc(backups, func(t *edit.Tx) bool {
		return t.J.PlanID == a.plan.PlanID && t.J.State != ""
	})
	if i < 0 {
		return a.Idle, a.checkUnchanged()
	}
	// An earlier run exists. Refuse if it cannot be continued.
	tx := backups[i]
	if tx.J.State == edit.Unreadable {
		return false, a.mismatchError("the journal of an earlier run of this plan cannot be read",
			advice.Say("`status %D`", dir))
	}
	var recorded backupRecord
	if err := tx.Plan(&recorded); err != nil {
		return false, err
	}
	switch {
	case recorded.PlanHash != a.plan.Hash:
		return false, a.mismatchError("another plan with the same id was applied to this store",
			advice.Say("`undo %D`", dir))
	case tx.J.State == edit.Undone && !fenced, tx.J.State == edit.Discarding:
		return false, a.mismatchError("this plan was undone on this store",
			advice.Say("`discard --plan-id %s %D`, then apply again; or make a new plan",
				a.plan.PlanID, dir))
	case o.DryRun:
		return false, a.mismatchError("cannot preview: apply has started or finished this plan on "+
			"this store", advice.Say("`status %D`", dir))
	}
	a.brokenBefore = append([]uint64{}, recorded.Broken...) // not nil: planChange must keep it
	published, err := a.Resume(tx, &recorded.Record, o)
	switch {
	case err != nil:
		return false, err
	case tx.J.State == edit.Done:
		a.Result.DoneBefore, a.Result.Fenced = true, fenced
		// No later step verifies an idle store, so check it before its fence is removed.
		if a.Idle && a.Result.Fenced {
			return true, a.checkFingerprint()
		}
	case published: // the new files are in place, so the recorded preview stands for the change
		a.Result = recorded.Preview
	default: // the store still has its old files, so the change is planned again
		return a.Idle, a.checkUnchanged()
	}
	return true, nil
}

// checkUnchanged refuses if the store, or a region that the plan changes, differs from the report
// that the plan was made from. It also refuses an old plan that this version cannot carry out.
//
// The report of a damaged store describes its healed view. So checkUnchanged first heals the view,
// if the plan says so and this run has not done it yet.
func (a *storeChange) checkUnchanged() error {
	if a.plan.Outdated != "" {
		return a.mismatchError("an older version of tikv-repair made the plan: "+a.plan.Outdated,
			Instead(a.plan))
	}
	if a.storePlan.Heal && a.heal == nil { // an interrupted run, or apply
		var err error
		if a.heal, err = heal.All(a.Store, a.threads, a.plan.Mend.Asked()); err != nil {
			return err
		}
		a.Problems = report.StoreProblems(a.Store)
	}
	for _, act := range a.storePlan.Actions {
		current, err := a.peerFingerprint(act.RegionID)
		if err != nil {
			return err
		}
		// act.Old is the fingerprint that the plan expects. Zero means that it expects no record.
		expectsNoRecord := act.Old == plan.Fingerprint{}
		r, recorded := a.Store.Region(act.RegionID)
		if act.Kind == plan.ActionTombstone && expectsNoRecord && recorded && !r.Live() {
			continue // the plan may replace an older tombstone, whatever it contains
		}
		if current != act.Old {
			return a.mismatchError(fmt.Sprintf("region %d has changed since the plan was made",
				act.RegionID), commit.PlanAgain(a.Store))
		}
	}
	return a.checkFingerprint()
}

// checkFingerprint refuses if the store differs from the report that the plan was made from.
func (a *storeChange) checkFingerprint() error {
	current, err := report.Fingerprint(a.Store)
	if err != nil {
		return err
	}
	if current != a.storePlan.Fingerprint {
		return a.mismatchError("the store has changed since its report: TiKV was started on it, or "+
			"another repair was done", commit.PlanAgain(a.Store))
	}
	return nil
}

// peerFingerprint returns the fingerprint of a region on this store. It is zero if the region has
// no record.
func (a *storeChange) peerFingerprint(id uint64) (plan.Fingerprint, error) {
	r, ok := a.Store.Region(id)
	if !ok {
		return plan.Fingerprint{}, nil
	}
	raw, have, err := a.Store.Raft.RaftState(id)
	if err != nil {
		return plan.Fingerprint{}, err
	}
	if !have {
		raw = nil
	}
	first, last, _, err := a.Store.Raft.Bounds(id)
	return report.PeerFingerprint(r, raw, first, last), err
}

// describeHealing copies the counts of the healing into the result. It moves the problems that the
// healing solves to Result.Lost, so that they do not refuse the repair.
func (a *storeChange) describeHealing() {
	if a.heal == nil {
		return
	}
	var lost, rest []problem.Problem
	for _, p := range a.Problems {
		if heal.Solves(p) {
			lost = append(lost, p)
		} else {
			rest = append(rest, p)
		}
	}
	a.Problems, a.Result.Lost = rest, problem.Describe(lost)
	a.Result.Tables, a.Result.Locks = len(a.heal.SSTs), a.heal.Locks
	a.Result.StaleLocks = a.heal.StaleLocks
	a.Result.Restored, a.Result.DamagedSSTs = a.heal.Restored, a.heal.Paths()
}

// deleteOrphanRaftRecords deletes the logs and apply states of regions of which the store has no
// record, so that TiKV can create replicas of them.
func (a *storeChange) deleteOrphanRaftRecords() error {
	remains, err := heal.FindRemains(a.Store)
	if err != nil {
		return err
	}
	changed := map[uint64]bool{}
	for _, act := range a.storePlan.Actions {
		changed[act.RegionID] = true
	}
	for _, r := range remains {
		// Skip a region for which the plan has an action of its own. Also skip one that an
		// unapplied split of Parent will create again: TiKV then goes on with its log. That split
		// does not happen if the plan changes Parent.
		splitCreates := r.Parent != 0 && !changed[r.Parent]
		if changed[r.Region] || splitCreates {
			continue
		}
		if err := commit.Forget(a.Store, r.Region, a.records, &a.raftBatch); err != nil {
			return err
		}
		if a.plan.Mend != nil {
			a.Result.Lines = append(a.Result.Lines, Line{Region: r.Region, Replaced: true,
				Action: "delete its raft records, so that TiKV can create a replica again",
				Before: "no replica", After: "not on this store"})
		}
	}
	return nil
}

// dropWithoutValue cleans up after actions that can leave a transaction's records incomplete. It
// deletes versions whose values are missing, and resolves or deletes broken locks. It adds the lost
// versions to Result.Lost.
//
// Three kinds of action need that. Join takes records from other replicas, and may bring only a
// part of a transaction. Apply.Holes replaces lost log entries by empty ones, so a commit may lack
// its prewrite. Adopt gives a new region rows that belonged to no replica.
func (a *storeChange) dropWithoutValue() error {
	h := &heal.Healing{Store: a.Store}
	// After Join or Holes, search the entire store. Otherwise search only the adopted ranges.
	searchAll := slices.ContainsFunc(a.storePlan.Actions, func(act plan.Action) bool {
		hasHoles := act.Apply != nil && act.Apply.Holes
		return act.Join != nil || hasHoles
	})
	if searchAll {
		const undecidedIsBroken = false // another store may be able to decide such a lock
		if err := h.FindBroken(nil, undecidedIsBroken); err != nil {
			return err
		}
	}
	for _, act := range a.storePlan.Actions {
		if act.Adopt && !searchAll {
			if err := h.FindBrokenIn(bounds(act.New.Region)); err != nil {
				return err
			}
		}
	}
	if h.Broken() == 0 {
		return nil
	}
	skipNoRegion := func(uint64) bool { return false }
	lost, err := h.DropBroken(skipNoRegion, func(scan.Region) {})
	if lost != nil {
		a.Result.Lost = append(a.Result.Lost, problem.Describe([]problem.Problem{lost})...)
	}
	return err
}

// planChange turns the actions of the store's part and the healing into a.Change. It applies log
// entries to the store's view. planRewind adds the change of the SSTs later.
func (a *storeChange) planChange(ctx context.Context, o *Options) error {
	// A problem that an action of the plan solves is no reason to refuse.
	a.Problems = slices.DeleteFunc(slices.Clone(a.Problems),
		func(p problem.Problem) bool { return plan.Solve(a.storePlan.Actions, p) })
	a.describeHealing()
	if err := a.deleteOrphanRaftRecords(); err != nil {
		return err
	}
	// Note the regions that TiKV would not start, and that the plan leaves alone. The verification
	// must not blame the repair for them. A continued run has this list already.
	broken, err := commit.WontStart(a.Store)
	if err != nil {
		return err
	}
	if a.brokenBefore == nil {
		changed := map[uint64]bool{}
		for _, act := range a.storePlan.Actions {
			changed[act.RegionID] = true
		}
		a.brokenBefore = slices.DeleteFunc(broken, func(id uint64) bool { return changed[id] })
	}
	for _, act := range a.storePlan.Actions {
		line, err := a.planAction(ctx, &act)
		if err != nil {
			return err
		}
		a.Result.Lines = append(a.Result.Lines, *line)
	}
	if err := a.dropWithoutValue(); err != nil {
		return err
	}
	if a.plan.Mend != nil {
		if err := a.finishMend(); err != nil {
			return err
		}
	}
	// Assemble the change. The healing may plan a new raft store, and then sets c.Raft itself.
	c := &commit.Change{Store: a.Store, Records: a.records, Save: a.sstsToBackUp}
	if a.heal != nil {
		if err := a.heal.Complete(c, &a.raftBatch, o.Now); err != nil {
			return err
		}
		c.Save, err = base.Existing(a.Store.FS, c.Save)
		if err != nil {
			return err
		}
	}
	if c.Raft == nil {
		c.Raft, err = raftlog.PlanEdit(a.Store.Raft, &a.raftBatch, o.Now)
		if err != nil {
			return err
		}
	}
	if !c.Raft.Empty() {
		sum := c.Raft.Summary()
		a.Result.Raft = &sum
	}
	a.Change = c
	a.expectPreview(o) // estimates the remaining work, for the progress display
	return nil
}
