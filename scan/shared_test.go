package scan_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// A view with Shared has the records of one without, whatever an earlier view has read or added.
func TestSharedChangesNoView(t *testing.T) {
	const wal = "/store0/db/000028.log"
	uses := []rocks.LogUse{rocks.LogsReplayed, rocks.LogsCut, rocks.LogsWhole}
	for _, first := range uses {
		for _, damage := range []string{"never", "before", "between"} {
			fs := fixtures.Disk(fixtures.Mem(t, "v857-power3"))
			cutOut := func(when string) {
				b, err := fsys.ReadFile(fs, wal, fsys.LargeFile)
				if when == damage {
					err = fsys.ReplaceFile(fs, wal, ".tmp", slices.Delete(b, 32<<10, 64<<10), "")
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			shared := new(scan.Shared)
			shared.Enable()
			cutOut("before")
			describeLogs(t, fs, first, shared)
			cutOut("between")
			for _, use := range uses {
				got, want := describeLogs(t, fs, use, shared), describeLogs(t, fs, use, nil)
				if got != want {
					t.Errorf("%v after %v, damage %s: %s, want %s", use, first, damage, got, want)
				}
			}
		}
	}
}

// describeLogs opens a view, and adds a record that no other view may see.
func describeLogs(t *testing.T, fs fsys.FS, use rocks.LogUse, shared *scan.Shared) string {
	s, err := scan.Open(fs, "/store0",
		scan.Options{Mode: fsys.LockShared, Logs: use, Shared: shared, SkipDamage: true})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	o := s.DB.NewOverlay()
	if err := o.Add(scan.CFLock, ikey.KindDelete, []byte("z"), nil); err != nil {
		t.Fatal(err)
	}
	o.Close()
	return fmt.Sprint(s.DB.LastSeq, s.DB.Salvaged, len(s.DB.Log.Problems),
		s.DB.CF(scan.CFLock).Log().Len())
}
