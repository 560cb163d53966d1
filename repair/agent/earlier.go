package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/repair/verify"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Arguments are the decisions of the operator that make two runs the same command.
type Arguments struct {
	ToTS         mvcc.TS
	Consistent   bool
	ByHand       []plan.ByHand
	FailedStores []uint64 // sorted
}

// made tells whether a plan was made with these arguments.
func (a Arguments) made(p *plan.Plan) bool {
	return (p.ToTS == a.ToTS && !a.Consistent || p.Consistent && a.Consistent) &&
		slices.Equal(p.ByHand, a.ByHand) && slices.Equal(p.FailedStores, a.FailedStores)
}

// Rerun is the argument of FindEarlier.
type Rerun struct {
	Job
	Arguments
}

// Earlier names the run of the same command that a store remembers. PlanID is "" if there is none.
type Earlier struct {
	PlanID, PlanHash string
	// Unfinished: the run has fenced the store. Otherwise it has left the store with the
	// fingerprint After.
	Unfinished bool
	After      plan.Fingerprint
}

// FindEarlier looks for an earlier run of the same command. The store must not be open.
var FindEarlier = ask.New("store/earlier", (*agent).earlier)

func (a *agent) earlier(ctx context.Context, r Rerun) (Earlier, error) {
	e, err := a.unfinished(ctx, r, a.begin(ctx, r.Job))
	if e == nil && err == nil {
		e, err = a.finished(r.Arguments)
	}
	return *cmp.Or(e, &Earlier{}), err
}

// StoredPlan returns the plan with an id that an earlier run has left in its backup.
var StoredPlan = ask.New("store/plan", (*agent).storedPlan).Checked(
	func(_ string, f PlanFile) bool { return f.Plan != nil })

func (a *agent) storedPlan(_ context.Context, id string) (f PlanFile, _ error) {
	tx, err := edit.Open(a.fs, a.dir, id)
	if err == nil {
		f.Plan, err = PlanOf(tx)
	}
	return f, err
}

// Fenced tells whether a repair keeps TiKV from starting. It works after an interruption.
var Fenced = ask.New("store/fenced", (*agent).fenced)

func (a *agent) fenced(context.Context, ask.None) (bool, error) {
	progress.Unwind(a.fs)
	f, err := engine.ReadFence(a.fs, a.dir)
	return f != nil && f.Ours, err
}

// Fingerprint changes with each start of TiKV and each repair. The store must be open.
var Fingerprint = ask.New("store/fingerprint", (*agent).fingerprint)

func (a *agent) fingerprint(context.Context, ask.None) (plan.Fingerprint, error) {
	f, err := report.Fingerprint(a.opened.Store)
	return f, a.stopped(err)
}

// unfinished returns the run that has fenced the store; nil if there is none. It refuses if that
// was another command.
func (a *agent) unfinished(ctx context.Context, r Rerun, so scan.Options) (*Earlier,
	error) {
	f, err := engine.ReadFence(a.fs, a.dir)
	if err != nil || f == nil || !f.Ours {
		return nil, err
	}
	tx, err := edit.Open(a.fs, a.dir, f.PlanID)
	if err != nil {
		return nil, err
	}
	var own plannedRecord
	if err := tx.Plan(&own); err != nil {
		return nil, err
	}
	refuse := func(format string, args ...any) error {
		return &base.Error{Class: base.ErrPlanMismatch, Op: r.Command, Path: a.dir,
			Reason: fmt.Sprintf(format, args...), Advice: advice.Say("`status %D`", a.dir)}
	}
	if own.Command == "reset" && own.Cluster == nil {
		return nil, a.finishReset(ctx, r, so, tx, &own.Record)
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
		return nil, commit.CannotPreview(a.dir, tx)
	}
	return &Earlier{PlanID: f.PlanID, PlanHash: own.PlanHash, Unfinished: true}, nil
}

// finished returns the newest finished repair with a plan, if it had the same arguments.
func (a *agent) finished(args Arguments) (*Earlier, error) {
	txs, err := edit.List(a.fs, a.dir)
	if err != nil {
		return &Earlier{}, nil // Open says what is wrong with the directory
	}
	for _, tx := range slices.Backward(txs) {
		var own plannedRecord
		if tx.J.State != edit.Done || tx.Plan(&own) != nil || own.Cluster == nil {
			continue // such as clean
		}
		p, err := own.cluster()
		if err != nil || !args.made(p) {
			break
		}
		res, err := ReadResult(a.fs, a.dir, p)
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
func (a *agent) finishReset(ctx context.Context, job Rerun, so scan.Options, tx *edit.Tx,
	r *commit.Record) error {
	dir := a.dir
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
	a.o.Say("continuing repair %s, interrupted in state %s", tx.J.PlanID, tx.J.State)
	s, err := scan.Open(a.fs, dir, so)
	if err != nil {
		return commit.Stopped(a.fs, dir, job.Command, true, err)
	}
	defer s.Close()
	return commit.Stopped(a.fs, dir, job.Command, true, publishReset(ctx, s, tx, r, a.job.Threads))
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
