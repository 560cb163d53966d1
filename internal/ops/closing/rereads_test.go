package closing

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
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
	note := Note{ClusterID: 1, Subject: Subject{RepairID: "quick", Dirs: both[:1]},
		Steps: []restart.Step{restart.Reread{Command: restart.RereadChecksums, Dirs: both}.Step(),
			restart.Reread{Command: restart.RereadReplicas, Dirs: both}.Step()}}
	expect := func(err error, want ...string) {
		t.Helper()
		var got []string
		for _, n := range notes.Find(note.Subject) {
			open, findErr := notes.FindOpen(t.Context(), n, onlyPD{}, nil)
			err = errors.Join(err, findErr)
			for _, s := range open.Steps {
				got = append(got, strings.TrimPrefix(s.Run.String(), "tikv-repair "))
			}
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("open: %q, %v; want %q", got, err, want)
		}
	}
	const compare = "compare /a /b"
	expect(notes.Save(note, nil), "check --checksums /a /b", compare)
	expect(notes.CloseReread(restart.RereadChecksums, both[1:]), "check --checksums /a", compare)
	expect(notes.CloseReread(restart.RereadChecksums, both[:1]), compare)
	expect(notes.CloseReread(restart.RereadReplicas, []string{"/a", "/c"}), compare)
	expect(notes.CloseReread(restart.RereadReplicas, both))

	expect(notes.Save(note, nil), "check --checksums /a /b", compare)
	note.RepairID, note.Steps = "full", nil
	expect(notes.Save(note, nil))
}
