package rebuild

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// compareRangeDels adds the range tombstones to the evidence of which tables are live. Tables are
// older or younger by file number.
//
// A tombstone counts like a record: addSources notes the older tables from which a compaction may
// have copied it. If there is none, its table is more than a copy, which is a reason to keep it.
//
// There is one exception for such a tombstone. A younger table may overlap its range, and have
// records whose sequence numbers a compaction has set to 0. The tombstone would hide these records,
// although they may have been written after it. So it is no reason to keep its table.
// unorderedRangeDel makes chooseLive report the doubt if it drops the table.
func (r *relations) compareRangeDels(tables []*table) {
	for _, t := range tables {
		for _, d := range t.dels {
			var older []*table
			overlapsZeroedSeqs := false
			for _, o := range tables {
				switch {
				case o.Number < t.Number && o.hasRangeDel(d):
					older = append(older, o)
				case o.Number > t.Number && o.SmallestSeq == 0 && !o.ingested:
					if bytes.Compare(o.Smallest.User, d.End) < 0 &&
						bytes.Compare(d.Start, o.Largest.User) <= 0 {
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

// hasRangeDel tells whether a table has a range tombstone, or a part of it.
func (t *table) hasRangeDel(d ikey.RangeDel) bool {
	for _, o := range t.dels {
		if o.Seq == d.Seq && bytes.Compare(o.Start, d.End) < 0 &&
			bytes.Compare(d.Start, o.End) < 0 {
			return true
		}
	}
	return false
}
