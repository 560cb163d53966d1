package rewrite

import (
	"bytes"
	"context"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/scan"
)

// countRawKV counts how the rewind affects RawKV data of API V2, and adds the counts to e. It
// deletes nothing. Each version of a raw key is one entry in the default column family, with its
// timestamp at the end of the key. The newest version comes first.
//
// For example, T is 20, and a key has entries at 30, 15 and 10. That adds one to each of RowsNow,
// RowsAtT and RawRemoved.
func (w *Rewriter) countRawKV(ctx context.Context, e *Effect) error {
	if !w.rawV2 {
		return nil
	}
	lower, upper := []byte{'z'}, []byte{'z' + 1} // all data keys
	stream, err := w.store.DB.CF(scan.CFDefault).NewStream(lower, upper, nil)
	if err != nil {
		return err
	}
	defer stream.Close()
	// counts keeps two tallies: one for the key ranges in Options.Served, and one for the rest.
	// counts.of returns the tally of a key.
	counts := tallies{spans: w.options.Served}
	defer func() {
		counts.served.Raw, counts.rest.Raw = new(*counts.served.flush()), new(*counts.rest.flush())
		counts.addTo(e)
	}()
	n := 0
	var row []byte      // prefix of the row that was counted last
	countedAtT := false // this row has an entry at or below T
	for ok := stream.First(); ok; ok = stream.Next() {
		n++
		if n%interruptInterval == 0 && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		ts, isRaw := rawTS(stream.User())
		if !isRaw {
			continue
		}
		tally := counts.of(stream.User())
		if key := stream.User()[:len(stream.User())-timestampBytes]; !bytes.Equal(key, row) {
			row, countedAtT = append(row[:0], key...), false
			tally.RowsNow++
		}
		if ts <= w.options.T {
			if !countedAtT {
				countedAtT, tally.Below = true, true // Below: some row has a version up to T
				tally.RowsAtT++
			}
			continue
		}
		tally.RawRemoved++
		size := int64(len(stream.User()))
		if stream.Kind() == ikey.KindPut {
			size += int64(len(stream.Value()))
		}
		// Raw keys belong to no SQL table, so the loss lists them under a name of their own.
		const noTableID = 0
		tally.countRemoved(ts, size, tally.table("raw entries", noTableID))
		tally.VersionsRemoved-- // countRemoved has raised it, but raw entries count in RawRemoved
	}
	return stream.Err()
}
