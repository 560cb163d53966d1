package sst

import (
	"bytes"
	"cmp"
	"errors"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// headRead is the size of the first read at the end of a table. It usually contains footer,
// metaindex and properties.
const headRead = 8 << 10

var headPool = sync.Pool{New: func() any {
	b := make([]byte, headRead)
	return &b
}}

// HeadReader reads some properties of tables and verifies them as Open does. It usually needs one
// read for a table and allocates no memory. That matters: a store may have 100,000 tables, and most
// are never opened. It is for one goroutine.
type HeadReader struct {
	fs      fsys.FS
	names   []string
	lengths uint64 // bit i%64 is set if a name has i bytes

	// Memory that each Read reuses: the end of the file, and the current and the previous key of a
	// meta block.
	buf, key, last []byte
	head           Head
}

// Head has the facts that the end of a table gives. Despite the name, they are not at its start.
type Head struct {
	// Values are the requested properties as stored, in the order of the names; nil for a property
	// that the table does not have.
	Values [][]byte
	// RangeDels tells whether there is a block of range tombstones.
	RangeDels bool
}

// NewHeadReader returns a reader for the properties of these names.
func NewHeadReader(fs fsys.FS, names []string) *HeadReader {
	h := &HeadReader{fs: fs, names: names, buf: make([]byte, headRead+1),
		head: Head{Values: make([][]byte, len(names))}}
	for _, n := range names {
		h.lengths |= 1 << (len(n) % 64)
	}
	return h
}

// Read reads one table. The result is valid until the next call.
func (h *HeadReader) Read(path string, o ReaderOptions) (*Head, error) {
	end, size, err := fsys.ReadEnd(h.fs, path, o.Size, h.buf)
	sizeMatches := o.Size == 0 || o.Size == size
	if err == nil && sizeMatches {
		if ok := h.tryDecodeEnd(path, end, size); ok {
			return &h.head, nil
		}
	}
	// The end does not hold everything, or something is wrong. open reads the rest or returns the
	// exact error.
	return &h.head, h.open(path, o)
}

// tryDecodeEnd decodes a head that lies completely in the end of the file. It accepts nothing that
// open would refuse.
func (h *HeadReader) tryDecodeEnd(path string, end []byte, size int64) bool {
	foot, err := decodeFooter(path, end, uint64(size))
	if err != nil {
		return false
	}
	start := uint64(size) - uint64(len(end))
	// block returns the payload of a block, if that lies in end, is intact and is not compressed.
	block := func(at handle) ([]byte, bool) {
		if at.off < start || foot.check(at) != "" {
			return nil, false
		}
		raw := end[at.off-start:][:at.size+trailerSize]
		stored, computed := foot.checksums(at, raw)
		return raw[:at.size], stored == computed && raw[at.size] == CompressionNone
	}
	meta, ok := block(foot.meta)
	if !ok {
		return false
	}
	// Find the properties in the metaindex. Any text from the callback ends this attempt; nobody
	// sees the text.
	var props, legacy handle
	h.head.RangeDels = false
	n := 0
	bad := eachEntryIn(meta, &h.key, func(key, value []byte, _ int) string {
		at, _, ok := decodeHandle(value)
		outOfOrder := n > 0 && bytes.Compare(key, h.last) <= 0
		if !ok || foot.check(at) != "" || outOfOrder {
			return "bad"
		}
		h.last = append(h.last[:0], key...)
		n++
		switch string(key) {
		case metaProperties:
			props = at
			if at == (handle{}) {
				return "bad"
			}
		case metaPropertiesLegacy:
			legacy = at
		case metaRangeDel:
			h.head.RangeDels = true
		case metaCompressionDict:
			return "bad"
		}
		return ""
	})
	if props == (handle{}) {
		props = legacy
	}
	if bad != "" || props == (handle{}) {
		return false
	}
	payload, ok := block(props)
	if !ok {
		return false
	}
	clear(h.head.Values)
	const copied = false
	return h.extractProps(payload, copied) == ""
}

// extractProps finds the requested properties in their block. The values alias payload unless
// copied is set.
func (h *HeadReader) extractProps(payload []byte, copied bool) (bad string) {
	return eachEntryIn(payload, &h.key, func(key, value []byte, _ int) string {
		if h.lengths&(1<<(len(key)%64)) == 0 {
			return ""
		}
		for i, n := range h.names {
			if string(key) == n {
				if copied {
					value = bytes.Clone(value)
				}
				h.head.Values[i] = value[:len(value):len(value)]
			}
		}
		return ""
	})
}

// open reads a head as Open does.
func (h *HeadReader) open(path string, o ReaderOptions) error {
	f, err := h.fs.Open(path)
	if err != nil {
		return openError(path, o.CF, err)
	}
	r := &Reader{path: path, f: f, o: o}
	readErr := h.readProps(r)
	closeErr := r.Close()
	if err := cmp.Or(readErr, closeErr); err != nil {
		if e, ok := errors.AsType[*errs.Error](err); ok && e.CF == "" {
			e.CF = o.CF
		}
		return err
	}
	_, h.head.RangeDels = r.meta[metaRangeDel]
	return nil
}

// readProps reads the requested properties of r into h.head.
func (h *HeadReader) readProps(r *Reader) error {
	clear(h.head.Values)
	if err := r.readEnd(h.fs, h.buf[:headRead]); err != nil {
		return err
	}
	payload, err := r.propertiesBlock()
	if err != nil {
		return err
	}
	const copied = true
	if bad := h.extractProps(payload, copied); bad != "" {
		return r.corruptError(r.foot.meta.off, "properties block: %s", bad)
	}
	return nil
}

// readEnd reads and decodes footer and metaindex. buf is memory for the end of the file.
func (r *Reader) readEnd(fs fsys.FS, buf []byte) error {
	st, err := r.f.Stat()
	if err != nil {
		return errs.IO("stat", r.path, err)
	}
	r.size = st.Size()
	if r.o.Size != 0 && r.o.Size != r.size {
		return r.corruptError(uint64(min(r.size, r.o.Size)),
			"file has %d bytes, the MANIFEST says %d",
			r.size, r.o.Size)
	}
	r.tail = buf[:min(r.size, int64(len(buf)))]
	if err := r.readAt(r.tail, uint64(r.size)-uint64(len(r.tail))); err != nil {
		return err
	}
	if r.foot, err = decodeFooter(r.path, r.tail, uint64(r.size)); err != nil {
		return confirmFooter(fs, r.path, r.tail, err)
	}
	return r.readMetaindex()
}
