package main

import (
	"path"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// Without the raft log, commands that read rows print those of the whole store. They say what is
// missing, and change nothing. Commands that write refuse.
func TestRowsWithoutRaftLog(t *testing.T) {
	const note = "warning: /data has no raft log: writes that TiKV had only there (acknowledged, " +
		"not yet applied) are missing\n"
	for _, c := range []struct {
		name, raft string
		keepDir    bool // the directory is there, without files
	}{
		{"no raft-engine", "raft-engine", false},
		{"empty raft-engine", "raft-engine", true},
		{"no raftdb", "raft", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := &ward{t: t, dir: "/data"}
			at := "470609874124800000"
			commands := []string{ // with the exit status without the raft log
				"2 tables /data",
				"2 dump --format sql --table shop.orders --at " + at + " /data",
				"2 history --since 470609716838400000 --until " + at + " /data",
				"2 diff --transaction " + at + " /data",
				"2 dump --at " + at + " /data",
				"0 mvcc --key 72 /data",
			}
			if c.raft == "raft" {
				w.mem = fixtures.Mem(t, "single-raftdb")
				shop.Add(t, w.mem)
			} else {
				w.mem = shop.Mem(t)
			}
			var whole []said
			for _, line := range commands {
				got := w.run(strings.Fields(line)[1:])
				if got.status != 0 || got.out == "" {
					t.Fatalf("the whole store: %s: exit %d\n%s", line, got.status, got.talk)
				}
				whole = append(whole, got)
			}
			fs, dir := memfs.New(w.mem), path.Join(w.dir, c.raft)
			err := fs.RemoveAll(dir)
			if err == nil && c.keepDir {
				err = fs.MkdirAll(dir, 0o755)
			}
			if err != nil {
				t.Fatal(err)
			}
			for i, line := range commands {
				got := w.run(strings.Fields(line)[1:])
				// The SQL begins with the verdict.
				got.out = strings.TrimPrefix(got.out, "-- INCOMPLETE: /data: the raft log cannot "+
					"be read: the newest writes may be missing\n")
				if got.out != whole[i].out || got.status != int(line[0]-'0') ||
					strings.Count(got.talk, note) != 1 ||
					strings.Contains(got.talk, "--raft-lost") {
					t.Errorf("%s: exit %d\n%s%s", line, got.status, clipped(got.out), got.talk)
				}
			}
			for _, line := range []string{"reset --to-ts " + at + " --safe-point 1 --yes /data",
				"mend --yes /data", "clean --yes /data",
				"diff --format sql --transaction " + at + " /data"} {
				got := w.run(strings.Fields(line))
				if got.status == 0 || !strings.Contains(got.talk, "there is no raft data") {
					t.Errorf("%s: exit %d\n%s", line, got.status, got.talk)
				}
			}
		})
	}
}
