package sst

import "github.com/tikv-repair/tikv-repair/engine/rocks/ikey"

// Bounds returns the boundaries of a table for the MANIFEST, range tombstones included. It reads
// the first and the last data block and the tombstones.
func (r *Reader) Bounds() (smallest, largest ikey.Key, err error) {
	take := func(k ikey.Key) {
		if smallest.User == nil || ikey.Compare(k, smallest) < 0 {
			smallest = k.Clone()
		}
		if largest.User == nil || ikey.Compare(k, largest) > 0 {
			largest = k.Clone()
		}
	}
	if n := len(r.index); n > 0 {
		in := r.NewBatches()
		defer in.Close()
		if in.Next() {
			take(in.Key(0))
		}
		// The last separator may be above the last record, but the separator before it is not.
		if n > 1 {
			in.SeekGE(r.form.user(r.index[n-2].sep))
		}
		for ok := in.Len() > 0; ok; ok = in.Next() {
			take(in.Key(in.Len() - 1))
		}
		if err := in.Err(); err != nil {
			return smallest, largest, err
		}
	}
	dels, err := r.RangeDels()
	if err != nil {
		return smallest, largest, err
	}
	for _, d := range dels {
		take(ikey.Key{User: d.Start, Seq: d.Seq, Kind: ikey.KindRangeDelete})
		take(ikey.Key{User: d.End, Seq: ikey.MaxSeq, Kind: ikey.KindRangeDelete})
	}
	if smallest.User == nil {
		return smallest, largest, r.corruptError(0, "the SST is empty")
	}
	return smallest, largest, nil
}
