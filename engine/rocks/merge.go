package rocks

import (
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// mergeIter merges sources into one stream in internal-key order. It returns every record of every
// source, hidden ones included.
type mergeIter struct {
	all  []ikey.Iter
	heap []int // indexes into all, a binary min-heap on their current keys
	err  error // of the source that failed; First and SeekGE clear it
}

// start builds the heap after move has positioned each source.
func (m *mergeIter) start(move func(ikey.Iter) bool) bool {
	m.heap, m.err = m.heap[:0], nil
	for i, it := range m.all {
		if move(it) {
			m.heap = append(m.heap, i)
		} else if err := it.Err(); err != nil {
			m.err = err
			m.heap = m.heap[:0]
			return false
		}
	}
	for i := len(m.heap)/2 - 1; i >= 0; i-- {
		m.siftDown(i)
	}
	return len(m.heap) > 0
}

func (m *mergeIter) First() bool { return m.start(ikey.Iter.First) }
func (m *mergeIter) SeekGE(user []byte) bool {
	return m.start(func(it ikey.Iter) bool { return it.SeekGE(user) })
}

func (m *mergeIter) Next() bool {
	if len(m.heap) == 0 {
		return false
	}
	top := m.all[m.heap[0]]
	if !top.Next() {
		if err := top.Err(); err != nil {
			m.err = err
			m.heap = m.heap[:0]
			return false
		}
		last := len(m.heap) - 1
		m.heap[0] = m.heap[last]
		m.heap = m.heap[:last]
	}
	m.siftDown(0)
	return len(m.heap) > 0
}

func (m *mergeIter) siftDown(i int) {
	for {
		c := 2*i + 1
		if c >= len(m.heap) {
			return
		}
		if c+1 < len(m.heap) && m.before(m.heap[c+1], m.heap[c]) {
			c++
		}
		if !m.before(m.heap[c], m.heap[i]) {
			return
		}
		m.heap[i], m.heap[c] = m.heap[c], m.heap[i]
		i = c
	}
}

func (m *mergeIter) before(a, b int) bool {
	return ikey.Compare(m.all[a].Key(), m.all[b].Key()) < 0
}

func (m *mergeIter) Key() ikey.Key { return m.all[m.heap[0]].Key() }
func (m *mergeIter) Value() []byte { return m.all[m.heap[0]].Value() }
func (m *mergeIter) Err() error    { return m.err }

func (m *mergeIter) Close() error {
	var first error
	for _, it := range m.all {
		if err := it.Close(); err != nil && first == nil {
			first = err
		}
	}
	return first
}

// ingestedIter iterates over an ingested table. It opens the table with the first move.
type ingestedIter struct {
	cf *CF
	f  *manifest.FileMeta
	// t and err are the result of opening f. Both are nil before the first move.
	t   *tableIter
	err error
}

func (it *ingestedIter) open() bool {
	if it.t == nil && it.err == nil {
		it.t, it.err = it.cf.openTable(it.f)
	}
	return it.err == nil
}

func (it *ingestedIter) First() bool             { return it.open() && it.t.First() }
func (it *ingestedIter) SeekGE(user []byte) bool { return it.open() && it.t.SeekGE(user) }
func (it *ingestedIter) Next() bool              { return it.t.Next() }
func (it *ingestedIter) Key() ikey.Key           { return it.t.Key() }
func (it *ingestedIter) Value() []byte           { return it.t.Value() }

func (it *ingestedIter) Err() error {
	if it.err != nil || it.t == nil {
		return it.err
	}
	return it.t.Err()
}

func (it *ingestedIter) Close() error {
	if it.t == nil {
		return nil
	}
	return it.t.Close()
}

// Merge merges iterators into one stream in internal-key order.
func Merge(its ...ikey.Iter) ikey.Iter { return &mergeIter{all: its} }
