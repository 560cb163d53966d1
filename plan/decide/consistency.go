package decide

import (
	"cmp"
	"fmt"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/txn"
)

// consistency says whether the transactions of the result are whole. It runs after act.
func (pl *planner) consistency() *plan.Consistency {
	e, incomplete := pl.evidenceOfTime()
	t := consistent.Find(e)
	pl.ends.doubts = pl.findDoubts(t)
	at := cmp.Or(pl.opt.ToTS, mvcc.MaxTS-1)
	c := &plan.Consistency{TS: t.TS, Newest: e.Newest, Proven: t.Proven,
		Incomplete: pl.Tables(incomplete), GivenUp: pl.Tables(pl.chosenKeys()),
		Unanswered: pl.ev.open,
		OldVersion: !pl.HasActivity() && pl.mayLag(), Collected: pl.safePoint(),
		Stuck: pl.ends.stuck, Completed: pl.ends.completed}
	curable := pl.countTears(c, at)
	if old := pl.inherit(c, at); old != 0 {
		curable = min(cmp.Or(curable, old), old)
	}
	if t.TS != 0 {
		c.SetBy = &plan.Lag{Sign: t.Cause.Sign, Store: t.Cause.Store, Torn: c.Torn}
		if t.Cause.Keys != nil {
			c.SetBy.In = pl.Tables([]plan.Span{*t.Cause.Keys})
		}
	}
	if f := pl.opt.Found; f != nil && pl.rewind() { // that plan has also seen the later locks
		c.TS, c.Newest, c.Price, c.SetBy = at, f.Newest, f.Price, f.SetBy
		if c.Price == nil {
			pl.price(c)
		}
	} else if c.TS != 0 && c.TS < at && c.Unanswered {
		pl.askAhead(c.TS)
	} else if c.TS != 0 && c.TS < at {
		pl.price(c)
	}
	pl.nameDoubts(c, t)
	if pl.rewind() && curable != 0 && !pl.Alone() {
		pl.problem(&problem.TornTransactions{T: at, Count: c.Torn, Since: curable,
			Data: c.TornIn.Names})
	}
	switch {
	case c.Torn > 0:
		c.State = plan.TxnsTorn
	case c.Verified() && c.Idle.Regions == 0:
		c.State = plan.TxnsWhole
	default:
		c.State = plan.TxnsNotProvable
	}
	c.Time, c.ProvenTime = c.TS.RFC3339(), c.Proven.RFC3339()
	c.TornSinceTime = c.TornSince.RFC3339()
	return c
}

// chosenKeys returns the keys at which replicas differ or may differ, and no majority has decided.
func (pl *planner) chosenKeys() (keys []plan.Span) {
	for _, f := range pl.found {
		switch f.Cause {
		case plan.LossDisputed, plan.LossChosen, plan.LossDeleted:
			keys = append(keys, f.Span)
		}
	}
	return keys
}

// evidenceOfTime returns the input of consistent.Find, and the spans that lack rows at every time.
func (pl *planner) evidenceOfTime() (e *consistent.Evidence, incomplete []plan.Span) {
	e = &consistent.Evidence{Newest: pl.newest(), Stores: pl.ends.stores, Behind: pl.ends.behind,
		Undecided: pl.ends.undecided}
	if pl.ends.site != nil {
		e.Floor = pl.ends.site.ConsistentTS
	}
	for i := range pl.pieces {
		x := &pl.pieces[i]
		if x.packed {
			continue
		}
		if x.claim == nil || pl.lacking[x.p.StoreID] && pl.gaps(x.p, pl.follow(x.p)) != "" ||
			pl.rests[x.p] != nil && len(pl.rests[x.p].holes) > 0 {
			incomplete = append(incomplete, plan.Span{Start: x.start, End: x.end})
		}
		if x.claim == nil {
			continue
		}
		if r, open := pl.rangeAt(x, e.Newest); open {
			e.Ranges = append(e.Ranges, r)
		}
	}
	if e.Newest == 0 { // there are no transactions
		return e, nil
	}
	return e, incomplete
}

// countTears adds the transactions that are torn at a time. It returns the oldest commit_ts of
// those that an earlier T would delete; 0 if there is none.
func (pl *planner) countTears(c *plan.Consistency, at mvcc.TS) (curable mvcc.TS) {
	joined := map[string]bool{} // pieces that take rows from other replicas, maybe the missing ones
	for _, actions := range pl.actions {
		for _, a := range actions {
			if a.Join != nil || a.Adopt {
				joined[string(a.New.Region.StartKey)] = true
			}
		}
	}
	torn, regions := map[mvcc.TS]bool{}, map[*piece]bool{}
	var keys []plan.Span
	for _, t := range pl.ends.tears {
		if t.commit > at || joined[string(t.in.start)] {
			continue
		}
		key := mvcc.EncodeBytes(nil, t.key)
		keys = append(keys, plan.Span{Start: key, End: append(key, 0)})
		torn[t.start], c.TornSince = true, min(cmp.Or(c.TornSince, t.commit), t.commit)
		regions[t.in] = true
		if t.in.claim != nil {
			curable = min(cmp.Or(curable, t.commit), t.commit)
		}
	}
	c.Torn, c.TornIn = len(torn), pl.Tables(keys)
	c.TornIn.Regions = len(regions)
	return curable
}

// inherit adds the doubts of an earlier repair, which had more evidence. It returns since when that
// repair has left torn transactions that an earlier T would delete; 0 if it has left none.
func (pl *planner) inherit(c *plan.Consistency, at mvcc.TS) (curable mvcc.TS) {
	for _, s := range pl.in.Stores {
		old := s.Earlier
		if old == nil {
			continue
		}
		if at > old.SafeTS && old.Unproven.Regions > c.Unproven.Regions {
			c.Unproven = old.Unproven
		}
		if old.Holds() {
			continue
		}
		if c.Incomplete.Regions == 0 {
			c.Incomplete = old.Incomplete
		}
		if c.GivenUp.Regions == 0 {
			c.GivenUp = old.GivenUp
		}
		if old.TS == 0 {
			continue
		}
		c.TS = min(cmp.Or(c.TS, old.TS), old.TS)
		if at > old.TS && c.Behind.Regions == 0 {
			c.Behind = old.Behind
		}
		if old.Torn == 0 || old.TornSince > at || old.TornSince <= old.TS {
			continue
		}
		curable, c.TornSince = old.TornSince, min(cmp.Or(c.TornSince, at), old.TornSince)
		if !pl.rewind() && old.Torn > c.Torn {
			c.Torn, c.TornIn = old.Torn, old.TornIn
		}
		c.Torn = max(c.Torn, 1)
	}
	return curable
}

func (pl *planner) newerQuestion(at mvcc.TS) *plan.Question {
	return plan.AskNewer.Pose(fmt.Sprintf("newer-%s", at), pl.StoreIDs(),
		"how many transactions committed after "+at.String(), plan.TimeQuery{At: at})
}

// askAhead saves rounds: it asks about the consistent time before that is certain. The answers
// about transactions rarely move that time. Those about replicas often do.
func (pl *planner) askAhead(at mvcc.TS) {
	for _, q := range pl.ask {
		if !plan.AskKey.Is(*q) && !plan.AskCommits.Is(*q) {
			return
		}
	}
	if pl.HasActivity() {
		pl.ev.has(pl.newerQuestion(at), false)
	}
	if pl.opt.Consistent && pl.CutOff(at) {
		pl.ev.has(pl.collectedQuestion(at), false)
	}
}

// price counts the commits that a rewind to c.TS deletes. If there is none, it sets c.TS to 0.
func (pl *planner) price(c *plan.Consistency) {
	mayBeNone := c.Torn == 0 && !pl.rewind()
	if !pl.HasActivity() || !pl.ev.has(pl.newerQuestion(c.TS), pl.opt.Consistent && mayBeNone) {
		return
	}
	if c.Price = pl.commitsAfter(c.TS); c.Price.Commits == 0 && mayBeNone {
		c.TS, c.Price = 0, nil // only rollbacks are later
	}
}

// commitsAfter counts the commits after a time, from the answers to its newerQuestion.
func (pl *planner) commitsAfter(at mvcc.TS) *plan.Price {
	var all txn.Sample
	for _, a := range pl.Answers(pl.newerQuestion(at).ID) {
		if newer := plan.AskNewer.Value(a).Sample; newer != nil {
			all.Join(newer)
		}
	}
	for start, commit := range pl.ends.lockCommits {
		if commit > at {
			all.Add(start)
		}
	}
	return &plan.Price{Commits: all.Count(), Estimated: all.Level > 0}
}
