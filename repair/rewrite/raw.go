package rewrite

import (
	"bytes"
	"context"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/scan"
)

// rawPass counts the RawKV entries of API V2 in e: the rows now and at T, and the entries above T,
// which the rewind deletes. These entries are in the default column family.
func (w *Rewriter) rawPass(ctx context.Context, e *Effect) error {
	if !w.rawV2 {
		return nil
	}
	lower, upper := []byte{'z'}, []byte{'z' + 1} // all data keys
	v, err := w.store.DB.CF(scan.CFDefault).NewStream(lower, upper, nil)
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
		n++
		if n%interruptInterval == 0 && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		ts, raw := rawTS(v.User())
		if !raw {
			continue
		}
		t := counts.of(v.User())
		if key := v.User()[:len(v.User())-timestampBytes]; !bytes.Equal(key, row) {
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
		const noTableID = 0
		t.countRemoved(ts, size, t.table("raw entries", noTableID))
		t.VersionsRemoved-- // countRemoved has counted the entry, which RawRemoved counts already
	}
	return v.Err()
}
