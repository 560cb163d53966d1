package etcd

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// The write-ahead log is a series of segments of records (etcd v3.5.15 server/wal/wal.go,
// decoder.go, walpb/record.proto). A length of 0 ends a segment.
//
//	+----------+---------------------+---------------+
//	| length   | walpb.Record        | zeros         |   length: low 56 bits the bytes of the record; with padding the
//	| i64le    | length bytes        | to 8 bytes    |   top byte is 0x80 | number of zeros (1..7), without it is 0
//	+----------+---------------------+---------------+
//	walpb.Record  1 type i64, 2 crc u32, 3 data bytes
//
// crc is CRC-32 (Castagnoli) over the data of all records since the last one of type recordCRC.
const (
	recordMetadata = 1 // 1 member id, 2 cluster id
	recordEntry    = 2 // raftpb.Entry: 1 type, 2 term, 3 index, 4 data
	recordState    = 3 // raftpb.HardState: 1 term, 2 vote, 3 commit
	recordCRC      = 4 // no data; crc is the checksum from which the next one continues
	recordSnapshot = 5 // 1 index, 2 term
)

// The protobuf field numbers of walpb.Record, and of the data of each type of record.
const (
	fieldRecordType, fieldRecordCRC, fieldRecordData = 1, 2, 3
	fieldMemberID, fieldClusterID                    = 1, 2
	fieldEntryType, fieldEntryIndex, fieldEntryData  = 1, 3, 4
	fieldStateTerm, fieldStateVote, fieldStateCommit = 1, 2, 3
	fieldSnapshotIndex, fieldSnapshotTerm            = 1, 2
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// segment is one file of the log.
type segment struct {
	path       string
	seq, first uint64 // its number, and the index of its first entry
}

// listSegments lists the log in order. It is empty if there is no such directory.
func listSegments(fs fsys.FS, memberDir string) ([]segment, error) {
	dir := fs.PathJoin(memberDir, walDir)
	names, err := walFiles(fs, dir)
	if err != nil {
		return nil, err
	}
	var out []segment
	for _, n := range names {
		s := segment{path: fs.PathJoin(dir, n)}
		if _, err := fmt.Sscanf(n, "%016x-%016x.wal", &s.seq, &s.first); err == nil {
			out = append(out, s)
		}
	}
	return out, nil
}

// record is one record of the log. data is valid until the next one is read.
type record struct {
	kind uint64
	data []byte
	path string
	// at and end are its offsets in that file. The checksum of the next record continues sum.
	at, end int64
	sum     uint32
}

// errTorn is the cause of an error at a record that was not written to its end.
var errTorn = errors.New("the record is incomplete")

// readLog calls fn for each record of the segments. It drops a torn record in the last segment and
// all that follows, as etcd does. Errors: ErrCorrupt, ErrIO, and those of fn.
func readLog(fs fsys.FS, all []segment, fn func(record) error) error {
	r := logReader{fn: fn}
	for i, s := range all {
		r.last = i == len(all)-1
		err := r.readSegment(fs, s.path)
		if r.last && errors.Is(err, errTorn) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// logReader has the state that readLog carries from one segment to the next.
type logReader struct {
	fn   func(record) error
	last bool // no segment follows
	// sum is the running checksum after the last record that was read.
	sum uint32
	// buf has the current record with its padding. The next record overwrites it.
	buf []byte
}

// readSegment verifies the records of one segment, and calls r.fn for each except recordCRC. The
// error wraps errTorn if a record was not written to its end.
func (r *logReader) readSegment(fs fsys.FS, path string) error {
	f, err := fs.Open(path, vfs.SequentialReadsOption)
	if err != nil {
		return errs.IO("open", path, err)
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return errs.IO("stat", path, err)
	}
	in := bufio.NewReaderSize(f, 64<<10)
	for at := int64(0); at < st.Size(); at += 8 + int64(len(r.buf)) {
		torn := func() error {
			return &errs.Error{Class: errs.ErrCorrupt, Op: "read", Path: path, Offset: at,
				Err: errTorn}
		}
		var head [8]byte
		if at+8 > st.Size() {
			return torn()
		}
		if _, err := io.ReadFull(in, head[:]); err != nil {
			return errs.IO("read", path, err)
		}
		length := binary.LittleEndian.Uint64(head[:])
		if length == 0 {
			return nil // the preallocated rest of the segment
		}
		// The low 56 bits are the size. If the top bit is set, bits 56 to 58 count the padding.
		size, padding := int64(length&(1<<56-1)), int64(0)
		if length>>63 == 1 {
			padding = int64(length>>56) & 7
		}
		if at+8+size+padding > st.Size() {
			return torn()
		}
		r.buf = slices.Grow(r.buf[:0], int(size+padding))[:size+padding]
		if _, err := io.ReadFull(in, r.buf); err != nil {
			return errs.IO("read", path, err)
		}
		// The checksum runs through all records. A recordCRC carries it over from the segment
		// before.
		n, data, err := decodeFields(r.buf[:size], fieldRecordData)
		decoded := err == nil // otherwise the record counts as one with a wrong checksum
		kind, crc := n[fieldRecordType], uint32(n[fieldRecordCRC])
		if decoded && kind == recordCRC {
			if r.sum != 0 && r.sum != crc {
				return errs.Corruptf(path, at, "the segment does not continue the one before it")
			}
			r.sum = crc
			continue
		}
		r.sum = crc32.Update(r.sum, castagnoli, data)
		if !decoded || r.sum != crc {
			// etcd takes a record with a blank sector for a write that a crash has interrupted.
			if r.last && fsys.HasBlankSector(r.buf, at+8) {
				return torn()
			}
			return errs.Corruptf(path, at, "the checksum of a record does not match")
		}
		if err := r.fn(record{kind, data, path, at, at + 8 + size + padding, r.sum}); err != nil {
			return err
		}
	}
	return nil
}

// decodeFields decodes a protobuf message without its generated type. n[i] is the integer field
// number i, for 1 to 3. content has the bytes of the given field.
func decodeFields(b []byte, field protowire.Number) (n [4]uint64, content []byte, err error) {
	err = eachField(b, func(f protowire.Number, v uint64, c []byte) {
		if f == field {
			content = c
		} else if int(f) < len(n) {
			n[f] = v
		}
	})
	return n, content, err
}

// decodeNumbers is decodeFields for a caller that needs only the integers.
func decodeNumbers(b []byte) ([4]uint64, error) {
	const noField = 0
	n, _, err := decodeFields(b, noField)
	return n, err
}

// logWriter appends records to a segment. sum is the checksum of the last one.
type logWriter struct {
	segment []byte
	sum     uint32
}

func (w *logWriter) add(kind uint64, data []byte) {
	w.sum = crc32.Update(w.sum, castagnoli, data)
	record := encodeNumbers(kind, uint64(w.sum)).withBytes(fieldRecordData, data)
	length, padding := uint64(len(record)), (8-len(record)%8)%8
	if padding > 0 {
		length |= uint64(0x80|padding) << 56
	}
	w.segment = binary.LittleEndian.AppendUint64(w.segment, length)
	w.segment = append(append(w.segment, record...), make([]byte, padding)...)
}
