package collect

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// unappliedFacts has the locks, commits and rollbacks in the unapplied entries of a store.
//
// The planner asks the stores about transactions, for example: has the transaction with start_ts
// 100 committed at the key k (report.KeyQuery)? The commit may be only in a raft log, and not yet
// in the data. So the answers combine the data with these facts. readUnapplied collects them.
type unappliedFacts struct {
	// asked has the plan's questions about single keys, by encoded key.
	asked map[string][]report.KeyQuery
	// facts has the changes that concern each of these questions, in the order of the log.
	facts   map[regionKey][]report.KeyFact
	commits []report.FoundCommit // one for each transaction and entry
	changes txn.Changes
}

// regionKey is a report.KeyQuery in the raft log of one region.
type regionKey struct {
	region uint64
	key    string
	start  mvcc.TS
}

// readUnapplied reads the unapplied entries of all regions, once for all questions.
func (c *collector) readUnapplied() (*unappliedFacts, error) {
	u := &unappliedFacts{asked: map[string][]report.KeyQuery{},
		facts: map[regionKey][]report.KeyFact{}}
	for _, q := range c.options.Questions {
		if report.AskKey.Is(q) {
			at, _ := report.AskKey.Argument(q) // writeAnswers refuses a bad one
			key := string(mvcc.EncodeBytes(nil, at.Key))
			u.asked[key] = append(u.asked[key], at)
		}
	}
	for _, r := range c.store.Regions {
		if !r.Live() {
			continue
		}
		raft, _, err := c.raftState(r.ID)
		if err = errs.IgnoreUnreadable(err); err != nil {
			return nil, err
		}
		d := raftstate.Derive(raft, r.Apply)
		if d.Last <= d.Applied {
			continue
		}
		// Skip the entries that cannot be read; c.store.Met notes them as damage of the store. Also
		// skip those that do not decode: the report of the replica lists them as opaque.
		err = raftlog.Readable(c.store.Raft, r.ID, d.Applied+1, raftlog.After(d.Last), c.store.Met,
			func(e raftstate.Entry) error {
				if cmd, err := raftstate.Decode(e); err == nil {
					c.addUnapplied(u, r.ID, e.Index, cmd.Requests)
				}
				return nil
			})
		if err != nil {
			return nil, err
		}
	}
	return u, nil
}

// addUnapplied adds the commits of one log entry to u, and its changes of the keys in u.asked.
func (c *collector) addUnapplied(u *unappliedFacts, region, index uint64,
	requests []raftstate.Request) {
	for _, req := range requests {
		key := req.Key
		if req.CF == scan.CFWrite {
			var commit mvcc.TS
			key, commit, _ = mvcc.SplitLogKey(req.Key)
			w, err := mvcc.PeekWrite(req.Value)
			isCommit := err == nil && commit != 0 && w.Type != mvcc.WriteRollback
			x := report.FoundCommit{StartTS: w.StartTS, CommitTS: commit,
				RegionID: region, Index: index}
			// An entry commits many keys of one transaction in a row. One of them is enough.
			repeated := len(u.commits) > 0 && u.commits[len(u.commits)-1] == x
			if isCommit && !repeated {
				u.commits = append(u.commits, x)
			}
			if isCommit {
				u.changes.Add(key, commit, w)
			}
		}
		for _, q := range u.asked[string(key)] {
			if f, ok := c.factOf(req, key, region, index, q); ok {
				at := regionKey{region, string(q.Key), q.StartTS}
				u.facts[at] = append(u.facts[at], f)
			}
		}
	}
}

// factOf returns the change that a request would make at the key of q; false if it makes none that
// concerns the transaction of q. enc is the encoded key.
func (c *collector) factOf(req raftstate.Request, enc []byte, region, index uint64,
	q report.KeyQuery) (report.KeyFact, bool) {
	f := report.KeyFact{Index: index}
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
				r := reportLock(c.store.Ident.StoreID, region, index, q.Key, l)
				f.Lock = &r
				return f, true
			}
		}
	// A write record of the key: its own key is enc and a timestamp of 8 bytes.
	case req.CF == scan.CFWrite && req.Op == raftstate.OpPut &&
		len(req.Key) == len(enc)+8 && slices.Equal(req.Key[:len(enc)], enc):
		_, ts, ok := mvcc.SplitLogKey(req.Key)
		w, err := mvcc.ParseWrite(req.Value)
		if !ok || err != nil {
			return f, false
		}
		switch {
		case w.Type == mvcc.WriteRollback && w.StartTS == q.StartTS,
			w.OverlappedRollback && ts == q.StartTS:
			f.Rollback = true
			return f, true
		case w.Type != mvcc.WriteRollback && w.StartTS == q.StartTS:
			f.Commit = &report.CommitFact{CommitTS: ts, Type: string(rune(w.Type))}
			return f, true
		}
	}
	return f, false
}
