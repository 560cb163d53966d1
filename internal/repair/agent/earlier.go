package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// After a crash or a cut link, the operator types the same command again. That run must continue an
// unfinished repair with its old plan, and must not repeat a finished one. So the driver first asks
// each store for an earlier run. The store answers from its fence, and from the plans in its undo
// files.

// Arguments are the decisions of the operator that make two runs the same command.
type Arguments struct {
	ToTS         mvcc.TS
	Consistent   bool
	ByHand       []plan.ByHand
	FailedStores []uint64 // sorted
}

// matchesPlan tells whether a plan was made with these arguments. Mend.Made compares those of mend,
// and is true if neither run is a mend.
func (a Rerun) matchesPlan(p *plan.Plan) bool {
	sameT := p.ToTS == a.ToTS
	if a.Consistent { // the plan has chosen T itself
		sameT = p.Consistent
	}
	return sameT && a.Mend.Made(p.Mend) &&
		slices.Equal(p.ByHand, a.ByHand) && slices.Equal(p.FailedStores, a.FailedStores)
}

// Rerun is the argument of FindEarlier.
type Rerun struct {
	Job
	Arguments
}

// Earlier names the run of the same command that a store remembers. PlanID is "" if there is none.
type Earlier struct {
	PlanID string
	// Unfinished: the run has fenced the store. Otherwise it has left the store with the
	// fingerprint After.
	Unfinished bool
	After      replicastate.Fingerprint
	// Finished is the result of an interrupted mend without a plan, which FindEarlier has finished.
	Finished *Result
}

// Locate implements rpc.Located.
func (e *Earlier) Locate(h rpc.Host) {
	if e.Finished != nil {
		e.Finished.Locate(h)
	}
}

// FindEarlier looks for an earlier run of the same command. The store must not be open.
var FindEarlier = rpc.New("store/earlier", (*agent).findEarlier)

func (a *agent) findEarlier(ctx context.Context, r Rerun) (Earlier, error) {
	so := a.startJob(ctx, r.Job)
	unfinished, err := a.findUnfinished(ctx, r, so)
	if err != nil {
		return Earlier{}, err
	}
	if unfinished != nil {
		return *unfinished, nil
	}
	if r.Mend != nil { // a finished mend is safe to repeat: the second one finds nothing to do
		return Earlier{}, nil
	}
	return a.findFinished(r)
}

// StoredPlan returns the plan with an id that an earlier run has left in the undo files of a store.
func StoredPlan(ctx context.Context, store rpc.Client, id string) (*plan.Plan, error) {
	packed, err := askStoredPlan.Of(ctx, store, id)
	if err != nil {
		return nil, err
	}
	p, err := plan.DecodePlan(packed)
	if err != nil {
		return nil, transport.Malformed(store.Dir(), "its plan is not one of this program", err)
	}
	return p, nil
}

var askStoredPlan = rpc.New("store/plan", (*agent).storedPlan).UpTo(2 * journal.MaxPlanFile)

func (a *agent) storedPlan(_ context.Context, id string) (packed []byte, _ error) {
	tx, err := journal.Open(a.fs, a.dir, id)
	if err != nil {
		return nil, err
	}
	var f undoPlanFile
	var p *plan.Plan
	if err = tx.PlanWithLists(&f); err == nil {
		p, err = f.outlineIn(tx)
	}
	if errors.Is(err, errs.ErrCorrupt) { // status and undo need only the header, which is intact
		return nil, &errs.Error{Class: errs.ErrCorrupt, Op: "read plan", Path: tx.UndoDir(),
			Reason: errs.Reason(err), Advice: hint.Say("`undo DIR…`, and repeat this command")}
	}
	if err != nil {
		return nil, err
	}
	if p, err = f.withRows(a.fs, tx.UndoDir(), p); err != nil {
		return nil, err
	}
	return p.Packed()
}

// Fenced tells whether a repair keeps TiKV from starting. It answers even after this run has been
// interrupted.
var Fenced = rpc.New("store/fenced", (*agent).isFenced)

func (a *agent) isFenced(context.Context, rpc.Empty) (bool, error) {
	progress.Unwind(a.fs)
	f, err := engine.ReadFence(a.fs, a.dir)
	return f != nil && f.Ours, err
}

// Fingerprint changes with each start of TiKV and each repair. The store must be open.
var Fingerprint = rpc.New("store/fingerprint", (*agent).fingerprint)

func (a *agent) fingerprint(context.Context, rpc.Empty) (replicastate.Fingerprint, error) {
	f, err := collect.Fingerprint(a.opened.Store)
	return f, a.explainStop(err)
}

// findUnfinished returns the run that has fenced the store; nil if there is none. It refuses if
// that was another command. If the run has no plan, finishUnplanned ends it at once.
func (a *agent) findUnfinished(ctx context.Context, r Rerun, so scan.Options) (*Earlier,
	error) {
	fence, err := engine.ReadFence(a.fs, a.dir)
	if err != nil || fence == nil || !fence.Ours {
		return nil, err
	}
	tx, err := journal.Open(a.fs, a.dir, fence.PlanID)
	if err != nil {
		return nil, err
	}
	var record undoRecord
	if err := tx.Plan(&record); err != nil {
		return nil, err
	}
	refuse := func(format string, args ...any) error {
		return &errs.Error{Class: errs.ErrOtherRepair, Op: r.Command, Path: a.dir,
			Reason: fmt.Sprintf(format, args...), Advice: hint.Say("`status %D`", a.dir)}
	}
	// record.Cluster is the plan in the undo files.
	if record.Cluster == nil {
		if record.Command == CommandReset || (r.Mend != nil && isMendOfFiles(tx)) {
			return a.finishUnplanned(ctx, r, so, tx, &record.Record)
		}
		return nil, refuse("the store is fenced by an unfinished %s, repair %s", record.Command,
			fence.PlanID)
	}
	switch p, err := plan.DecodePlan(record.Cluster); {
	case err != nil:
		return nil, refuse("cannot read the plan in its undo files: %v", err)
	case !r.matchesPlan(p):
		return nil, refuse("the store is fenced by plan %s, which was made with other arguments",
			fence.PlanID)
	case r.DryRun:
		return nil, commit.CannotPreview(a.dir, tx)
	}
	return &Earlier{PlanID: fence.PlanID, Unfinished: true}, nil
}

// findFinished returns the newest finished repair with a plan, if it had the same arguments.
// Otherwise it returns an empty Earlier.
func (a *agent) findFinished(args Rerun) (Earlier, error) {
	txs, err := journal.List(a.fs, a.dir)
	if err != nil {
		return Earlier{}, nil // Open says what is wrong with the directory
	}
	for _, tx := range slices.Backward(txs) {
		var record undoRecord
		if tx.J.State != journal.Done {
			continue
		}
		if err := tx.Plan(&record); err != nil || record.Cluster == nil {
			continue // no readable plan, as after the command clean
		}
		p, err := plan.DecodePlan(record.Cluster)
		if err != nil || !args.matchesPlan(p) {
			break
		}
		res, err := ResultIn(a.fs, a.dir, p)
		if err != nil || res == nil {
			return Earlier{}, err
		}
		return Earlier{PlanID: p.PlanID, After: res.After}, nil
	}
	return Earlier{}, nil
}
