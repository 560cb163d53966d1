package sst

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// Bad memory can change a block before its checksum is computed. The checksum is then right, but
// the entries are wrong. To vet a block is to decode all its entries, and to check that they are
// plausible.
//
// Only a reader that skips damaged blocks (ReaderOptions.Skip) vets. It does so before it returns
// the first record of a block, and skips the entire block after a fault. Otherwise a scan could
// stop at the bad entry, while a seek finds the records after it. With only ReaderOptions.OnDamage,
// Batches checks just the entries that it decodes anyway.
//
// Batches is the decoder. A batch is the records that it has decoded at once (recs): an entire
// block, or a part of one.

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

// vet decodes all of data block i, and returns its first fault. It does nothing without
// ReaderOptions.Skip, or if the block has passed before.
func (r *Reader) vet(i int, block block) error {
	if r.o.Skip == nil || r.vetted.has(i) {
		return nil
	}
	b := r.NewBatches()
	defer b.Close()
	b.blk, b.block = i, block
	// A step that fails sets b.err.
	if ok := b.beginBlock(); !ok {
		return b.err
	}
	for b.off < len(block.entries) {
		from := b.off
		if ok := b.decode(); !ok {
			return b.err
		}
		if ok := b.checkPlausible(from); !ok {
			return b.err
		}
		b.saveLastKey()
	}
	r.vetted.add(i)
	return nil
}

// vet is Reader.vet for the block of the batch. If the batch has the entire block, it does not
// decode the block again. On a fault it sets b.err and returns false.
func (b *Batches) vet() bool {
	const blockStart = 0
	if !b.entireBlock {
		b.err = b.r.vet(b.blk, b.block)
	} else if ok := b.checkPlausible(blockStart); ok {
		b.r.vetted.add(b.blk)
	}
	return b.err == nil
}

// checkPlausible checks the batch, which begins at offset from of its block. Each restart point
// must be an entry with a complete key. Keys and sequence numbers must lie within the MANIFEST's
// bounds. On a fault it sets b.err and returns false.
func (b *Batches) checkPlausible(from int) bool {
	// restarts is an array of 4-byte offsets. Skip those before the batch.
	restarts, highestSeq := b.block.restarts, uint64(0)
	for len(restarts) > 0 && int(binary.LittleEndian.Uint32(restarts)) < from {
		restarts = restarts[4:]
	}
	// Walk the entries; at is the offset of the current one. An entry begins with the number of key
	// bytes that it shares with the entry before. Tick off each restart point at which that is 0. A
	// remaining point is wrong if the walk has passed it, or if the block has ended.
	at := uint32(from)
	for i := range b.recs {
		if len(restarts) > 0 && binary.LittleEndian.Uint32(restarts) == at &&
			b.block.entries[at] == 0 {
			restarts = restarts[4:]
		}
		r := &b.recs[i]
		// The next entry begins after the value of this one.
		at, highestSeq = r.val+r.vlen, max(highestSeq, r.trailer>>8)
	}
	n := len(b.recs)
	if n == 0 {
		return true
	}
	if len(restarts) > 0 {
		restart := binary.LittleEndian.Uint32(restarts)
		blockEnded := int(at) == len(b.block.entries)
		if restart < at || blockEnded {
			return b.failCorrupt("restart point at %d is no entry with a whole key", restart)
		}
	}
	o := &b.r.o
	switch {
	case o.Largest == nil: // the MANIFEST's bounds are not given
	case highestSeq > o.LargestSeq:
		return b.failCorrupt("sequence %d is above the largest one in the MANIFEST, %d", highestSeq,
			o.LargestSeq)
	case bytes.Compare(b.User(0), o.Smallest) < 0 || bytes.Compare(b.User(n-1), o.Largest) > 0:
		return b.failCorrupt("a key is outside the boundaries in the MANIFEST")
	}
	return true
}

// checkRecord checks the stored trailer of a point record in block i: the sequence number << 8, and
// the type. The type must be one that TiKV writes. In an ingested SST with a global sequence number
// (r.global), the stored number must be 0.
func (r *Reader) checkRecord(i int, user []byte, trailer uint64) error {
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
			e := errs.Unsupportedf(r.path, "record type %s", name)
			e.CF, e.Key = r.o.CF, bytes.Clone(user)
			return e
		}
		if kind.MayBeNewer() {
			e := errs.UnknownTypef(r.path, int64(r.index[i].h.off), "record type %#02x",
				uint8(kind))
			e.CF, e.Key = r.o.CF, bytes.Clone(user)
			return e
		}
		why = fmt.Sprintf("no SST has records of type %#02x", uint8(kind))
	}
	h := r.index[i].h
	return r.corruptError(h.off, "data block of %d bytes: %s", h.size, why)
}

// foreignKinds are the types of point records that RocksDB has, and that TiKV does not write.
// Source: tikv/rocksdb 8.10.tikv db/dbformat.h (ValueType).
var foreignKinds = map[ikey.Kind]string{
	ikey.KindMerge: ikey.KindMerge.String(),
	0x14:           "deletion with timestamp (0x14)",
	0x16:           "wide-column entity (0x16)",
	0x19:           "BlobDB index (0x19)",
}
