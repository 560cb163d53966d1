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

// planned is one store's part of a plan.
type planned struct {
	Part
	p        *plan.Plan
	part     *plan.StorePlan
	threads  int
	memory   int64
	heal     *heal.Healing // nil: no file is damaged
	quick    bool          // do not read the values at T
	raftLost bool          // see Job
	unasked  bool          // see Preparation
	hashes   bool          // the result needs Hashes
	alone    bool          // the plan has no evidence about locks but that of this store

	records *rocks.Run // of the raft column family
	batch   raftlog.Batch
	save    []string // SSTs that TiKV deletes at its next start
	// regions that TiKV would not start before the plan, and that the plan does not change
	broken []uint64
	// unapplied are the regions with unapplied entries that the plan rewinds
	unapplied []RegionLine
}

// newPlanned returns the part of a plan for an opened store.
func newPlanned(s *opened, p *plan.Plan, threads int, memory int64) *planned {
	a := &planned{p: p, threads: threads, memory: memory, heal: s.heal,
		records: &rocks.Run{}, unapplied: []RegionLine{}}
	a.Store, a.Problems = s.Store, s.problems
	a.Result = &Result{RepairID: p.PlanID, PlanID: p.PlanID, ClusterID: p.ClusterID,
		StoreID: s.Ident.StoreID, Dir: s.Layout.Dir, Lines: []Line{}, Problems: []problem.JSON{}}
	if p.Mend != nil {
		a.describeMend()
	}
	a.Record, a.erased = a.record, map[uint64]guard.Erased{}
	a.Verify = func(ctx context.Context) (string, error) {
		found, err := verify.Part(ctx, s.Store, a.p, a.part, a.Tx, a.broken, threads)
		if err == nil && len(found) == 0 && a.hashes {
			a.Result.Hashes, err = a.hashReplicas(ctx)
		}
		if err != nil || len(found) == 0 {
			return "", err
		}
		return fmt.Sprintf("%s (%s)", found[0], text.Plural(len(found), "problem", "problems")), nil
	}
	return a
}

// hashReplicas returns the hashes of the replicas that a rewind keeps on several stores.
func (a *planned) hashReplicas(ctx context.Context) (map[uint64]scan.RegionHash, error) {
	phase := progress.Begin(a.Store.FS, "verify").Needs(progress.Bytes, 0, "")
	defer phase.End()
	return verify.Hashes(ctx, a.Store, a.p, phase.Meter)
}

// plannedRecord is the record of one store's part of a plan.
type plannedRecord struct {
	commit.Record
	PlanHash string `json:"plan_hash"`
	// Cluster is the whole plan with its hash. A command for several stores continues with it.
	Cluster json.RawMessage `json:"cluster_plan"`
	Preview *Result         `json:"preview"`
}

// cluster returns the whole plan. Older releases have indented the record, but the hash of the plan
// is that of one line.
func (p *plannedRecord) cluster() (*plan.Plan, error) {
	var line bytes.Buffer
	if err := json.Compact(&line, p.Cluster); err != nil {
		return nil, err
	}
	return plan.DecodePlan(line.Bytes())
}

func (a *planned) record(r *commit.Record) (any, error) {
	r.RepairID, r.T, r.ToTime, r.Broken = a.p.PlanID, a.p.ToTS, a.p.ToTS.RFC3339(), a.broken
	r.Damaged, r.RaftLost = a.heal != nil, a.raftLost
	a.Result.Command, a.Result.PlanHash = r.Command, a.p.Hash
	cluster, err := a.p.Encode()
	if err != nil {
		return nil, err
	}
	// As a field, the plan would be parsed once more.
	rest, err := json.Marshal(&plannedRecord{Record: *r, PlanHash: a.p.Hash, Preview: a.Result})
	const key = `"cluster_plan":`
	before, after, _ := bytes.Cut(rest, []byte(key+"null"))
	return edit.Line{before, []byte(key), bytes.TrimSpace(cluster), after}, err
}

func (a *planned) mismatch(reason string, next advice.Text) error {
	return commit.Mismatch(a.Store, a.p, reason, next)
}

// resume looks for an earlier run of the same plan and continues it. It returns true if nothing is
// left to plan.
func (a *planned) resume(o *Options) (done bool, err error) {
	s, dir := a.Store, a.Store.Layout.Dir
	if a.part, err = commit.PartOf(s, a.p); err != nil {
		return false, err
	}
	a.Result.Before, a.Result.After = a.part.Fingerprint, a.part.Fingerprint
	a.Result.PlanHash, a.Idle = a.p.Hash, a.part.Idle()
	f, err := engine.ReadFence(s.FS, dir)
	if err != nil {
		return false, err
	}
	if f != nil && f.Ours && f.PlanID != a.p.PlanID {
		return false, a.mismatch("the store is fenced by the unfinished plan "+f.PlanID,
			advice.Say("finish that plan first, or undo it: `undo %D`", dir))
	}
	all, err := edit.List(s.FS, dir)
	if err != nil {
		return false, err
	}
	i := slices.IndexFunc(all, func(t *edit.Tx) bool {
		return t.J.PlanID == a.p.PlanID && t.J.State != ""
	})
	if i < 0 {
		return a.Idle, a.unchanged()
	}
	tx := all[i]
	if tx.J.State == edit.Unreadable {
		return false, a.mismatch("the journal of an earlier run of this plan cannot be read",
			advice.Say("`status %D`", dir))
	}
	var p plannedRecord
	if err := tx.Plan(&p); err != nil {
		return false, err
	}
	switch {
	case p.PlanHash != a.p.Hash:
		return false, a.mismatch("another plan with the same id was applied to this store",
			advice.Say("`undo %D`", dir))
	case tx.J.State == edit.Undone && (f == nil || !f.Ours) || tx.J.State == edit.Discarding:
		return false, a.mismatch("this plan was undone on this store",
			advice.Say("`discard --plan-id %s %D`, then apply again; or make a new plan",
				a.p.PlanID, dir))
	case o.DryRun:
		return false, a.mismatch("cannot preview: apply has started or finished this plan on "+
			"this store", advice.Say("`status %D`", dir))
	}
	a.broken = append([]uint64{}, p.Broken...) // not nil: edit must keep it
	published, err := a.Resume(tx, &p.Record, o)
	switch {
	case err != nil:
		return false, err
	case tx.J.State == edit.Done:
		a.Result.DoneBefore, a.Result.Fenced = true, f != nil && f.Ours
		if a.Idle && a.Result.Fenced { // nothing else verifies such a store before its fence goes
			return true, a.checkFingerprint()
		}
	case published:
		a.Result = p.Preview
	default:
		return a.Idle, a.unchanged()
	}
	return true, nil
}

// unchanged refuses to begin if this version cannot carry the plan out. It also refuses if the
// store, or a region that the plan changes, differs from the report that the plan was made from.
func (a *planned) unchanged() error {
	if a.p.Outdated != "" {
		return a.mismatch("an older version of tikv-repair made the plan: "+a.p.Outdated,
			Instead(a.p))
	}
	if a.part.Heal && a.heal == nil { // an interrupted run, or apply
		var err error
		if a.heal, err = heal.All(a.Store, a.threads, a.p.Mend.Asked()); err != nil {
			return err
		}
		a.Problems = report.StoreProblems(a.Store)
	}
	for _, act := range a.part.Actions {
		now, err := a.peerNow(act.RegionID)
		if err != nil {
			return err
		}
		if r, ok := a.Store.Region(act.RegionID); act.Kind == plan.ActionTombstone &&
			act.Old == (plan.Fingerprint{}) && ok && !r.Live() {
			continue // the plan may replace an older tombstone, whatever it contains
		}
		if now != act.Old {
			return a.mismatch(fmt.Sprintf("region %d has changed since the plan was made",
				act.RegionID), commit.PlanAgain(a.Store))
		}
	}
	return a.checkFingerprint()
}

// checkFingerprint refuses if the store differs from the report that the plan was made from.
func (a *planned) checkFingerprint() error {
	now, err := report.Fingerprint(a.Store)
	if err != nil {
		return err
	}
	if now != a.part.Fingerprint {
		return a.mismatch("the store has changed since its report: TiKV was started on it, or "+
			"another repair was done", commit.PlanAgain(a.Store))
	}
	return nil
}

// peerNow returns the fingerprint of a region on this store. It is zero if the region has no
// record.
func (a *planned) peerNow(id uint64) (plan.Fingerprint, error) {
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

// healed prepares the healing of damaged files. Their problems are solved by it: the plan says what
// is lost.
func (a *planned) healed() {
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

// forget deletes the logs and apply states of regions of which the store has no record, so that
// TiKV can create replicas of them.
func (a *planned) forget() error {
	remains, err := heal.FindRemains(a.Store)
	if err != nil {
		return err
	}
	changed := map[uint64]bool{}
	for _, act := range a.part.Actions {
		changed[act.RegionID] = true
	}
	for _, r := range remains {
		if changed[r.Region] || r.Parent != 0 && !changed[r.Parent] {
			continue
		}
		if err := commit.Forget(a.Store, r.Region, a.records, &a.batch); err != nil {
			return err
		}
		if a.p.Mend != nil {
			a.Result.Lines = append(a.Result.Lines, Line{Region: r.Region, Replaced: true,
				Action: "delete its raft records, so that TiKV can create a replica again",
				Before: "no replica", After: "not on this store"})
		}
	}
	return nil
}

// dropWithoutValue deletes the write records whose values were in lost log entries, or are missing
// among adopted rows. It ends the transactions of which a region has taken a part from others.
func (a *planned) dropWithoutValue() (err error) {
	h := &heal.Healing{Store: a.Store}
	all := slices.ContainsFunc(a.part.Actions, func(act plan.Action) bool {
		return act.Join != nil || act.Apply != nil && act.Apply.Holes
	})
	if all {
		err = h.FindBroken(nil, false)
	}
	for _, act := range a.part.Actions {
		if act.Adopt && !all && err == nil {
			err = h.FindBrokenIn(bounds(act.New.Region))
		}
	}
	if err != nil || h.Broken() == 0 {
		return err
	}
	lost, err := h.DropBroken(func(uint64) bool { return false }, func(scan.Region) {})
	if lost != nil {
		a.Result.Lost = append(a.Result.Lost, problem.Describe([]problem.Problem{lost})...)
	}
	return err
}

// edit plans the changes of single regions. Log entries are applied on top of the store's view.
func (a *planned) edit(ctx context.Context, o *Options) error {
	a.Problems = slices.DeleteFunc(slices.Clone(a.Problems),
		func(p problem.Problem) bool { return plan.Solve(a.part.Actions, p) })
	a.healed()
	if err := a.forget(); err != nil {
		return err
	}
	broken, err := commit.WontStart(a.Store)
	if err != nil {
		return err
	}
	if a.broken == nil {
		changed := map[uint64]bool{}
		for _, act := range a.part.Actions {
			changed[act.RegionID] = true
		}
		a.broken = slices.DeleteFunc(broken, func(id uint64) bool { return changed[id] })
	}
	for _, act := range a.part.Actions {
		line, err := a.act(ctx, &act)
		if err != nil {
			return err
		}
		a.Result.Lines = append(a.Result.Lines, *line)
	}
	if err := a.dropWithoutValue(); err != nil {
		return err
	}
	if a.p.Mend != nil {
		if err := a.finishMend(); err != nil {
			return err
		}
	}
	c := &commit.Change{Store: a.Store, Records: a.records, Save: a.save}
	if a.heal != nil {
		if err = a.heal.Complete(c, &a.batch, o.Now); err == nil {
			c.Save, err = base.Existing(a.Store.FS, c.Save)
		}
	}
	if err == nil && c.Raft == nil {
		c.Raft, err = raftlog.PlanEdit(a.Store.Raft, &a.batch, o.Now)
	}
	if err != nil {
		return err
	}
	if !c.Raft.Empty() {
		sum := c.Raft.Summary()
		a.Result.Raft = &sum
	}
	a.Change = c
	a.expectPreview(o)
	return nil
}
