package report

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/txn"
	"github.com/tikv-repair/tikv-repair/raftstate"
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
	for _, q := range c.o.Questions {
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
			err = c.keyFacts(a, ev, q)
		case plan.AskLog:
			err = c.entries(a, q)
		case plan.AskSums:
			a.Here, a.RegionID = true, q.RegionID
			a.Sums, err = rows.Sums(c.s, q)
		case plan.AskRows, plan.AskRowsAfter:
			err = c.rows(a, q)
		default:
			err = &base.Error{Class: base.ErrPlanMismatch, Op: "answer the plan",
				Path: c.s.Layout.Dir,
				Reason: fmt.Sprintf("question %s has the unknown kind %q: a newer version made "+
					"the plan", q.ID, q.Kind),
				Next: "use the version of tikv-repair that made the plan"}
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

// keyFacts adds to the answer all records of one transaction at one key: those in the data, and
// those in unapplied entries.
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
	return c.unappliedFacts(a, region, q)
}

// unappliedFacts adds to the answer the changes that unapplied entries would make to the key.
func (c *collector) unappliedFacts(a *plan.Answer, r scan.Region, q plan.Question) error {
	raft, err := c.s.RaftStateOf(r.ID)
	if err != nil {
		return err
	}
	d := raftstate.Derive(raft, r.Apply)
	enc := mvcc.EncodeBytes(nil, q.Key)
	return c.s.Raft.Entries(r.ID, d.Applied+1, d.Last+1, func(e raftstate.Entry) error {
		cmd, err := raftstate.Decode(e)
		if err != nil {
			return nil // the entry is opaque in the report
		}
		for _, req := range cmd.Requests {
			if f, ok := c.factOf(req, enc, r.ID, e.Index, q); ok {
				a.Facts = append(a.Facts, f)
			}
		}
		return nil
	})
}

// factOf returns the change that a request would make at the key of q; false if it makes none that
// concerns the transaction of q. enc is the encoded key.
func (c *collector) factOf(req raftstate.Request, enc []byte, region, index uint64,
	q plan.Question) (plan.KeyFact, bool) {
	f := plan.KeyFact{Index: index}
	switch {
	case req.CF == scan.CFLock && slices.Equal(req.Key, enc):
		if req.Op == raftstate.OpDelete {
			f.Unlock = true
			return f, true
		}
		locks, _, err := mvcc.ParseLocks(req.Value)
		if err != nil || req.Op != raftstate.OpPut {
			return f, false
		}
		for _, l := range locks {
			if l.StartTS == q.StartTS {
				r := reportLock(c.s.Ident.StoreID, region, index, q.Key, l)
				f.Lock = &r
				return f, true
			}
		}
	case req.CF == scan.CFWrite && req.Op == raftstate.OpPut && len(req.Key) == len(enc)+
		8 && slices.Equal(req.Key[:len(enc)], enc):
		_, ts, ok := mvcc.SplitLogKey(req.Key)
		w, err := mvcc.ParseWrite(req.Value)
		switch {
		case !ok || err != nil:
		case w.Type == mvcc.WriteRollback && w.StartTS == q.StartTS,
			w.OverlappedRollback && ts == q.StartTS:
			f.Rollback = true
			return f, true
		case w.Type != mvcc.WriteRollback && w.StartTS == q.StartTS:
			f.Commit = &plan.CommitFact{CommitTS: ts, Type: string(rune(w.Type))}
			return f, true
		}
	}
	return f, false
}
