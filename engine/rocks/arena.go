package rocks

// arena keeps bytes in chunks. A single growing slice would be copied again and again, and would
// take twice the memory during each copy.
type arena struct {
	chunks     [][]byte // new bytes go into the last one
	spare      [][]byte // empty chunks, to be used again
	used, size int64    // bytes in chunks; memory of all chunks
}

// place is the position of bytes in an arena: the chunk in the high 32 bits, the offset in the low
// 32 bits.
type place uint64

const (
	firstChunk   = 4 << 10
	largestChunk = 1 << 20
)

// add stores a and b one after the other and returns their place.
func (m *arena) add(a, b []byte) place {
	n := len(a) + len(b)
	last := len(m.chunks) - 1
	if last < 0 || cap(m.chunks[last])-len(m.chunks[last]) < n {
		m.grow(n)
		last++
	}
	c := m.chunks[last]
	at := place(last)<<32 | place(len(c))
	m.chunks[last] = append(append(c, a...), b...)
	m.used += int64(n)
	return at
}

// grow adds a chunk with room for n bytes.
func (m *arena) grow(n int) {
	if i := len(m.spare) - 1; i >= 0 && cap(m.spare[i]) >= n {
		m.chunks = append(m.chunks, m.spare[i])
		m.spare = m.spare[:i]
		return
	}
	room := firstChunk
	if m.size > firstChunk {
		room = int(min(m.size, largestChunk))
	}
	c := make([]byte, 0, max(room, n))
	m.size += int64(cap(c))
	m.chunks = append(m.chunks, c)
}

// get returns n bytes, starting skip bytes after the place.
func (m *arena) get(at place, skip, n uint64) []byte {
	off := uint64(at&(1<<32-1)) + skip
	return m.chunks[at>>32][off : off+n]
}

// reset removes all bytes and keeps the chunks for new ones.
func (m *arena) reset() {
	for _, c := range m.chunks {
		m.spare = append(m.spare, c[:0])
	}
	m.chunks, m.used = m.chunks[:0], 0
}
