package plan

import (
	"iter"
	"math/bits"
)

// lists are the last records of a region in the two arenas of a packing.
type lists struct {
	id           uint64
	peers, tombs ref
}

// listTable finds the lists of a region. Each line of a report looks up another one of a million
// regions. That misses the processor's caches once here, and three times in a map.
type listTable struct {
	slots []lists // open addressing; a free slot has the id 0
	used  int
}

// of returns the lists of a region, until the next call adds another region. Id 0 has none: nil.
func (t *listTable) of(id uint64) *lists {
	if id == 0 {
		return nil
	}
	if t.slots == nil {
		t.slots = make([]lists, 16)
	}
	l := t.slot(id)
	if l.id == 0 {
		if t.used++; t.used > len(t.slots)/4*3 {
			old := t.slots
			t.slots = make([]lists, 2*len(old))
			for _, o := range old {
				if o.id != 0 {
					*t.slot(o.id) = o
				}
			}
			l = t.slot(id)
		}
		l.id = id
	}
	return l
}

// slot returns the slot of a region, or the free one that it would get.
func (t *listTable) slot(id uint64) *lists {
	const golden = 0x9e3779b97f4a7c15 // spreads ids that follow each other
	for i, _ := bits.Mul64(id*golden, uint64(len(t.slots))); ; i++ {
		if l := &t.slots[i&uint64(len(t.slots)-1)]; l.id == id || l.id == 0 {
			return l
		}
	}
}

// all returns the lists that have a record.
func (t *listTable) all() iter.Seq[lists] {
	return func(yield func(lists) bool) {
		for _, l := range t.slots {
			if (l.peers != 0 || l.tombs != 0) && !yield(l) {
				return
			}
		}
	}
}
