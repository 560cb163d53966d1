package cluster

import (
	"bytes"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// versionValues reads the values of versions. Most are recent, so it looks into the write-ahead
// logs first: a lookup in the SSTs reads a block of old rows on each level.
type versionValues struct {
	store *scan.Store
	keys  Span // of all versions

	// ssts has the numbers of the SSTs with long values in keys, and newestInSSTs their highest
	// sequence number. The first open sets them.
	ssts         map[uint64]bool
	newestInSSTs uint64

	// all reads the entire default column family; nil before the first long value. logged reads it
	// without the SSTs, and may be nil. last is the key that was sought last.
	all    *scan.Values
	logged *rocks.Pass
	last   []byte
}

// fill sets the value of a version, which is valid until the next call. If the value is damaged or
// missing, it sets r.Err instead.
func (v *versionValues) fill(r *Row, w mvcc.Write) error {
	if !w.NeedsDefault() {
		r.Value = w.ShortValue
		return nil
	}
	// A long value is stored under the start_ts of its transaction.
	r.Value, _, r.Err = v.get(mvcc.DataKey(r.Key, w.StartTS))
	return errs.IgnoreUnreadable(r.Err)
}

// get returns the long value with a database key. loggedAt is its sequence number if no SST has it,
// and else 0. errs.Unreadable is true for the error if the value is damaged or missing.
func (v *versionValues) get(key []byte) (value []byte, loggedAt uint64, err error) {
	// Pessimistic transactions can commit in another order than they began, and both readers only
	// go forward.
	if v.all == nil || bytes.Compare(key, v.last) < 0 {
		if err := v.open(key); err != nil {
			return nil, 0, err
		}
	}
	v.last = key
	if v.seekLogged(key) {
		return v.logged.Value(), v.logged.Seq(), nil
	}
	value, found, err := v.all.Get(key)
	if !found && err == nil {
		err = &errs.Error{Class: errs.ErrCorrupt, Op: "read", Path: v.store.Layout.KVDir,
			CF: scan.CFDefault, Key: key, Reason: "the value of a version is missing"}
	}
	return value, 0, err
}

// LongValues reads the values of versions at any key. It is fastest if the keys ascend.
type LongValues struct{ versionValues }

// NewLongValues returns a reader that the caller must close.
func NewLongValues(s *scan.Store) *LongValues {
	return &LongValues{versionValues{store: s, keys: scan.SpanOf(nil, nil)}}
}

// Get is versionValues.get.
func (v *LongValues) Get(key []byte) (value []byte, loggedAt uint64, err error) {
	return v.get(bytes.Clone(key))
}

// Fill is versionValues.fill.
func (v *LongValues) Fill(r *Row, w mvcc.Write) error { return v.fill(r, w) }

// Close closes the SSTs.
func (v *LongValues) Close() error { return v.close() }

// open replaces both readers by new ones that begin at a database key.
func (v *versionValues) open(key []byte) (err error) {
	if err := v.close(); err != nil {
		return err
	}
	values := v.store.DB.CF(scan.CFDefault)
	if v.ssts == nil {
		v.ssts = map[uint64]bool{}
		for _, f := range values.Touching(v.keys.Start, v.keys.End) {
			v.ssts[f.Number], v.newestInSSTs = true, max(v.newestInSSTs, f.LargestSeq)
		}
	}
	v.all = v.store.Values(v.keys.End)
	v.logged, err = values.NewPassWithout(v.ssts, key, v.keys.End, nil)
	return errs.IgnoreUnreadable(err) // all reports the damage, for each value that it hides
}

// seekLogged tells whether logged has the value of a key, and no SST can hide it.
func (v *versionValues) seekLogged(key []byte) bool {
	p := v.logged
	if p == nil {
		return false
	}
	p.SeekGE(key)
	return p.Valid() && bytes.Equal(p.User(), key) && p.Kind() == ikey.KindPut && !p.Covered() &&
		p.Seq() > v.newestInSSTs
}

func (v *versionValues) close() (err error) {
	if v.logged != nil {
		err = errs.IgnoreUnreadable(v.logged.Close())
	}
	if v.all != nil {
		err = errors.Join(err, v.all.Close())
	}
	v.all, v.logged = nil, nil
	return err
}
