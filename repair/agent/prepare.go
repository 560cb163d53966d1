package agent

import (
	"context"
	"encoding/json"
	"maps"
	"time"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cluster/rewindlimits"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/repair/verify"
)

// This file has the calls with which the driver gets one store ready for a repair. They run beside
// the data, in this order:
//
//  1. TakePlan gives the store the plan of the cluster.
//  2. Prepare makes the store's changes of regions in its view, an overlay over the unchanged
//     files.
//  3. MakePreview adds the rewind, if the plan has one, and returns the preview for the operator.
//
// Only the later call Commit puts the change in place.

// PlanFile wraps a plan for a call. Its JSON is one string with the exact bytes of the plan file,
// so that the receiver can check the hash of the plan.
type PlanFile struct{ *plan.Plan }

// MarshalJSON implements json.Marshaler.
func (f PlanFile) MarshalJSON() ([]byte, error) {
	if f.Plan == nil {
		return []byte("null"), nil
	}
	b, err := f.Encode()
	if err != nil {
		return nil, err
	}
	return json.Marshal(string(b)) // as a string, no byte of it changes
}

// UnmarshalJSON implements json.Unmarshaler.
func (f *PlanFile) UnmarshalJSON(b []byte) (err error) {
	var file string
	if err := json.Unmarshal(b, &file); err != nil {
		return err
	}
	if file == "" { // null: no plan
		return nil
	}
	f.Plan, err = plan.DecodePlan([]byte(file))
	return err
}

// SentPlan is the plan for all stores.
type SentPlan = ask.Shared[PlanFile]

// Send returns the argument of TakePlan for a sealed plan.
func Send(p *plan.Plan) *SentPlan { return &SentPlan{Value: PlanFile{p}} }

// TakePlan gives the store the plan. The driver may send the plan again after Prepare, when the
// previews have amended it.
var TakePlan = ask.New("store/take-plan", (*agent).takePlan)

func (a *agent) takePlan(_ context.Context, sent *SentPlan) (ask.None, error) {
	a.plan = sent.Value.Plan
	// If Prepare has run already, switch to the amended plan. The store may now have nothing to do.
	if p := a.change; p != nil {
		p.plan, p.storePlan = a.plan, a.plan.Store(p.storePlan.StoreID)
		p.Idle = p.storePlan.Idle()
		if p.Idle {
			p.Change = nil
		}
	}
	return ask.None{}, nil
}

// Preparation is the argument of Prepare.
type Preparation struct {
	Force map[string]bool // accepted problems
	// PDDirs are the directories of PD whose region-meta the repair sets aside. Dirs are all
	// directories in which it may make a backup. The result records both for undo.
	PDDirs  []string
	Dirs    []string
	Elapsed time.Duration // since the command began
	// Unasked: nobody waits for the preview, so a rewind may write SSTs while it reads.
	Unasked bool
	// OnePart means that this run has only this store. If the store has lost its identity or region
	// records, it takes them from the plan.
	OnePart bool
}

// Prepared describes the planned change of one store.
type Prepared struct {
	// Result is the preview. Commit makes it the result.
	Result  *Result
	Preview *Preview // nil without a rewind
	// Problems refuse the change, unless the operator accepts them.
	Problems []problem.JSON
	// Changes is false if there is nothing to write: the store needs no change, or has it already.
	Changes bool
	// Begun is true if an earlier run of this repair has left its backup on the store. Accepted are
	// the problems that the operator has accepted in that run.
	Begun    bool
	Accepted []string
	// StayFenced: the operator repairs the stores one by one, and release removes the fence.
	StayFenced bool
	// Work is the work on the store so far, and that which the change takes.
	Work progress.Work
}

// Locate implements ask.Located. It adds the store's host to the directories in the answer.
func (p *Prepared) Locate(h ask.Host) {
	LocateProblems(h, p.Problems)
	if p.Preview != nil && p.Preview.RewoundBefore != nil {
		p.Preview.RewoundBefore.Dir = h.String()
	}
	if p.Result != nil {
		p.Result.Locate(h)
	}
}

// Prepare makes the store's changes of regions in its view, or continues an interrupted run.
// Afterwards, the guard and the checks of a rewind (package rewindlimits) can ask the store about
// its data. They see the data with these changes.
var Prepare = ask.New("store/prepare", (*agent).prepare).Checked(hasResult)

func (a *agent) prepare(ctx context.Context, args Preparation) (*Prepared, error) {
	if s := a.opened; args.OnePart {
		if err := identifyByPlan(a.plan, s.Store); err != nil {
			return nil, a.explainStop(err)
		}
		s.problems = report.StoreProblems(s.Store)
	}
	part := newStoreChange(a.opened, a.plan, a.job.Threads, a.job.Memory)
	part.quick, part.alone, part.noPrompt = a.job.Quick, a.job.Alone, args.Unasked
	part.raftLost = a.job.RaftLost
	part.Result.PDDirs, part.Result.RepairDirs = args.PDDirs, args.Dirs
	a.change = part
	a.attachReaders(a.local, part)
	a.options.Say, a.options.Force = ask.SayOf(ctx), maps.Clone(args.Force)
	a.options.shownStart, a.options.realStart = a.job.Now, time.Now().Add(-args.Elapsed)
	if a.options.Command == CommandApply {
		// A plan file may have problems that the operator has not accepted. Refuse such a plan.
		if err := commit.Blocked(part.Store, a.plan); err != nil {
			return nil, a.explainStop(err)
		}
		// If a rewind keeps replicas on several stores, release compares them by their hashes.
		part.wantsHashes = verify.Compares(a.plan)
	}
	// Look for an earlier run of this plan. There is nothing to plan if that run has published its
	// files, or if the store is idle.
	nothingToPlan, err := part.continueEarlierRun(a.options)
	if err != nil {
		return nil, a.explainStop(err)
	}
	// apply can run store by store, and no TiKV may start before all changed stores are done. So it
	// leaves the fence to the command release if the plan changes several stores. It also does if
	// the plan changes one store, and this run has only another, idle one.
	changedStores := a.plan.Busy()
	changesAnother := changedStores == 1 && args.OnePart && part.Idle
	a.options.StayFenced = a.options.Command == CommandApply &&
		(changedStores > 1 || changesAnother)
	if !nothingToPlan {
		if err := part.planChange(ctx, a.options); err != nil {
			return nil, a.explainStop(err)
		}
	}
	return a.describeChange(), nil
}

// attachReaders makes a store answer the guard, package rewindlimits and MakePreview. The answers
// describe the data as p leaves them.
func (w *writer) attachReaders(local *ask.Local, change *storeChange) {
	w.setPart(local, &change.Part)
	rewindlimits.Attach(local, change.Store)
	local.Attach(reader{w, change})
}

// reader answers the questions that only read a prepared store. It is a type of its own, because
// the command collect answers such questions from a plan file. collect attaches no agent and no
// writer, so a plan file cannot make it write.
type reader struct {
	writer *writer
	change *storeChange
}

// MakePreview reads the rows that the plan rewinds, and completes the change.
var MakePreview = ask.New("store/preview", reader.preview).Checked(hasResult)

// hasResult validates the answer of a far end, so that callers need not test Result for nil.
func hasResult[A any](_ A, p *Prepared) bool { return p != nil && p.Result != nil }

func (v reader) preview(ctx context.Context, _ ask.None) (*Prepared, error) {
	v.writer.options.Say = ask.SayOf(ctx)
	if err := v.change.completePreview(ctx, v.writer.options); err != nil {
		return nil, v.writer.explainStop(err)
	}
	return v.writer.describeChange(), nil
}

// completePreview reads the rows that the plan rewinds, and puts all problems into the result.
func (a *storeChange) completePreview(ctx context.Context, o *Options) error {
	if a.Change != nil {
		if err := a.planRewind(ctx, o); err != nil {
			return err
		}
		// If the plan is Previewed, the loss of its rewind was checked for the entire cluster.
		// Otherwise apply checks it here, for this store alone.
		if o.Command == CommandApply && a.storePlan.Rewind && !a.plan.Previewed {
			a.addLossProblems()
		}
	}
	problem.Sort(a.Problems)
	a.Result.Problems = problem.Describe(a.Problems)
	return nil
}
