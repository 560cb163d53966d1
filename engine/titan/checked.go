package titan

import (
	"slices"
	"sort"
	"sync"
)

// A repair reads each value for the checksum of its replica, and must also check the records to
// which no row points. This file notes what Get has read, so that FindDamage reads only the rest.

// longestGap is the most garbage that Get checks on its way to a value. That joins the parts, so
// that a file has at most one for each longestGap bytes.
const longestGap = 1 << 20

// part is a run of intact records in a blob file, with their padding.
type part struct {
	start, end int64
	records    uint64
}

// checkedParts are the parts of one file that were found intact, in their order.
type checkedParts struct {
	mu    sync.Mutex
	parts []part
}

// TrackReads makes Get note what it has checked, until the next FindDamage. No other goroutine may
// use the store during these two calls.
func (s *Store) TrackReads() {
	s.checked = map[uint64]*checkedParts{}
	for number := range s.manifest.Files {
		s.checked[number] = new(checkedParts)
	}
}

// add notes a record that Get has checked. If it meets damage, it notes nothing: FindDamage will
// report that.
func (c *checkedParts) add(h *handle, off, size int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := sort.Search(len(c.parts), func(i int) bool { return c.parts[i].end > off })
	added := part{start: off, end: min(h.align(off+size), h.end), records: 1}
	if next < len(c.parts) && c.parts[next].start < added.end {
		return // it was read before
	}
	padding := window{h: h, end: added.end}
	if padding.checkPadding(off+size, added.end) != nil {
		return
	}
	if next == 0 || off-c.parts[next-1].end > longestGap {
		c.parts = slices.Insert(c.parts, next, added)
		return
	}
	last := &c.parts[next-1]
	if garbage, err := h.walk(last.end, off, ignoreRecord); err == nil {
		last.end, last.records = added.end, last.records+garbage+1
	}
}

func ignoreRecord(int64, int64, []byte, []byte) error { return nil }
