package crash

import (
	"path"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// walDir is where withWALDir puts the write-ahead log.
const walDir = dataDir + "/wal"

// withWALDir moves the write-ahead log of a store out of db/, as rocksdb.wal-dir does.
func withWALDir(t *testing.T, mem *vfs.MemFS) *vfs.MemFS {
	t.Helper()
	must(t, mem.MkdirAll(walDir, 0o755))
	names, err := mem.List(dataDir + "/db")
	must(t, err)
	for _, n := range names {
		if strings.HasSuffix(n, ".log") {
			must(t, mem.Rename(path.Join(dataDir, "db", n), path.Join(walDir, n)))
		}
	}
	fs, config := memfs.New(mem), path.Join(dataDir, engine.LastConfig)
	text, err := fsys.ReadFile(fs, config, fsys.LargeFile)
	must(t, err)
	before, after, ok := strings.Cut(string(text), `wal-dir = ""`)
	if !ok {
		t.Fatal("last_tikv.toml has no empty wal-dir")
	}
	must(t, fsys.WriteFileSync(fs, config, []byte(before+`wal-dir = "`+walDir+`"`+after), ""))
	return settle(t, mem)
}

// Each directory of a store can be a file system of its own. Neither a link nor a rename leads from
// there into the undo files; still every operation of a reset, of its rerun and of the undo can be
// the last one before a power failure.
func TestCrashMounts(t *testing.T) {
	fixtures.Long(t)
	rewind := func(fixture string) func(*testing.T) option {
		return func(t *testing.T) option {
			drop := dropping(t, fixture)
			return func(w *world) { drop(w); w.before = withWALDir(t, w.before) }
		}
	}
	// The usual store has a table in import/.
	waiting := func(*testing.T) option { return func(*world) {} }
	blobs := func(t *testing.T) option {
		store := withUnapplied(t, storeOf(t, "single-titan", dataDir))
		id, _ := hasUnapplied(t, store)
		return byHand(store, regionedit.Tombstone, regionedit.Args{Regions: []uint64{id}},
			"last-replica")
	}
	for i, c := range []struct {
		name   string
		edit   func(*testing.T) option
		mounts []string
		stride int
	}{
		{"all", rewind("single-default"), []string{"/db", "/raft-engine", "/wal", "/import",
			"/snap"}, 1},
		{"db", rewind("single-default"), []string{"/db"}, 7},
		{"raft-engine", rewind("single-default"), []string{"/raft-engine"}, 7},
		{"wal", rewind("single-default"), []string{"/wal"}, 7},
		{"raft", rewind("single-raftdb"), []string{"/raft"}, 7},
		{"import", waiting, []string{"/import"}, 14},
		{"titandb", blobs, []string{"/db/titandb"}, 14},
	} {
		if !fixtures.Takes(i, 3) {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			for i := range c.mounts {
				c.mounts[i] = dataDir + c.mounts[i]
			}
			w := newWorld(t, c.edit(t), mounted(c.mounts...))
			defer w.report(time.Now())
			w.linked()
			reset, undo := w.resetVerb("reset", w.before), w.undoVerb("undo", w.after)
			for _, v := range []verb{reset, undo, w.discardVerb("discard", w.after)} {
				w.failWrites(v, c.stride)
				w.cutPower(v, c.stride)
			}
		})
	}
}

// linked: the undo files take no space as long as the old files are there, on whatever mount they
// lie.
func (w *world) linked() {
	ps, err := plans(w.after)
	if err != nil || len(ps) != 1 {
		w.t.Fatalf("%d plans, %v", len(ps), err)
	}
	for _, s := range ps[0].J.Saved {
		if s.Copied {
			w.t.Errorf("%s is copied to %s", s.Path, s.UndoPath)
		}
	}
}
