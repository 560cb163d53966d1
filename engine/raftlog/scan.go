package raftlog

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// This file reads one log file of raft-engine; scanFile is the entry point. After the file header
// come batches, each of which is one atomic write:
//
//	| batch header | entries block, CRC-32 | item section, CRC-32 |
//
// The optional entries block has the raft log entries. The items say what the batch does to each
// region, and where its entries are in the block. So a scan needs only the items, and can skip the
// entries blocks. The batch header has the lengths, and no checksum protects it.

// windowSize is what one read fetches. Entries blocks larger than it are skipped without being
// read, unless they are asked for.
const windowSize = 256 << 10

// longestBatch is a length that no batch of TiKV exceeds.
const longestBatch = 16 << 20

// window reads a file through one buffer.
type window struct {
	f    vfs.File
	path string
	size int64
	buf  []byte
	at   int64 // file offset of buf[0]
	n    int   // valid bytes of buf
	// entries makes readBatch read the entries block, too.
	entries bool
}

func newWindow(f vfs.File, path string, size int64) *window {
	return &window{f: f, path: path, size: size}
}

// get returns n bytes at off, valid until the next call. The caller has checked off + n ≤ size.
// Bytes that the window holds already are not read again.
func (w *window) get(off int64, n int) ([]byte, error) {
	if !w.holds(off, int64(n)) {
		var kept []byte
		if w.holds(off, 0) {
			kept = w.buf[off-w.at : w.n]
		}
		want := int(min(max(windowSize, int64(n)), w.size-off))
		if len(w.buf) < want {
			w.buf = make([]byte, want)
		}
		have := copy(w.buf, kept)
		w.n = 0
		if err := fsys.ReadFullAt(w.f, w.path, w.buf[have:want], off+int64(have)); err != nil {
			return nil, err
		}
		w.at, w.n = off, want
	}
	i := int(off - w.at)
	return w.buf[i : i+n], nil
}

func (w *window) holds(off, n int64) bool { return w.at <= off && off+n <= w.at+int64(w.n) }

// checksum computes the CRC of [off, off+n) without holding it in memory.
func (w *window) checksum(off, n int64) (uint32, error) {
	h := crc32.NewIEEE()
	for n > 0 {
		b, err := w.get(off, int(min(n, windowSize)))
		if err != nil {
			return 0, err
		}
		h.Write(b)
		off += int64(len(b))
		n -= int64(len(b))
	}
	return h.Sum32(), nil
}

// batch is one decoded log batch.
type batch struct {
	off     int64 // of the batch in the file
	hdr     batchHeader
	section []byte // item section without its checksum
	items   []item // slices of section
	// stored is the entries block, if the window reads it. It is empty if it is known to be broken.
	stored []byte
}

func (b *batch) end() int64       { return b.off + b.hdr.total }
func (b *batch) hasEntries() bool { return b.hdr.itemOff > batchHeaderLen }

// blockRef says where the entries block of a batch is. file is an index of Engine.files. readBlock
// ignores it, so 0 will do there.
func (b *batch) blockRef(file uint32) block {
	return block{off: b.off + batchHeaderLen, len: b.hdr.itemOff - batchHeaderLen, file: file,
		compression: b.hdr.compression}
}

// badBatch is a batch that does not decode; the bytes are read, but they are no batch of this file.
type badBatch struct{ reason error }

func (e *badBatch) Error() string { return e.reason.Error() }

// readBatch decodes the batch at off into b. Bad content gives a *badHeader or a *badBatch. Any
// other error is an I/O error.
//
// sig is XORed into the checksum of the items. In format version 2 it comes from the file number,
// so that the old batches in a recycled file fail the check.
func readBatch(w *window, off int64, sig uint32, b *batch) error {
	left := w.size - off
	if left < batchHeaderLen {
		return &badBatch{fmt.Errorf("batch: %d bytes are left in the file", left)}
	}
	head, err := w.get(off, batchHeaderLen)
	if err != nil {
		return err
	}
	hdr, err := decodeBatchHeader(head, left)
	if err != nil {
		return &badHeader{badBatch{err}}
	}
	b.off, b.hdr = off, hdr
	// Load the batch with one read, if it is not too large. w.entries says that the caller wants
	// the entries block, too.
	if hdr.total <= windowSize || (w.entries && hdr.total <= longestBatch) {
		if _, err := w.get(off, int(hdr.total)); err != nil {
			return err
		}
	}
	// The item section ends the batch, followed by its checksum of 4 bytes.
	start, n := off+hdr.itemOff, hdr.total-hdr.itemOff-4
	// Verify it before allocating n bytes, because a damaged length can be huge.
	got, err := w.checksum(start, n)
	if err != nil {
		return err
	}
	tail, err := w.get(start+n, 4)
	if err != nil {
		return err
	}
	if want := binary.LittleEndian.Uint32(tail) ^ sig; want != got {
		return &badBatch{fmt.Errorf("batch: item checksum %08X, expected %08X", got, want)}
	}
	if int64(cap(b.section)) < n {
		b.section = make([]byte, n)
	}
	b.section = b.section[:n]
	if n <= windowSize {
		v, err := w.get(start, int(n))
		if err != nil {
			return err
		}
		copy(b.section, v)
	} else if err := fsys.ReadFullAt(w.f, w.path, b.section, start); err != nil {
		return err
	}
	if b.items, err = decodeItems(b.items, b.section); err != nil {
		return &badBatch{err}
	}
	b.stored = b.stored[:0]
	if w.entries && b.hasEntries() {
		b.stored, err = readBlock(w, b.blockRef(0), b.stored)
		// A damaged entries block does not make the batch bad: its items still count.
		if _, bad := err.(*badBatch); !bad {
			return err
		}
	}
	return nil
}

// badHeader is a badBatch whose header does not decode. The bytes may be alignment padding, which
// nextBatch then skips.
type badHeader struct{ badBatch }

// fileScan is the outcome of reading one file.
type fileScan struct {
	header    Header
	badHead   error // the file header does not decode
	valid     int64 // offset after the last good batch; 0 with a bad header
	lastBatch int64 // offset of that batch
	batches   int   // number of good batches
	bad       error // why the bytes at valid do not decode; nil at a clean end of the file
	// tornEnd is the end of the final batch, if that was dropped for its broken entries block.
	tornEnd int64
}

// Values for the parameter entries of scanFile.
const (
	withEntries    = true
	withoutEntries = false
)

// scanFile reads all batches of a file and calls fn for each, in order. The engine's rule for the
// final batch holds: if its entries block is broken the batch counts as not written (raft-engine
// 0.4.0 and later; src/file_pipe_log/reader.rs). err is an I/O error or one of fn; bad content is
// in the result. If entries is true, each batch comes with its entries block.
func scanFile(fs fsys.FS, lf *logFile, entries bool, fn func(b *batch) error) (fileScan, error) {
	var s fileScan
	f, err := fs.Open(lf.path)
	if err != nil {
		return s, errs.IO("open", lf.path, err)
	}
	defer f.Close()
	w := newWindow(f, lf.path, lf.size)
	w.entries = entries
	head, err := w.get(0, int(min(int64(headerLenV2), lf.size)))
	if err != nil {
		return s, err
	}
	if s.header, s.badHead = DecodeHeader(head); s.badHead != nil {
		return s, nil
	}
	sig := signature(s.header.Version, lf.seq)
	cur, next := new(batch), new(batch)
	s.valid = int64(s.header.Len)
	// Read one batch ahead, to know whether cur is the final one.
	hasCur := false // cur holds a batch that is not delivered yet
	for {
		off, err := nextBatch(w, &s, sig, next)
		if err != nil {
			return s, err
		}
		found := off >= 0
		if hasCur {
			if !found && cur.hasEntries() {
				ok, err := isBlockIntact(w, cur)
				if err != nil {
					return s, err
				}
				if !ok {
					s.valid, s.tornEnd = cur.off, cur.end()
					s.bad = fmt.Errorf("entries block of the final batch is broken")
					return s, nil
				}
			}
			if err := fn(cur); err != nil {
				return s, err
			}
			s.batches, s.lastBatch = s.batches+1, cur.off
		}
		if !found {
			return s, nil
		}
		s.valid = next.end()
		cur, next, hasCur = next, cur, true
	}
}

// nextBatch decodes the batch at s.valid and returns its offset, or -1 at the end or at bad
// content (then s.bad is set).
func nextBatch(w *window, s *fileScan, sig uint32, b *batch) (int64, error) {
	off := s.valid
	for off < w.size {
		err := readBatch(w, off, sig, b)
		if err == nil {
			return off, nil
		}
		switch e := err.(type) {
		case *badBatch:
			s.bad = e.reason
			return -1, nil
		case *badHeader:
			next, ok, perr := skipPadding(w, off, s.header.Alignment)
			if perr != nil {
				return -1, perr
			}
			if !ok {
				s.bad = e.reason
				return -1, nil
			}
			off = next
		default:
			return -1, err
		}
	}
	return -1, nil
}

// skipPadding jumps to the next multiple of the alignment when what lies between begins and ends
// with zero. No writer outside of tests makes such files.
func skipPadding(w *window, off int64, alignment uint64) (int64, bool, error) {
	if alignment == 0 || alignment > uint64(w.size) || uint64(off)%alignment == 0 {
		return 0, false, nil
	}
	next := (off/int64(alignment) + 1) * int64(alignment)
	if next > w.size {
		return 0, false, nil
	}
	for _, at := range []int64{off, next - 1} {
		b, err := w.get(at, 1)
		if err != nil {
			return 0, false, err
		}
		if b[0] != 0 {
			return 0, false, nil
		}
	}
	return next, true, nil
}

// isBlockIntact tells whether the entries block of b has its checksum and decompresses.
func isBlockIntact(w *window, b *batch) (bool, error) {
	ref := b.blockRef(0)
	raw, err := readBlock(w, ref, nil)
	if _, bad := err.(*badBatch); bad {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	_, err = decodeBlock(raw, ref.compression)
	return err == nil, nil
}

// readBlock returns the bytes of an entries block. A large one is checked before memory is spent on
// it: its length comes from a header without a checksum. A *badBatch error means bad content. The
// result uses the memory of buf if that is large enough.
func readBlock(w *window, ref block, buf []byte) ([]byte, error) {
	if ref.off+ref.len > w.size {
		return nil, &badBatch{fmt.Errorf("entries block: ends at %d of %d", ref.off+ref.len,
			w.size)}
	}
	if ref.len < 4 {
		return nil, &badBatch{fmt.Errorf("entries block: %d bytes", ref.len)}
	}
	if ref.len > longestBatch {
		got, err := w.checksum(ref.off, ref.len-4)
		if err != nil {
			return nil, err
		}
		tail, err := w.get(ref.off+ref.len-4, 4)
		if err != nil {
			return nil, err
		}
		if want := binary.LittleEndian.Uint32(tail); want != got {
			return nil, &badBatch{fmt.Errorf("entries block: checksum %08X, expected %08X", got,
				want)}
		}
	}
	if w.holds(ref.off, ref.len) {
		return append(buf[:0], w.buf[ref.off-w.at:][:ref.len]...), nil
	}
	raw := make([]byte, ref.len)
	return raw, fsys.ReadFullAt(w.f, w.path, raw, ref.off)
}
