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

// The command plan runs the same driver as recover, but cannot reach the stores. So the type files
// plays the stores: it answers the driver's calls from the files that collect has written. A call
// without an answer becomes a question in the plan. The operator runs collect --answer on the
// stores, and then plan again. One such trip is a round.

// PlanReports is the command plan. It makes a plan from files of reports and answers, without
// access to the stores. The plan has the questions that the stores have yet to answer. The summary
// has the loss of a rewind when all stores have answered.
//
// A damaged store may have lost records that PD or other stores know: a recall. To use the recall,
// the store must make a new report. If a final plan without blocking problems is possible anyway,
// PlanReports returns that plan, and the new reports are optional. Otherwise it returns a plan that
// only asks for the new reports.
func PlanReports(ctx context.Context, in *plan.Input, o plan.Options) (*Summary, error) {
	f := newOfflineCluster(in)
	sum, err := f.runDriver(ctx, o)
	if !errors.Is(err, ask.ErrUnanswered) {
		return sum, err
	}
	// A store needs a new report. Try a plan that gives up the replicas whose records are lost.
	withoutRecalls := newOfflineCluster(in)
	withoutRecalls.ignoresRecalls = true
	sum, err = withoutRecalls.runDriver(ask.WithSay(ctx, nil), o)
	if err != nil || !sum.Plan.Final || len(sum.Plan.Blocking()) > 0 {
		return &Summary{Reports: in, Plan: f.planForNewReports(o)}, nil
	}
	// Ask only for the new reports. Answers to other questions would not hold for them.
	sum.Plan.Optional = nil
	for _, r := range f.outdatedStores() {
		sum.Plan.Optional = append(sum.Plan.Optional, r.newReportQuestion(r.newRecall()))
	}
	sum.Plan.Seal()
	return sum, nil
}

// runDriver runs the driver as a dry run, and adds the open questions and the problems of the
// stores to its plan. It returns ask.ErrUnanswered if a store has to make its report again.
func (f *offlineCluster) runDriver(ctx context.Context, o plan.Options) (*Summary, error) {
	in := f.reports
	o.Unexamined = true // the examination needs the stores themselves
	d := newDriver(f.stores(), ClusterOptions{Command: "plan", Plan: o, PD: in.PD, DryRun: true,
		Threads: 1, Say: ask.SayOf(ctx), reports: in})
	ctx = ask.WithSay(ctx, nil) // no progress messages, because no store is being read
	if _, err := d.planAll(ctx, new(Options)); err != nil {
		return nil, err
	}
	p := d.plan
	sum := &Summary{Plan: p, Reports: in, Loss: d.result.Loss}
	p.Recalls = f.recalls()
	f.addOpenQuestions(p)
	for _, m := range d.members {
		addProblems(p, m.Result.Problems)
		if sum.Loss != nil && m.Preview != nil {
			sum.Stores = append(sum.Stores, m.Result)
			sum.Takes = max(sum.Takes, m.Preview.Takes()) // each store has a machine of its own
		}
	}
	if d.rowsCompared { // apply need not look at the rows again
		p.RowsCompared = true
	}
	p.Previewed = sum.Loss != nil
	if p.Previewed {
		addProblems(p, sum.Loss.Listed)
	}
	sum.checkSpace()
	p.Seal()
	return sum, nil
}

// offlineCluster answers the driver from the reports and answers so far. It collects the unanswered
// questions for the next round.
type offlineCluster struct {
	// reports has the reports and answers, and all has one element for each store in them.
	reports  *plan.Input
	reported []*reportedStore
	// ignoresRecalls makes the stores ignore the offer of region records that they have lost.
	// PlanReports sets it to look for a plan that needs no new reports.
	ignoresRecalls bool

	mu sync.Mutex
	// answers is an index of in.Answers. newOfflineCluster builds it.
	answers map[answerID]*plan.Answer
	// poser has the plan that the driver has sent last, and turns the driver's calls into questions
	// for a plan file. setPlan sets it.
	poser agent.Poser
	// unanswered are the questions about that plan for which findAnswer had no answer, by id.
	unanswered map[string]*plan.Question
	// cachedPeers is the last result of affectedPeers, and keys was its argument.
	cachedPeers livePeers
	cachedKeys  []raftstate.Key
}

type answerID struct {
	store    uint64
	question string
}

func newOfflineCluster(in *plan.Input) *offlineCluster {
	f := &offlineCluster{reports: in, reported: reportedStores(in),
		answers: map[answerID]*plan.Answer{}}
	for _, a := range in.Answers {
		f.answers[answerID{a.StoreID, a.Question}] = a
	}
	return f
}

// stores returns a stand-in for each reported store. Implied are the replies that follow from its
// report. All other calls go to findAnswer.
func (f *offlineCluster) stores() (out []ask.Store) {
	for _, r := range f.reported {
		out = append(out, &ask.Recorded{Name: r.dir, Implied: r.replies(f),
			Find: func(name string, arg any) (json.RawMessage, error) {
				return f.findAnswer(r.opened.StoreID, name, arg)
			}})
	}
	return out
}

// setPlan makes p the plan that later questions are about. If p is a new one, it forgets the
// questions so far.
func (f *offlineCluster) setPlan(p *plan.Plan) {
	if f.poser.Plan != p {
		f.poser, f.unanswered, f.cachedPeers = agent.Poser{Plan: p}, map[string]*plan.Question{},
			nil
	}
}

// affectedPeers returns the peers that the guard must know: those that the plan affects, and those
// that have one of the keys. It caches the result, because the guard asks all stores with the same
// keys.
func (f *offlineCluster) affectedPeers(keys []raftstate.Key) livePeers {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cachedPeers == nil || !slices.EqualFunc(keys, f.cachedKeys, slices.Equal) {
		f.cachedPeers, f.cachedKeys = liveOf(guard.Affected(f.reports, f.poser.Plan, keys)), keys
	}
	return f.cachedPeers
}

// findAnswer returns a store's answer from the files. If there is none, it notes the question for
// the next round, and returns ask.ErrUnanswered. It implements ask.Recorded.Find.
func (f *offlineCluster) findAnswer(store uint64, name string, arg any) (json.RawMessage, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	// Until the driver has sent a plan, there is nothing to note: the planner puts its own
	// questions into the plan.
	if f.poser.Plan == nil {
		return nil, ask.ErrUnanswered
	}
	q, err := f.poser.Pose(store, name, arg)
	if err != nil {
		return nil, err
	}
	if a := f.answers[answerID{store, q.ID}]; a != nil {
		return agent.ValueOf(q, a), nil
	}
	if f.unanswered[q.ID] == nil {
		f.unanswered[q.ID] = &q
	}
	f.unanswered[q.ID].Stores = append(f.unanswered[q.ID].Stores, store)
	return nil, ask.ErrUnanswered
}

// addOpenQuestions adds the unanswered questions about p to that plan. Most are optional: the plan
// can be applied without their answers. But the guard may be able to solve all problems that block
// the plan. Then its questions must be answered, and the plan is not final.
func (f *offlineCluster) addOpenQuestions(p *plan.Plan) {
	if f.poser.Plan != p {
		return
	}
	solves := len(p.Blocking()) > 0 && guard.Decides(p) // the guard's answers can solve them
	for _, id := range slices.Sorted(maps.Keys(f.unanswered)) {
		q := *f.unanswered[id]
		slices.Sort(q.Stores)
		if solves && q.OfGuard() {
			p.Questions, p.Final = append(p.Questions, q), false
		} else {
			p.Optional = append(p.Optional, q)
		}
	}
}
