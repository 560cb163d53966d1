package crash

import (
	"fmt"
	"maps"
	"path"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/resets"
)

// A large rewind links SSTs that stay in use. Wherever the power goes off, the second run leaves
// undo files with all deleted values, even after TiKV has deleted each SST.
func TestCrashLargeRewind(t *testing.T) {
	defer limits.Shrink(1)()
	for name, options := range map[string][]option{"plain": nil, "encrypted": {withEncryption}} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, options...)
			defer w.report(time.Now())
			keptValues := func(mem *vfs.MemFS) (map[string]string, error) {
				names, _ := mem.List(dataDir + "/db")
				for _, name := range names {
					if path.Ext(name) == ".sst" {
						must(t, mem.Remove(dataDir+"/db/"+name))
					}
				}
				return resets.KeptValues(fixtures.Disk(mem), dataDir, w.ts)
			}
			want, err := keptValues(w.after.CrashClone(vfs.CrashCloneCfg{}))
			if err != nil || len(want) == 0 || !linksLiveSST(t, w.after) {
				t.Fatal(len(want), "values, or no link: ", err)
			}
			reset := w.resetVerb("reset", w.before)
			each(w.counted(reset).writes, 3, func(k int) {
				mem := w.before.CrashClone(vfs.CrashCloneCfg{})
				_ = reset.run(w.fs(mem, &faults{write: k, cut: true}))
				mem = mem.CrashClone(vfs.CrashCloneCfg{})
				label := fmt.Sprint("power off at write ", k)
				if _, err := w.reset(w.fs(mem, &faults{}), later); err != nil {
					w.fail(label, "%v", err)
					return
				}
				got, err := keptValues(mem.CrashClone(vfs.CrashCloneCfg{}))
				w.points.Add(1)
				if err != nil || !maps.Equal(got, want) {
					w.fail(label, "%d of %d values: %v", len(got), len(want), err)
				}
			})
			w.failWrites(reset, 23)
			w.cutPower(reset, 23)
			w.cutPower(w.undoVerb("undo", w.after), 23)
			w.cutPower(w.discardVerb("discard", w.after), 11)
		})
	}
}

func linksLiveSST(t *testing.T, mem *vfs.MemFS) bool {
	s, err := scan.Open(fixtures.Disk(mem), dataDir, scan.Options{})
	must(t, err)
	defer s.Close()
	all, err := journal.List(memfs.New(mem), dataDir)
	must(t, err)
	saved, err := all[0].SavedFrom(s.Layout.KVDir)
	must(t, err)
	for _, f := range s.DB.CF(scan.CFDefault).Files() {
		if saved[path.Base(s.DB.TablePath(f.Number))] != "" {
			return true
		}
	}
	return false
}
