package raftlog

import (
	"encoding/binary"

	"github.com/tikv-repair/tikv-repair/engine/base"
)

// Outline describes one file of raft-engine, so that its place among the others can be found.
type Outline struct {
	// Whole: the file decodes to its end. Preallocated zeros after the last batch make it false.
	Whole bool
	// first and next are, by region, the first entry of the file, and the one after its last.
	first, next map[uint64]uint64
}

// ReadOutline reads a file as file number seq. The result is nil if no batch can be read.
func ReadOutline(fs base.FS, path string, seq uint64) (*Outline, error) {
	st, err := fs.Stat(path)
	if err != nil {
		return nil, base.IO("stat", path, err)
	}
	o := &Outline{first: map[uint64]uint64{}, next: map[uint64]uint64{}}
	lf := &logFile{seq: seq, path: path, size: st.Size()}
	s, err := scanFile(fs, lf, false, func(b *batch) error {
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
	o.Whole = s.bad == nil
	return o, nil
}

// Continues tells whether this file was written directly after the file before: the log of each
// shared region must go on at the next index. Elections and snapshots break that rule, so one
// mismatch for every eight matches is allowed. In the file of another replica, the indexes do not
// match.
func (o *Outline) Continues(before *Outline) bool {
	exact, odd := 0, 0
	for region, first := range o.first {
		if next, ok := before.next[region]; ok && next == first {
			exact++
		} else if ok {
			odd++
		}
	}
	return exact > 0 && odd*8 <= exact
}

// NumberOf returns the number that a file has mixed into its checksums: the low 32 bits. It is 0
// for a file of version 1. ok is false if the file is not of raft-engine, or has no batch.
func NumberOf(fs base.FS, path string) (seq uint64, ok bool, err error) {
	f, err := fs.Open(path)
	if err != nil {
		return 0, false, base.IO("open", path, err)
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil || st.Size() < int64(headerLenV2+batchHeaderLen) {
		return 0, false, base.IO("stat", path, err)
	}
	w := newWindow(f, path, st.Size())
	b, err := w.get(0, headerLenV2+batchHeaderLen)
	if err != nil {
		return 0, false, err
	}
	h, bad := DecodeHeader(b)
	if bad != nil {
		return 0, false, nil
	}
	first, bad := decodeBatchHeader(b[h.Len:], st.Size()-int64(h.Len))
	if bad != nil {
		return 0, false, nil
	}
	start, n := int64(h.Len)+first.itemOff, first.total-first.itemOff-4
	sum, err := w.checksum(start, n)
	if err == nil {
		b, err = w.get(start+n, 4)
	}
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
