package report

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/txn"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/repair/rows"
	"github.com/tikv-repair/tikv-repair/scan"
)

// answers writes one line for each question that names this store.
func (c *collector) answers(ctx context.Context) error {
	ev, err := c.s.Evidence()
	if err != nil {
		return err
	}
	defer ev.Close()
	ph := progress.Begin(c.s.FS, "answering the plan").Items(len(c.o.Questions), "questions")
	defer ph.End()
	unapplied, err := c.readUnapplied()
	if err != nil {
		return err
	}
	// The guard's question and the preview change the view, so they come last.
	turn := func(q plan.Question) int {
		return plan.Btoi(q.OfGuard() || q.Kind == plan.AskHistory) +
			2*plan.Btoi(q.Kind == plan.AskPreview)
	}
	for _, q := range slices.SortedStableFunc(slices.Values(c.o.Questions),
		func(a, b plan.Question) int { return turn(a) - turn(b) }) {
		if err := step(ctx, ph); err != nil {
			return err
		}
		if !slices.Contains(q.Stores, c.s.Ident.StoreID) {
			continue
		}
		a := &plan.Answer{StoreID: c.s.Ident.StoreID, Question: q.ID, PlanID: c.o.PlanID,
			Fingerprint: c.head.Fingerprint}
		switch q.Kind {
		case plan.AskKey:
			if err = c.keyFacts(a, ev, q); a.Here {
				a.Facts = append(a.Facts, unapplied.facts[regionQuestion{a.RegionID, q.ID}]...)
			}
		case plan.AskCommits:
			a.Commits, err = c.commits(q, unapplied)
		case plan.AskNewer:
			a.Newer, err = c.newer(q, unapplied)
		case plan.AskCollected:
			a.Collected, err = c.collected(q)
		case plan.AskLog:
			err = c.entries(a, q)
		case plan.AskSums:
			a.Here, a.RegionID = true, q.RegionID
			a.Sums, err = rows.Sums(c.s, q)
		case plan.AskRows, plan.AskRowsAfter:
			err = c.rows(a, q)
		case plan.AskReplicaSum, plan.AskRecordSum:
			err = c.replicaSums(a, q)
		case plan.AskHeld:
			a.Held, err = guard.Held(ctx, c.s, q.Spans...)
		case plan.AskDigests, plan.AskVersions:
			var after guard.Store
			if after, err = c.o.AfterPlan(); err == nil {
				err = guard.Answer(ctx, after, q, a)
			}
		case plan.AskPreview:
			a.Preview, err = c.o.Preview()
		case plan.AskHistory:
			a.History, err = c.o.History(q.History)
		default:
			err = &base.Error{Class: base.ErrPlanMismatch, Op: "answer the plan",
				Path: c.s.Layout.Dir,
				Reason: fmt.Sprintf("question %s has the unknown kind %q: a newer version made "+
					"the plan", q.ID, q.Kind),
				Advice: advice.Words("use the version of tikv-repair that made the plan")}
		}
		if err != nil {
			return err
		}
		c.end.Answers++
		if err := c.line(a); err != nil {
			return err
		}
	}
	return nil
}

// entries adds log entries to the answer, up to the first one that cannot be read.
func (c *collector) entries(a *plan.Answer, q plan.Question) error {
	a.Here, a.RegionID = true, q.RegionID
	err := c.s.Raft.Entries(q.RegionID, q.First, q.Last+1, func(e raftstate.Entry) error {
		if e.Index == q.First+uint64(len(a.Entries)) {
			a.Entries = append(a.Entries, bytes.Clone(e.Raw))
		}
		return nil
	})
	if base.Unreadable(err) {
		return nil
	}
	return err
}

// rows adds to the answer the rows that the copy with gaps may lack.
func (c *collector) rows(a *plan.Answer, q plan.Question) (err error) {
	for _, r := range c.s.Regions {
		if r.ID == q.RegionID && r.Live() {
			a.Here, a.RegionID = true, r.ID
			a.Rows, err = rows.Differing(c.s, r, q)
		}
	}
	return err
}

// replicaSums adds the sums of a replica to the answer. A store that meets damage only now has
// none: its report has called the replica whole.
func (c *collector) replicaSums(a *plan.Answer, q plan.Question) (err error) {
	r, ok := c.s.Region(q.RegionID)
	if !ok || !r.Live() {
		return nil
	}
	a.Here, a.RegionID = true, r.ID
	a.Sums, err = rows.ReplicaSums(c.s, r, q)
	if base.Unreadable(err) || c.o.Harm == nil && len(c.s.DB.Gaps()) > 0 {
		a.Sums, err = nil, nil
	}
	return err
}

// keyFacts adds to the answer the records that the data have of one transaction at one key.
func (c *collector) keyFacts(a *plan.Answer, ev *scan.Evidence, q plan.Question) error {
	region, ok := ev.Region(q.Key)
	if !ok {
		return nil
	}
	a.Here, a.RegionID = true, region.ID
	commit, w, found, err := ev.WriteByStart(q.Key, q.StartTS)
	if err != nil {
		return err
	}
	if found {
		a.Facts = append(a.Facts, plan.KeyFact{
			Commit: &plan.CommitFact{CommitTS: commit, Type: string(rune(w.Type))}})
	}
	rolled, err := ev.RollbackAt(q.Key, q.StartTS)
	if err != nil {
		return err
	}
	if rolled {
		a.Facts = append(a.Facts, plan.KeyFact{Rollback: true})
	}
	locks, err := ev.LockOf(q.Key)
	if errors.Is(err, txn.ErrHidden) {
		if len(a.Facts) == 0 { // this store does not know, as if it did not have the region
			a.Here, a.RegionID = false, 0
			return nil
		}
		err = nil
	}
	if err != nil {
		return err
	}
	for _, l := range locks {
		if l.StartTS == q.StartTS {
			r := reportLock(c.s.Ident.StoreID, region.ID, 0, q.Key, l)
			a.Facts = append(a.Facts, plan.KeyFact{Lock: &r})
		}
	}
	return nil
}

// commits finds the commit records of some transactions, at any key.
func (c *collector) commits(q plan.Question, u *unapplied) (out []plan.FoundCommit, err error) {
	found, err := c.s.FindCommits(q.Starts, q.At)
	for _, start := range slices.Sorted(maps.Keys(found)) {
		out = append(out, plan.FoundCommit{StartTS: start, CommitTS: found[start]})
	}
	for _, x := range u.commits {
		if _, ok := slices.BinarySearch(q.Starts, x.StartTS); ok && found[x.StartTS] == 0 {
			out = append(out, x)
		}
	}
	return out, err
}

// collected tells whether GC can have deleted versions that were visible at a time.
func (c *collector) collected(q plan.Question) (problem.GCTrace, error) {
	if c.repaired {
		return problem.GCRepaired, nil
	}
	trace, err := c.s.GCTrace(q.At)
	if base.Unreadable(err) { // the SST may be of a compaction
		return problem.GCCompaction, nil
	}
	return trace, err
}

// newer counts the transactions that committed after a time.
func (c *collector) newer(q plan.Question, u *unapplied) (*txn.Sample, error) {
	all := new(txn.Sample)
	for _, x := range u.commits {
		if x.CommitTS > q.At {
			all.Add(x.StartTS)
		}
	}
	return all, c.s.EachVersion(q.At, mvcc.MaxTS, func(v *scan.Version) {
		if v.Commits() {
			all.Add(v.StartTS)
		}
	})
}
