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
	"github.com/tikv-repair/tikv-repair/repair/verify"
	"github.com/tikv-repair/tikv-repair/scan"
)

func (c *conductor) arguments() Arguments {
	o := c.o.Plan
	return Arguments{ToTS: o.ToTS, Consistent: o.Consistent, ByHand: o.ByHand(),
		FailedStores: slices.Compact(slices.Sorted(slices.Values(o.FailedStores)))}
}

// made tells whether a plan was made with these arguments.
func (a Arguments) made(p *plan.Plan) bool {
	return (p.ToTS == a.ToTS && !a.Consistent || p.Consistent && a.Consistent) &&
		slices.Equal(p.ByHand, a.ByHand) && slices.Equal(p.FailedStores, a.FailedStores)
}

// resume looks for the plan of an interrupted run in the backups of fenced stores.
func (c *conductor) resume(ctx context.Context) (resumed bool, err error) {
	if p := c.o.Given; p != nil {
		c.plan, c.o.Plan.ToTS = p, p.ToTS
		return true, nil
	}
	if err := each(ctx, c.stores, inTurn, func(ctx context.Context, _ int, s *clusterStore) error {
		e, err := s.Earlier(ctx, EarlierRequest{c.job(s), c.arguments()})
		if err == nil {
			s.earlier = *e
		}
		return err
	}); err != nil {
		return false, err
	}
	for _, s := range c.stores {
		if e := s.earlier; e.Unfinished {
			if c.plan, err = s.Plan(ctx, e.PlanID); err != nil {
				return false, err
			}
			c.o.Say("continuing plan %s, found in %s", e.PlanID, s.Dir())
			c.o.Plan.ToTS = c.plan.ToTS
			return true, nil
		}
	}
	return false, nil
}

// doneBefore looks for a plan with the same arguments that is done and released on every store. It
// does not count if a store has changed since.
func (c *conductor) doneBefore(ctx context.Context) (bool, error) {
	i := slices.IndexFunc(c.stores, func(s *clusterStore) bool { return s.earlier.PlanID != "" })
	if i < 0 {
		return false, nil
	}
	p, err := c.stores[i].Plan(ctx, c.stores[i].earlier.PlanID)
	if err != nil || len(p.Stores) != len(c.stores) || slices.ContainsFunc(p.Stores,
		func(part plan.StorePlan) bool { return c.store(part.StoreID) == nil }) {
		return false, err
	}
	changed := make([]bool, len(c.stores))
	err = each(ctx, c.stores, c.o.Threads, func(ctx context.Context, i int, s *clusterStore) error {
		part, e := p.Store(s.StoreID), s.earlier
		if part.Idle() && e.PlanID == "" {
			e = Earlier{PlanHash: p.Hash, After: part.Fingerprint}
		}
		now, err := s.Fingerprint(ctx)
		changed[i] = s.ClusterID != p.ClusterID || e.PlanHash != p.Hash || now != e.After
		return err
	})
	if err != nil || slices.Contains(changed, true) {
		return false, err
	}
	c.plan = p
	return true, nil
}

func (l *local) Earlier(ctx context.Context, r EarlierRequest) (*Earlier, error) {
	so := l.begin(ctx, r.Job)
	e, err := l.unfinished(ctx, r, so)
	if e == nil && err == nil {
		return l.finished(r.Arguments)
	}
	return e, err
}

func (l *local) Plan(_ context.Context, id string) (*plan.Plan, error) {
	tx, err := edit.Open(l.fs, l.dir, id)
	if err != nil {
		return nil, err
	}
	var r plannedRecord
	if err := tx.Plan(&r); err != nil {
		return nil, err
	}
	return r.cluster()
}

// unfinished returns the run that has fenced the store; nil if there is none. It refuses if that
// was another command.
func (l *local) unfinished(ctx context.Context, r EarlierRequest, so scan.Options) (*Earlier,
	error) {
	f, err := engine.ReadFence(l.fs, l.dir)
	if err != nil || f == nil || !f.Ours {
		return nil, err
	}
	tx, err := edit.Open(l.fs, l.dir, f.PlanID)
	if err != nil {
		return nil, err
	}
	var own plannedRecord
	if err := tx.Plan(&own); err != nil {
		return nil, err
	}
	refuse := func(format string, args ...any) error {
		return &base.Error{Class: base.ErrPlanMismatch, Op: r.Command, Path: l.dir,
			Reason: fmt.Sprintf(format, args...), Advice: advice.Say("`status %D`", l.dir)}
	}
	if own.Command == "reset" && own.Cluster == nil {
		return nil, l.finishReset(ctx, r, so, tx, &own.Record)
	}
	if own.Cluster == nil {
		return nil, refuse("the store is fenced by an unfinished %s, repair %s", own.Command,
			f.PlanID)
	}
	switch p, err := own.cluster(); {
	case err != nil:
		return nil, refuse("cannot read the plan in its backup: %v", err)
	case !r.made(p):
		return nil, refuse("the store is fenced by plan %s, which was made with other arguments",
			f.PlanID)
	case r.DryRun:
		return nil, commit.CannotPreview(l.dir, tx)
	}
	return &Earlier{PlanID: f.PlanID, PlanHash: own.PlanHash, Unfinished: true}, nil
}

// finished returns the newest finished repair with a plan, if it had the same arguments.
func (l *local) finished(a Arguments) (*Earlier, error) {
	txs, err := edit.List(l.fs, l.dir)
	if err != nil {
		return &Earlier{}, nil // Open says what is wrong with the directory
	}
	for _, tx := range slices.Backward(txs) {
		var own plannedRecord
		if tx.J.State != edit.Done || tx.Plan(&own) != nil || own.Cluster == nil {
			continue // such as clean
		}
		p, err := own.cluster()
		if err != nil || !a.made(p) {
			break
		}
		res, err := readResult(l.fs, l.dir, p)
		if err != nil || res == nil {
			return &Earlier{}, err
		}
		return &Earlier{PlanID: p.PlanID, PlanHash: res.PlanHash, After: res.After}, nil
	}
	return &Earlier{}, nil
}

// finishReset finishes the interrupted rewind of a single store that v0.1.0 or an older version has
// begun. That version kept no plan. If it has published nothing, its files are deleted, and this
// run plans anew.
func (l *local) finishReset(ctx context.Context, job EarlierRequest, so scan.Options, tx *edit.Tx,
	r *commit.Record) error {
	dir := l.dir
	refuse := func(reason string, next advice.Text) error {
		return commit.CannotContinue(dir, tx, reason, next)
	}
	undo := advice.Say("`undo %D`", dir)
	switch {
	case tx.J.State == edit.Undoing || tx.J.State == edit.Undone:
		return refuse("an undo of this repair was interrupted", undo)
	case r.T != job.ToTS:
		return refuse(fmt.Sprintf("the store is fenced by an unfinished reset to %s (%s)", r.T,
			r.T.RFC3339()),
			advice.Say("`reset --to-ts %s %D`   (finish it), or: %s", r.T, dir, undo))
	case job.DryRun:
		return commit.CannotPreview(dir, tx)
	case tx.J.State == edit.Done:
		return tx.RemoveFence()
	}
	l.o.Say("continuing repair %s, interrupted in state %s", tx.J.PlanID, tx.J.State)
	s, err := scan.Open(l.fs, dir, so)
	if err != nil {
		return commit.Stopped(l.fs, dir, job.Command, true, err)
	}
	defer s.Close()
	return commit.Stopped(l.fs, dir, job.Command, true, publishReset(ctx, s, tx, r, job.Threads))
}

func publishReset(ctx context.Context, s *scan.Store, tx *edit.Tx, r *commit.Record,
	threads int) error {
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
	found, err := verify.Rewind(ctx, s, verify.Options{T: r.T, Threads: threads, Quick: true})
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
