package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/leftovers"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/raftmoves"
)

func leave(t *testing.T, fixture, dir string, kind leftovers.Kind) withPDs {
	w := withPDs{t, fixtures.Mem(t, fixture)}
	if !kind.Leave(t, memfs.New(w.mem), dir) {
		t.Fatalf("%s cannot have %s", fixture, kind.Name)
	}
	return w
}

// A store with a leftover needs no repair, and a rewind gives the same rows as without it.
func TestLeftoversAreNoDamage(t *testing.T) {
	t.Parallel()
	const fixture = "v857-levels"
	const middle = mvcc.TS(471206504004845581)
	rewind := func(w withPDs) string {
		w.run(0, fmt.Sprint("reset --safe-point 0 --deleted-rows none --yes /data --to-ts ", middle))
		w.run(0, "check /data", "no errors")
		return string(w.run(0, "scan --cf write --json /data"))
	}
	want := rewind(withPDs{t, fixtures.Mem(t, fixture)})
	for _, kind := range leftovers.All {
		t.Run(kind.Name, func(t *testing.T) {
			w := leave(t, fixture, "/data", kind)
			w.run(0, "check /data", "no errors", "!repair mend")
			w.run(0, "mend --other-replicas=whole --yes /data", "Nothing to do")
			if rewind(w) != want {
				t.Error("the rewind leaves other rows")
			}
		})
	}
}

// The same files are damage if a replica misses what the other half of the store has recorded.
func TestLostFilesAreNoLeftovers(t *testing.T) {
	t.Parallel()
	t.Run("a file in the middle", func(t *testing.T) {
		b := newBusyStore(t)
		leftovers.LargePurge(b.region.ID).Leave(t, memfs.New(b.mem), "/data")
		b.run(1, "check /data", "raft-log-damage", "a gap in the file numbers")
	})
	t.Run("an emptied last file", func(t *testing.T) {
		b := newBusyStore(t)
		b.commit(largeRows(1)...)
		b.run(0, "apply-tail --yes /data")
		b.look("/data", func(s *scan.Store) {
			for _, f := range s.RaftReport.Files {
				if f.Queue == raftlog.Append && f.Seq > b.last.Seq {
					b.must(b.mem.Remove(f.Path))
				}
			}
		})
		b.must(memfs.New(b.mem).Truncate(raftLogPath(b.last.Seq), 0))
		b.run(1, "check --verbose /data", "raft-log-damage", "TiKV empties the file")
	})
	t.Run("zeros in a write-ahead log, whose entries are truncated", func(t *testing.T) {
		w := withPDs{t, fixtures.Mem(t, "multi3-lost2")}
		w.editEach(w.filesIn("/store0/db", ".log"), func(b []byte) { clear(b[8192:12288]) })
		w.run(1, "check /store0", "wal-damage")
	})
}

// Each repair ends a hole, and keeps all replicas with their entries.
func TestHoleInARaftLog(t *testing.T) {
	t.Parallel()
	for _, repair := range []string{"mend --yes /store0", "recover --yes /store0 /store1 /store2"} {
		w := withPDs{t, fixtures.Mem(t, "v857-power3")}
		_, want, err := raftmoves.Log(memfs.New(w.mem), "/store0")
		w.must(err)
		if !leftovers.Hole.Leave(t, memfs.New(w.mem), "/store0") {
			t.Fatal("no log is truncated")
		}
		w.run(1, "check /store0", "repair mend /store0")
		w.run(0, repair, "!Nothing to do", "!possible")
		w.run(0, "check /store0")
		if _, got, err := raftmoves.Log(memfs.New(w.mem), "/store0"); err != nil || got != want {
			t.Errorf("%s has changed the raft logs: %v", repair, err)
		}
	}
}

// cut-tail refuses a store with damaged files, so the refusal of mend must name its own flag.
func TestLostIngestNamesAFlag(t *testing.T) {
	advice := problem.Advice(new(problem.IngestFile)).String()
	if !strings.Contains(advice, "--force=ingest-file") {
		t.Error(advice)
	}
}
