package sst

import "github.com/tikv-repair/tikv-repair/engine/rocks/ikey"

// Bounds returns the smallest and the largest internal key of an SST, as the MANIFEST records them.
// They include the range tombstones. Bounds reads only these, and the data blocks at both ends.
func (r *Reader) Bounds() (smallest, largest ikey.Key, err error) {
	include := func(k ikey.Key) {
		if smallest.User == nil || ikey.Compare(k, smallest) < 0 {
			smallest = k.Clone()
		}
		if largest.User == nil || ikey.Compare(k, largest) > 0 {
			largest = k.Clone()
		}
	}
	if n := len(r.index); n > 0 {
		blocks := r.NewBatches() // each Next decodes one data block
		defer blocks.Close()
		if blocks.Next() {
			include(blocks.Key(0))
		}
		// Skip to the end. The index has a separator for each block, at or above its last key. A
		// seek to the last separator could pass all records. So seek to the one before it, and take
		// the last key of each remaining block.
		if n > 1 {
			blocks.SeekGE(r.form.user(r.index[n-2].sep))
		}
		for ok := blocks.Len() > 0; ok; ok = blocks.Next() {
			include(blocks.Key(blocks.Len() - 1))
		}
		if err := blocks.Err(); err != nil {
			return smallest, largest, err
		}
	}
	dels, err := r.RangeDels()
	if err != nil {
		return smallest, largest, err
	}
	for _, d := range dels {
		include(ikey.Key{User: d.Start, Seq: d.Seq, Kind: ikey.KindRangeDelete})
		// RocksDB marks the exclusive end of a range tombstone with the highest sequence number.
		include(ikey.Key{User: d.End, Seq: ikey.MaxSeq, Kind: ikey.KindRangeDelete})
	}
	if smallest.User == nil {
		return smallest, largest, r.corruptError(0, "the SST is empty")
	}
	return smallest, largest, nil
}
