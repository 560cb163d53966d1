package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

// A log file (WAL or MANIFEST) is a sequence of 32 KiB blocks. A physical record never crosses a
// block boundary; a logical record is one Full, or First Middle* Last. All integers are little
// endian.
//
//	legacy header, types 1-4
//	+-----------+--------------+-----------+---------------+
//	| crc (u32) | length (u16) | type (u8) | payload       |
//	+-----------+--------------+-----------+---------------+
//	recyclable header, types 5-8
//	+-----------+--------------+-----------+--------------------------------+---------------+
//	| crc (u32) | length (u16) | type (u8) | log number, low bits (u32)     | payload       |
//	+-----------+--------------+-----------+--------------------------------+---------------+
//
//	crc    : mask(crc32c(everything from the type byte to the end of the payload))
//	length : of the payload; 0 is legal (a First in the last 7 bytes of a block)
//	fewer bytes than a header left in a block: zeros, skipped
//
// Source: tikv/rocksdb 8.10.tikv db/log_format.h, db/log_reader.cc (ReadRecord,
// ReadPhysicalRecord), db/log_writer.cc.
const (
	// BlockSize is the size of a block of a log file, in bytes.
	BlockSize = 32 << 10

	legacyHeader     = 7
	recyclableHeader = 11

	// Offsets in a header. The checksum is at 0.
	lengthAt    = 4
	typeAt      = 6
	logNumberAt = 7
)

const (
	typeZero   = 0
	typeFull   = 1
	typeFirst  = 2
	typeMiddle = 3
	typeLast   = 4

	typeRecyclableFull = 5
	typeRecyclableLast = 8
	// recyclableShift turns a recyclable type into its legacy twin.
	recyclableShift = 4

	typeSetCompression       = 9
	typeUserTimestampSize    = 10
	typeRecyclableUserTSSize = 11
)

const crcMaskDelta = 0xa282ead8

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum is the masked CRC-32C of a physical record from its type byte on.
func checksum(b []byte) uint32 {
	c := crc32.Checksum(b, castagnoli)
	return (c>>15 | c<<17) + crcMaskDelta
}

// Reader reads the logical records of a WAL or a MANIFEST.
//
// Next returns a record, a *Damage, or io.EOF. After a *Damage the next call continues after it,
// exactly where RocksDB would. Every other error is final: a failed read, or a record type that the
// tool refuses.
type Reader struct {
	// next returns the next block of the file. The last one may be shorter, and comes with io.EOF.
	// A block is valid until the next call.
	next      func() ([]byte, error)
	path      string
	logNumber uint64

	buf      []byte // unread part of the block
	end      int64  // file offset after buf
	eof      bool   // the block in buf is the last one
	recycled bool   // a recyclable record with the number of this log was read
	// err is final: io.EOF or a failure. Every later Next returns it.
	err error

	// inFragment is set between a First record and its Last. scratch collects their payloads.
	inFragment bool
	scratch    []byte
	start      int64 // file offset of the First record in scratch

	// A Full record that follows an unfinished one is held while Next reports the damage.
	held       []byte
	heldOffset int64
	hasHeld    bool

	// zeroFrom is the offset where preallocated space seems to begin, -1 if there is none.
	// zeroDirty: the skipped space also has bytes that are not zero.
	zeroFrom  int64
	zeroDirty bool

	// waiting is a physical record that is held while Next reports the gap before it.
	waiting    phys
	hasWaiting bool
}

// NewReader reads the log file path from r, from its first byte on. logNumber is the number in the
// name of a WAL, 0 for a MANIFEST. Only recyclable records contain it.
func NewReader(r io.Reader, path string, logNumber uint64) *Reader {
	return newReader(r, BlockSize, path, logNumber)
}

// newReader reads in parts of a size that BlockSize divides.
func newReader(r io.Reader, part int64, path string, logNumber uint64) *Reader {
	return &Reader{next: blocks(r, part), path: path, logNumber: logNumber, zeroFrom: -1}
}

// blocks returns a function that gives the blocks of a file, which it reads in larger parts. The
// last block may be shorter, and comes with io.EOF.
func blocks(r io.Reader, part int64) func() ([]byte, error) {
	buf := make([]byte, part)
	var rest []byte
	var err error
	return func() ([]byte, error) {
		if len(rest) == 0 && err == nil {
			var n int
			if n, err = io.ReadFull(r, buf); errors.Is(err, io.ErrUnexpectedEOF) {
				err = io.EOF
			}
			rest = buf[:n]
		}
		block := rest[:min(BlockSize, len(rest))]
		rest = rest[len(block):]
		if len(block) == BlockSize {
			return block, nil
		}
		return block, err
	}
}

// Offset is the file offset up to which the file has been decoded.
func (r *Reader) Offset() int64 { return r.end - int64(len(r.buf)) }

// Next returns the payload of the next logical record and the file offset of its first physical
// record. The payload is valid until the next call.
func (r *Reader) Next() ([]byte, int64, error) {
	if r.hasHeld {
		r.hasHeld = false
		return r.held, r.heldOffset, nil
	}
	if r.err != nil {
		return nil, r.Offset(), r.err
	}
	for {
		p := r.readPhysical()
		if d := r.checkZeroGap(p); d != nil {
			return nil, d.Offset, d
		}
		switch p.kind {
		case physRecord:
			payload, off, done, d := r.assemble(p)
			if d != nil {
				return nil, d.Offset, d
			}
			if done {
				return payload, off, nil
			}
		case physZero:
			if r.inFragment {
				return r.damageResult(r.abandon(ZeroInFragment, p,
					"zeros inside a fragmented record"))
			}
		case physChecksum:
			return r.damageResult(r.abandon(ChecksumMismatch, p, "checksum mismatch"))
		case physBadLength:
			// In the last block of the file, a record that is too long counts as a torn write.
			if !r.eof {
				return r.damageResult(r.abandon(BadLength, p, "bad record length"))
			}
			return r.finish(r.abandon(TornBody, p, "truncated record body"))
		case physTornHeader:
			return r.finish(r.abandon(TornHeader, p, "truncated record header"))
		case physOld: // a record with another log's number: the normal end of a recycled file
			switch {
			case r.inFragment:
				return r.finish(r.abandon(TornFragment, p, "fragmented record without an end "+
					"before a record of another log"))
			case !r.recycled:
				d := r.abandon(OtherLog, p, "record of another log in a log that was not "+
					"recycled; RocksDB treats it as the end")
				d.Silent = true
				return r.finish(d)
			}
			r.err = io.EOF
		case physEOF:
			if r.inFragment {
				return r.finish(r.abandon(TornFragment, p, "fragmented record without an end"))
			}
			r.err = io.EOF
		case physError:
			r.err = p.err
		}
		if r.err != nil {
			return nil, p.off, r.err
		}
	}
}

// Zeros is the length of the zeros at the end of the file. It is valid after io.EOF.
func (r *Reader) Zeros() int64 {
	if r.zeroFrom < 0 || r.zeroDirty {
		return 0
	}
	return r.end - r.zeroFrom
}

func (r *Reader) damageResult(d *Damage) ([]byte, int64, error) { return nil, d.Offset, d }

// finish reports damage that ends the file: the next call of Next returns io.EOF.
func (r *Reader) finish(d *Damage) ([]byte, int64, error) {
	r.err = io.EOF
	return nil, d.Offset, d
}

// abandon drops the unfinished record, if there is one, and describes the damage. The damage begins
// where that record begins, else at p.
func (r *Reader) abandon(kind DamageKind, p phys, reason string) *Damage {
	d := &Damage{Kind: kind, Path: r.path, Offset: p.off, Reason: reason,
		RecordsBehind: p.recordFollows,
		restZero:      p.restZero}
	if r.inFragment {
		d.Offset = r.start
	}
	d.Bytes = r.Offset() - d.Offset
	if kind == UnfinishedFragment {
		d.Bytes = p.off - d.Offset
	}
	r.inFragment, r.scratch = false, r.scratch[:0]
	return d
}

// checkZeroGap reports skipped space that is not the end of the file: it holds or precedes bytes
// that are not zero. RocksDB skips such space without an error, and so loses the records that were
// there.
func (r *Reader) checkZeroGap(p phys) *Damage {
	// At a header of zeros, readPhysical skips the rest of the block. Only remember where that
	// began. The first result of another kind shows whether the zeros were the end of the file.
	if p.kind == physZero {
		if r.zeroFrom < 0 {
			r.zeroFrom = p.off
		}
		r.zeroDirty = r.zeroDirty || !p.restZero
		return nil
	}
	if r.zeroFrom < 0 || p.kind == physError {
		return nil
	}
	// Only zeros up to the end of the file: that is preallocated space.
	endsInZeros := p.kind == physTornHeader && p.restZero
	atEnd := p.kind == physEOF || endsInZeros
	if atEnd && !r.zeroDirty {
		return nil
	}
	d := &Damage{Kind: ZeroGap, Path: r.path, Offset: r.zeroFrom, Bytes: p.off - r.zeroFrom,
		Silent: true,
		Reason: "space that looks preallocated has data in it or behind it; RocksDB skips it " +
			"without an error"}
	r.zeroFrom, r.zeroDirty = -1, false
	r.waiting, r.hasWaiting = p, true // readPhysical returns p again
	return d
}

// assemble adds one intact physical record to the logical record. done tells that payload is
// complete.
func (r *Reader) assemble(p phys) (payload []byte, off int64, done bool, d *Damage) {
	switch p.typ {
	case typeFull:
		if r.inFragment && len(r.scratch) > 0 {
			r.held, r.heldOffset, r.hasHeld = p.payload, p.off, true
			return nil, 0, false, r.abandon(UnfinishedFragment, p,
				"fragmented record without an end before a full record")
		}
		// An empty First at the end of a block, followed by a Full, is no damage: old versions
		// write it.
		r.inFragment = false
		return p.payload, p.off, true, nil
	case typeFirst:
		if r.inFragment && len(r.scratch) > 0 {
			d = r.abandon(UnfinishedFragment, p,
				"fragmented record without an end before another one")
		}
		r.inFragment, r.start = true, p.off
		r.scratch = append(r.scratch[:0], p.payload...)
		return nil, 0, false, d
	case typeMiddle, typeLast:
		if !r.inFragment {
			return nil, 0, false, r.abandon(MissingStart, p, "fragment without a first part")
		}
		r.scratch = append(r.scratch, p.payload...)
		if p.typ == typeMiddle {
			return nil, 0, false, nil
		}
		r.inFragment = false
		return r.scratch, r.start, true, nil
	}
	return nil, 0, false, r.abandon(UnknownType, p, fmt.Sprintf("unknown record type %d", p.typ))
}

// physKind says what readPhysical has found.
type physKind uint8

const (
	physRecord     physKind = iota // an intact record
	physZero                       // a header with type and length 0, as in preallocated space
	physChecksum                   // a record with a wrong checksum
	physBadLength                  // a record that is longer than the rest of its block
	physTornHeader                 // the file ends within a header
	physOld                        // a recyclable record with the number of another log
	physEOF                        // the end of the file
	physError                      // a failed read, or an unsupported record type
)

// phys is one physical record, or the reason why there is none.
type phys struct {
	kind          physKind
	typ           byte // legacy type
	restZero      bool // the rest of the block is zeros (physZero, physTornHeader: this record too)
	recordFollows bool // physBadLength: an intact record follows in the block
	payload       []byte
	off           int64
	err           error
}

// readPhysical returns the next physical record. It reads the next block if the buffer is used up.
func (r *Reader) readPhysical() phys {
	if r.hasWaiting {
		r.hasWaiting = false
		return r.waiting
	}
	for {
		// Setting r.buf to nil skips the rest of the block.
		header := legacyHeader
		recyclable := len(r.buf) >= legacyHeader && r.buf[typeAt] >= typeRecyclableFull &&
			r.buf[typeAt] <= typeRecyclableLast
		if recyclable {
			header = recyclableHeader
		}
		if len(r.buf) < header {
			if p, ok := r.readBlock(); !ok {
				return p
			}
			continue
		}
		off, typ := r.Offset(), r.buf[typeAt]
		length := int(binary.LittleEndian.Uint16(r.buf[lengthAt:]))
		if recyclable && binary.LittleEndian.Uint32(r.buf[logNumberAt:]) != uint32(r.logNumber) {
			r.buf = nil
			return phys{kind: physOld, off: off}
		}
		size := header + length
		if size > len(r.buf) {
			p := phys{kind: physBadLength, off: off, recordFollows: hasIntactRecord(r.buf[1:])}
			r.buf = nil
			return p
		}
		if typ == typeZero && length == 0 {
			p := phys{kind: physZero, off: off, restZero: allZero(r.buf)}
			r.buf = nil
			return p
		}
		if e := r.checkSupported(typ, length, off); e != nil {
			return phys{kind: physError, off: off, err: e}
		}
		if binary.LittleEndian.Uint32(r.buf) != checksum(r.buf[typeAt:size]) {
			p := phys{kind: physChecksum, off: off, restZero: allZero(r.buf[size:])}
			r.buf = nil
			return p
		}
		p := phys{kind: physRecord, typ: typ, payload: r.buf[header:size], off: off}
		if recyclable {
			r.recycled = true
			p.typ -= recyclableShift
		}
		r.buf = r.buf[size:]
		return p
	}
}

// checkSupported returns an error for the record types that TiKV never writes. It checks the
// checksum first, because a damaged type byte must not look like an unsupported feature.
func (r *Reader) checkSupported(typ byte, length int, off int64) error {
	name, size := "", legacyHeader+length
	switch typ {
	case typeSetCompression:
		name = "compressed WAL"
	case typeUserTimestampSize:
		name = "user-defined timestamp size"
	case typeRecyclableUserTSSize:
		name, size = "user-defined timestamp size, recyclable", recyclableHeader+length
	default:
		if typ <= typeRecyclableUserTSSize {
			return nil
		}
	}
	if size > len(r.buf) || binary.LittleEndian.Uint32(r.buf) != checksum(r.buf[typeAt:size]) {
		return nil
	}
	if name == "" {
		return errs.UnknownTypef(r.path, off, "log record type %d", typ)
	}
	return errs.Unsupportedf(r.path, "log record type %d (%s) at offset %d", typ, name, off)
}

// readBlock reads the next block into r.buf, and drops the padding that is left of the current one.
// If it gets no block, it returns false and the reason: the end of the file, a torn header there,
// or a failed read.
func (r *Reader) readBlock() (phys, bool) {
	off := r.Offset()
	if r.eof {
		p := phys{kind: physEOF, off: off}
		if len(r.buf) > 0 {
			p = phys{kind: physTornHeader, off: off, restZero: allZero(r.buf)}
		}
		r.buf = nil
		return p, false
	}
	block, err := r.next()
	switch {
	case errors.Is(err, io.EOF):
		r.eof = true
	case err != nil:
		return phys{kind: physError, off: r.end, err: errs.IO("read", r.path, err)}, false
	}
	r.buf = block
	r.end += int64(len(block))
	return phys{}, true
}

func allZero(b []byte) bool { return len(bytes.TrimLeft(b, "\x00")) == 0 }

// hasIntactRecord tells whether b holds a physical record with a correct checksum at any offset. If
// so, the length before it is damaged. After a torn write there is no record.
func hasIntactRecord(b []byte) bool {
	for ; len(b) >= legacyHeader; b = b[1:] {
		size := legacyHeader + int(binary.LittleEndian.Uint16(b[lengthAt:]))
		if typ := b[typeAt]; typ < typeFull || typ > typeLast || size > len(b) {
			continue
		}
		if binary.LittleEndian.Uint32(b) == checksum(b[typeAt:size]) {
			return true
		}
	}
	return false
}
