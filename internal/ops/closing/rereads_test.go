package closing

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func TestComparisonsAddUp(t *testing.T) {
	notes := Notes{FS: memfs.New(vfs.NewMem()), Dir: "/cache"}
	u := undo.Unread{RepairID: "r", Dirs: []string{"/a", "/b"}}
	if err := notes.NoteChecked(u, u.Dirs); err != nil {
		t.Fatal(err)
	}
	keys := func(start, end string) []keyrange.Span {
		return []keyrange.Span{{Start: []byte(start), End: []byte(end)}}
	}
	for i, run := range []struct {
		dirs    []string
		unclear []keyrange.Span
		open    int
	}{
		{u.Dirs[:1], nil, 1},
		{u.Dirs, keys("b", "f"), 1},
		{u.Dirs, keys("d", ""), 1}, // the region has split
		{u.Dirs, keys("a", "d"), 0},
		{u.Dirs, keys("", ""), 0},
	} {
		err := notes.NoteCompared(u, run.dirs, run.unclear)
		if open := notes.ListRereads(u); err != nil || len(open) != run.open {
			t.Errorf("run %d: %v, %v", i, open, err)
		}
	}
}
