package raftlog

import (
	"encoding/binary"
	"io"
)

// This file writes a log file in raft-engine's format. The input is a Batch: a list of operations
// of any size. On disk it becomes one or more log batches, raft-engine's records with checksums.
//
// A log batch ends when its entries or its items reach these sizes in bytes. Splitting is safe,
// because a repair publishes the entire file atomically. For comparison, raft-engine rewrites about
// 128 KiB at a time.
const (
	maxBatchEntries = 1 << 20
	maxBatchItems   = 256 << 10
)

// AppendHeader appends the file header of a version, 1 or 2, without alignment.
func AppendHeader(b []byte, version uint64) []byte {
	b = binary.BigEndian.AppendUint64(append(b, magic...), version)
	if version == 2 {
		b = binary.BigEndian.AppendUint64(b, 0) // the alignment
	}
	return b
}

// batchWriter collects the operations of one log batch. Each operation becomes an item. The bytes
// of raft entries are in a separate block, and their item has the offset at which each one ends.
//
//	header   total length << 8 | compression type; offset of the items
//	entries  the raft entries, and a checksum; absent if there are none
//	items    their count, the items, and a checksum XOR the file's signature
type batchWriter struct {
	n       uint64 // number of items that add has encoded
	entries []byte // the entries block so far
	items   []byte // the item section so far, without its count
}

func (w *batchWriter) isFull() bool {
	return len(w.entries) >= maxBatchEntries || len(w.items) >= maxBatchItems
}

// add takes one operation. Of a list of entries it takes as many as fit and returns the rest.
func (w *batchWriter) add(op batchOp) (rest batchOp, more bool) {
	w.n++
	w.items = binary.AppendUvarint(w.items, op.region)
	switch op.kind {
	case opClean:
		w.items = append(w.items, itemCommand, commandClean)
	case opPut:
		w.items = append(w.items, itemKV, kvPut)
		w.items = append(binary.AppendUvarint(w.items, uint64(len(op.key))), op.key...)
		w.items = append(binary.AppendUvarint(w.items, uint64(len(op.value))), op.value...)
	case opEntries:
		// Take the first n entries: those that fit, and at least one.
		n, size := 0, len(w.entries)
		for n < len(op.entries) && (n == 0 || size+len(op.entries[n].Raw) <= maxBatchEntries) {
			size += len(op.entries[n].Raw)
			n++
		}
		w.items = append(w.items, itemEntries)
		w.items = binary.AppendUvarint(w.items, uint64(n))
		w.items = binary.AppendUvarint(w.items, op.entries[0].Index)
		for _, e := range op.entries[:n] {
			w.entries = append(w.entries, e.Raw...)
			w.items = binary.AppendUvarint(w.items, uint64(len(w.entries)))
		}
		rest, more = op, n < len(op.entries)
		rest.entries = op.entries[n:]
	}
	return rest, more
}

// appendTo appends the finished log batch to dst, and empties w. sig is the file's signature. The
// entries are not compressed: compression is optional in this format.
func (w *batchWriter) appendTo(dst []byte, sig uint32) []byte {
	const checksumSize = 4
	itemOff := batchHeaderLen
	if len(w.entries) > 0 {
		itemOff += len(w.entries) + checksumSize
	}
	maxSectionSize := len(w.items) + binary.MaxVarintLen64
	section := append(binary.AppendUvarint(make([]byte, 0, maxSectionSize), w.n), w.items...)
	total := itemOff + len(section) + checksumSize
	dst = binary.BigEndian.AppendUint64(dst, uint64(total)<<8|compressionNone)
	dst = binary.BigEndian.AppendUint64(dst, uint64(itemOff))
	if len(w.entries) > 0 {
		dst = binary.LittleEndian.AppendUint32(append(dst, w.entries...), crc(w.entries))
	}
	dst = binary.LittleEndian.AppendUint32(append(dst, section...), crc(section)^sig)
	w.n, w.entries, w.items = 0, w.entries[:0], w.items[:0]
	return dst
}

// WriteLog writes a complete log file of the given version and number: the header, then the batch
// in pieces of moderate size. It returns the length and the number of log batches.
func WriteLog(w io.Writer, version, seq uint64, b *Batch) (size int64, batches int, err error) {
	l := &logWriter{w: w, sig: signature(version, seq), buf: AppendHeader(nil, version)}
	if err := l.flush(); err != nil {
		return l.size, l.batches, err
	}
	if err := l.add(b); err != nil {
		return l.size, l.batches, err
	}
	err = l.endBatch()
	return l.size, l.batches, err
}

// logWriter writes the log batches of one file.
type logWriter struct {
	w       io.Writer
	sig     uint32      // the file's signature, which is XORed into the item checksums
	bw      batchWriter // the log batch that is being filled
	buf     []byte      // encoded bytes that flush has not written yet
	size    int64       // bytes written so far
	batches int         // log batches written so far
}

func (l *logWriter) flush() error {
	l.size += int64(len(l.buf))
	_, err := l.w.Write(l.buf)
	l.buf = l.buf[:0]
	return err
}

// endBatch writes the current log batch, even if it is not full.
func (l *logWriter) endBatch() error {
	if l.bw.n == 0 {
		return nil
	}
	l.buf = l.bw.appendTo(l.buf, l.sig)
	l.batches++
	return l.flush()
}

// add encodes the operations of b, and writes each log batch that becomes full.
func (l *logWriter) add(b *Batch) error {
	for op := range b.all() {
		for more := true; more; {
			op, more = l.bw.add(op)
			if more || l.bw.isFull() {
				if err := l.endBatch(); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
