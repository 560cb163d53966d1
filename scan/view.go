package scan

import (
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// View is the data that clients read from this store at one timestamp. It follows the rules of
// TiKV's point reads. A lock counts as committed if its transaction committed. Several Rows can be
// read from one View at the same time.
type View struct {
	T mvcc.TS
	// Raw is the form of the raw data in the store.
	Raw RawMode
	// Problems lists the locks that could not be decided from this store alone. Their keys are read
	// as if these locks did not exist.
	Problems []problem.Problem

	Store    *Store
	evidence OpenEvidence
	spans    []Span // the keys of the live regions
	// commits has the Put and Delete locks that committed at or before T, by user key. If there are
	// more than maxCommits, commits is empty, and Rows uses decider to decide the locks
	// again.
	commits []txn.LockDecision
	decider *txn.Decider
}

// maxCommits is how many committed locks a View keeps in memory.
const maxCommits = 4096

// NewView decides the locks of the store at t and returns the view.
func (s *Store) NewView(t mvcc.TS) (*View, error) {
	return s.newView(t, func(ev txn.Evidence) *txn.Decider { return txn.NewDecider(t, ev) })
}

// NewViewBy is NewView with verdicts that were made from the evidence of all stores. The locks of
// all other transactions are ignored.
func (s *Store) NewViewBy(t mvcc.TS, verdicts []txn.TxnVerdict) (*View, error) {
	return s.newView(t, func(ev txn.Evidence) *txn.Decider {
		return txn.NewVerdictDecider(t, verdicts, ev)
	})
}

// newView decides all locks at t, and keeps the committed ones in the view if they fit.
func (s *Store) newView(t mvcc.TS, decider func(txn.Evidence) *txn.Decider) (*View, error) {
	v := &View{T: t, Store: s, evidence: s.ownEvidence(t), spans: s.liveSpans()}
	var err error
	if v.Raw, err = s.RawMode(); err != nil {
		return nil, err
	}
	if v.Raw == RawV1 || v.Raw == RawV1TTL {
		return v, nil // RawKV of API V1 has no transactions, and so no locks
	}
	// decideLocks calls createDecider once, and then keepCommit for each lock.
	var created *txn.Decider
	createDecider := func(ev txn.Evidence) *txn.Decider {
		created = decider(ev)
		return created
	}
	keepCommit := func(d txn.LockDecision) error {
		overflowed := v.decider != nil
		if !createsVersion(d) || overflowed {
			return nil
		}
		if len(v.commits) == limits.Of(maxCommits) {
			// There are too many: keep the decider instead of its decisions.
			v.commits, v.decider = nil, created
			return nil
		}
		v.commits = append(v.commits, cloneForRead(d))
		return nil
	}
	v.Problems, err = s.decideLocks(v.evidence, keepCommit, createDecider)
	if err != nil {
		return nil, err
	}
	return v, nil
}

// NewPlainView returns a view that ignores locks. It reads each key from the newest write record at
// or before t.
func (s *Store) NewPlainView(t mvcc.TS) (*View, error) {
	raw, err := s.RawMode()
	return &View{T: t, Store: s, spans: s.liveSpans(), Raw: raw}, err
}

// NewestRows returns the rows of [lower, upper), unencoded user keys, from the newest write
// records. It ignores locks and regions, so it works for a store that was opened with NoRegions.
func (s *Store) NewestRows(lower, upper []byte) (*Rows, error) {
	v := &View{T: mvcc.MaxTS, Store: s}
	keys := Span{Start: mvcc.LockKey(lower), End: mvcc.LockKey(upper)}
	return v.openRows([]segment{{keys, RawNone}})
}

// dbBound returns the first database key of an unencoded user key.
func (v *View) dbBound(user []byte) []byte {
	switch {
	case user == nil:
		return nil
	case v.Raw == RawV1 || v.Raw == RawV1TTL:
		return append([]byte{mvcc.DataPrefix}, user...)
	}
	return mvcc.LockKey(user) // it has no timestamp, so it sorts before all versions
}

// Rows returns the rows of [lower, upper). The bounds are unencoded user keys; nil means no bound.
func (v *View) Rows(lower, upper []byte) (*Rows, error) {
	return v.openRows(v.segments(v.dbBound(lower), v.dbBound(upper)))
}

// openRows returns an iterator over the rows of segs, which must be in key order. A segment is a
// range whose keys are either all transactional (RawNone) or all RawKV.
func (v *View) openRows(segs []segment) (*Rows, error) {
	r := &Rows{v: v, ctx: context.Background(), segs: segs}
	if len(r.segs) == 0 {
		return r, nil
	}
	lo, hi := r.segs[0].Start, r.segs[len(r.segs)-1].End
	var hasTxnKeys, hasRawKeys bool
	for _, s := range r.segs {
		hasTxnKeys = hasTxnKeys || s.raw == RawNone
		hasRawKeys = hasRawKeys || s.raw != RawNone
	}
	var err error
	if hasTxnKeys {
		if r.write, err = v.Store.DB.CF(CFWrite).NewStream(lo, hi, nil); err != nil {
			return nil, err
		}
		r.values = v.Store.Values(hi)
	}
	if hasRawKeys {
		if r.pairs, err = v.Store.DB.CF(CFDefault).NewStream(lo, hi, nil); err != nil {
			return nil, errors.Join(err, r.Close())
		}
	}
	// Committed locks count as versions. If the view could not keep them all, read them again.
	r.commits = v.commits
	if v.decider != nil {
		if r.moreCommits, err = v.walkLocks(lo, hi); err != nil {
			return nil, errors.Join(err, r.Close())
		}
	}
	r.enterSegment()
	return r, nil
}
