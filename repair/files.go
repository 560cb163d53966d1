package repair

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/guard"
)

// PlanReports is the driver, up to the preview, over stores of which only reports and answers are
// here. The plan has the questions that they have yet to answer. The summary has the loss of a
// rewind when all stores have answered.
func PlanReports(ctx context.Context, in *plan.Input, o plan.Options) (*Summary, error) {
	f := newFiles(in)
	sum, err := f.plan(ctx, o)
	if !errors.Is(err, ask.ErrUnanswered) {
		return sum, err
	}
	// Stores have lost records that others know. A plan can also give these replicas up. It asks
	// nothing else, because the answers would not hold for the new reports.
	without := newFiles(in)
	without.noRecalls = true
	sum, err = without.plan(ask.WithSay(ctx, nil), o)
	if err != nil || !sum.Plan.Final || len(sum.Plan.Blocking()) > 0 {
		return &Summary{Reports: in, Plan: f.reportAgain(o)}, nil
	}
	sum.Plan.Optional = nil
	for _, r := range f.outdated() {
		sum.Plan.Optional = append(sum.Plan.Optional, r.askAgain(r.newRecall()))
	}
	sum.Plan.Seal()
	return sum, nil
}

// plan returns ask.ErrUnanswered if a store has to make its report again.
func (f *files) plan(ctx context.Context, o plan.Options) (*Summary, error) {
	in := f.in
	o.Unexamined = true
	d := newDriver(f.stores(), ClusterOptions{Command: "plan", Plan: o, PD: in.PD, DryRun: true,
		Threads: 1, Say: ask.SayOf(ctx), reports: in})
	ctx = ask.WithSay(ctx, nil) // no store is at work
	if _, err := d.planAll(ctx, new(Options)); err != nil {
		return nil, err
	}
	p := d.plan
	sum := &Summary{Plan: p, Reports: in, Loss: d.res.Loss}
	p.Recalls = f.recalls()
	f.askNext(p)
	for _, m := range d.members {
		addProblems(p, m.Result.Problems)
		if sum.Loss != nil && m.Preview != nil {
			sum.Stores = append(sum.Stores, m.Result)
			sum.Takes = max(sum.Takes, m.Preview.Takes()) // each store has a machine of its own
		}
	}
	if d.guarded { // apply need not look at the rows again
		p.RowsCompared = true
	}
	if p.Previewed = sum.Loss != nil; p.Previewed {
		addProblems(p, sum.Loss.Listed)
	}
	sum.checkSpace()
	p.Seal()
	return sum, nil
}

// files has the reports and answers of all stores, and the questions of the next round.
type files struct {
	in  *plan.Input
	all []*reported
	// noRecalls: the stores do not take the region records that they have lost.
	noRecalls bool

	mu      sync.Mutex
	answers map[answerID]*plan.Answer
	poser   agent.Poser // has the plan that the stores were given
	open    map[string]*plan.Question
	// described is the last result of affected, for these keys.
	described livePeers
	keys      []raftstate.Key
}

type answerID struct {
	store    uint64
	question string
}

func newFiles(in *plan.Input) *files {
	f := &files{in: in, all: reportedStores(in), answers: map[answerID]*plan.Answer{}}
	for _, a := range in.Answers {
		f.answers[answerID{a.StoreID, a.Question}] = a
	}
	return f
}

func (f *files) stores() (out []ask.Store) {
	for _, r := range f.all {
		out = append(out, &ask.Recorded{Name: r.dir, Implied: r.replies(f),
			Find: func(name string, arg any) (json.RawMessage, error) {
				return f.find(r.state.StoreID, name, arg)
			}})
	}
	return out
}

// take forgets the questions about an earlier plan.
func (f *files) take(p *plan.Plan) {
	if f.poser.Plan != p {
		f.poser, f.open, f.described = agent.Poser{Plan: p}, map[string]*plan.Question{}, nil
	}
}

// affected returns the peers for guard.Describe. All stores are asked with the same keys.
func (f *files) affected(keys []raftstate.Key) livePeers {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.described == nil || !slices.EqualFunc(keys, f.keys, slices.Equal) {
		f.described, f.keys = liveOf(guard.Affected(f.in, f.poser.Plan, keys)), keys
	}
	return f.described
}

// find implements ask.Recorded.Find.
func (f *files) find(store uint64, name string, arg any) (json.RawMessage, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.poser.Plan == nil {
		return nil, ask.ErrUnanswered // the plan has the planner's questions itself
	}
	q, err := f.poser.Pose(store, name, arg)
	if err != nil {
		return nil, err
	}
	if a := f.answers[answerID{store, q.ID}]; a != nil {
		return agent.ValueOf(q, a), nil
	}
	if f.open[q.ID] == nil {
		f.open[q.ID] = &q
	}
	f.open[q.ID].Stores = append(f.open[q.ID].Stores, store)
	return nil, ask.ErrUnanswered
}

// askNext adds the open questions to a plan.
func (f *files) askNext(p *plan.Plan) {
	if f.poser.Plan != p {
		return
	}
	solves := len(p.Blocking()) > 0 && guard.Decides(p) // the guard's answers can solve them
	for _, id := range slices.Sorted(maps.Keys(f.open)) {
		q := *f.open[id]
		slices.Sort(q.Stores)
		if solves && q.OfGuard() {
			p.Questions, p.Final = append(p.Questions, q), false
		} else {
			p.Optional = append(p.Optional, q)
		}
	}
}
