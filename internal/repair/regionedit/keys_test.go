package regionedit_test

import (
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/edits"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// Two rows have a commit without its value. Each run deletes only what its keys name.
func TestOnlyTheGivenKeysChange(t *testing.T) {
	fs, now := fixtures.Disk(fixtures.Mem(t, "single-default")), time.Unix(1_800_000_000, 0)
	const dir = "/data"
	rows := []string{"broken-1", "broken-2"}
	err := edits.Forge(t.Context(), fs, dir, now, func(e *regionedit.Edits) error {
		ov := e.Store.DB.NewOverlay()
		defer ov.Close()
		for _, k := range rows {
			put := []byte{byte(mvcc.WritePut), 10}
			if err := ov.Add(scan.CFWrite, ikey.KindPut, mvcc.DataKey([]byte(k), 11),
				put); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		key     string
		changes bool
		left    []string
	}{
		{"broken", false, rows},
		{"broken-2", true, rows[:1]},
		{"broken-2", false, rows[:1]},
		{"broken-1", true, nil},
	} {
		now = now.Add(time.Second)
		res, err := edits.Regions(t.Context(), fs, dir, scan.Options{}, regionedit.Options{Now: now,
			Command: regionedit.Mend,
			Args:    regionedit.KeyArgs{Keys: []string{humanize.Hex([]byte(c.key))}}})
		if err != nil {
			t.Fatal(err)
		}
		s, err := scan.Open(fs, dir, scan.Options{})
		if err != nil {
			t.Fatal(err)
		}
		var left []string
		cursor := s.NewCursor(t.Context(), scan.Selection{Lower: mvcc.LockKey([]byte("broken")),
			Upper: mvcc.LockKey([]byte("broken."))})
		for cursor.Next() {
			user, _ := mvcc.UserKey(cursor.Key)
			left = append(left, string(user))
		}
		if err := cursor.Close(); err != nil || len(res.Lost) > 0 != c.changes ||
			!slices.Equal(left, c.left) {
			t.Errorf("%s: lost %v, left %q, want %q: %v", c.key, res.Lost, left, c.left, err)
		}
		s.Close()
	}
}
