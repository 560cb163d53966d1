package consistent_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/decide"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// Two transactions of every protocol run together, overlap, or follow each other. Each region is
// cut at each entry. The regions were busy or idle before, and their logs are truncated or not.
func TestEveryCutOfSmallHistories(t *testing.T) {
	var all tally
	n := 0
	for _, first := range protocols {
		for _, second := range protocols {
			for i, ahead := range []int{0, 4, 20} {
				h := run(first, second, ahead, i == 1)
				for _, cut := range h.cuts() {
					for _, v := range [][2]bool{{true, true}, {true, false}, {false, true}} {
						if n++; fixtures.Takes(n, 31) {
							h.survivor(cut, v[0], v[1]).judge(t, &all)
						}
					}
				}
			}
		}
	}
	t.Logf("%+v", all)
	if min(all.torn, all.named, all.completed, all.refused, all.kept) == 0 && !fixtures.Sampled() {
		t.Errorf("the histories do not reach every case: %+v", all)
	}
}

// tally counts the cases: all, with torn transactions, of these the ones that the plan proves,
// those with locks that the plan commits, refused rewinds, and transactions that a consistent T
// keeps.
type tally struct{ cases, torn, named, completed, refused, kept int }

func (h *history) cuts() (out [][regions]int) {
	for a := range len(h.logs[0]) + 1 {
		for b := range len(h.logs[1]) + 1 {
			for c := range len(h.logs[2]) + 1 {
				out = append(out, [regions]int{a, b, c})
			}
		}
	}
	return out
}

// plan makes a plan, and answers its questions: the optional ones only if all is set.
func (s *survivor) plan(t *testing.T, o plan.Options, all bool) *plan.Plan {
	o.FailedStores, o.GCNeverRan = []uint64{2, 3}, true
	in := s.report(o.ToTS)
	for range 4 {
		p, problems := decide.Make(in, o)
		if p == nil {
			t.Fatalf("%s: %s", s, problem.What(problems[0]))
		}
		questions := p.Questions
		if all {
			questions = p.AllQuestions()
		}
		if len(questions) == 0 {
			return p
		}
		for _, q := range questions {
			in.Answers = append(in.Answers, s.answer(q))
		}
	}
	t.Fatalf("%s: the questions do not end", s)
	return nil
}

// torn returns the transactions of which the result of a plan has some keys, and not all.
func (s *survivor) torn(t *testing.T, p *plan.Plan) (out []*client) {
	for _, c := range s.clients {
		n, stuck := s.resolved(p, c)
		if p.ToTS != 0 {
			n, stuck = s.rewound(p, c), false
		}
		// Only a plan that warns of it may leave such locks.
		if stuck && !slices.Contains(p.OpenChecks(), plan.CheckTransactions) {
			t.Fatalf("%s: clients cannot resolve the locks of %s", s, c.keys)
		}
		if stuck || 0 < n && n < len(c.keys) {
			out = append(out, c)
		}
		if !p.Consistency.Unanswered && s.onDisk(c) && (p.ToTS == 0 || c.commit <= p.ToTS) &&
			n < len(c.keys) {
			t.Fatalf("%s, T %s: %s is on the disk, and not in the result", s, p.ToTS, c.keys)
		}
	}
	return out
}

// claims checks what a plan says against the truth.
func (s *survivor) claims(t *testing.T, p *plan.Plan) (torn bool) {
	c, truth := p.Consistency, s.torn(t, p)
	fail := func(what string) { t.Fatalf("%s, T %s: %s: %+v", s, p.ToTS, what, c) }
	switch {
	case c.Torn > len(truth):
		fail(fmt.Sprintf("only %d transactions are torn", len(truth)))
	case len(truth) > 0 && c.State == plan.TxnsWhole:
		fail("torn, and called whole")
	case len(truth) > 0 && s.busy && c.Holds():
		fail("torn, and called verified")
	case c.Proven > s.trueT() && !c.Unanswered:
		fail(fmt.Sprintf("the true T is %s", s.trueT()))
	}
	return len(truth) > 0
}

func (s *survivor) judge(t *testing.T, all *tally) {
	s.claims(t, s.plan(t, plan.Options{}, false))
	p := s.plan(t, plan.Options{}, true)
	all.cases++
	all.torn += plan.Btoi(s.claims(t, p))
	all.named += plan.Btoi(p.Consistency.Torn > 0)
	all.completed += plan.Btoi(p.Consistency.Completed > 0)

	for _, c := range s.clients {
		at := s.plan(t, plan.Options{ToTS: c.commit}, true)
		s.claims(t, at)
		refused := slices.ContainsFunc(at.Blocking(), func(j problem.JSON) bool {
			return j.Name == "torn-transactions"
		})
		if since := p.Consistency.TornSince; refused != (since != 0 && since <= c.commit) {
			t.Fatalf("%s: torn since %s, and T %s refused: %t", s, since, c.commit, refused)
		}
		all.refused += plan.Btoi(refused)
	}

	found := s.plan(t, plan.Options{Consistent: true}, false)
	s.claims(t, found)
	if found.ToTS != p.Consistency.TS || len(found.Blocking()) > 0 || !found.Consistency.Holds() {
		t.Fatalf("%s: T %s was announced; the plan has %s, %+v, %v", s, p.Consistency.TS,
			found.ToTS, found.Consistency, found.Blocking())
	}
	if s.busy && found.ToTS != 0 {
		s.judgeT(t, found, all)
	}
}

// judgeT checks that a consistent T lacks no commit, is not far too early, and has the right price.
func (s *survivor) judgeT(t *testing.T, p *plan.Plan, all *tally) {
	mark := mvcc.MaxTS
	for _, a := range s.report(0).Activity {
		mark = min(mark, a.Mark)
	}
	if p.ToTS > s.trueT() || p.ToTS < consistent.Before(mark, 3500*time.Millisecond) {
		t.Fatalf("%s: T %s; the true one is %s, the oldest mark %s", s, p.ToTS, s.trueT(), mark)
	}
	deleted := int64(0)
	for _, c := range s.clients {
		all.kept += plan.Btoi(c.commit <= p.ToTS)
		deleted += int64(plan.Btoi(c.commit > p.ToTS && (s.hasCommit(c) || s.onDisk(c))))
	}
	if got := p.Consistency.Price.Commits; got != deleted {
		t.Fatalf("%s: T %s deletes %d commits, the plan says %d", s, p.ToTS, deleted, got)
	}
}
