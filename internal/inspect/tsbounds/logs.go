package tsbounds

import (
	"bytes"
	"cmp"
	"context"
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

// This file reads the raft logs of one store. Their applied entries show transactions that the lock
// column family does not: prewrites whose locks are gone.

// maxLoggedKeys is how many keys of such prewrites are looked up.
const maxLoggedKeys = 20_000

// loggedPrewrites has the prewrites of the newest transactions in applied log entries.
type loggedPrewrites struct {
	applied []txn.LockAt
	keys    int     // number of keys in applied
	floor   mvcc.TS // prewrites of older transactions may have been pruned
}

// joinPrewrites joins the prewrites of all stores, each once.
func joinPrewrites(surveys []*survey) *loggedPrewrites {
	type keyStart struct {
		key   string
		start mvcc.TS
	}
	g, has := new(loggedPrewrites), map[keyStart]bool{}
	for _, s := range surveys {
		g.floor = max(g.floor, s.LogFloor)
		for _, l := range s.Prewrites {
			if k := (keyStart{string(l.UserKey), l.Lock.StartTS}); !has[k] {
				has[k] = true
				g.add(l)
			}
		}
	}
	return g
}

func (g *loggedPrewrites) add(l txn.LockAt) {
	g.applied = append(g.applied, l)
	g.keys += keyCount(l)
	if g.keys > 2*limits.Of(maxLoggedKeys) { // twice the limit, so that prune sorts only rarely
		g.prune()
	}
}

// keyCount counts the keys that a prewrite names: its own, and the secondary ones.
func keyCount(l txn.LockAt) int { return 1 + len(l.Lock.Secondaries) }

// prune drops the prewrites of the oldest transactions, down to maxLoggedKeys keys. It always keeps
// the newest prewrite.
func (g *loggedPrewrites) prune() {
	slices.SortStableFunc(g.applied, func(a, b txn.LockAt) int {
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
func (g *loggedPrewrites) finish() []txn.LockAt {
	if g.keys > limits.Of(maxLoggedKeys) {
		g.prune()
	}
	return g.applied
}

// readLog reads the raft log of one region. It collects the prewrites of applied entries. newest
// is the largest commit_ts in unapplied entries.
func (v *surveyor) readLog(region uint64, out *survey) (newest mvcc.TS, err error) {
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
				return nil
			}
			for i := range cmd.Requests {
				if q := &cmd.Requests[i]; q.Op == raftstate.OpPut && q.CF == scan.CFLock {
					v.addPrewrite(q)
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
func (v *surveyor) addPrewrite(q *raftstate.Request) {
	user, _, err := mvcc.DecodeBytes(q.Key)
	if err != nil {
		return
	}
	locks, shared, err := mvcc.ParseLocks(q.Value)
	if err != nil || shared {
		return
	}
	for _, l := range locks {
		if !l.Pessimistic() {
			v.prewrites.add(txn.LockAt{UserKey: bytes.Clone(user), Lock: txn.WithoutValue(l)})
		}
	}
}

// logRange names the raft log entries (From, To] of a region.
type logRange struct{ Region, From, To uint64 }

// logAnswer has the results of newestLogged.
type logAnswer struct {
	Newest   mvcc.TS
	Complete bool
}

func (l local) readRanges(_ context.Context, ranges []logRange) (a []logAnswer, err error) {
	a = make([]logAnswer, len(ranges))
	for i := 0; i < len(ranges) && err == nil; i++ {
		a[i].Newest, a[i].Complete, err = newestLogged(l.store, ranges[i])
	}
	return a, err
}

// newestLogged returns the largest commit_ts in a range of log entries. complete is false if
// entries are missing or do not decode, or if an entry ingests a file, which may hold any commit.
func newestLogged(s *scan.Store, r logRange) (newest mvcc.TS, complete bool, err error) {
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
