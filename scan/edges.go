package scan

import (
	"bytes"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Edges returns the first and the last transactional row of a span, regardless of regions. seek
// says which rows count. committed has the sorted start_ts of the transactions whose locks count as
// committed. Damage sets Unsure in the result.
func (s *Store) Edges(ctx context.Context, span keyrange.Span, seek replicastate.Seek,
	committed []mvcc.TS) (replicastate.Edges, error) {
	lower, upper := Bounds(span)
	f := edgeFinder{Seek: seek, committed: committed, upper: upper,
		c: s.NewCursor(ctx, Selection{Lower: lower, Upper: upper})}
	var e replicastate.Edges
	found := f.findFrom(lower)
	if found {
		e.First = f.edge
		if !seek.OnlyFirst {
			f.findLast()
			e.Last = f.edge
		}
	}
	err := f.c.Close()
	e.Unsure = f.undecodable
	if errs.Unreadable(err) {
		e.Unsure, err = true, nil
	}
	return e, err
}

// edgeFinder is the state of one call of Edges. It narrows the range between key and upper, in
// which the last row lies.
type edgeFinder struct {
	replicastate.Seek
	committed []mvcc.TS
	c         *Cursor

	// key and edge are the highest row that findFrom has found: its database key, and its form in
	// the result.
	key  []byte
	edge replicastate.Edge
	// upper is the database key at which the search ends. findFrom lowers it when it finds none.
	upper []byte
	// undecodable is set when a key, a lock or a version does not decode.
	undecodable bool
}

// findFrom seeks to a database key, and then to the first row that counts. It returns false if
// there is none.
func (f *edgeFinder) findFrom(key []byte) bool {
	if bytes.Compare(key, f.upper) >= 0 {
		return false
	}
	f.c.Jump(key)
	for f.c.nextBelow(f.upper) {
		ts, counts := f.evaluateRow()
		if !counts {
			continue
		}
		user, err := mvcc.UserKey(f.c.Key)
		if err != nil {
			f.undecodable = true
			continue
		}
		f.key, f.edge = bytes.Clone(f.c.Key), replicastate.Edge{Key: bytes.Clone(user), TS: ts}
		return true
	}
	f.upper = key
	return false
}

// findLast moves from a row that counts to the last such row. SSTs can be read only forwards, so it
// searches with findFrom. It finds the first byte of the last key by bisection, then the second
// byte, and so on. After the last byte, no longer key can follow: no encoded key is a prefix of
// another. It passes each row at most once.
func (f *edgeFinder) findLast() {
	for i := 0; i < len(f.key); i++ {
		// Byte i of the last key is between f.key[i] and high. Each round narrows that range: if
		// findFrom finds a row, it raises f.key.
		high := 0xFF
		for int(f.key[i]) < high {
			mid := (int(f.key[i]) + high + 1) / 2
			probe := append(slices.Clip(f.key[:i]), byte(mid))
			found := f.findFrom(probe)
			if !found {
				high = mid - 1
			}
		}
	}
}

// evaluateRow tells whether the current row counts. It does if a reader at f.At sees it. With
// f.Deleted, it also counts if a committed lock or a version after f.DeletedAfter has deleted it.
// The timestamp is the commit_ts of the deciding version, or the start_ts of the deciding lock.
func (f *edgeFinder) evaluateRow() (mvcc.TS, bool) {
	// A committed lock of a Put or Delete is newer than all versions, so it decides. At MaxTS, each
	// lock counts as committed.
	if raw := f.c.Lock(); raw != nil {
		locks, _, err := mvcc.ParseLocks(raw)
		f.undecodable = f.undecodable || err != nil
		for _, l := range locks {
			_, committed := slices.BinarySearch(f.committed, l.StartTS)
			countsAsCommitted := committed || f.At == mvcc.MaxTS
			changesRow := l.Type == mvcc.LockPut || l.Type == mvcc.LockDelete
			if countsAsCommitted && changesRow {
				return l.StartTS, f.Deleted || l.Type == mvcc.LockPut
			}
		}
	}
	w, commit, visible, err := mvcc.Visible(f.At, func() (mvcc.TS, []byte, bool) {
		v, ok := f.c.nextRecord(&f.c.versions)
		return v.TS, v.Value, ok
	})
	f.undecodable = f.undecodable || err != nil
	// w.Type is 0 if the row has no Put or Delete up to f.At.
	deletionCounts := f.Deleted && w.Type != 0 && commit > f.DeletedAfter
	return commit, err == nil && (visible || deletionCounts)
}
