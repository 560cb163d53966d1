package recoverypoint_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// Two transactions of every protocol run together, overlap, or follow each other, at once or a
// minute later. Some histories end with an ingest. Each region is cut at each entry. The regions
// were busy, slow or idle before, and their logs are truncated or not.
func TestEveryCutOfSmallHistories(t *testing.T) {
	fixtures.Long(t)
	var all tally
	n := 0
	each := func(h *history, before rhythm, logged ...bool) {
		for _, cut := range h.cuts() {
			for _, logged := range logged {
				if n++; fixtures.Takes(n, 41) {
					h.survivor(cut, before, logged).judge(t, &all)
				}
			}
		}
	}
	for _, first := range protocols {
		for _, second := range protocols {
			if second.large {
				continue
			}
			for i, ahead := range []int{0, 4, 20} {
				h := run(first, second, ahead, 0, i == 1)
				each(h, busy, true, false)
				each(h, idle, true)
			}
			each(run(first, second, 20, slow, false), slow, true, false)
		}
		each(run(first, protocols[0], 20, 0, false).ingest(), idle, false)
	}
	t.Logf("%+v", all)
	if min(all.partial, all.named, all.completed, all.refused, all.kept, all.safe) == 0 &&
		!fixtures.Sampled() {
		t.Errorf("the histories do not reach every case: %+v", all)
	}
}

// tally counts the cases: all, with partial transactions, of these the ones that the plan proves,
// those with locks that the plan commits, refused rewinds, transactions that a consistent T keeps,
// and plans that name a safe time.
type tally struct{ cases, partial, named, completed, refused, kept, safe int }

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
		p, problems := planner.MakeUnsealed(in, o)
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

// partial returns the transactions of which the result of a plan has some keys, and not all.
func (s *survivor) partial(t *testing.T, p *plan.Plan) (out []*client) {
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
func (s *survivor) claims(t *testing.T, p *plan.Plan) (partial bool) {
	c, truth := p.Consistency, s.partial(t, p)
	fail := func(what string) { t.Fatalf("%s, T %s: %s: %+v", s, p.ToTS, what, c) }
	switch {
	case c.PartialCount > len(truth):
		fail(fmt.Sprintf("only %d transactions are partial", len(truth)))
	case len(truth) > 0 && c.State == report.TxnsConsistent:
		fail("partial, and called whole")
	case len(truth) > 0 && s.steady() && c.Holds():
		fail("partial, and nothing speaks against it")
	case len(truth) > 0 && c.Verified() && (s.rhythm != idle || s.halfLocked()):
		fail("partial, and called verified")
	case c.Proven > s.trueT() && !c.Unanswered:
		fail(fmt.Sprintf("the true T is %s", s.trueT()))
	}
	s.viewsAgree(p, fail)
	return len(truth) > 0
}

// steady tells whether all regions were written until their ends.
func (s *survivor) steady() bool { return s.rhythm == busy && !s.clients[0].large }

// halfLocked tells whether a region has only some of the locks of a large transaction.
func (s *survivor) halfLocked() bool {
	return s.clients[0].large && s.prewritten("b1") != s.prewritten("b3") &&
		s.commits["b1"] == nil && s.commits["b3"] == nil && s.hasCommit(s.clients[0])
}

// viewsAgree holds the loss statement against the truth, and against the verdict.
func (s *survivor) viewsAgree(p *plan.Plan, fail func(string)) {
	c, at := p.Consistency, cmp.Or(p.ToTS, mvcc.MaxTS)
	fate := func(key string) *plan.LossRange {
		return p.Losses.At(mvcc.EncodeBytes(nil, []byte(key)))
	}
	for _, x := range s.clients {
		for _, key := range x.keys {
			if r := fate(key); x.commit <= at && s.commits[key] == nil && !s.prewritten(key) &&
				(r.Fate == plan.FateComplete || r.Since >= x.commit) {
				fail(fmt.Sprintf("%s is missing, and the loss statement has %+v", key, r))
			}
		}
	}
	if r := fate("b9"); s.ingestAt != 0 && s.ingestAt <= at && s.cut[1] < len(s.logs[1]) &&
		(r.Fate == plan.FateComplete || r.Fate == plan.FateIdle || r.Since != 0 || c.Verified()) {
		fail(fmt.Sprintf("an ingest is missing, and the loss statement has %+v", r))
	}
	for _, r := range p.Losses.Ranges {
		if r.Fate == plan.FatePossible && r.Since < min(at, c.Newest) && c.Verified() {
			fail(fmt.Sprintf("verified, and the loss statement has %+v", r))
		}
	}
}

func (s *survivor) judge(t *testing.T, all *tally) {
	s.claims(t, s.plan(t, plan.Options{}, false))
	p := s.plan(t, plan.Options{}, true)
	all.cases++
	all.partial += replicastate.Btoi(s.claims(t, p))
	all.named += replicastate.Btoi(p.Consistency.PartialCount > 0)
	all.completed += replicastate.Btoi(p.Consistency.Completed > 0)

	for _, c := range s.clients {
		at := s.plan(t, plan.Options{ToTS: c.commit}, true)
		s.claims(t, at)
		refused := slices.ContainsFunc(at.Blocking(), func(j problem.Record) bool {
			return j.Name == "torn-transactions"
		})
		if since := p.Consistency.PartialSince; refused != (since != 0 && since <= c.commit) {
			t.Fatalf("%s: partial since %s, and T %s refused: %t", s, since, c.commit, refused)
		}
		all.refused += replicastate.Btoi(refused)
	}

	found := s.plan(t, plan.Options{Consistent: true}, false)
	s.claims(t, found)
	suspects := found.Consistency.SilentSince != 0
	if found.ToTS != p.Consistency.TS || len(found.Blocking()) > 0 ||
		found.Consistency.Holds() == suspects {
		t.Fatalf("%s: T %s was announced; the plan has %s, %+v, %v", s, p.Consistency.TS,
			found.ToTS, found.Consistency, found.Blocking())
	}
	if suspects {
		s.judgeOffer(t, found.Consistency.SilentSince)
	} else if s.steady() && found.ToTS != 0 {
		s.judgeT(t, s.plan(t, plan.Options{Consistent: true}, true), all)
	}
	if s.halfLocked() && slices.Contains(s.partial(t, found), s.clients[0]) {
		t.Fatalf("%s: T %s keeps a part of the large transaction", s, found.ToTS)
	}
	if safe := found.Consistency.SafeTS; safe != 0 && s.rhythm != idle {
		all.safe++
		if at := s.plan(t, plan.Options{ToTS: safe}, true); safe > s.trueT() || s.claims(t, at) {
			t.Fatalf("%s: at the safe time %s: %+v", s, safe, at.Consistency)
		}
	}
}

// judgeOffer checks the T that a plan only offers. It must be too early to take on a suspicion, and
// must leave consistent transactions.
func (s *survivor) judgeOffer(t *testing.T, offered mvcc.TS) {
	var end mvcc.TS
	for _, a := range s.report(0).Activity {
		end = max(end, a.Mark)
	}
	partial := s.claims(t, s.plan(t, plan.Options{ToTS: offered}, true))
	if offered > recoverypoint.Before(end, 6*time.Second) || partial && s.steady() {
		t.Fatalf("%s: the offered T is %s, the end %s; partial: %t", s, offered, end, partial)
	}
}

// judgeT checks that a consistent T lacks no commit, is not far too early, and states its data loss
// correctly.
func (s *survivor) judgeT(t *testing.T, p *plan.Plan, all *tally) {
	mark := mvcc.MaxTS
	for _, a := range s.report(0).Activity {
		mark = min(mark, a.Mark)
	}
	if p.ToTS > s.trueT() || p.ToTS < recoverypoint.Before(mark, 3500*time.Millisecond) {
		t.Fatalf("%s: T %s; the true one is %s, the oldest mark %s", s, p.ToTS, s.trueT(), mark)
	}
	deleted := int64(0)
	for _, c := range s.clients {
		all.kept += replicastate.Btoi(c.commit <= p.ToTS)
		deleted += int64(replicastate.Btoi(c.commit > p.ToTS && (s.hasCommit(c) || s.onDisk(c))))
	}
	if got := p.Consistency.DeletedCommits.Commits; got != deleted {
		t.Fatalf("%s: T %s deletes %d commits, the plan says %d", s, p.ToTS, deleted, got)
	}
}
