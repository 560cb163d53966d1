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

// PlanFile is a plan that travels as its file, whose hash the receiver checks.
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
	if p := a.planned; p != nil {
		p.plan, p.part = a.plan, a.plan.Store(p.part.StoreID)
		p.Idle = p.part.Idle()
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
	// OnePart: the run has no other store. This one takes its lost identity and region records
	// from the plan.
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
	// Begun: the store has the backup of this repair. Accepted are the problems in its record.
	Begun    bool
	Accepted []string
	// StayFenced: the operator repairs the stores one by one, and release removes the fence.
	StayFenced bool
	// Work is the work on the store so far, and that which the change takes.
	Work progress.Work
}

// Locate implements ask.Located.
func (p *Prepared) Locate(h ask.Host) {
	LocateProblems(h, p.Problems)
	if p.Preview != nil && p.Preview.RewoundBefore != nil {
		p.Preview.RewoundBefore.Dir = h.String()
	}
	if p.Result != nil {
		p.Result.Locate(h)
	}
}

// Prepare plans the store's changes of regions, or continues those of an interrupted run. From then
// on, the store answers the questions of the guard and of package rewindlimits about the changed
// data.
var Prepare = ask.New("store/prepare", (*agent).prepare).Checked(hasResult)

func (a *agent) prepare(ctx context.Context, r Preparation) (*Prepared, error) {
	if s := a.opened; r.OnePart {
		if err := identifyByPlan(a.plan, s.Store); err != nil {
			return nil, a.explainStop(err)
		}
		s.problems = report.StoreProblems(s.Store)
	}
	p := newPlanned(a.opened, a.plan, a.job.Threads, a.job.Memory)
	p.quick, p.alone, p.unasked = a.job.Quick, a.job.Alone, r.Unasked
	p.raftLost = a.job.RaftLost
	p.Result.PDDirs, p.Result.RepairDirs = r.PDDirs, r.Dirs
	a.planned = p
	a.attachPart(a.at, p)
	a.o.Say, a.o.Force = ask.SayOf(ctx), maps.Clone(r.Force)
	a.o.started, a.o.began = a.job.Now, time.Now().Add(-r.Elapsed)
	if a.o.Command == CommandApply {
		if err := commit.Blocked(p.Store, a.plan); err != nil {
			return nil, a.explainStop(err)
		}
		p.hashes = verify.Compares(a.plan)
	}
	done, err := p.resume(a.o)
	if err != nil {
		return nil, a.explainStop(err)
	}
	// apply can run store by store, and no TiKV may start before all changed stores are done. So it
	// leaves the fence to the command release if the plan changes several stores. It also does if
	// the plan changes one store, and this run has only another, idle one.
	busy := a.plan.Busy()
	changesAnother := busy == 1 && r.OnePart && p.Idle
	a.o.StayFenced = a.o.Command == CommandApply && (busy > 1 || changesAnother)
	if !done {
		if err := p.planChange(ctx, a.o); err != nil {
			return nil, a.explainStop(err)
		}
	}
	return a.describeChange(), nil
}

// attachPart makes a store answer the guard, package rewindlimits and MakePreview. The answers
// describe the data as p leaves them.
func (w *writer) attachPart(at *ask.Local, p *plannedPart) {
	w.setPart(at, &p.Part)
	rewindlimits.Attach(at, p.Store)
	at.Attach(reader{w, p})
}

// reader answers the questions that only read a prepared store. It is a type of its own, because
// the command collect answers such questions from a plan file. collect attaches no agent and no
// writer, so a plan file cannot make it write.
type reader struct {
	w *writer
	p *plannedPart
}

// MakePreview reads the rows that the plan rewinds, and completes the change.
var MakePreview = ask.New("store/preview", reader.preview).Checked(hasResult)

func hasResult[A any](_ A, p *Prepared) bool { return p != nil && p.Result != nil }

func (v reader) preview(ctx context.Context, _ ask.None) (*Prepared, error) {
	v.w.o.Say = ask.SayOf(ctx)
	if err := v.p.complete(ctx, v.w.o); err != nil {
		return nil, v.w.explainStop(err)
	}
	return v.w.describeChange(), nil
}

// complete reads the rows that the plan rewinds, and puts all problems into the result.
func (a *plannedPart) complete(ctx context.Context, o *Options) error {
	if a.Change != nil {
		if err := a.readRewind(ctx, o); err != nil {
			return err
		}
		// Unless the plan is Previewed, nobody has judged the loss of its rewind for the cluster.
		// So apply judges the loss on this store.
		if o.Command == CommandApply && a.part.Rewind && !a.plan.Previewed {
			a.addLossProblems()
		}
	}
	problem.Sort(a.Problems)
	a.Result.Problems = problem.Describe(a.Problems)
	return nil
}
