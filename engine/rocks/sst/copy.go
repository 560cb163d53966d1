package sst

import "encoding/binary"

// This file has two fast ways to copy records from an old SST into a new one. Batches reads the old
// SST, and its current Batch has the decoded records of one data block, or of a part of it.
// CopyBlock copies the block as it is stored, without compressing it again. AddBatch encodes the
// records anew, and can leave some out.

// AddBatch appends each record i of a batch unless drop[i] is set. The result is the same as with
// Add, but faster: the batch has already checked the order of its keys, and knows their shared
// prefixes.
func (w *Writer) AddBatch(b *Batch, drop []bool) error {
	// Add needs a copy of the previous key in the writer. The fast path below avoids that copy: the
	// variable last refers to the key in the batch. saveLast makes the copy when it is needed.
	var last []byte
	saveLast := func() {
		if last != nil {
			w.last, w.data.last = append(w.last[:0], last...), append(w.data.last[:0], last...)
			last = nil
		}
	}
	// shared is the length of the prefix that record i has in common with the last added user key,
	// and lastLen is the length of that key. Both are 0 before the first record.
	shared, lastLen := 0, 0
	for i := range b.recs {
		r := &b.recs[i]
		// r.shared refers to the previous record of the batch, which may be dropped. The keys are
		// sorted, so the minimum since the last added record is the prefix shared with that record.
		shared = min(shared, int(r.shared))
		if drop[i] {
			continue
		}
		userLen := int(r.klen)
		// key is the internal key: the user key, and a trailer of 8 bytes with sequence number and
		// kind.
		key, value := b.arena[r.key:][:userLen+8], b.Value(i)
		// The fast path appends key as it is, and uses shared for the prefix compression. That
		// needs user keys that differ before either ends, or else the common prefix could reach
		// into a trailer. The stored trailer must be the real one, which it is not if the SST has a
		// global sequence number. The current block must also have room.
		keysDiverge := shared < min(userLen, lastLen)
		trailerAsStored := binary.LittleEndian.Uint64(key[userLen:]) == r.trailer
		if keysDiverge && trailerAsStored && len(key)+len(value) <= maxRecord &&
			!w.shouldCutBefore(len(key), len(value)) {
			w.data.addSharing(key, shared, value)
			w.count(b.Key(i), value)
			last = key
		} else {
			saveLast()
			if err := w.Add(b.Key(i), value); err != nil {
				return err
			}
		}
		shared, lastLen = userLen, userLen
	}
	saveLast()
	return nil
}

// CopyBlock appends all records of a batch by copying the stored block. It returns false and does
// nothing if the new table must not hold the block unchanged, or if the block before it would end
// much too short. The caller then adds the records one by one. Filter, index and properties are
// exact in both cases.
func (w *Writer) CopyBlock(b *Batches) (bool, error) {
	if w.err != nil {
		return false, w.err
	}
	foot := &b.r.foot
	n := b.Len()
	// The stored bytes must mean the same in the new table. They do not with a global sequence
	// number, with another checksum type, or with checksums that depend on the offset (foot.base).
	// Footer versions below 2 frame compressed blocks differently.
	sameMeaning := !b.r.global && foot.checksum == w.o.Checksum && foot.base == 0 &&
		foot.version >= 2
	if n == 0 || !b.entireBlock || !sameMeaning {
		return false, nil
	}
	size := len(b.stored) - trailerSize // the trailer begins with the compression type
	if !w.mayCopy(b.stored[size], b.r.props.Compression) {
		return false, nil
	}
	tooLarge := len(b.payload) > 2*w.o.BlockSize
	openBlockTooShort := w.data.n > 0 && w.data.size() < w.o.BlockSize/8
	if tooLarge || openBlockTooShort {
		return false, nil
	}
	// End the open block. Then count the records, and append the stored block.
	if err := w.flushData(); err != nil {
		return false, err
	}
	if err := w.checkOrder(b.Key(0)); err != nil {
		return false, err
	}
	for i := range n {
		w.count(b.Key(i), b.Value(i))
	}
	w.last = b.Key(n - 1).Append(w.last[:0])
	h := handle{w.off, uint64(size)}
	w.out = append(w.out, b.stored...)
	w.off += uint64(len(b.stored))
	w.addIndexEntry(h)
	if len(w.out) < flushAt {
		return true, nil
	}
	return true, w.flushOut()
}

// mayCopy tells whether a stored block may be copied unchanged. code is the compression of the
// block, property the compression name in the properties of its table. The new table names the
// compression that was requested, whatever its blocks have, as RocksDB does:
//   - RocksDB (6.4 to 8.10, BlocksMaybeCompressed) never decompresses the blocks of a table that
//     names NoCompression. So no compressed block may be copied into such a table.
//   - A block with another compression may be copied: each block has its own type, and the next
//     compaction compresses it again. Doing so here would cost more than the rest of the copy.
//   - An uncompressed block may be copied if its table names a compression: that was tried and did
//     not pay. It may not be copied if its table names none.
func (w *Writer) mayCopy(code byte, property string) bool {
	if code == w.o.Compression {
		return true
	}
	if code == CompressionNone {
		return property != "" && property != compressionName(CompressionNone)
	}
	return w.o.Compression != CompressionNone
}
