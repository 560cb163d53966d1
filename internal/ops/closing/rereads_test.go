package closing

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

type onlyPD struct{ Deployment }

func (onlyPD) AskPD(context.Context) (*pdstate.ClusterState, error) {
	return &pdstate.ClusterState{ClusterID: 1}, nil
}

func (onlyPD) FindShortfall(context.Context, *pdstate.ClusterState) (s pdclient.Shortfall,
	_ error) {
	return s, nil
}

func TestRereadsStayOpenUntilTheyAreDone(t *testing.T) {
	notes := Notes{FS: memfs.New(vfs.NewMem()), Dir: "/cache"}
	both := []string{"/a", "/b"}
	u := undo.Unread{RepairID: "quick", Dirs: both}
	expect := func(err error, want ...string) {
		t.Helper()
		var got []string
		for _, r := range notes.ListRereads(u) {
			got = append(got, strings.TrimPrefix(r.Step().Run.String(), "tikv-repair "))
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("open: %q, %v; want %q", got, err, want)
		}
	}
	const check, compare = "check --checksums /a /b", "compare /a /b"
	expect(nil, check, compare)
	expect(notes.NoteChecked(u, both[1:]), "check --checksums /a", compare)
	expect(notes.NoteChecked(u, both[:1]), compare)
	expect(notes.NoteCompared(u, []string{"/a", "/c"}, nil), compare)
	expect(notes.NoteCompared(u, []string{"/b", "/c"}, nil), compare)
	expect(notes.NoteCompared(u, both, nil))

	u.RepairID = "later"
	expect(nil, check, compare)
}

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
