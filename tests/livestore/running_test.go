package livestore

import (
	"maps"
	"path/filepath"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// running are the options of a reader that accepts a running store.
func running() scan.Options {
	return scan.Options{Mode: fsys.LockShared, Running: &scan.Running{Disk: fsys.NewOS(),
		Over: func(fs fsys.FS) fsys.FS { return fs }, Now: time.Now}}
}

// rowsAt returns when each row of the writer was written.
func rowsAt(t *testing.T, s *scan.Store, at mvcc.TS) map[string]mvcc.TS {
	t.Helper()
	v, err := s.NewView(at)
	must(t, err)
	rows, err := v.Rows(First, Last)
	must(t, err)
	out := map[string]mvcc.TS{}
	for rows.Next() {
		if _, err := rows.Value(); err != nil {
			t.Fatal(err)
		}
		out[string(rows.UserKey())] = rows.CommitTS()
	}
	must(t, rows.Err())
	must(t, rows.Close())
	return out
}

// Every look at a store that changes all the time has exactly the rows of T, also those that were
// written a moment before the look.
func TestLooksAtARunningStore(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	fixtures.CopyToDisk(t, shop.Mem(t), "/data", dir)
	w := Start(t, dir, shop.T3)
	early, first := w.Newest()
	for look := range fixtures.Sample(10, 100) {
		at, want := w.Newest()
		s, err := scan.Open(fsys.NewOS(), dir, running())
		must(t, err)
		if s.AsOf.IsZero() {
			t.Fatal("the store does not run")
		}
		if got := rowsAt(t, s, at); !maps.Equal(got, want) {
			t.Errorf("look %d at %s: %d rows, want %d", look, at, len(got), len(want))
		}
		if got := rowsAt(t, s, early); !maps.Equal(got, first) {
			t.Errorf("look %d at the early time %s: %d rows, want %d", look, early, len(got),
				len(first))
		}
		must(t, s.Close())
	}
}
