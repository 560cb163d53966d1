package many

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	logformat "github.com/cockroachdb/pebble/v2/record"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Put writes records to the store in dir as another program would: in a new write-ahead log.
//
//	batch  : sequence u64 LE | count u32 LE | records
//	record : 05 cf varint | length, key | length, value
func Put(fs base.FS, dir string, records ...plan.Record) (err error) {
	s, err := scan.Open(fs, dir, scan.Options{Mode: base.LockExclusive})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	b := binary.LittleEndian.AppendUint64(nil, s.DB.Log.NextSequence)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(records)))
	for _, r := range records {
		b = binary.AppendUvarint(append(b, 0x05), uint64(s.DB.CF(r.CF).Meta.ID))
		for _, x := range [][]byte{r.Key, r.Value} {
			b = append(binary.AppendUvarint(b, uint64(len(x))), x...)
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
	return base.WriteFileSync(fs, fs.PathJoin(s.DB.WALDir, fmt.Sprintf("%06d.log", n)),
		framed.Bytes(), "")
}
