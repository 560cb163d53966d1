package decide

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/txn"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// locked is a transaction that has locks on some store.
type locked struct {
	mvcc.TxnKey
	locks []*plan.LockReport
	keys  []string // that its locks name: the primary, and the secondaries of an async commit
}

// earliest returns the lowest commit_ts that the locks allow.
func (t *locked) earliest() (ts mvcc.TS) {
	for _, l := range t.locks {
		ts = max(ts, l.StartTS+1, l.ForUpdateTS+1, l.MinCommitTS)
	}
	return ts
}

// lockedTxns returns the transactions of the reported locks, by start_ts, up to until.
func (pl *planner) lockedTxns(until mvcc.TS) (out []*locked) {
	all := map[mvcc.TxnKey]*locked{}
	for _, l := range pl.in.Locks {
		if l.StartTS > until {
			continue // in a report that was made without T
		}
		k := txn.KeyOf(l.Lock())
		if all[k] == nil {
			all[k] = &locked{TxnKey: k, keys: []string{k.Primary}}
		}
		t := all[k]
		t.locks = append(t.locks, l)
		for _, s := range l.Secondaries {
			t.keys = append(t.keys, string(s))
		}
	}
	for _, k := range slices.SortedFunc(maps.Keys(all), mvcc.TxnKey.Compare) {
		all[k].keys = slices.Compact(slices.Sorted(slices.Values(all[k].keys)))
		out = append(out, all[k])
	}
	return out
}

// transactions decides the transactions that have locks, and looks for torn ones. It uses the
// reports and the answers of the stores. If an answer is missing, it adds a question to the plan.
func (pl *planner) transactions() {
	pl.ev = pl.newAnswered()
	pl.findEnds()
	pl.findTears()
	j := txn.NewJudge(pl.lastTS(), pl.ev)
	all := pl.lockedTxns(pl.lastTS())
	for _, t := range all {
		for _, l := range t.locks {
			j.Note(txn.LockAt{UserKey: l.Key, Lock: l.Lock()})
		}
	}
	// If no region can lag, clients resolve every lock. Only damage or an earlier repair can have
	// left one that they fail on.
	lags := pl.mayLag()
	if !pl.rewind() && !lags {
		all = slices.DeleteFunc(all, func(t *locked) bool { return !pl.mayBeStuck(t) })
	}
	// Without a rewind, a plan without the answers only leaves the locks as they are.
	needed := pl.rewind() || lags && pl.opt.Consistent
	searched := !pl.rewind() && !lags || pl.searchCommits(j, all)
	unresolved := problem.UnresolvedLocks{}
	for _, t := range all {
		v, answered := pl.verdict(j, t, needed)
		if pl.rewind() {
			pl.txns = append(pl.txns,
				txn.TxnVerdict{Txn: t.TxnKey, Verdict: v, Locks: len(t.locks)})
		}
		if !answered {
			continue
		}
		pl.noteLocked(t, v)
		switch {
		case !pl.rewind() && v.Outcome == txn.OutcomeCommitted:
			pl.commitLocks(t, v.CommitTS)
		case pl.rewind() && v.Outcome == txn.OutcomeUnknown && searched:
			unresolved.Keys += len(t.locks)
			unresolved.Txns = append(unresolved.Txns, t.TxnKey)
		}
	}
	if unresolved.Keys > 0 {
		pl.problem(&unresolved)
	}
}

// searchCommits asks all stores for commit records of the transactions, at keys that no lock names.
// It returns false if the answers are missing.
func (pl *planner) searchCommits(j *txn.Judge, all []*locked) bool {
	q := pl.commitsQuestion(pl.lastTS(), slices.DeleteFunc(slices.Clone(all),
		func(t *locked) bool { return j.Late(t.TxnKey) != "" }))
	if q == nil || !pl.HasActivity() {
		return true
	}
	// The plan that has found T has asked about all locks, and about all times.
	if pl.opt.Found != nil &&
		pl.answeredBy(pl.commitsQuestion(mvcc.MaxTS, pl.lockedTxns(mvcc.MaxTS))) {
		return true
	}
	return pl.ev.has(q, pl.rewind() || pl.opt.Consistent)
}

// commitsQuestion returns nil if there is no transaction.
func (pl *planner) commitsQuestion(until mvcc.TS, txns []*locked) *plan.Question {
	q := plan.CommitsQuery{Until: until}
	for _, t := range txns {
		q.Starts = append(q.Starts, t.StartTS)
	}
	if q.Starts = slices.Compact(q.Starts); len(q.Starts) == 0 {
		return nil
	}
	id := fmt.Sprintf("commits-%s-%s", until, plan.FingerprintOf(fmt.Append(nil, q.Starts)))
	return plan.AskCommits.Pose(id, pl.StoreIDs(),
		"whether transactions with locks have committed at other keys", q)
}

// verdict returns the outcome of a transaction, and whether the stores were asked about its keys.
func (pl *planner) verdict(j *txn.Judge, t *locked, needed bool) (v txn.Verdict, answered bool) {
	if why := j.Late(t.TxnKey); why != "" {
		return txn.Verdict{Outcome: txn.OutcomeLate, Reason: why}, false
	}
	answered = true
	for _, key := range t.keys {
		q := keyQuestion(raftstate.Key(key), t.StartTS, pl.StoreIDs())
		answered = pl.ev.has(q, needed) && answered
	}
	if !answered {
		return txn.Verdict{Outcome: txn.OutcomeUnknown,
			Reason: "the stores have not answered yet: run collect --answer, then plan again"}, false
	}
	pl.ev.start = t.StartTS
	v, err := j.Verdict(t.TxnKey)
	if err != nil {
		v = txn.Verdict{Outcome: txn.OutcomeUnknown, Reason: err.Error()}
	}
	return v, true
}

// mayBeStuck tells whether clients may fail on the locks of an async commit. They do if one
// secondary has committed and another one is missing: "commit TS mismatch in async commit
// recovery".
func (pl *planner) mayBeStuck(t *locked) bool {
	kept := map[string]bool{}
	for _, l := range t.locks {
		kept[string(l.Key)] = kept[string(l.Key)] || pl.ev.kept(l)
	}
	unlocked := 0
	for _, key := range t.keys {
		unlocked += plan.Btoi(!kept[key])
	}
	return kept[t.Primary] && unlocked >= 2
}

// noteLocked adds what a transaction with locks says about the ends of the replicas.
func (pl *planner) noteLocked(t *locked, v txn.Verdict) {
	primary := []byte(t.Primary)
	commit := cmp.Or(v.CommitTS, pl.ev.commits[t.StartTS])
	if commit == 0 {
		rolledBack, _ := pl.ev.RollbackAt(primary, t.StartTS)
		if rolledBack || !slices.ContainsFunc(t.locks, pl.ev.kept) {
			return
		}
		pl.ends.undecided = append(pl.ends.undecided,
			consistent.Undecided{Earliest: t.earliest(), Primary: mvcc.EncodeBytes(nil, primary)})
		return
	}
	pl.ends.lockCommits[t.StartTS] = commit
	for _, key := range t.keys {
		if pl.ev.state([]byte(key), t.StartTS) == keyMissing && !pl.collected(commit) {
			pl.ends.tear(t.StartTS, commit, []byte(key), pl.pieceOf([]byte(key)))
		}
	}
	// A two-phase commit commits its primary first.
	if pl.ev.state(primary, t.StartTS) == keyLocked {
		pl.ends.lacks(pl.pieceOf(primary), primary, commit)
	}
	for _, l := range t.locks {
		if x := pl.pieceOf(l.Key); pl.ev.kept(l) && !pl.collected(commit) &&
			max(pl.closed(x), pl.activity(x).Mark) < commit {
			pl.ends.locked[x] = min(cmp.Or(pl.ends.locked[x], commit), commit)
			pl.ends.lacking[pieceTable{x, tableOf(l.Key)}] = true
		}
	}
}

// commitLocks plans what clients need to finish a committed transaction. They follow these rules
// (tikv/client-go txnkv/txnlock/lock_resolver.go):
//   - If the primary has a commit record, they commit the other locks. TiKV refuses that for a lock
//     whose min_commit_ts is above the commit_ts.
//   - If the primary has an async-commit lock, they commit if every secondary has such a lock or a
//     commit record. If one has a commit record and another one has nothing, they fail for ever.
//   - In all other cases they roll the locks back, also if another key has committed.
//
// So it is nearly always enough to commit the primary.
func (pl *planner) commitLocks(t *locked, commit mvcc.TS) {
	if !slices.ContainsFunc(t.locks, pl.ev.kept) {
		return
	}
	keys := map[string]bool{}
	state := func(key string) keyState { return pl.ev.state([]byte(key), t.StartTS) }
	if state(t.Primary) != keyCommitted && slices.ContainsFunc(t.keys, func(key string) bool {
		return state(key) != keyLockedAsync && state(key) != keyCommitted
	}) {
		keys[t.Primary] = true
	}
	for _, l := range t.locks {
		if l.MinCommitTS > commit && pl.ev.kept(l) && state(string(l.Key)) != keyCommitted {
			keys[string(l.Key)] = true
		}
	}
	for key := range keys {
		if x := pl.pieceOf([]byte(key)); x.claim != nil && !appliesOffline(x.p, pl.follow(x.p)) {
			pl.ends.stuck++
			return
		}
	}
	pl.ends.completed += plan.Btoi(len(keys) > 0)
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		x := pl.pieceOf([]byte(key))
		pl.commits[string(x.start)] = append(pl.commits[string(x.start)],
			plan.LockCommit{Key: raftstate.Key(key), StartTS: t.StartTS, CommitTS: commit})
		if x.claim != nil {
			x.g.commits = true
		}
	}
}

// appliesOffline tells whether the repair can apply the whole log of a replica, and so can change
// its data afterwards.
func appliesOffline(p *plan.PeerReport, o outcome) bool {
	return !p.HasSnapshot() && !slices.ContainsFunc(p.EntriesAbove(p.Applied),
		func(g plan.LogGroup) bool {
			return g.Last <= o.index && (g.Blocked != "" || g.Kind == plan.GroupOpaque)
		})
}
