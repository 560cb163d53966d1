package agent

import (
	"context"
	"maps"
	"time"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/inspect/compare"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/newer"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// This file has the calls with which the driver gets one store ready for a repair. They run beside
// the data, in this order:
//
//  1. TakePlan gives the store its part of the plan.
//  2. Prepare makes the store's changes of regions in its view, an overlay over the unchanged
//     files.
//  3. MakePreview adds the rewind, if the plan has one, and returns the preview for the operator.
//
// If no prompt follows, MakePreview may already stage the SSTs of the rewind. Only the later call
// Commit publishes files.
//
// An agent is the state of the store between the calls. Its field change, a storeChange, computes
// the changes, and collects them in a Part. The agent embeds a writer, which later writes that
// Part.

// TakePlan gives the store its part of the plan. The driver may send it again after Prepare, when
// the previews have amended the plan.
var TakePlan = rpc.New("store/take-plan", (*agent).takePlan)

func (a *agent) takePlan(_ context.Context, sent PlanFile) (_ rpc.Empty, err error) {
	// A store that has lost its id gets all parts, and finds its own in Prepare.
	if a.plan, err = sent.WithPart(a.opened.Ident.StoreID); err != nil {
		return rpc.Empty{}, err
	}
	if a.change != nil { // Prepare has run already
		a.change.switchPlan(a.plan)
	}
	return rpc.Empty{}, nil
}

// switchPlan replaces the plan by its amended form, in which the store may have nothing to do.
func (sc *storeChange) switchPlan(amended *plan.Plan) {
	sc.plan, sc.storePlan = amended, amended.Store(sc.storePlan.StoreID)
	sc.Idle = sc.storePlan.Idle()
	if sc.Idle {
		sc.Change = nil
	}
}

// Preparation is the argument of Prepare.
type Preparation struct {
	Force map[string]bool // accepted problems
	// PDDirs are the directories of PD whose region-meta the repair sets aside. Dirs are all
	// directories in which it may make undo files. The result records both for undo.
	PDDirs  []string
	Dirs    []string
	Elapsed time.Duration // since the command began
	// Unasked means that no prompt follows the preview, so a rewind may stage SSTs while it reads.
	Unasked bool
	// OnePart means that this run has only this store, although the plan may have others. If the
	// store has lost its identity or region records, it takes them from the plan.
	OnePart bool
	// CopiesRows keeps the deleted rows in one directory, however many they are.
	CopiesRows bool
}

// Prepared describes the planned change of one store.
type Prepared struct {
	// Result says what the change will do. Commit adds the outcome to it.
	Result  *Result
	Preview *Preview // the loss and the cost of the rewind; nil without one
	// Problems refuse the change, unless the operator accepts them.
	Problems []problem.Record
	// Changes is false if there is nothing to write: the store needs no change, or has it already.
	Changes bool
	// Begun is true if an earlier run of this repair has left its undo files on the store. Accepted
	// are the problems that the operator has accepted in that run.
	Begun    bool
	Accepted []string
	// StayFenced: the operator repairs the stores one by one, and release removes the fence.
	StayFenced bool
	// Work is for the progress display: how much is done on the store, and how much is left.
	Work progress.Work
}

// Locate implements rpc.Located. It adds the store's host to the directories in the answer.
func (p *Prepared) Locate(h rpc.Host) {
	LocateProblems(h, p.Problems)
	if p.Preview != nil && p.Preview.RewoundBefore != nil {
		p.Preview.RewoundBefore.Dir = h.String()
	}
	if p.Result != nil {
		p.Result.Locate(h)
	}
}

// Prepare makes the store's changes of regions in its view, or continues an interrupted run.
// Afterwards, the loss check and the checks of a rewind (package tsbounds) can ask the store about
// its data. They see the data with these changes.
var Prepare = rpc.New("store/prepare", (*agent).prepare).Checked(hasResult)

func (a *agent) prepare(ctx context.Context, args Preparation) (*Prepared, error) {
	if args.OnePart {
		if err := identifyByPlan(a.plan, a.opened.Store); err != nil {
			return nil, a.explainStop(err)
		}
		a.opened.problems = collect.StoreProblems(a.opened.Store)
	}
	a.startChange(ctx, args)
	if a.options.Command == CommandApply {
		// A plan file may have problems that the operator has not accepted. Refuse such a plan.
		if err := commit.Blocked(a.change.Store, a.plan); err != nil {
			return nil, a.explainStop(err)
		}
		// If a rewind keeps replicas on several stores, release compares them by their hashes.
		a.change.wantsHashes = verify.Compared(a.plan) > 0
	}
	needsChange, err := a.change.matchPlan(a.options)
	if err != nil {
		return nil, a.explainStop(err)
	}
	a.options.StayFenced = a.mustStayFenced(args)
	if needsChange {
		if err := a.change.planChange(ctx, a.options); err != nil {
			return nil, a.explainStop(err)
		}
	}
	return a.describeChange(), nil
}

// startChange sets a.change to an empty change, and completes a.options from args.
func (a *agent) startChange(ctx context.Context, args Preparation) {
	change := newStoreChange(a.opened, a.plan, a.job.Threads, a.job.Memory)
	change.quick, change.alone, change.raftLost = a.job.Quick, a.job.Alone, a.job.RaftLost
	change.noPrompt, change.countsLossAlone, change.copiesRows = args.Unasked, args.OnePart,
		args.CopiesRows
	change.Result.PDDirs, change.Result.RepairDirs = args.PDDirs, args.Dirs
	a.change = change
	a.writer.attachReaders(a.local, change)
	a.options.Say, a.options.Force = rpc.SayOf(ctx), maps.Clone(args.Force)
	a.options.startClock(a.job.Now, args.Elapsed)
}

// mustStayFenced tells whether this run leaves the fence to the command release. apply can run
// store by store, and no TiKV may start before all changed stores are done.
func (a *agent) mustStayFenced(args Preparation) bool {
	changedStoreCount := a.plan.Busy()
	changesOnlyAnother := changedStoreCount == 1 && args.OnePart && a.change.Idle
	return a.options.Command == CommandApply && (changedStoreCount > 1 || changesOnlyAnother)
}

// attachReaders makes a store answer the loss check, MakePreview, and the packages compare and
// deletedrows. The answers describe the data as the change leaves them.
func (w *writer) attachReaders(local *rpc.Local, change *storeChange) {
	w.setPart(local, &change.Part)
	rows := compare.Attach(local, change.Store, change.threads)
	tellGaps(rows, change.heal)
	rows.Strays = change.listStrays
	local.Attach(newer.ExistedAt(change.existedAt))
	local.Attach(reader{w, change, local})
}

// reader answers MakePreview. A directory answers a question only if the receiver of its method was
// passed to local.Attach. The command collect, which answers questions from a plan file, passes a
// reader, but no agent or writer. So a plan file cannot call Fence or Commit.
type reader struct {
	writer *writer // only for its options, and to describe the change or an error
	change *storeChange
	local  *rpc.Local
}

// MakePreview reads the rows that the plan rewinds, and completes the change.
var MakePreview = rpc.New("store/preview", reader.preview).Checked(hasResult)

// hasResult validates the answer of a far end, so that callers need not test Result for nil.
func hasResult[A any](_ A, p *Prepared) bool { return p != nil && p.Result != nil }

func (r reader) preview(ctx context.Context, _ rpc.Empty) (*Prepared, error) {
	r.writer.options.Say = rpc.SayOf(ctx)
	if err := r.change.completePreview(ctx, r.writer.options); err != nil {
		return nil, r.writer.explainStop(err)
	}
	if r.change.countsLossAlone {
		if err := r.change.countLossAlone(ctx, r.local); err != nil {
			return nil, r.writer.explainStop(err)
		}
	}
	return r.writer.describeChange(), nil
}

// completePreview reads the rows that the plan rewinds, and puts all problems into the result.
func (sc *storeChange) completePreview(ctx context.Context, o *Options) error {
	if sc.Change != nil { // nil: there is nothing to write
		if err := sc.planRewind(ctx, o); err != nil {
			return err
		}
		// If the plan is Previewed, the loss of its rewind was checked for the entire cluster.
		// Otherwise apply checks it here, for this store alone.
		if o.Command == CommandApply && sc.storePlan.Rewind && !sc.plan.Previewed {
			sc.addLossProblems()
		}
	}
	problem.Sort(sc.Problems)
	sc.Result.Problems = problem.Describe(sc.Problems)
	return nil
}
