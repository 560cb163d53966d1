package many

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	logformat "github.com/cockroachdb/pebble/v2/record"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Put writes records to the store in dir as another program would: in a new write-ahead log.
func Put(fs fsys.FS, dir string, records ...report.Record) error {
	return write(fs, dir, 0x05, records)
}

// Delete adds a tombstone for each record, which must have no value.
func Delete(fs fsys.FS, dir string, records ...report.Record) error {
	return write(fs, dir, tagDelete, records)
}

const tagDelete = 0x04

// DeleteRows deletes all rows of the store in dir, and leaves its regions.
func DeleteRows(fs fsys.FS, dir string) error {
	var ranges []report.Record
	for _, cf := range []string{scan.CFDefault, scan.CFLock, scan.CFWrite} {
		ranges = append(ranges, report.Record{CF: cf, Key: []byte("z"), Value: []byte("{")})
	}
	return write(fs, dir, 0x0E, ranges)
}

// write adds a write-ahead log with one batch. The value of a range deletion is its end.
//
//	batch  : sequence u64 LE | count u32 LE | records
//	record : tag | cf varint | length, key | length, value
func write(fs fsys.FS, dir string, tag byte, records []report.Record) (err error) {
	s, err := scan.Open(fs, dir, scan.Options{Mode: fsys.LockExclusive})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	b := binary.LittleEndian.AppendUint64(nil, s.DB.Log.NextSequence)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(records)))
	for _, r := range records {
		b = binary.AppendUvarint(append(b, tag), uint64(s.DB.CF(r.CF).Meta.ID))
		b = append(binary.AppendUvarint(b, uint64(len(r.Key))), r.Key...)
		if tag != tagDelete {
			b = append(binary.AppendUvarint(b, uint64(len(r.Value))), r.Value...)
		}
	}
	var framed bytes.Buffer
	w := logformat.NewWriter(&framed)
	if _, err := w.WriteRecord(b); err != nil {
		return err
	}
	n, err := s.DB.FreeNumber()
	if err = errors.Join(err, w.Close()); err != nil {
		return err
	}
	return fsys.WriteFileSync(fs, fs.PathJoin(s.DB.WALDir, fmt.Sprintf("%06d.log", n)),
		framed.Bytes(), "")
}
