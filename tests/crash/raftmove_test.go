package crash

import (
	"path"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/raftmoves"
)

// clean ends a move of the raft log. In each state, the files must lead to the entire log, even for
// a TiKV that ignored the fence.
func TestCrashRaftMove(t *testing.T) {
	fixtures.Long(t)
	for _, c := range []struct {
		name, fixture string
		mounts        []string
		// comes is the file that clean writes.
		comes string
	}{
		{"finished, from a mount point", "single-raftdb", []string{dataDir + "/raft"},
			"raft-engine/0000000000000002.raftlog"},
		{"reverted", "single-default", nil, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			mem := storeOf(t, c.fixture, "/data")
			_, log, err := raftmoves.Log(memfs.New(mem), dataDir)
			must(t, err)
			raftmoves.Begin(t, memfs.New(mem), dataDir)
			w := &moving{t: t, before: settle(t, mem), fenced: true, mounts: c.mounts}
			w.comes = func(p string) bool {
				return c.comes != "" && strings.TrimSuffix(p, journal.StagedSuffix) == c.comes
			}
			w.goes = func(p string) bool {
				isOfSide := path.Dir(p) == "raft" || c.comes != "" && path.Dir(p) == "raft-engine"
				return p == raftmoves.Marker || isOfSide && !strings.HasSuffix(p, "/") &&
					path.Base(p) != "LOCK" && !w.comes(p)
			}
			w.holds = func(label string, mem *vfs.MemFS) {
				_, got, err := raftmoves.Log(memfs.New(mem), dataDir)
				if err != nil || got != log {
					t.Errorf("%s: the raft log differs: %v", label, err)
				}
			}
			w.all()
		})
	}
}
