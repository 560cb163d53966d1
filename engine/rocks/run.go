package rocks

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// Run is a set of records of one column family in memory: records of the write-ahead logs, or new
// records of a repair. Sort brings them into the order of a table. Keys and values lie in an arena,
// so a record takes only 32 bytes more than its key and value.
type Run struct {
	arena  arena
	recs   []memRec        // the point records
	ranges []ikey.RangeDel // the range tombstones, in the order of Add
	sorted int             // the first so many records are in order
}

// memRec is one point record of a Run.
type memRec struct {
	at         place // of the user key; the value follows it
	klen, vlen uint32
	seq        uint64
	kind       ikey.Kind
}

// Add copies one record into the run. For a range tombstone k.User is the start and value the end
// (exclusive).
func (m *Run) Add(k ikey.Key, value []byte) {
	if k.Kind == ikey.KindRangeDelete {
		m.ranges = append(m.ranges, ikey.RangeDel{Start: bytes.Clone(k.User),
			End: bytes.Clone(value), Seq: k.Seq})
		return
	}
	at := m.arena.add(k.User, value)
	m.recs = append(m.recs, memRec{at: at, klen: uint32(len(k.User)), vlen: uint32(len(value)),
		seq: k.Seq, kind: k.Kind})
}

// Empty tells whether the run has neither records nor range tombstones.
func (m *Run) Empty() bool { return m == nil || len(m.recs) == 0 && len(m.ranges) == 0 }

func (m *Run) user(i int) []byte {
	r := &m.recs[i]
	return m.arena.get(r.at, 0, uint64(r.klen))
}

func (m *Run) key(i int) ikey.Key {
	r := &m.recs[i]
	return ikey.Key{User: m.user(i), Seq: r.seq, Kind: r.kind}
}

func (m *Run) value(i int) []byte {
	r := &m.recs[i]
	return m.arena.get(r.at, uint64(r.klen), uint64(r.vlen))
}

// Sort must be called between the last Add and the first Iter. It sorts only the records that are
// new since its last call, because a run may get a few records for each of many regions.
func (m *Run) Sort() {
	if m.sorted == len(m.recs) {
		return
	}
	added := Run{arena: m.arena, recs: m.recs[m.sorted:]}
	added.sort()
	if m.sorted > 0 {
		added.recs = slices.Clone(added.recs)
		m.mergeSorted(&added)
	}
	m.sorted = len(m.recs)
}

// mergeSorted merges a sorted copy of the last records into the first m.sorted ones. It goes from
// the end, so that each record moves at most once.
func (m *Run) mergeSorted(added *Run) {
	end := m.sorted // the old records from here on are in their final places
	for i := len(added.recs) - 1; i >= 0; i-- {
		key := added.key(i)
		at := sort.Search(end, func(j int) bool { return ikey.Compare(m.key(j), key) > 0 })
		copy(m.recs[at+i+1:], m.recs[at:end])
		m.recs[at+i], end = added.recs[i], at
	}
}

// holds tells whether a record or a range tombstone touches [lower, upper). The records need not be
// sorted.
func (m *Run) holds(lower, upper []byte) bool {
	for _, d := range m.ranges {
		if bytes.Compare(d.Start, upper) < 0 && bytes.Compare(d.End, lower) > 0 {
			return true
		}
	}
	i := sort.Search(m.sorted, func(i int) bool { return bytes.Compare(m.user(i), lower) >= 0 })
	if i < m.sorted && bytes.Compare(m.user(i), upper) < 0 {
		return true
	}
	for i := m.sorted; i < len(m.recs); i++ {
		if u := m.user(i); bytes.Compare(u, lower) >= 0 && bytes.Compare(u, upper) < 0 {
			return true
		}
	}
	return false
}

// sort orders the records by internal key. It skips the prefix that all keys share and compares the
// next sixteen bytes as two numbers. For keys of one SQL table that is mostly enough: the part from
// the table id to the encoded handle has twelve bytes.
func (m *Run) sort() {
	first := m.user(0)
	shared := len(first)
	for i := range m.recs {
		k := m.user(i)
		shared = min(shared, len(k))
		if !bytes.Equal(k[:shared], first[:shared]) {
			shared = 0
			for k[shared] == first[shared] {
				shared++
			}
		}
	}
	type ranked struct {
		head, next uint64 // big-endian, filled up with zeros
		at         int    // index in m.recs; -1 once this position has its record
	}
	order := make([]ranked, len(m.recs))
	for i := range order {
		var head [16]byte
		copy(head[:], m.user(i)[shared:])
		order[i] = ranked{binary.BigEndian.Uint64(head[:]), binary.BigEndian.Uint64(head[8:]), i}
	}
	slices.SortFunc(order, func(a, b ranked) int {
		if a.head != b.head {
			return cmp.Compare(a.head, b.head)
		}
		if a.next != b.next {
			return cmp.Compare(a.next, b.next)
		}
		return ikey.Compare(m.key(a.at), m.key(b.at))
	})
	// Position i must get the record order[i].at. Move the records in place, one cycle of the
	// permutation after the other.
	for i := range order {
		if order[i].at < 0 {
			continue
		}
		moved, to := m.recs[i], i
		for from := order[to].at; from != i; from = order[to].at {
			m.recs[to], order[to].at = m.recs[from], -1
			to = from
		}
		m.recs[to], order[to].at = moved, -1
	}
}

// Len is the number of point records.
func (m *Run) Len() int { return len(m.recs) }

// Used is the memory that the records take.
func (m *Run) Used() int64 { return m.arena.used + int64(32*len(m.recs)) }

// reset removes the point records and keeps the memory for new ones.
func (m *Run) reset() {
	m.arena.reset()
	m.recs, m.sorted = m.recs[:0], 0
}

// Bytes is about the size of the records.
func (m *Run) Bytes() int64 { return m.Used() }

// Iter walks the point records in key order.
func (m *Run) Iter() ikey.Iter { return &memIter{m: m} }

// memIter walks a sorted run.
type memIter struct {
	m *Run
	i int // index of the current record
}

func (it *memIter) First() bool { it.i = 0; return it.valid() }

func (it *memIter) SeekGE(user []byte) bool {
	it.i = sort.Search(len(it.m.recs), func(i int) bool {
		return bytes.Compare(it.m.user(i), user) >= 0
	})
	return it.valid()
}

func (it *memIter) Next() bool    { it.i++; return it.valid() }
func (it *memIter) valid() bool   { return it.i < len(it.m.recs) }
func (it *memIter) Key() ikey.Key { return it.m.key(it.i) }
func (it *memIter) Value() []byte { return it.m.value(it.i) }
func (it *memIter) Err() error    { return nil }
func (it *memIter) Close() error  { return nil }

// Append adds copies of all records of o after the records of m.
func (m *Run) Append(o *Run) {
	m.recs = slices.Grow(m.recs, len(o.recs))
	for _, r := range o.recs {
		r.at = m.arena.add(o.arena.get(r.at, 0, uint64(r.klen)+uint64(r.vlen)), nil)
		m.recs = append(m.recs, r)
	}
	m.ranges = append(m.ranges, o.ranges...)
}

// Number gives the records the sequences first, first+1, ... in their current order. It returns the
// next free sequence.
func (m *Run) Number(first uint64) uint64 {
	m.sorted = 0
	for i := range m.recs {
		m.recs[i].seq = first
		first++
	}
	return first
}
