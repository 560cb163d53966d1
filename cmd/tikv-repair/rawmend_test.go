package main

import (
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// TestMendRaw deletes the MANIFEST of RawKV stores: first while all rows are in the write-ahead
// log, and then while they are in tables.
func TestMendRaw(t *testing.T) {
	for _, archive := range []string{"raw-v1", "raw-v1ttl", "raw-v2"} {
		mem := fixtures.CrashMem(t, archive)
		const rows = "scan --cf default --quiet /data"
		_, want, _ := runWithKey(t, mem, rows)
		for round := range 2 {
			names, err := mem.List("/data/db")
			if err != nil {
				t.Fatal(err)
			}
			for _, n := range names {
				if n == "CURRENT" || len(n) > 9 && n[:9] == "MANIFEST-" {
					if err := mem.Remove("/data/db/" + n); err != nil {
						t.Fatal(err)
					}
				}
			}
			if err := fsys.SyncDir(memfs.New(mem), "/data/db"); err != nil {
				t.Fatal(err)
			}
			// The id of a plan is its time, and discard keeps a record under that id.
			var said strings.Builder
			env := memEnv(mem, &said, &said)
			now := env.Now().Add(time.Duration(round) * time.Second)
			env.Now = func() time.Time { return now }
			status := newApp(env).Run(t.Context(), strings.Fields("mend --yes /data"))
			if status != 0 {
				t.Fatalf("%s, round %d: mend: %d\n%s", archive, round, status, &said)
			}
			if _, got, _ := runWithKey(t, mem, rows); got != want || got == "" {
				t.Errorf("%s, round %d: the rows differ", archive, round)
			}
			if status, said, errs := runWithKey(t, mem, "discard --yes /data"); status != 0 {
				t.Fatalf("%s, round %d: discard: %d\n%s%s", archive, round, status, said, errs)
			}
		}
	}
}
