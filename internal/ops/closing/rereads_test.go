package closing

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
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
	expect(notes.CloseReread(u, restart.RereadChecksums, both[1:]), "check --checksums /a", compare)
	expect(notes.CloseReread(u, restart.RereadChecksums, both[:1]), compare)
	expect(notes.CloseReread(u, restart.RereadReplicas, []string{"/a", "/c"}), compare)
	expect(notes.CloseReread(u, restart.RereadReplicas, []string{"/b", "/c"}), compare)
	expect(notes.CloseReread(u, restart.RereadReplicas, both))

	u.RepairID = "later"
	expect(nil, check, compare)
}
