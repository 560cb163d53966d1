package scan_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// A lent store has the records of one that is opened anew, whatever an earlier reader has added.
// Only a sound and unchanged one skips the replay of its logs.
func TestHeldChangesNoView(t *testing.T) {
	const wal = "/store0/db/000028.log"
	uses := []rocks.LogUse{rocks.LogsReplayed, rocks.LogsCut, rocks.LogsIntact}
	for _, c := range []struct{ isDamaged, addsRecord bool }{{}, {true, false}, {false, true}} {
		fs := fixtures.CountReads(fixtures.Disk(fixtures.Mem(t, "v857-power3")))
		if c.isDamaged {
			b, err := fsys.ReadFile(fs, wal, fsys.LargeFile)
			err = errors.Join(err,
				fsys.ReplaceFile(fs, wal, ".tmp", slices.Delete(b, 32<<10, 64<<10), ""))
			if err != nil {
				t.Fatal(err)
			}
		}
		open := func(use rocks.LogUse, mode fsys.LockMode, held *scan.Held) *scan.Store {
			s, err := scan.Open(fs, "/store0",
				scan.Options{Mode: mode, Logs: use, Held: held, SkipDamage: true})
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		describe := func(s *scan.Store) string {
			defer s.Close()
			view := fmt.Sprint(s.DB.LastSeq, s.DB.Salvaged, len(s.Damage()), len(s.Regions),
				s.DB.CF(scan.CFLock).Log().Len())
			if c.addsRecord {
				o := s.DB.NewOverlay()
				defer o.Close()
				if err := o.Add(scan.CFLock, ikey.KindDelete, []byte("z"), nil); err != nil {
					t.Fatal(err)
				}
			}
			return view
		}
		held, first := new(scan.Held), open(rocks.LogsReplayed, fsys.LockShared, nil)
		held.Hold(first, true, scan.Pass{})
		describe(first)
		for _, use := range uses {
			want, before := describe(open(use, fsys.LockShared, nil)), fs.Of(wal)
			if got := describe(open(use, fsys.LockPreview, held)); got != want {
				t.Errorf("%+v, %v: %s, want %s", c, use, got, want)
			}
			mustReplay := c.isDamaged || c.addsRecord || use == rocks.LogsIntact
			if replays := fs.Of(wal) > before; replays != mustReplay {
				t.Errorf("%+v, %v: replays the log: %t", c, use, replays)
			}
		}
		writer := open(rocks.LogsReplayed, fsys.LockExclusive, held)
		if writer == first {
			t.Errorf("%+v: a writer has got the held store", c)
		}
		writer.Close()
	}
}
