package wal_test

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// problems replays the WALs of a directory, and returns those that have a problem.
func problems(t *testing.T, fs fsys.FS, dir string, change func(*wal.Witness)) (logs []uint64) {
	t.Helper()
	st, err := manifest.Load(fs, dir)
	if err != nil {
		t.Fatal(err)
	}
	names, _ := fs.List(dir)
	in := st.ReplayInput(dir)
	in.Witness = st.Witness(names)
	change(in.Witness)
	rep, err := wal.Replay(fs, in, func(wal.Record) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range rep.Problems {
		logs = append(logs, p.Log)
	}
	return logs
}

func TestUntrackedWALs(t *testing.T) {
	same := func(*wal.Witness) {}
	unnamed := func(w *wal.Witness) { w.Logs = nil }
	for i, c := range []struct {
		fixture      string
		gone, empty  []uint64
		change       func(*wal.Witness)
		wantProblems []uint64
	}{
		{"v65-levels", nil, nil, same, nil},
		{"v65-levels", []uint64{5}, nil, same, []uint64{5}},
		{"v65-levels", []uint64{17, 31}, nil, same, []uint64{17, 31}},
		{"v65-levels", []uint64{34}, nil, same, []uint64{34}},
		{"v65-levels", nil, []uint64{5, 31}, same, []uint64{5, 31}},
		{"v65-levels", nil, []uint64{34}, same, nil}, // as after a power failure
		{"v857-levels", []uint64{215}, nil, same, []uint64{215}},
		{"rocksdb-6.4", []uint64{27}, nil, same, []uint64{27}},
		// No flush has named the WALs: OPTIONS and the sequence numbers show them.
		{"v65-levels", []uint64{5}, nil, unnamed, []uint64{5}},
		{"v65-levels", []uint64{17}, nil, unnamed, []uint64{14}},
		// Ingested SSTs have taken the 40 numbers, or may have before the MANIFEST began.
		{"v65-levels", []uint64{17}, nil, func(w *wal.Witness) {
			w.Logs, w.Ingests = nil, slices.Repeat([]uint64{2069}, 40)
		}, nil},
		{"v65-levels", []uint64{17}, nil, func(w *wal.Witness) { w.Logs, w.From = nil, 3000 }, nil},
		// RocksDB 6.4 may have deleted the oldest WAL itself.
		{"v65-levels", []uint64{5}, nil, func(w *wal.Witness) { w.Exact = false }, nil},
	} {
		fs := memfs.New(fixtures.Mem(t, c.fixture))
		for _, n := range slices.Concat(c.gone, c.empty) {
			path := "/data/db/" + wal.FileName(n)
			err := fs.Remove(path)
			if err == nil && slices.Contains(c.empty, n) {
				err = fsys.WriteFileSync(fs, path, nil, "")
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if got := problems(t, fs, "/data/db", c.change); !slices.Equal(got, c.wantProblems) {
			t.Errorf("case %d: problems with WALs %d, want %d", i, got, c.wantProblems)
		}
	}
}
