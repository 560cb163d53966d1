package cluster

import (
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// LongValues reads the values of versions. It is fastest if the keys ascend.
type LongValues struct {
	*scan.Values
	store *scan.Store
}

// NewLongValues returns a reader that the caller must close.
func NewLongValues(s *scan.Store) *LongValues {
	return &LongValues{s.Values(scan.SpanOf(nil, nil).End), s}
}

// Fill sets the value of a version, which is valid until the next call. If the value is damaged or
// missing, it sets r.Err instead.
func (v *LongValues) Fill(r *Row, w mvcc.Write) error {
	if !w.NeedsDefault() {
		r.Value = w.ShortValue
		return nil
	}
	// A long value is stored under the start_ts of its transaction.
	key, found := mvcc.DataKey(r.Key, w.StartTS), false
	if r.Value, found, r.Err = v.Get(key); !found && r.Err == nil {
		r.Err = &errs.Error{Class: errs.ErrCorrupt, Op: "read", Path: v.store.Layout.KVDir,
			CF: scan.CFDefault, Key: key, Reason: "the value of a version is missing"}
	}
	return errs.IgnoreUnreadable(r.Err)
}
