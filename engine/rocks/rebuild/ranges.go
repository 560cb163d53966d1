package rebuild

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// compareRangeDels notes in the facts of each SST whether its range tombstones are a reason to keep
// it. Without a MANIFEST, the contents must show which SSTs are live, and which are leftovers of a
// compaction. An SST with a lower file number is older.
//
// For each tombstone, there are three cases:
//   - Older SSTs have it, too. A compaction may have copied it from them, so addSources notes them.
//   - No older SST has it. addSources gets an empty list, and notes that the SST has an original
//     record. That is a reason to keep the SST.
//   - No older SST has it, but it overlaps a younger SST in which a compaction has set sequence
//     numbers to 0. The tombstone would hide these records, although they may have been written
//     after it. So it is no reason to keep its SST. If the SST is dropped without proof that it was
//     replaced, unorderedRangeDel makes chooseLive report the doubt.
func (r *relations) compareRangeDels(tables []*table) {
	for _, t := range tables {
		for _, del := range t.dels {
			var older []*table
			overlapsZeroedSeqs := false
			for _, other := range tables {
				switch {
				case other.Number < t.Number && other.hasRangeDel(del):
					older = append(older, other)
				case other.Number > t.Number && other.SmallestSeq == 0 && !other.ingested:
					if bytes.Compare(other.Smallest.User, del.End) < 0 &&
						bytes.Compare(del.Start, other.Largest.User) <= 0 {
						overlapsZeroedSeqs = true
					}
				}
			}
			if len(older) == 0 && overlapsZeroedSeqs {
				t.facts.unorderedRangeDel = true
			} else {
				t.facts.addSources(older)
			}
		}
	}
}

// hasRangeDel tells whether t has the range tombstone d, or a part of it. A compaction can cut a
// tombstone, so any overlapping one with the same sequence number counts.
func (t *table) hasRangeDel(d ikey.RangeDel) bool {
	for _, o := range t.dels {
		if o.Seq == d.Seq && bytes.Compare(o.Start, d.End) < 0 &&
			bytes.Compare(d.Start, o.End) < 0 {
			return true
		}
	}
	return false
}
