package repair

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/losscheck"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// offlineCluster stands in for the stores during `plan`, which cannot reach them. It answers the
// driver's calls from files of reports and answers. A call without an answer becomes a question in
// the plan, and the operator carries that to the stores.
type offlineCluster struct {
	reports  *report.Input
	reported []*reportedStore
	// ignoresRecalls makes the stores ignore the offer of region records that they have lost.
	// That is how PlanReports looks for a plan that needs no new reports.
	ignoresRecalls bool

	mu sync.Mutex
	// answers is an index of reports.Answers.
	answers map[answerID]*report.Answer
	// poser turns the driver's calls into questions about the current plan.
	poser agent.Poser
	// unanswered are the questions about that plan for which findAnswer had no answer, by id.
	unanswered map[string]*report.Request
	// cachedPeers is the last result of affectedPeers, and cachedKeys was its argument.
	cachedPeers livePeers
	cachedKeys  []raftstate.Key
}

type answerID struct {
	store    uint64
	question string
}

func newOfflineCluster(in *report.Input) *offlineCluster {
	f := &offlineCluster{reports: in, reported: reportedStores(in),
		answers: map[answerID]*report.Answer{}}
	for _, a := range in.Answers {
		f.answers[answerID{a.StoreID, a.Question}] = a
	}
	return f
}

// stores returns a stand-in for each reported store. Implied are the replies that follow from its
// report. All other calls go to findAnswer.
func (f *offlineCluster) stores() (out []rpc.Client) {
	for _, r := range f.reported {
		replies := slices.Concat(r.openingReplies(f), r.planningReplies(f), r.lossCheckReplies(f))
		out = append(out, &rpc.Recorded{Name: r.dir, Implied: replies,
			Find: func(name string, arg any) (json.RawMessage, error) {
				return f.findAnswer(r.opened.StoreID, name, arg)
			}})
	}
	return out
}

// currentPlan returns the plan that the driver has sent to the stores; nil while it is planning.
func (f *offlineCluster) currentPlan() *plan.Plan { return f.poser.Plan }

// setPlan makes p the plan that later questions are about. If p is a new one, it forgets the
// questions so far.
func (f *offlineCluster) setPlan(p *plan.Plan) {
	if f.currentPlan() != p {
		f.poser = agent.Poser{Plan: p}
		f.unanswered = map[string]*report.Request{}
		f.cachedPeers = nil
	}
}

// findAnswer returns a store's answer from the files. If there is none, it notes the question for
// the plan file, and returns rpc.ErrUnanswered. It implements rpc.Recorded.Find.
func (f *offlineCluster) findAnswer(store uint64, name string, arg any) (json.RawMessage, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	// Until the driver has sent a plan, there is nothing to note: the planner puts its own
	// questions into the plan.
	if f.currentPlan() == nil {
		return nil, rpc.ErrUnanswered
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
	return nil, rpc.ErrUnanswered
}

// awaitsAnswerFiles tells whether a step lacks an answer that the operator has yet to fetch. That
// is no failure: the driver skips the step, and a later run of `plan` does it.
func awaitsAnswerFiles(err error) bool { return errors.Is(err, rpc.ErrUnanswered) }

// addOpenQuestions adds the unanswered questions about p to that plan. Most are optional: the plan
// can be applied without their answers. But the results of the loss check may unblock a blocked
// plan. Then its questions must be answered, and the plan is not final.
func (f *offlineCluster) addOpenQuestions(p *plan.Plan) {
	if f.currentPlan() != p {
		return
	}
	checkMayUnblock := len(p.Blocking()) > 0 && !isBlockedForGood(p)
	for _, id := range slices.Sorted(maps.Keys(f.unanswered)) {
		q := *f.unanswered[id]
		slices.Sort(q.Stores)
		if checkMayUnblock && q.IsOfLossCheck() {
			p.Questions, p.Final = append(p.Questions, q), false
		} else {
			p.Optional = append(p.Optional, q)
		}
	}
}

// affectedPeers returns the peers that the loss check must know: those that the plan affects, and
// those that have one of the keys. It caches the result, because the loss check asks all stores
// with the same keys.
func (f *offlineCluster) affectedPeers(keys []raftstate.Key) livePeers {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cachedPeers == nil || !slices.EqualFunc(keys, f.cachedKeys, slices.Equal) {
		f.cachedPeers, f.cachedKeys = liveOf(losscheck.Affected(f.reports, f.currentPlan(), keys)),
			keys
	}
	return f.cachedPeers
}
