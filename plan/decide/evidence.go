package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

func keyQuestion(key raftstate.Key, start mvcc.TS, stores []uint64) *plan.Question {
	return plan.AskKey.Pose(keyQuestionID(key, start), stores,
		"whether the transaction with this start_ts committed: "+start.String(),
		plan.KeyQuery{Key: key, StartTS: start})
}

func keyQuestionID(key raftstate.Key, start mvcc.TS) string {
	return fmt.Sprintf("key-%s-%s", key, start)
}

// answeredBy tells whether every store that a question goes to has answered it.
func (pl *planner) answeredBy(q *plan.Question) bool {
	for _, s := range q.Stores {
		if pl.Answer(q.ID, s) == nil {
			return false
		}
	}
	return true
}

// answered implements txn.Evidence with the answers of the stores. A commit record or a rollback
// record counts on every store. A lock, or the absence of records, counts only on the store whose
// replica the region keeps.
type answered struct {
	pl      *planner
	locks   map[string][]*plan.LockReport // by raw user key
	commits map[mvcc.TS]mvcc.TS           // that the stores have found at any key, by start_ts
	start   mvcc.TS                       // of the transaction that is being judged
	open    bool                          // a question about transactions has no answer yet
}

func (pl *planner) newAnswered() *answered {
	e := &answered{pl: pl, locks: map[string][]*plan.LockReport{}, commits: map[mvcc.TS]mvcc.TS{}}
	for _, l := range pl.in.Locks {
		e.locks[string(l.Key)] = append(e.locks[string(l.Key)], l)
	}
	for _, t := range pl.in.Logged {
		e.commits[t.StartTS] = t.CommitTS
	}
	for a, found := range plan.AskCommits.Values(pl.in.Answers) {
		for _, c := range found.Commits {
			if e.counts(a.StoreID, c.RegionID, c.Index) {
				e.commits[c.StartTS] = c.CommitTS
			}
		}
	}
	return e
}

// has tells whether the stores have answered a question. If not, it adds the question to the plan.
// needed: the plan is not final without the answer.
func (e *answered) has(q *plan.Question, needed bool) bool {
	if e.pl.answeredBy(q) {
		return true
	}
	e.pl.pose(q, needed)
	e.open = true
	return false
}

// pose adds a question to the plan. needed: the plan is not final without the answer.
func (pl *planner) pose(q *plan.Question, needed bool) {
	if old := pl.ask[q.ID]; old != nil {
		q.Stores = slices.Compact(slices.Sorted(slices.Values(slices.Concat(old.Stores, q.Stores))))
		needed = needed || !pl.optional[q.ID]
	}
	pl.ask[q.ID], pl.optional[q.ID] = q, !needed
}

// pieceOf returns the piece of the key space that has a raw user key.
func (pl *planner) pieceOf(user []byte) *piece {
	key := mvcc.EncodeBytes(nil, user)
	return &pl.winnersOf(key, append(key, 0))[0]
}

// home returns the replica that serves a key after the repair; nil without one.
func (e *answered) home(user []byte) *plan.PeerReport {
	if x := e.pl.pieceOf(user); x.claim != nil {
		return x.p
	}
	return nil
}

// kept tells whether a lock is on the replica that serves its key after the repair.
func (e *answered) kept(l *plan.LockReport) bool {
	home := e.home(l.Key)
	return home != nil && home.StoreID == l.StoreID
}

// counts tells whether a fact is part of the result. Facts from the data always are. A fact from a
// log entry is, if the kept replica has the same entry.
func (e *answered) counts(store, region, index uint64) bool {
	if index == 0 {
		return true
	}
	g := e.pl.group(region)
	p := g.peerOn(store)
	return p != nil && g.best != nil && index <= plan.CommonEnd(g.best, p) &&
		index <= g.outcome.index
}

func (e *answered) facts(user []byte, start mvcc.TS, f func(a *plan.Answer, k plan.KeyFact) bool) {
	for _, a := range e.pl.Answers(keyQuestionID(user, start)) {
		at := plan.AskKey.Value(a)
		for _, k := range at.Facts {
			if e.counts(a.StoreID, at.RegionID, k.Index) && f(a, k) {
				return
			}
		}
	}
}

// keyState is what the result of a plan has of one transaction at one key.
type keyState uint8

const (
	keyUnknown keyState = iota // not answered, or damage may hide it
	keyMissing                 // neither a commit record nor a prewritten lock
	keyLocked
	keyLockedAsync
	keyCommitted
)

// state returns what the kept replica has of a transaction at a key.
func (e *answered) state(user []byte, start mvcc.TS) keyState {
	x := e.pl.pieceOf(user)
	if x.claim == nil {
		return keyMissing
	}
	a := plan.AskKey.Value(e.pl.Answer(keyQuestionID(user, start), x.p.StoreID))
	if a == nil || !a.Here {
		return keyUnknown
	}
	state, end := keyMissing, e.pl.follow(x.p).index
	for _, k := range a.Facts {
		switch {
		case k.Index > end && a.RegionID == x.p.RegionID:
		case k.Commit != nil:
			return keyCommitted
		case k.Lock != nil && k.Lock.AsyncCommit:
			state = keyLockedAsync
		case k.Lock != nil && !k.Lock.Lock().Pessimistic():
			state = keyLocked
		case k.Lock != nil || k.Unlock:
			state = keyMissing
		}
	}
	// After a merge, the log of another region has the later writes to the key.
	if a.RegionID != x.p.RegionID || !e.pl.asReported(x) {
		return keyUnknown
	}
	return state
}

// asReported tells whether the result has exactly the records that the store of a piece knows of.
func (pl *planner) asReported(x *piece) bool {
	return pl.rests[x.p] == nil && !x.p.HasSnapshot() && pl.gaps(x.p, pl.follow(x.p)) == ""
}

// CommitOf and the following methods implement txn.Evidence.
func (e *answered) CommitOf(start mvcc.TS) (mvcc.TS, error) { return e.commits[start], nil }

func (e *answered) WriteByStart(user []byte, start mvcc.TS) (commit mvcc.TS, w mvcc.Write,
	found bool, err error) {
	e.facts(user, start, func(_ *plan.Answer, k plan.KeyFact) bool {
		if k.Commit != nil && len(k.Commit.Type) == 1 {
			commit, w, found = k.Commit.CommitTS,
				mvcc.Write{Type: k.Commit.Type[0], StartTS: start}, true
		}
		return found
	})
	return commit, w, found, nil
}

func (e *answered) RollbackAt(user []byte, start mvcc.TS) (rolled bool, err error) {
	e.facts(user, start, func(_ *plan.Answer, k plan.KeyFact) bool {
		rolled = k.Rollback
		return rolled
	})
	return rolled, nil
}

func (e *answered) LockOf(user []byte) (out []mvcc.Lock, err error) {
	home := e.home(user)
	if home == nil {
		return nil, nil
	}
	for _, l := range e.locks[string(user)] {
		if l.StoreID != home.StoreID {
			continue
		}
		if g := e.pl.group(l.RegionID); l.Index > 0 && (g == nil || g.best == nil ||
			l.Index > g.outcome.index) {
			continue
		}
		gone := false
		e.facts(user, l.StartTS, func(a *plan.Answer, k plan.KeyFact) bool {
			gone = k.Unlock && a.StoreID == home.StoreID && k.Index > l.Index
			return gone
		})
		if !gone {
			out = append(out, l.Lock())
		}
	}
	return out, nil
}

func (e *answered) Here(user []byte) bool {
	h := e.home(user)
	if h == nil {
		return false
	}
	a := plan.AskKey.Value(e.pl.Answer(keyQuestionID(user, e.start), h.StoreID))
	return a != nil && a.Here
}
