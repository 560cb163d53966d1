package many

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// AddOldRows gives a store old rows with long values, always the same ones. They stand for the bulk
// of its data. It returns the SSTs of the values.
func AddOldRows(fs fsys.FS, dir string, now time.Time) (values []string, err error) {
	const files, rows, size, level = 4, 500, 1000, 6
	random := rand.NewChaCha8([32]byte{})
	var writes []report.Record
	for f := range files {
		var long []report.Record
		for i := range rows {
			key, value := fmt.Appendf(nil, "u%d-%04d", f, i), make([]byte, size)
			_, _ = random.Read(value) // it never fails
			long = append(long,
				report.Record{CF: scan.CFDefault, Key: mvcc.DataKey(key, 5), Value: value})
			writes = append(writes, report.Record{CF: scan.CFWrite, Key: mvcc.DataKey(key, 6),
				Value: mvcc.Write{Type: mvcc.WritePut, StartTS: 5}.Append(nil)})
		}
		path, err := AddSST(fs, dir, level, now, long)
		if err != nil {
			return nil, err
		}
		values = append(values, path)
	}
	_, err = AddSST(fs, dir, level, now, writes)
	return values, err
}
