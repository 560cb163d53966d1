package rewind_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/resets"
)

// Files that wait in snap/ and import/: what holds something above T is moved into the undo files
// and comes back with undo; what does not stays. The tables are the store's own write-CF table
// under the names that TiKV gives to received snapshots and uploads.
func TestWaitingFilesAboveTAreSetAside(t *testing.T) {
	fs := fixtures.Disk(fixtures.Mem(t, "single-levels"))
	table, err := fsys.ReadFile(fs, "/data/db/000162.sst", fsys.LargeFile)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{
		"/data/snap/rev_2_6_40.meta": []byte("meta"), "/data/snap/rev_2_6_40_write.sst": table,
		"/data/snap/rev_2_6_40_lock.sst": nil,
		// an empty snapshot
		"/data/snap/rev_4_6_40.meta": []byte("meta"), "/data/snap/rev_4_6_40_lock.sst": nil,
		"/data/snap/gen_2_6_40_write.sst":                                   table, // for others
		"/data/import/0a0a0a0a-0a0a-0a0a-0a0a-0a0a0a0a0a0a_2_1_1_write.sst": table,
	}
	for _, d := range []string{"/data/snap", "/data/import"} {
		if err := fs.MkdirAll(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for name, b := range files {
		if err := fsys.WriteFileSync(fs, name, b, ""); err != nil {
			t.Fatal(err)
		}
	}
	var shown *agent.Result
	sp := mvcc.TS(1)
	at := mvcc.TS(470610469876137985)
	o := resets.Options{SafePoint: &sp, Options: rewrite.Options{T: at,
		Now: time.Unix(1700000000, 0)}, Preview: func(p *agent.Result) { shown = p }}
	if _, err := resets.Run(context.Background(), fs, "/data", scan.Options{}, o); err != nil {
		t.Fatal(err)
	}
	listed := 0
	for _, p := range shown.Problems {
		if p.Name == "pending-snapshot" {
			listed++
		}
	}
	if listed != 4 {
		t.Errorf("%d files are listed in the preview, want 4", listed)
	}
	for name := range files {
		gone := strings.Contains(name, "rev_2_") || strings.Contains(name, "/import/")
		if ok, err := fsys.Exists(fs, name); err != nil || ok == gone {
			t.Errorf("%s: there %v, %v", name, ok, err)
		}
	}
	if _, err := undo.Undo(fs, "/data", undo.Options{}); err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		got, err := fsys.ReadFile(fs, name, fsys.LargeFile)
		if err != nil || string(got) != string(want) {
			t.Errorf("%s after undo: %d bytes, %v", name, len(got), err)
		}
	}
}
