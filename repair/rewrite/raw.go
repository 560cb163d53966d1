package rewrite

import (
	"bytes"
	"context"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/scan"
)

// rawPass adds the API V2 raw entries to the effect.
func (w *Rewriter) rawPass(ctx context.Context, e *Effect) error {
	if !w.rawV2 {
		return nil
	}
	v, err := w.store.DB.CF(scan.CFDefault).NewStream([]byte{'z'}, []byte{'z' + 1}, nil)
	if err != nil {
		return err
	}
	defer v.Close()
	counts := tallies{spans: w.o.Served}
	defer counts.addTo(e)
	n := 0
	var row []byte // prefix of the row that was counted last
	atT := false   // this row has an entry at or below T
	for ok := v.First(); ok; ok = v.Next() {
		if n++; n&4095 == 0 && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		ts, raw := rawTS(v.User())
		if !raw {
			continue
		}
		t := counts.of(v.User())
		if key := v.User()[:len(v.User())-8]; !bytes.Equal(key, row) {
			row, atT = append(row[:0], key...), false
			t.RowsNow++
		}
		if ts <= w.o.T {
			if !atT {
				atT, t.Below = true, true
				t.RowsAtT++
			}
			continue
		}
		t.RawRemoved++
		size := int64(len(v.User()))
		if v.Kind() == ikey.KindPut {
			size += int64(len(v.Value()))
		}
		t.countRemoved(ts, size, t.table("raw entries", 0))
		t.VersionsRemoved-- // countRemoved has counted the entry, which RawRemoved counts already
	}
	return v.Err()
}
