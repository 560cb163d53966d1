package journal

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// Only the first reserve has room for the journal, however often the space is reserved.
func TestReserveSizes(t *testing.T) {
	const undoDir, beside = "/data/backup", "/raft/backup"
	fs := memfs.New(vfs.NewMem())
	tx := &Tx{fs: fs, dir: "/data", journalDir: undoDir, J: Journal{Beside: []string{beside}}}
	sizes := map[string]int64{undoDir: tx.UndoBytes(), beside: undoSlack}
	for dir := range sizes {
		if err := fs.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for call := 1; call <= 2; call++ {
		if err := tx.reserveSpace(); err != nil {
			t.Fatal(err)
		}
		for dir, want := range sizes {
			st, err := fs.Stat(fs.PathJoin(dir, reserveFile))
			if err != nil {
				t.Fatal(err)
			}
			if st.Size() != want {
				t.Errorf("call %d: %d bytes in %s, want %d", call, st.Size(), dir, want)
			}
		}
	}
}
