package bolt

import (
	"encoding/binary"
	"hash/fnv"
	"maps"
	"slices"
)

// Bucket has the values of one bucket, by key.
type Bucket map[string][]byte

const (
	newPageSize  = 4096
	flagFreelist = 0x10
)

// Build returns a new bbolt file with these buckets.
func Build(buckets map[string]Bucket) []byte {
	le := binary.LittleEndian
	b := builder{file: make([]byte, 2*newPageSize)} // the meta pages are filled in last
	freelist := b.addPage(flagFreelist, 0, nil)
	heads := Bucket{}
	for _, name := range slices.Sorted(maps.Keys(buckets)) {
		heads[name] = make([]byte, bucketSize)
		le.PutUint64(heads[name], b.addTree(buckets[name], 0))
	}
	root := b.addTree(heads, leafBucket)

	for id := range uint64(2) {
		var m []byte
		for _, field := range []uint32{magic, version, newPageSize, 0} {
			m = le.AppendUint32(m, field)
		}
		for _, field := range []uint64{root, 0, freelist, b.countPages(), id} {
			m = le.AppendUint64(m, field)
		}
		sum := fnv.New64a()
		sum.Write(m)
		copy(b.file[id*newPageSize:], encodePage(id, flagMeta, 0, le.AppendUint64(m, sum.Sum64())))
	}
	return b.file
}

// builder appends pages to a file.
type builder struct{ file []byte }

func (b *builder) countPages() uint64 { return uint64(len(b.file) / newPageSize) }

// element is a record of a leaf page, or the reference of a branch page to a child.
type element struct {
	key   string
	value []byte
	flags uint32
	child uint64
}

// addTree writes the leaves, and then each level of branches. It returns the root page.
func (b *builder) addTree(records Bucket, flags uint32) uint64 {
	var level []element
	for _, key := range slices.Sorted(maps.Keys(records)) {
		level = append(level, element{key: key, value: records[key], flags: flags})
	}
	for kind := uint16(flagLeaf); ; kind = flagBranch {
		if countForPage(level) == len(level) {
			return b.addNode(kind, level)
		}
		var parents []element
		for len(level) > 0 {
			n := countForPage(level)
			parents = append(parents, element{key: level[0].key, child: b.addNode(kind, level[:n])})
			level = level[n:]
		}
		level = parents
	}
}

// countForPage returns how many of the elements the next page takes. bbolt panics at a branch with
// a single child, so a page rather overflows than takes or leaves only one element.
func countForPage(elements []element) int {
	size := headerSize
	for i, e := range elements {
		size += elemSize + len(e.key) + len(e.value)
		if size > newPageSize && i >= 2 && len(elements)-i >= 2 {
			return i
		}
	}
	return len(elements)
}

// addNode writes a leaf page or a branch page, and returns its id.
func (b *builder) addNode(kind uint16, elements []element) uint64 {
	le := binary.LittleEndian
	var heads, content []byte
	for i, e := range elements {
		pos, keySize := uint32((len(elements)-i)*elemSize+len(content)), uint32(len(e.key))
		if kind == flagLeaf {
			for _, field := range []uint32{e.flags, pos, keySize, uint32(len(e.value))} {
				heads = le.AppendUint32(heads, field)
			}
		} else {
			heads = le.AppendUint32(le.AppendUint32(heads, pos), keySize)
			heads = le.AppendUint64(heads, e.child)
		}
		content = append(append(content, e.key...), e.value...)
	}
	return b.addPage(kind, len(elements), append(heads, content...))
}

func (b *builder) addPage(kind uint16, count int, body []byte) uint64 {
	id := b.countPages()
	b.file = append(b.file, encodePage(id, kind, count, body)...)
	return id
}

// encodePage returns a page together with its overflow pages.
func encodePage(id uint64, kind uint16, count int, body []byte) []byte {
	overflow := (headerSize + len(body) - 1) / newPageSize
	page := make([]byte, (overflow+1)*newPageSize)
	le := binary.LittleEndian
	le.PutUint64(page, id)
	le.PutUint16(page[8:], kind)
	le.PutUint16(page[10:], uint16(count))
	le.PutUint32(page[12:], uint32(overflow))
	copy(page[headerSize:], body)
	return page
}
