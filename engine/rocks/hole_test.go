package rocks_test

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// A write-ahead log in the middle is all zeros, as after ddrescue. Some column families have
// flushed newer records, so a repair keeps all that can be read, and knows that rows are missing.
func TestLogOfZeros(t *testing.T) {
	fs := memfs.New(fixtures.Mem(t, "single-levels"))
	const path = "/data/db/000163.log"
	st, err := fs.Stat(path)
	if err == nil {
		err = fsys.WriteFileSync(fs, path, make([]byte, st.Size()), "")
	}
	if err != nil {
		t.Fatal(err)
	}
	db, err := rocks.Open(fs, "/data/db", rocks.Options{Logs: rocks.LogsCut})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if ps := db.Log.Problems; len(ps) != 1 || ps[0].Path != path || !db.Salvaged {
		t.Errorf("salvaged: %v, problems: %v", db.Salvaged, ps)
	}
}
