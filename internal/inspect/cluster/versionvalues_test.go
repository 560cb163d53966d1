package cluster

import (
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// An SST has a long value. Each case then logs some writes to its key: a digit puts that value, d
// deletes the key, and r deletes a range.
func TestLoggedValuesNeedNoSST(t *testing.T) {
	const dir, missing = "/data", ""
	row, write := []byte("y"), mvcc.Write{Type: mvcc.WritePut, StartTS: 7}
	record := func(value string) report.Record {
		return report.Record{CF: scan.CFDefault, Key: mvcc.DataKey(row, write.StartTS),
			Value: []byte(value)}
	}
	for logged, want := range map[string]string{"": "old", "1": "1", "d": missing, "r": missing,
		"12": "2", "1d": missing, "1r": missing, "d1": "1", "r1": "1"} {
		fs := &many.SSTReads{FS: memfs.New(fixtures.Mem(t, "single-levels"))}
		_, err := many.AddSST(fs, dir, 6, time.Unix(1, 0), []report.Record{record("old")})
		must(t, err)
		for _, op := range logged {
			switch op {
			case 'd':
				must(t, many.Delete(fs, dir, record("")))
			case 'r':
				must(t, many.DeleteRows(fs, dir))
			default:
				must(t, many.Put(fs, dir, record(string(op))))
			}
		}
		s, err := scan.Open(fs, dir, scan.Options{Mode: fsys.LockShared})
		must(t, err)
		_, err = s.DB.CF(scan.CFDefault).RangeDels(nil, nil) // any reader needs these
		must(t, err)

		values, got := NewLongValues(s), Row{Key: row}
		fs.Bytes.Store(0)
		must(t, values.Fill(&got, write))
		if string(got.Value) != want || (got.Err != nil) != (want == missing) {
			t.Errorf("%q: %q, %v; want %q", logged, got.Value, got.Err, want)
		}
		if isLogged := logged != "" && want != missing; isLogged {
			if n := fs.Bytes.Load(); n > 0 {
				t.Errorf("%q: %d bytes of SSTs were read", logged, n)
			}
		}
		must(t, values.Close())
		must(t, s.Close())
	}
}
