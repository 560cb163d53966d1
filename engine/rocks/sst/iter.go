package sst

import (
	"bytes"
	"sort"
	"sync"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// blockBuffers is the memory of one iterator. It is reused after Close.
type blockBuffers struct{ raw, dec, key, tmp []byte }

var bufferPool = sync.Pool{New: func() any { return new(blockBuffers) }}

// maxPooled limits the buffers in the pool, so that the memory of an unusually large block is
// freed.
const maxPooled = 4 << 20

// iter is the ikey.Iter over the point records of a table within user-key bounds.
type iter struct {
	r            *Reader
	lower, upper []byte
	c            cursor        // the position in the current block
	buf          *blockBuffers // from bufferPool; nil after Close
	blk          int           // number of the current block, -1 if there is none
	held         block
	heldAt       int      // number of held, the verified block in the buffers; -1 if there is none
	key          ikey.Key // of the current record, with its effective sequence number
	valid        bool     // the iterator is on a record
	err          error    // once set, every move returns false
}

// NewIter returns an iterator over all point records with their effective sequence numbers. It
// checks the checksum of every block, the order of the records, and that they lie between the
// separators of the index. Each violation is ErrCorrupt.
func (r *Reader) NewIter() ikey.Iter { return r.NewIterRange(nil, nil) }

// NewIterRange returns an iterator over the point records with user keys in [lower, upper); a nil
// bound is open. Do not change the bounds while the iterator is in use.
func (r *Reader) NewIterRange(lower, upper []byte) ikey.Iter {
	if bytes.Compare(lower, r.o.Lower) < 0 {
		lower = r.o.Lower
	}
	if r.o.Upper != nil && (upper == nil || bytes.Compare(upper, r.o.Upper) > 0) {
		upper = r.o.Upper
	}
	it := &iter{r: r, lower: lower, upper: upper, buf: bufferPool.Get().(*blockBuffers), blk: -1,
		heldAt: -1}
	it.c.key, it.c.tmp = it.buf.key[:0], it.buf.tmp[:0]
	return it
}

// loadBlock makes block i the current one. If the block is damaged and Skip is set, it is the next
// readable one. False without an error means that there is none.
func (it *iter) loadBlock(i int) bool {
	for ; i < len(it.r.index); i++ {
		if it.readBlock(i) {
			return true
		}
		if !it.r.trySkipBlock(i, it.err) {
			return false
		}
		it.err = nil
	}
	return false
}

// readBlock makes block i the current one. The first record must be above the separator of the
// block before, because a seek would miss it otherwise.
func (it *iter) readBlock(i int) bool {
	if it.heldAt == i { // several seeks in a row often need the same block
		it.c.load(it.held)
		it.blk = i
		return true
	}
	it.heldAt = -1
	e := it.r.index[i]
	payload, raw, dec, err := it.r.readBlock(e.h, it.buf.raw, it.buf.dec)
	it.buf.raw, it.buf.dec = raw, dec
	if err != nil {
		return it.fail(err)
	}
	b, bad := parseBlock(payload)
	if bad != "" {
		return it.failCorrupt(e.h, bad)
	}
	if err := it.r.vet(i, b); err != nil {
		return it.fail(err)
	}
	it.c.load(b)
	it.blk = i
	if i > 0 && len(b.entries) > 0 {
		first, ok := it.c.restartKey(0)
		if !ok {
			return it.failCorrupt(e.h, it.c.bad)
		}
		if !it.r.aboveSeparator(first, i-1) {
			return it.failCorrupt(e.h, "first record is not above the separator of the block before")
		}
	}
	it.held, it.heldAt = b, i
	return true
}

// aboveSeparator tells whether an encoded internal key lies above separator i.
func (r *Reader) aboveSeparator(key []byte, i int) bool {
	sep := r.index[i].sep
	if r.form.userKey {
		return bytes.Compare(key[:len(key)-8], sep) > 0
	}
	return compareEncoded(key, sep) > 0
}

func (it *iter) fail(err error) bool {
	it.r.noteDamage(err)
	it.err, it.valid = err, false
	return false
}

func (it *iter) failCorrupt(h handle, why string) bool {
	return it.fail(it.r.corruptError(h.off, "data block of %d bytes: %s", h.size, why))
}

// First goes to the first record within the bounds.
func (it *iter) First() bool {
	if it.lower != nil {
		return it.SeekGE(it.lower)
	}
	if ok := it.begin(); !ok {
		return false
	}
	if ok := it.loadBlock(0); !ok {
		return false
	}
	return it.advance()
}

// begin resets the position and returns false after an error: an error is final.
func (it *iter) begin() bool {
	it.valid, it.blk, it.c.ordered = false, -1, false
	return it.err == nil
}

// SeekGE goes to the newest record of the first user key >= user within the bounds.
func (it *iter) SeekGE(user []byte) bool {
	if !it.begin() {
		return false
	}
	if it.lower != nil && bytes.Compare(user, it.lower) < 0 {
		user = it.lower
	}
	// A block whose separator has this user key may still hold records of it. So take the first
	// block whose separator has a user key >= user.
	i := sort.Search(len(it.r.index), func(i int) bool {
		return bytes.Compare(it.r.form.user(it.r.index[i].sep), user) >= 0
	})
	if ok := it.loadBlock(i); !ok {
		return false
	}
	if it.c.seekGE(user) {
		return it.accept()
	}
	if it.c.bad != "" {
		return it.failCorrupt(it.r.index[i].h, it.c.bad)
	}
	return it.advance()
}

// Next goes to the next record.
func (it *iter) Next() bool {
	if !it.valid {
		return false
	}
	return it.advance()
}

// advance goes to the next record, which may be in the next block.
func (it *iter) advance() bool {
	for !it.c.next() {
		h := it.r.index[it.blk].h
		if it.c.bad != "" {
			return it.failCorrupt(h, it.c.bad)
		}
		if it.c.ordered && it.r.aboveSeparator(it.c.key, it.blk) {
			return it.failCorrupt(h, "last record is above the block's separator")
		}
		if it.blk+1 == len(it.r.index) || it.beyondUpper() {
			it.valid = false
			return false
		}
		if !it.loadBlock(it.blk + 1) {
			return false
		}
	}
	return it.accept()
}

// beyondUpper tells whether the separator of the current block shows that the next block is out of
// bounds. The next block is not read then.
func (it *iter) beyondUpper() bool {
	return it.upper != nil && bytes.Compare(it.r.form.user(it.r.index[it.blk].sep), it.upper) >= 0
}

// accept decodes and checks the record of the cursor.
func (it *iter) accept() bool {
	k, _ := ikey.Decode(it.c.key)
	if err := it.r.checkRecord(it.blk, k.User, ikey.Pack(k.Seq, k.Kind)); err != nil {
		return it.fail(err)
	}
	if it.r.global {
		k.Seq = it.r.globalSeq
	}
	if it.upper != nil && bytes.Compare(k.User, it.upper) >= 0 {
		it.valid = false
		return false
	}
	it.key, it.valid = k, true
	return true
}

func (it *iter) Key() ikey.Key { return it.key }

func (it *iter) Value() []byte { return it.c.val }

func (it *iter) Err() error { return it.err }

// Close releases the buffers. Do not use the iterator afterwards.
func (it *iter) Close() error {
	if b := it.buf; b != nil {
		it.buf = nil
		b.key, b.tmp = it.c.key[:0], it.c.tmp[:0]
		if cap(b.raw) <= maxPooled && cap(b.dec) <= maxPooled && cap(b.key) <= maxPooled {
			bufferPool.Put(b)
		}
		it.c, it.valid, it.blk, it.held, it.heldAt = cursor{}, false, -1, block{}, -1
		it.key = ikey.Key{}
	}
	return it.err
}
