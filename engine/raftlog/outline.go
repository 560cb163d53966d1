package raftlog

import (
	"encoding/binary"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Outline describes one file of raft-engine, so that its place among the others can be found.
type Outline struct {
	// IsIntact: the file decodes to its end. Preallocated zeros after the last batch make it false.
	IsIntact bool
	// first and next are, by region, the first entry of the file, and the one after its last.
	first, next map[uint64]uint64
}

// ReadOutline reads a file as file number seq. The result is nil if no batch can be read.
func ReadOutline(fs fsys.FS, path string, seq uint64) (*Outline, error) {
	st, err := fs.Stat(path)
	if err != nil {
		return nil, errs.IO("stat", path, err)
	}
	o := &Outline{first: map[uint64]uint64{}, next: map[uint64]uint64{}}
	lf := &logFile{seq: seq, path: path, size: st.Size()}
	s, err := scanFile(fs, lf, withoutEntries, func(b *batch) error {
		for _, it := range b.items {
			if it.op != opEntries || len(it.spans) == 0 {
				continue
			}
			if _, seen := o.first[it.group]; !seen {
				o.first[it.group] = it.index
			}
			o.next[it.group] = it.index + uint64(len(it.spans))
		}
		return nil
	})
	if err != nil || s.batches == 0 {
		return nil, err
	}
	o.IsIntact = s.bad == nil
	return o, nil
}

// Continues tells whether this file was written directly after the file before: the log of each
// shared region must go on at the next index. Elections and snapshots break that rule, so one
// mismatch for every eight matches is allowed. In the file of another replica, the indexes do not
// match.
func (o *Outline) Continues(before *Outline) bool {
	matches, mismatches := 0, 0
	for region, first := range o.first {
		if next, ok := before.next[region]; ok && next == first {
			matches++
		} else if ok {
			mismatches++
		}
	}
	return matches > 0 && mismatches*8 <= matches
}

// NumberOf returns the number that a file has mixed into its checksums: the low 32 bits. It is 0
// for a file of version 1. ok is false if the file is not of raft-engine, or has no batch.
func NumberOf(fs fsys.FS, path string) (seq uint64, ok bool, err error) {
	f, err := fs.Open(path)
	if err != nil {
		return 0, false, errs.IO("open", path, err)
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return 0, false, errs.IO("stat", path, err)
	}
	if st.Size() < int64(headerLenV2+batchHeaderLen) {
		return 0, false, nil
	}
	w := newWindow(f, path, st.Size())
	b, err := w.get(0, headerLenV2+batchHeaderLen)
	if err != nil {
		return 0, false, err
	}
	h, decodeErr := DecodeHeader(b)
	if decodeErr != nil {
		return 0, false, nil
	}
	first, decodeErr := decodeBatchHeader(b[h.Len:], st.Size()-int64(h.Len))
	if decodeErr != nil {
		return 0, false, nil
	}
	// The items of the first batch are followed by 4 bytes: their checksum XOR the number.
	start, n := int64(h.Len)+first.itemOff, first.total-first.itemOff-4
	sum, err := w.checksum(start, n)
	if err != nil {
		return 0, false, err
	}
	b, err = w.get(start+n, 4)
	if err != nil {
		return 0, false, err
	}
	return uint64(binary.LittleEndian.Uint32(b) ^ sum), true, nil
}

// ParseFileName returns the queue and the number of a log file.
func ParseFileName(name string) (q Queue, seq uint64, ok bool) {
	class, seq := classify(name)
	if class == nameRewrite {
		q = Rewrite
	}
	return q, seq, class == nameAppend || class == nameRewrite
}
