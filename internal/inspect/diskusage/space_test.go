package diskusage

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// A region that applies a snapshot keeps all its snapshot files.
func TestSnapshotsInUse(t *testing.T) {
	fs := memfs.New(vfs.NewMem())
	if err := fs.MkdirAll("/snap", 0o755); err != nil {
		t.Fatal(err)
	}
	for _, n := range []string{"rev_2_6_7.meta", "rev_2_6_7_write.sst", "rev_4_6_7.meta", "other"} {
		if err := fsys.WriteFileSync(fs, "/snap/"+n, []byte("x"), ""); err != nil {
			t.Fatal(err)
		}
	}
	s := &scan.Store{Regions: []scan.Region{{ID: 2}, {ID: 4}}}
	s.Regions[0].State.State = raftstate.Applying
	f := &finder{fs: fs, l: &engine.Layout{SnapDir: "/snap"}, r: &Report{}}
	if err := f.addSnapshots(s); err != nil {
		t.Fatal(err)
	}
	if len(f.r.Groups) != 1 || f.r.Groups[0].Where() != "/snap/rev_4_6_7.meta" {
		t.Errorf("%+v", f.r.Groups)
	}
}

// If the store was copied, its configuration may name a directory of the original.
func TestForeignDirectory(t *testing.T) {
	fs := memfs.New(vfs.NewMem())
	if err := fs.MkdirAll("/raft", 0o755); err != nil {
		t.Fatal(err)
	}
	if err := fsys.WriteFileSync(fs, "/raft/1", []byte("x"), ""); err != nil {
		t.Fatal(err)
	}
	for n, foreign := range [][]string{{"/raft"}, nil} {
		f := &finder{fs: fs, l: &engine.Layout{Foreign: foreign}, r: &Report{}}
		err := f.addGroup(Placeholder, "/raft", func(string) bool { return true })
		if err != nil || len(f.r.Groups) != n {
			t.Errorf("foreign %q: %d groups, %v", foreign, len(f.r.Groups), err)
		}
	}
}
