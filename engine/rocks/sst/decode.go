package sst

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// decode fills the batch with the next entries of the loaded data block. A block stores each key
// without the prefix that it shares with the key before, so decode builds the complete keys in an
// arena. It stops when the block ends or the arena is full. On damage it sets b.err and returns
// false.
func (b *Batches) decode() bool {
	start := b.off
	d := decoder{entries: b.block.entries, off: b.off, prev: b.last, ordered: b.ordered,
		arena: b.buf.arena[:0], recs: b.buf.recs[:0], fixed: 0xff}
	// Usually Puts share only the kind, the low byte of the trailer. With a global sequence number,
	// each stores sequence 0, so the entire trailer is fixed.
	if b.r.global {
		d.fixed, d.global = math.MaxUint64, b.r.globalSeq<<8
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
	// fixed are the bits that all Puts have in common in their stored trailers. global is the
	// global sequence number, in its place in a trailer.
	fixed, global uint64
}

// decodeEntry decodes and checks the next entry.
func (b *Batches) decodeEntry(d *decoder) bool {
	off := d.off
	shared, unshared, vlen, n := entryHeader(d.entries[off:])
	if n == 0 {
		return b.failCorrupt("entry at %d of the block has no valid header", off)
	}
	p := off + n
	if uint64(unshared)+uint64(vlen) > uint64(len(d.entries)-p) {
		return b.failCorrupt("entry at %d of the block reaches beyond it", off)
	}
	s := int(shared)
	firstEntryShares := off == 0 && s != 0
	if s > len(d.prev) || firstEntryShares {
		return b.failCorrupt("entry at %d of the block shares %d bytes with no key", off, s)
	}
	size := s + int(unshared)
	if size < 8 {
		return b.failCorrupt("entry at %d of the block has a key of %d bytes, less than a trailer",
			off, size)
	}
	// Build the complete key at the end of the arena.
	at := len(d.arena)
	if cap(d.arena) < at+size {
		// prev still points to the old memory
		d.arena = append(make([]byte, 0, max(2*cap(d.arena), at+size, 32<<10)), d.arena...)
	}
	d.arena = append(append(d.arena, d.prev[:s]...), d.entries[p:p+int(unshared)]...)
	key := d.arena[at:]
	user, trailer := key[:size-8], binary.LittleEndian.Uint64(key[size-8:])
	// Check the order: user keys ascend, and the trailers of one user key descend.
	same := 0
	if d.ordered {
		before := d.prev[:len(d.prev)-8]
		same = commonPrefix(before, user)
		c := bytes.Compare(before[same:], user[same:])
		badTrailerOrder := c == 0 && binary.LittleEndian.Uint64(d.prev[len(before):]) <= trailer
		if c > 0 || badTrailerOrder {
			return b.failCorrupt("entry at %d of the block is not above its predecessor %X", off,
				d.prev)
		}
	}
	if b.err = b.r.checkRecord(b.blk, user, trailer); b.err != nil {
		return false
	}
	p += int(unshared)
	d.recs = append(d.recs, batchRec{trailer: trailer | d.global, key: uint32(at),
		klen: uint32(size - 8), val: uint32(p), vlen: vlen, shared: uint32(same)})
	d.prev, d.ordered, d.off = key, true, p+int(vlen)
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
		// length of the value, one or two bytes. The unshared bytes begin at p.
		head := binary.LittleEndian.Uint32(entries[off:])
		s, unshared, vlen, p := int(head&0xff), int(head>>8&0xff), int(head>>16&0xff), off+3
		if vlen >= 0x80 {
			vlen, p = vlen&0x7f|int(head>>24)<<7, p+1
		}
		val, end := p+unshared, at+s+unshared
		if head&0x8080 != 0 || vlen >= 1<<14 {
			break // a varint is longer
		}
		if unshared <= 8 || prev+s >= at-8 {
			break // the shared prefix covers one of the user keys; a trailer has 8 bytes
		}
		if val+max(vlen, slack) > len(entries) || end+slack > len(arena) {
			break // too near the end of the block or of the arena for copies by words
		}
		trailer := binary.LittleEndian.Uint64(entries[val-8:])
		if trailer&d.fixed != uint64(ikey.KindPut) || arena[prev+s] >= entries[p] {
			break // no Put, or the first unshared byte does not ascend
		}
		// Both copies may write up to slack bytes too many, which the next copy overwrites.
		for i := 0; i < s; i += slack {
			*(*word)(arena[at+i:]) = *(*word)(arena[prev+i:])
		}
		for i := 0; i < unshared; i += slack {
			*(*word)(arena[at+s+i:]) = *(*word)(entries[p+i:])
		}
		recs = recs[:len(recs)+1]
		r := &recs[len(recs)-1]
		r.trailer, r.key, r.klen = trailer|d.global, uint32(at), uint32(s+unshared-8)
		r.val, r.vlen, r.shared = uint32(val), uint32(vlen), uint32(s)
		prev, at, off = at, end, val+vlen
	}
	d.off, d.arena, d.recs = off, d.arena[:at], recs
	d.prev = d.arena[prev:]
}
