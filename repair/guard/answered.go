package guard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// ErrUnanswered is the error of Check if an Answered store lacks an answer.
var ErrUnanswered = errors.New("a store has yet to answer a question of the guard")

// Answers has the reports of all stores, and their answers to earlier plans.
type Answers struct {
	in    *plan.Input
	plan  *plan.Plan
	peers map[uint64][]*plan.PeerReport // the live ones, by store

	mu     sync.Mutex
	strays string // the id of the question for all stores, once it is known
	open   map[string]*plan.Question
}

// NewAnswers returns the answers from which a plan was made.
func NewAnswers(in *plan.Input, p *plan.Plan) *Answers {
	a := &Answers{in: in, plan: p, peers: map[uint64][]*plan.PeerReport{},
		open: map[string]*plan.Question{}}
	for _, p := range in.Peers {
		if p.Live() {
			a.peers[p.StoreID] = append(a.peers[p.StoreID], p)
		}
	}
	return a
}

// Open returns the questions that the stores have to answer next.
func (a *Answers) Open() (out []plan.Question) {
	for _, id := range slices.Sorted(maps.Keys(a.open)) {
		slices.Sort(a.open[id].Stores)
		out = append(out, *a.open[id])
	}
	return out
}

// Answered is a Store of which only files are here.
type Answered struct {
	*Answers
	report *plan.StoreReport
}

// Of returns the store of a report.
func (a *Answers) Of(report *plan.StoreReport) *Answered { return &Answered{a, report} }

// Describe implements Store.
func (s *Answered) Describe(context.Context) (Description, error) {
	d := Description{StoreID: s.report.StoreID, Dir: s.report.DataDir}
	if s.report.APIVersion == raftstate.APIV2.String() {
		d.Raw = plan.RawVersioned
	} else if s.report.RawData && !s.report.RawBeside {
		d.Raw = plan.RawPairs
	}
	d.Replicas = make([]Replica, len(s.peers[d.StoreID]))
	for i, p := range s.peers[d.StoreID] {
		d.Replicas[i] = Replica{Region: p.Region, Applied: p.Applied, Commit: p.Commit,
			Last: p.Last, Applying: p.State == raftstate.Applying}
	}
	for _, t := range s.in.Tombs {
		if t.StoreID == d.StoreID && t.Merged {
			d.Merged = append(d.Merged, t.RegionID)
		}
	}
	return d, nil
}

// Tables implements Store.
func (s *Answered) Tables(_ context.Context, fn func(plan.TableName)) error {
	for _, id := range s.in.TablesOf[s.report.StoreID] {
		fn(s.in.Tables[id])
	}
	return nil
}

// Digests implements Store.
func (s *Answered) Digests(_ context.Context, q plan.RowQuery) ([]plan.RowDigest, error) {
	a, err := s.answer(plan.AskDigests, q)
	if err != nil {
		return nil, err
	}
	return a.Digests, nil
}

// Rows implements Store.
func (s *Answered) Rows(_ context.Context, q plan.RowQuery, fn func(plan.Row) error) error {
	a, err := s.answer(plan.AskVersions, q)
	for i := 0; err == nil && i < len(a.Versions); i++ {
		err = fn(a.Versions[i])
	}
	return err
}

type questionKind = plan.Kind[plan.GuardQuery, plan.GuardRows]

// answer finds the answer to a query.
func (s *Answered) answer(kind questionKind, q plan.RowQuery) (*plan.GuardRows, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id, err := s.questionID(kind, q)
	if err != nil {
		return nil, err
	}
	for _, a := range s.in.Answers {
		if a.Question == id && a.StoreID == s.report.StoreID {
			rows := kind.Value(a)
			return rows, a.Err
		}
	}
	if s.open[id] == nil {
		s.open[id] = kind.Pose(id, nil,
			"the replicas that stay must have the rows of those that the plan deletes",
			plan.GuardQuery{Query: q})
	}
	s.open[id].Stores = append(s.open[id].Stores, s.report.StoreID)
	return nil, ErrUnanswered
}

// questionID depends on the parts of the stores that are asked, so an answer does not count for a
// plan that leaves other rows there.
func (s *Answered) questionID(kind questionKind, q plan.RowQuery) (string, error) {
	parts := s.plan.Stores
	if !q.Strays {
		parts = []plan.StorePlan{*s.plan.Store(s.report.StoreID)}
	} else if s.strays != "" {
		return s.strays, nil
	}
	asked, err := json.Marshal([]any{parts, q})
	id := fmt.Sprintf("%s-%s", kind, plan.FingerprintOf(asked))
	if q.Strays {
		s.strays = id
	}
	return id, err
}
