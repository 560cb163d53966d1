package guard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// ErrUnanswered is the error of Check if an Answered store lacks an answer.
var ErrUnanswered = errors.New("a store has yet to answer a question of the guard")

// Answered is a Store of which only files are here: its report, and its answers to earlier plans.
type Answered struct {
	// Open is the question that the store has to answer next; nil: there is none.
	Open *plan.Question

	in     *plan.Input
	report *plan.StoreReport
	part   *plan.StorePlan
}

// NewAnswered returns the store of a report, with its part of a plan.
func NewAnswered(in *plan.Input, report *plan.StoreReport, part *plan.StorePlan) *Answered {
	return &Answered{in: in, report: report, part: part}
}

// Describe implements Store.
func (s *Answered) Describe(context.Context) (Description, error) {
	d := Description{StoreID: s.report.StoreID, Dir: s.report.DataDir}
	if s.report.APIVersion == raftstate.APIV2.String() {
		d.Raw = plan.RawVersioned
	} else if s.report.RawData && !s.report.RawBeside {
		d.Raw = plan.RawPairs
	}
	for _, p := range s.in.Peers {
		if p.StoreID == d.StoreID && p.Live() {
			d.Replicas = append(d.Replicas, Replica{Region: p.Region, Applied: p.Applied,
				Commit: p.Commit, Last: p.Last, Applying: p.State == raftstate.Applying})
		}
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

// answer finds the answer to a query. The id of its question depends on the store's part of the
// plan, so an answer does not count for a plan that leaves other rows there.
func (s *Answered) answer(kind plan.QuestionKind, q plan.RowQuery) (*plan.Answer, error) {
	asked, err := json.Marshal([]any{s.part, q})
	if err != nil {
		return nil, err
	}
	id := fmt.Sprintf("%s-%s", kind, plan.FingerprintOf(asked))
	for _, a := range s.in.Answers {
		if a.Question == id && a.StoreID == s.report.StoreID {
			return a, nil
		}
	}
	s.Open = &plan.Question{ID: id, Kind: kind, Stores: []uint64{s.report.StoreID}, Query: &q,
		Reason: "the replicas that stay must have the rows of those that the plan deletes"}
	return nil, ErrUnanswered
}

// Answer answers a question of an Answered store.
func Answer(ctx context.Context, s Store, q plan.Question, a *plan.Answer) (err error) {
	if q.Query == nil {
		return fmt.Errorf("question %s has no query", q.ID)
	}
	if q.Kind == plan.AskDigests {
		a.Digests, err = s.Digests(ctx, *q.Query)
		return err
	}
	return s.Rows(ctx, *q.Query, func(x plan.Row) error {
		a.Versions = append(a.Versions, x)
		return nil
	})
}
