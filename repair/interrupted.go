package repair

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/repair/verify"
	"github.com/tikv-repair/tikv-repair/scan"
)

// resume looks for the plan of an interrupted run in the backups of fenced stores.
func (t *together) resume(ctx context.Context) (bool, error) {
	for _, dir := range t.dirs {
		f, err := engine.ReadFence(t.fs, dir)
		if err != nil {
			return false, err
		}
		if f == nil || !f.Ours {
			continue
		}
		tx, err := edit.Open(t.fs, dir, f.PlanID)
		if err != nil {
			return false, err
		}
		var p plannedRecord
		if err := tx.Plan(&p); err != nil {
			return false, err
		}
		refuse := func(reason string) error {
			return &base.Error{Class: base.ErrPlanMismatch, Op: t.o.Command, Path: dir,
				Reason: reason,
				Advice: advice.Say("`status %D`", dir)}
		}
		if p.Command == "reset" && p.Cluster == nil {
			if err := t.finishReset(ctx, dir, tx, &p.Record); err != nil {
				return false, err
			}
			continue
		}
		if p.Cluster == nil {
			return false, refuse(fmt.Sprintf("the store is fenced by an unfinished %s, repair %s",
				p.Command, f.PlanID))
		}
		if t.plan, err = p.cluster(); err != nil {
			return false, refuse("cannot read the plan in its backup: " + err.Error())
		}
		if !t.sameOptions(t.plan) {
			return false, refuse(fmt.Sprintf(
				"the store is fenced by plan %s, which was made with other arguments", f.PlanID))
		}
		if t.o.DryRun {
			return false, commit.CannotPreview(dir, tx)
		}
		t.o.Say("continuing plan %s, found in %s", f.PlanID, dir)
		t.o.Plan.ToTS = t.plan.ToTS
		return true, nil
	}
	return false, nil
}

// sameOptions tells whether a plan was made with the arguments of this run.
func (t *together) sameOptions(p *plan.Plan) bool {
	o := t.o.Plan
	return (p.ToTS == o.ToTS && !o.Consistent || p.Consistent && o.Consistent) &&
		slices.Equal(p.ByHand, o.ByHand()) &&
		slices.Equal(p.FailedStores, slices.Compact(slices.Sorted(slices.Values(o.FailedStores))))
}

// doneBefore looks for a plan with the same arguments that is done and released on every store. It
// does not count if a store has changed since.
func (t *together) doneBefore() (bool, error) {
	unconfirmed := map[uint64]bool{} // stores of the plan
	for _, dir := range t.dirs {
		p, err := t.doneOn(dir)
		switch {
		case err != nil:
			return false, err
		case p == nil:
			continue // the plan may not change this store; otherwise it stays unconfirmed
		case t.plan == nil:
			t.plan = p
			for _, part := range p.Stores {
				unconfirmed[part.StoreID] = !part.Idle()
			}
		case p.Hash != t.plan.Hash:
			return false, nil
		}
	}
	if t.plan == nil || len(t.plan.Stores) != len(t.dirs) {
		return false, nil
	}
	for _, s := range t.stores {
		ok, err := t.unchangedSince(s.Store, unconfirmed)
		if err != nil || !ok {
			return false, err
		}
	}
	for _, open := range unconfirmed {
		if open {
			return false, nil
		}
	}
	return true, nil
}

// doneOn returns the plan of the newest finished repair in a directory, if it was made with the
// same arguments; else nil.
func (t *together) doneOn(dir string) (*plan.Plan, error) {
	txs, err := edit.List(t.fs, dir)
	if err != nil {
		return nil, err
	}
	txs = slices.DeleteFunc(txs, func(tx *edit.Tx) bool {
		return tx.J.State != edit.Done || !HasPlan(tx) // such as clean
	})
	var own plannedRecord
	if len(txs) == 0 || txs[len(txs)-1].Plan(&own) != nil {
		return nil, nil
	}
	p, err := own.cluster()
	if err != nil || !t.sameOptions(p) {
		return nil, nil
	}
	return p, nil
}

// unchangedSince tells whether a store has not changed since its part of the plan was done. It
// deletes the store from unconfirmed.
func (t *together) unchangedSince(s *scan.Store, unconfirmed map[uint64]bool) (bool, error) {
	part := t.plan.Store(s.Ident.StoreID)
	now, err := report.Fingerprint(s)
	if err != nil || part == nil || s.Ident.ClusterID != t.plan.ClusterID {
		return false, err
	}
	if part.Idle() {
		return now == part.Fingerprint, nil
	}
	res, err := readResult(t.fs, s.Layout.Dir, t.plan)
	if err != nil || res == nil || res.State != commit.StateDone || res.PlanHash != t.plan.Hash {
		return false, err
	}
	unconfirmed[part.StoreID] = false
	return now == res.After, nil
}

// finishReset finishes the interrupted rewind of a single store that v0.1.0 or an older version has
// begun. That version kept no plan. If it has published nothing, its files are deleted, and this
// run plans anew.
func (t *together) finishReset(ctx context.Context, dir string, tx *edit.Tx,
	r *commit.Record) error {
	refuse := func(reason string, next advice.Text) error {
		return commit.CannotContinue(dir, tx, reason, next)
	}
	undo := advice.Say("`undo %D`", dir)
	switch {
	case tx.J.State == edit.Undoing || tx.J.State == edit.Undone:
		return refuse("an undo of this repair was interrupted", undo)
	case r.T != t.o.Plan.ToTS:
		return refuse(fmt.Sprintf("the store is fenced by an unfinished reset to %s (%s)", r.T,
			r.T.RFC3339()),
			advice.Say("`reset --to-ts %s %D`   (finish it), or: %s", r.T, dir, undo))
	case t.o.DryRun:
		return commit.CannotPreview(dir, tx)
	case tx.J.State == edit.Done:
		return tx.RemoveFence()
	}
	t.o.Say("continuing repair %s, interrupted in state %s", tx.J.PlanID, tx.J.State)
	so := t.so
	so.Mode, so.Memory = base.LockExclusive, t.o.Memory
	s, err := scan.Open(t.fs, dir, so)
	if err != nil {
		return commit.Stopped(t.fs, dir, t.o.Command, true, err)
	}
	defer s.Close()
	return commit.Stopped(t.fs, dir, t.o.Command, true, t.publishReset(ctx, s, tx, r))
}

func (t *together) publishReset(ctx context.Context, s *scan.Store, tx *edit.Tx,
	r *commit.Record) error {
	published, err := commit.ResumeCommit(s, tx, r)
	if err != nil {
		return err
	}
	if !published {
		if err := tx.Undo(func() error { return nil }); err != nil {
			return err
		}
		return tx.Discard()
	}
	if err := commit.VerifyPublished(s, tx, nil); err != nil {
		return err
	}
	found, err := verify.Rewind(ctx, s, verify.Options{T: r.T, Threads: t.o.Threads, Quick: true})
	if err != nil {
		return err
	}
	for _, f := range found {
		if !slices.Contains(r.Broken, f.Region) {
			return commit.NotVerified(s, f.String())
		}
	}
	var p struct {
		Preview json.RawMessage `json:"preview"`
	}
	if err := tx.Plan(&p); err != nil {
		return err
	}
	// The preview has the numbers of the result.
	res := &Result{RepairID: r.RepairID, PlanID: r.RepairID, Command: r.Command,
		StoreID: r.StoreID, ClusterID: r.ClusterID, State: commit.StateDone, Backup: tx.Backup(),
		Lines: []Line{}, Problems: []problem.JSON{}, Rewind: &Rewind{}}
	if err := json.Unmarshal(p.Preview, res.Rewind); err != nil {
		return err
	}
	res.finished(0)
	return tx.Finish(res)
}
