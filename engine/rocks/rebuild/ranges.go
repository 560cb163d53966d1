package rebuild

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// compareRangeDels treats range tombstones as records: a table whose tombstone is in no older table
// is live.
//
// There is one exception. A younger table can have records of the range without their sequence
// numbers: a compaction has cleared them on the last level. Nobody knows then whether the tombstone
// deletes these records, so it does not count.
func (r *relations) compareRangeDels(tables []*table) {
	for _, t := range tables {
		for _, d := range t.dels {
			var older []*table
			cleared := false
			for _, o := range tables {
				switch {
				case o.Number < t.Number && o.hasRangeDel(d):
					older = append(older, o)
				case o.Number > t.Number && o.SmallestSeq == 0 && !o.ingested:
					cleared = cleared || bytes.Compare(o.Smallest.User, d.End) < 0 &&
						bytes.Compare(d.Start, o.Largest.User) <= 0
				}
			}
			if len(older) == 0 && cleared {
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
