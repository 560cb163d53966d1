package tsbounds

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file reads the raft logs of one store for its Survey. The logs show transactions that the
// lock column family does not: prewrites whose locks are gone, and writes that are not applied yet.

// maxLoggedKeys is how many keys of applied prewrites in the raft logs of one store are remembered.
// The newest transactions are kept. Each key is looked up in every store.
const maxLoggedKeys = 20_000

// loggedPrewrites has the prewrites that were found in log entries.
type loggedPrewrites struct {
	unapplied []LoggedLock // never pruned
	// applied has the prewrites of applied entries. prune keeps those of the newest transactions.
	applied []LoggedLock
	keys    int     // number of keys in applied
	floor   mvcc.TS // prewrites of older transactions may have been pruned
}

func (g *loggedPrewrites) add(l LoggedLock) {
	if !l.Applied {
		g.unapplied = append(g.unapplied, l)
		return
	}
	g.applied = append(g.applied, l)
	g.keys += keyCount(l)
	if g.keys > 2*limits.Of(maxLoggedKeys) { // twice the limit, so that prune sorts only rarely
		g.prune()
	}
}

// keyCount counts the keys that a prewrite names: its own, and the secondary ones.
func keyCount(l LoggedLock) int { return 1 + len(l.Lock.Secondaries) }

// prune drops the prewrites of the oldest transactions, down to maxLoggedKeys keys. It always keeps
// the newest prewrite.
func (g *loggedPrewrites) prune() {
	slices.SortStableFunc(g.applied, func(a, b LoggedLock) int {
		return cmp.Compare(b.Lock.StartTS, a.Lock.StartTS)
	})
	keys := 0
	for i, l := range g.applied {
		if i > 0 && keys+keyCount(l) > limits.Of(maxLoggedKeys) {
			g.keys = keys
			g.floor = max(g.floor, l.Lock.StartTS+1)
			clear(g.applied[i:])
			g.applied = g.applied[:i]
			return
		}
		keys += keyCount(l)
	}
}

// finish prunes for the last time, and returns all prewrites that are left.
func (g *loggedPrewrites) finish() []LoggedLock {
	if g.keys > limits.Of(maxLoggedKeys) {
		g.prune()
	}
	return append(g.unapplied, g.applied...)
}

// readLog reads the raft log of one region. It collects all prewrites, and the commits and
// rollbacks of unapplied entries. newest is the largest commit_ts in unapplied entries.
func (v *surveyor) readLog(region uint64, out *Survey) (newest mvcc.TS, err error) {
	d := v.indexes[region]
	undecodable := 0
	var unapplied raftstate.Facts
	err = v.store.Raft.Entries(region, d.Truncated+1, d.Last+1,
		func(e raftstate.Entry) error {
			cmd, err := raftstate.Decode(e)
			if err != nil {
				undecodable++
				return nil
			}
			if e.Index > d.Applied {
				unapplied.Add(&cmd)
			}
			for i := range cmd.Requests {
				q := &cmd.Requests[i]
				switch {
				case q.Op != raftstate.OpPut:
				case q.CF == scan.CFLock:
					v.addPrewrite(q, e.Index <= d.Applied)
				case q.CF == scan.CFWrite && e.Index > d.Applied:
					out.Pending = appendPending(out.Pending, q)
				}
			}
			return nil
		})
	if err != nil && !errors.Is(err, errs.ErrCorrupt) {
		return 0, err
	}
	if err != nil {
		out.Unreadable = append(out.Unreadable, fmt.Sprintf("log of region %d on store %d: %v",
			region, out.StoreID, err))
	} else if undecodable > 0 {
		out.Unreadable = append(out.Unreadable,
			fmt.Sprintf("log of region %d on store %d: %s not decode", region, out.StoreID,
				humanize.Plural(undecodable, "entry does", "entries do")))
	}
	return unapplied.Writes.MaxCommitTS, nil
}

// addPrewrite remembers the locks of one request. It skips locks that do not decode: the command
// check reports them.
func (v *surveyor) addPrewrite(q *raftstate.Request, applied bool) {
	user, _, err := mvcc.DecodeBytes(q.Key)
	if err != nil {
		return
	}
	locks, shared, err := mvcc.ParseLocks(q.Value)
	if err != nil || shared {
		return
	}
	for _, l := range locks {
		if l.Pessimistic() {
			continue
		}
		v.prewrites.add(LoggedLock{UserKey: bytes.Clone(user), Lock: txn.WithoutValue(l),
			Applied: applied})
	}
}

// appendPending appends the commit or rollback that an unapplied put would add.
func appendPending(to []Pending, q *raftstate.Request) []Pending {
	user, end, err := mvcc.DecodeBytes(q.Key)
	if err != nil || len(end) != 8 {
		return to
	}
	user, ts := bytes.Clone(user), mvcc.KeyTS(end)
	w, err := mvcc.ParseWrite(q.Value)
	switch {
	case err != nil:
		return to
	case w.Type == mvcc.WriteRollback:
		// A Pending without a CommitTS is a rollback.
		return append(to, Pending{AtKey: txn.AtKey{Key: user, Start: w.StartTS}})
	case w.OverlappedRollback:
		// This commit record also stands for the rollback of another transaction, whose start_ts
		// equals the commit_ts.
		to = append(to, Pending{AtKey: txn.AtKey{Key: user, Start: ts}})
	}
	return append(to,
		Pending{txn.AtKey{Key: user, Start: w.StartTS},
			PendingWrite{CommitTS: ts, Type: w.Type}})
}

// newestLogged returns the largest commit_ts in a range of log entries. complete is false if
// entries are missing or do not decode, or if an entry ingests a file, which may hold any commit.
func newestLogged(s *scan.Store, r LogRange) (newest mvcc.TS, complete bool, err error) {
	var f raftstate.Facts
	complete = true
	next := r.From + 1
	err = s.Raft.Entries(r.Region, r.From+1, r.To+1, func(e raftstate.Entry) error {
		if e.Index != next {
			complete = false
		}
		next = e.Index + 1
		cmd, err := raftstate.Decode(e)
		if err != nil || !cmd.Understood() {
			complete = false
			return nil
		}
		f.Add(&cmd)
		return nil
	})
	if errors.Is(err, errs.ErrCorrupt) {
		return f.Writes.MaxCommitTS, false, nil
	}
	reachedEnd := next == r.To+1
	return f.Writes.MaxCommitTS, complete && reachedEnd && f.Writes.Ingests == 0, err
}
