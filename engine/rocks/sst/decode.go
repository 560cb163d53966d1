package sst

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// This file decodes the data blocks of an SST into batches of records. An entry of a block is:
//
//	| shared | unshared | value length | unshared bytes of the key | value |
//
// The three lengths are varints. The key consists of the first shared bytes of the previous key,
// followed by the unshared bytes. Its last 8 bytes are the trailer, sequence<<8 | kind.
//
// Two functions take turns. decodeEntry handles any entry, and reports damage. decodeSimplePuts is
// a fast path for the ordinary Puts that follow.

// decode fills the batch with the next entries of the loaded data block. A block stores each key
// without the prefix that it shares with the key before, so decode builds the complete keys in an
// arena. It stops when the block ends or the arena is full. On damage it sets b.err and returns
// false.
func (b *Batches) decode() bool {
	start := b.off
	d := decoder{entries: b.block.entries, off: b.off, prev: b.last, ordered: b.ordered,
		arena: b.buf.arena[:0], recs: b.buf.recs[:0], putMask: 0xff}
	// The fast path recognizes a Put by the kind, the low byte of the trailer. An ingested SST with
	// a global sequence number stores sequence 0 in each record, so there it tests all bytes.
	if b.r.global {
		d.putMask, d.global = math.MaxUint64, b.r.globalSeq<<8
	}
	for d.off < len(d.entries) && len(d.arena) < arenaLimit {
		if !b.decodeEntry(&d) {
			return false
		}
		d.decodeSimplePuts()
	}
	b.buf.arena, b.buf.recs = d.arena, d.recs // keep the grown buffers
	b.arena, b.recs, b.off = d.arena, d.recs, d.off
	ended := d.off >= len(d.entries)
	b.entireBlock = start == 0 && ended
	// The separator is the block's key in the index block, an upper bound of its keys.
	if ended && len(d.recs) > 0 &&
		b.r.aboveSeparator(d.prev, b.blk) {
		return b.failCorrupt("last record is above the block's separator")
	}
	return true
}

// decoder is the state of decode.
type decoder struct {
	entries []byte
	off     int        // of the next entry
	prev    []byte     // encoded key before the next entry
	ordered bool       // the next key must be above prev
	arena   []byte     // the complete keys decoded so far
	recs    []batchRec // the records decoded so far
	// The fast path accepts an entry if its stored trailer & putMask equals KindPut. global is ORed
	// into each trailer: the global sequence number << 8, or 0 if the SST has none.
	putMask, global uint64
}

// decodeEntry decodes and checks the next entry.
func (b *Batches) decodeEntry(d *decoder) bool {
	off := d.off
	shared, unshared, vlen, headerLen := entryHeader(d.entries[off:])
	if headerLen == 0 {
		return b.failCorrupt("entry at %d of the block has no valid header", off)
	}
	pos := off + headerLen
	if uint64(unshared)+uint64(vlen) > uint64(len(d.entries)-pos) {
		return b.failCorrupt("entry at %d of the block reaches beyond it", off)
	}
	sharedLen := int(shared)
	firstEntryShares := off == 0 && sharedLen != 0
	if sharedLen > len(d.prev) || firstEntryShares {
		return b.failCorrupt("entry at %d of the block shares %d bytes with no key", off, sharedLen)
	}
	size := sharedLen + int(unshared)
	if size < 8 {
		return b.failCorrupt("entry at %d of the block has a key of %d bytes, less than a trailer",
			off, size)
	}
	// Build the complete key at the end of the arena.
	keyAt := len(d.arena)
	if cap(d.arena) < keyAt+size {
		// prev still points to the old memory
		d.arena = append(make([]byte, 0, max(2*cap(d.arena), keyAt+size, 32<<10)), d.arena...)
	}
	d.arena = append(append(d.arena, d.prev[:sharedLen]...), d.entries[pos:pos+int(unshared)]...)
	key := d.arena[keyAt:]
	user, trailer := key[:size-8], binary.LittleEndian.Uint64(key[size-8:])
	// Check the order: user keys ascend, and the trailers of one user key descend.
	sharedUserLen := 0
	if d.ordered {
		prevUser := d.prev[:len(d.prev)-8]
		sharedUserLen = commonPrefix(prevUser, user)
		c := bytes.Compare(prevUser[sharedUserLen:], user[sharedUserLen:])
		badTrailerOrder := c == 0 && binary.LittleEndian.Uint64(d.prev[len(prevUser):]) <= trailer
		if c > 0 || badTrailerOrder {
			return b.failCorrupt("entry at %d of the block is not above its predecessor %X", off,
				d.prev)
		}
	}
	if b.err = b.r.checkRecord(b.blk, user, trailer); b.err != nil {
		return false
	}
	pos += int(unshared)
	d.recs = append(d.recs, batchRec{trailer: trailer | d.global, key: uint32(keyAt),
		klen: uint32(size - 8), val: uint32(pos), vlen: vlen, shared: uint32(sharedUserLen)})
	d.prev, d.ordered, d.off = key, true, pos+int(vlen)
	return true
}

// word is the unit in which decodeSimplePuts copies keys. One instruction moves it.
type word = [16]byte

// decodeSimplePuts is the fast form of decodeEntry, and must follow a call of it. It decodes Puts
// with short lengths whose first unshared byte shows that they are in order. It stops in front of
// any other entry, and calls no function, so that its variables stay in registers.
func (d *decoder) decodeSimplePuts() {
	const slack = len(word{})
	entries, arena, recs := d.entries, d.arena[:min(cap(d.arena), arenaLimit)], d.recs
	// at and prev are offsets in the arena: of the next key, and of the key before it.
	off, at := d.off, len(d.arena)
	prev := at - len(d.prev)
	for off+4 <= len(entries) && len(recs) < cap(recs) {
		// Read three varints: the shared and the unshared length of the key, one byte each, and the
		// length of the value, one or two bytes. The unshared bytes begin at suffixAt.
		head := binary.LittleEndian.Uint32(entries[off:])
		shared, unshared, vlen, suffixAt := int(head&0xff), int(head>>8&0xff), int(head>>16&0xff),
			off+3
		if vlen >= 0x80 {
			vlen, suffixAt = vlen&0x7f|int(head>>24)<<7, suffixAt+1
		}
		valueAt, end := suffixAt+unshared, at+shared+unshared
		if head&0x8080 != 0 || vlen >= 1<<14 {
			break // a varint is longer
		}
		if unshared <= 8 || prev+shared >= at-8 {
			break // the shared prefix covers one of the user keys; a trailer has 8 bytes
		}
		if valueAt+max(vlen, slack) > len(entries) || end+slack > len(arena) {
			break // too near the end of the block or of the arena for copies by words
		}
		trailer := binary.LittleEndian.Uint64(entries[valueAt-8:])
		if trailer&d.putMask != uint64(ikey.KindPut) || arena[prev+shared] >= entries[suffixAt] {
			break // no Put, or the first unshared byte does not ascend
		}
		// Both copies may write up to slack bytes too many, which the next copy overwrites.
		for i := 0; i < shared; i += slack {
			*(*word)(arena[at+i:]) = *(*word)(arena[prev+i:])
		}
		for i := 0; i < unshared; i += slack {
			*(*word)(arena[at+shared+i:]) = *(*word)(entries[suffixAt+i:])
		}
		recs = recs[:len(recs)+1]
		r := &recs[len(recs)-1]
		r.trailer, r.key, r.klen = trailer|d.global, uint32(at), uint32(shared+unshared-8)
		r.val, r.vlen, r.shared = uint32(valueAt), uint32(vlen), uint32(shared)
		prev, at, off = at, end, valueAt+vlen
	}
	d.off, d.arena, d.recs = off, d.arena[:at], recs
	d.prev = d.arena[prev:]
}
