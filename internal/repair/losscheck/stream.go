package losscheck

import (
	"bytes"
	"cmp"
	"context"
	"iter"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// A store passes its rows to a callback. To merge the rows of several stores, the loss check pulls
// them one by one instead.

// stream is an iterator over a store's answer to Rows.
type stream struct {
	// row is the current piece of a row, and ok is false after the last one. next sets both.
	row report.Row
	ok  bool
	// err is the error with which the answer has ended.
	err error
	// pull and stop are the results of iter.Pull. The caller of newStream must call stop.
	pull func() (report.Row, bool)
	stop func()
}

func newStream(ctx context.Context, s rpc.Client, q report.RowQuery) *stream {
	v := new(stream)
	v.pull, v.stop = iter.Pull(func(yield func(report.Row) bool) {
		v.err = streamRows(ctx, s, q, func(x report.Row) error {
			if !yield(x) {
				return context.Canceled
			}
			return nil
		})
	})
	v.next()
	return v
}

func (v *stream) next() { v.row, v.ok = v.pull() }

// walk begins the current row. The walk moves the stream, up to the last piece of that row.
func (v *stream) walk() *rowWalk {
	return new(newRowWalk(v.row, func() ([]report.RowVersion, bool) {
		v.next()
		return v.row.Versions, v.row.More
	}))
}

// seek goes forward to a row of a range, and tells whether it is there.
func (v *stream) seek(rangeIndex int, key []byte) bool {
	for ; v.ok; v.next() {
		if c := cmp.Or(cmp.Compare(v.row.Range, rangeIndex),
			bytes.Compare(v.row.Key, key)); c >= 0 {
			return c == 0
		}
	}
	return false
}
