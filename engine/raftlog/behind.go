package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
)

// findIntactBatchAfter returns the offset of an intact batch of this file after off, where decoding
// has failed; 0 if there is none within longestBatch bytes.
//
// If no batch follows, the bytes at off are the end of the log: preallocated space, or the former
// content of a recycled file. Former batches fail their checksum, because raft-engine XORs it with
// a signature, sig: the file's number.
func findIntactBatchAfter(w *window, sig uint32, off int64) (int64, error) {
	b := new(batch)
	end := min(w.size, off+longestBatch) - batchHeaderLen
	zeros := make([]byte, windowSize)
	off++
	for off <= end {
		part, err := w.get(off, int(min(windowSize, end-off+batchHeaderLen)))
		if err != nil {
			return 0, err
		}
		// next is the first offset whose batch header does not lie completely in part.
		next := off + int64(len(part)) - batchHeaderLen + 1
		if bytes.Equal(part, zeros[:len(part)]) {
			off = next
			continue
		}
		part = slices.Clone(part) // readBatch uses the window, too
		for start := off; off < next; off++ {
			head := part[off-start:]
			if !mayBeBatchHeader(head) {
				continue
			}
			hdr, err := decodeBatchHeader(head, w.size-off)
			if err != nil {
				continue
			}
			if former, err := isFormerBatch(w, off, hdr, sig); err != nil {
				return 0, err
			} else if former {
				off += hdr.total - 1 // the loop adds the last byte
				continue
			}
			err = readBatch(w, off, sig, b)
			if err == nil {
				return off, nil
			}
			if !errors.As(err, new(*badBatch)) && !errors.As(err, new(*badHeader)) {
				return 0, err
			}
		}
	}
	return 0, nil
}

// mayBeBatchHeader is a cheap test that excludes most positions. A header has two big-endian
// uint64: the length, whose top byte is 0, and the offset of the items, which is not 0.
func mayBeBatchHeader(head []byte) bool {
	lengthTopByte := head[0]
	offsetLowBytes := head[13] | head[14] | head[15]
	return lengthTopByte == 0 && offsetLowBytes != 0
}

// isFormerBatch tells whether the batch at off is intact, but left over from an earlier use of this
// recycled file. The stored checksum XOR the computed one gives the signature with which the batch
// was written. An earlier use had a lower signature than sig. Batches larger than windowSize are
// not tested, and the result is false.
//
// The caller skips such a batch, because no other batch can begin inside it. That saves time: its
// header, shifted by one byte, looks like that of a huge batch whose checksum must be computed.
func isFormerBatch(w *window, off int64, hdr batchHeader, sig uint32) (bool, error) {
	if hdr.total > windowSize {
		return false, nil
	}
	b, err := w.get(off, int(hdr.total))
	if err != nil {
		return false, err
	}
	signatureOf := func(part []byte) uint32 {
		n := len(part) - 4
		return crc(part[:n]) ^ binary.LittleEndian.Uint32(part[n:])
	}
	entries, items := b[batchHeaderLen:hdr.itemOff], b[hdr.itemOff:]
	if signatureOf(items) >= sig {
		return false, nil
	}
	if len(entries) == 0 {
		return true, nil
	}
	// The checksum of the entries has no signature.
	return len(entries) > 4 && signatureOf(entries) == 0, nil
}
