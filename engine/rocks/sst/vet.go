package sst

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// Bad memory can change a block before its checksum is computed. A reader that continues behind
// damage treats such a block like one with a wrong checksum. So it vets the whole block before it
// returns a record: otherwise the records would depend on where a seek has begun.

// blockSet is a set of block numbers.
type blockSet struct {
	mu   sync.Mutex
	bits []uint64
}

func (s *blockSet) has(i int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return i/64 < len(s.bits) && s.bits[i/64]>>(i%64)&1 != 0
}

func (s *blockSet) add(i int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i/64 >= len(s.bits) {
		s.bits = append(s.bits, 0)
	}
	s.bits[i/64] |= 1 << (i % 64)
}

// vet returns the fault of data block i, if the reader continues behind damage.
func (r *Reader) vet(i int, block block) error {
	if r.o.Skip == nil || r.vetted.has(i) {
		return nil
	}
	b := r.NewBatches()
	defer b.Close()
	b.blk, b.block = i, block
	for ok := b.begin(); ok && b.off < len(block.entries); b.remember() {
		from := b.off
		ok = b.decode() && b.fits(from)
	}
	if b.err == nil {
		r.vetted.add(i)
	}
	return b.err
}

// vet is Reader.vet for the block of the batch. It does not decode a whole batch again.
func (b *Batches) vet() bool {
	switch {
	case !b.whole:
		b.err = b.r.vet(b.blk, b.block)
	case b.r.o.Skip != nil && b.fits(0):
		b.r.vetted.add(b.blk)
	}
	return b.err == nil
}

// fits compares a batch, which begins at an offset of its block, with the restart points and with
// the MANIFEST.
func (b *Batches) fits(from int) bool {
	restarts, highest := b.block.restarts, uint64(0)
	for len(restarts) > 0 && int(binary.LittleEndian.Uint32(restarts)) < from {
		restarts = restarts[4:]
	}
	at := uint32(from)
	for i := range b.recs {
		if len(restarts) > 0 && binary.LittleEndian.Uint32(restarts) == at &&
			b.block.entries[at] == 0 {
			restarts = restarts[4:]
		}
		r := &b.recs[i]
		at, highest = r.val+r.vlen, max(highest, r.trailer>>8)
	}
	o := &b.r.o
	switch n := len(b.recs); {
	case n == 0:
	case len(restarts) > 0 &&
		(binary.LittleEndian.Uint32(restarts) < at || int(at) == len(b.block.entries)):
		return b.corrupt("restart point at %d is no entry with a whole key",
			binary.LittleEndian.Uint32(restarts))
	case o.Largest == nil:
	case highest > o.LargestSeq:
		return b.corrupt("sequence %d is above the largest one in the MANIFEST, %d", highest,
			o.LargestSeq)
	case bytes.Compare(b.User(0), o.Smallest) < 0 || bytes.Compare(b.User(n-1), o.Largest) > 0:
		return b.corrupt("a key is outside the boundaries in the MANIFEST")
	}
	return true
}

// badRecord returns an error if a point record of block i cannot have this stored trailer.
func (r *Reader) badRecord(i int, user []byte, trailer uint64) error {
	why := "record has a sequence number of its own in a file with a global one"
	switch kind := ikey.Kind(trailer); kind {
	case ikey.KindPut, ikey.KindDelete, ikey.KindSingleDelete, ikey.KindBlobIndex:
		if !r.global || trailer>>8 == 0 {
			return nil
		}
	case ikey.KindRangeDelete:
		why = "range tombstone among the point records"
	default:
		if name, legal := foreignKinds[kind]; legal {
			e := base.Unsupportedf(r.path, "record type %s", name)
			e.CF, e.Key = r.o.CF, bytes.Clone(user)
			return e
		}
		why = fmt.Sprintf("no SST has records of type %#02x", uint8(kind))
	}
	h := r.index[i].h
	return r.corrupt(h.off, "data block of %d bytes: %s", h.size, why)
}

// foreignKinds are the types of point records that RocksDB has, and that TiKV does not write.
// Source: tikv/rocksdb 8.10.tikv db/dbformat.h (ValueType).
var foreignKinds = map[ikey.Kind]string{
	ikey.KindMerge: ikey.KindMerge.String(),
	0x14:           "deletion with timestamp (0x14)",
	0x16:           "wide-column entity (0x16)",
	0x19:           "BlobDB index (0x19)",
}
