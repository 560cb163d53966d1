package rewrite

import (
	"bytes"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// valueChecker finds the rows that would have no readable value after a rewind. A Put without a
// short value keeps its value in the default column family, where it may be damaged or missing. The
// caller passes such Puts to check.
type valueChecker struct {
	store *scan.Store
	in    *scan.Values
	// unchecked are the rows that check must look up. An earlier pass over the store has verified
	// all other rows, except for garbage.
	unchecked []keyrange.Span
	key       []byte             // the buffer of keyOf
	effect    *Effect            // gets the results
	regions   *scan.RegionFinder // nil until a value is lost
}

// newValueChecker returns a checker for the database keys below upper, which adds to e.
func (w *Rewriter) newValueChecker(upper []byte, e *Effect) *valueChecker {
	v := &valueChecker{store: w.store, in: w.store.Values(upper), effect: e}
	if w.options.Values {
		v.unchecked = keyrange.Outside(w.store.Unchecked(), w.options.Garbage)
	}
	return v
}

// keyOf returns the database key of the value that a transaction has written to a row.
func (v *valueChecker) keyOf(row []byte, startTS mvcc.TS) []byte {
	v.key = mvcc.AppendTS(append(v.key[:0], row...), startTS)
	return v.key
}

// LostValues are the rows whose value cannot be read, by the region that has them; region 0: none.
type LostValues map[uint64]LostRows

// LostRows counts the rows of one region. Key and Reason belong to the first of them: the database
// key of its value, and why it cannot be read.
type LostRows struct {
	Rows   int64
	Key    []byte
	Reason string
}

// merge adds the counts of o to l. Each region keeps the Key and Reason with the smaller key.
func (l *LostValues) merge(o LostValues) {
	if *l == nil && len(o) > 0 {
		*l = LostValues{}
	}
	for region, more := range o {
		r := (*l)[region]
		if r.Rows == 0 || bytes.Compare(more.Key, r.Key) < 0 {
			r.Key, r.Reason = more.Key, more.Reason
		}
		r.Rows += more.Rows
		(*l)[region] = r
	}
}

// check reads the value that the transaction with startTS has written to a row. row is 'z' and the
// encoded user key, and rows must come in key order. A damaged or missing value is no error: check
// counts it in Effect.Unreadable.
func (v *valueChecker) check(row []byte, startTS mvcc.TS) error {
	if !keyrange.HasKey(v.unchecked, row[1:]) {
		return nil
	}
	_, found, err := v.in.Get(v.keyOf(row, startTS))
	if !found && err == nil {
		err = &errs.Error{Class: errs.ErrCorrupt, Op: "read value", Path: v.store.Layout.KVDir,
			CF: scan.CFDefault, Key: bytes.Clone(v.key), Reason: "it is missing"}
	}
	if err == nil || !errors.Is(err, errs.ErrCorrupt) {
		return err
	}
	if v.regions == nil {
		f := v.store.RegionFinder()
		v.regions = &f
	}
	lost := LostRows{Rows: 1, Key: bytes.Clone(v.key), Reason: err.Error()}
	v.effect.Unreadable.merge(LostValues{v.regions.ID(v.key): lost})
	return nil
}
