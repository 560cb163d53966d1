package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// releases are the columns of the table in docs/releases.md, with a store for each.
var releases = []struct{ title, fixture string }{
	{"5.4", "rocksdb-6.4"},
	{"6.1", "rocksdb-6.4-raftengine"},
	{"6.5, 7.1, 7.5, 8.1", "rocksdb-6.29"},
	{"8.5", "v857-levels"},
	{"9.0 beta", "single-levels"},
	{"with Titan", "single-titan"},
	{"RawKV API V1", "raw-v1"},
	{"RawKV API V2", "raw-v2"},
	{"encrypted", "v857-encrypted-sm4"},
	{"partitioned-raft-kv", "tablets-v2"},
}

// life is what happens to each store, in this order. T1 and T2 are moments of its history. Commands
// with a + must change the store. The damage is done to a fresh copy.
const life = `
inspect /data
check /data
region /data
raft-log --region 2 /data
mvcc --key 7480000000000000465F728000000000000064 /data
scan --cf raft /data
dump --at 2027-01-15T00:00:00Z /data
+reset --yes --safe-point 1 --force=most-rows-lost --force=raw-data --to-ts T2 /data
verify --to-ts T2 /data
deleted-rows -o /rows.jsonl /data
status /data
undo --yes /data
+set-peers --yes --regions 2 --peer 3@1 --peer 9001@9 --force=multi-store /data
+recover --yes --failed-stores 9 /data
undo --yes /data
collect -o /report /data
plan --failed-stores 9 /report -o /plan
+apply --yes --plan /plan /data
release --plan /plan /data
undo --yes /data
undo --yes /data
+tombstone --yes --regions 2 --force=last-replica /data
undo --yes /data
+clean --yes /data
discard --yes /data
damage
+mend --yes /data
`

// elsewhere are commands that find nothing to do on these stores. The page names them.
var elsewhere = []string{"tables", "history", "diff", "compare", "apply-tail", "cut-tail",
	"resume"}

// The table in docs/releases.md is what the commands do on a store of each release.
// UPDATE_SCRIPTS=1 renews it.
func TestTableOfReleases(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	clock := time.Unix(1_800_000_000, 0)
	ran, failed := map[string]int{}, map[string]int{} // by command and fixture
	commands := slices.Clone(elsewhere)
	for _, r := range releases {
		var repairs []bool // whether each repair that is not undone has changed the store
		facts, mem := fixtures.Facts(t, r.fixture), fixtures.Mem(t, r.fixture)
		times := strings.NewReplacer("T1", fmt.Sprint(facts.T1), "T2", fmt.Sprint(facts.T2))
		for line := range strings.Lines(strings.TrimSpace(life)) {
			args, changes := strings.CutPrefix(strings.TrimSpace(line), "+")
			if args == "damage" {
				mem = fixtures.Mem(t, r.fixture)
				if fixtures.Stock(r.fixture) { // the only records of its regions end the log
					hurt(t, mem, "/data/db/CURRENT", nil)
				} else {
					damageLog(t, mem)
				}
				continue
			}
			words := strings.Fields(times.Replace(args))
			if fixtures.IsEncrypted(r.fixture) {
				words = append(words, "--master-key-file=/master.key")
			}
			if !slices.Contains(commands, words[0]) {
				commands = append(commands, words[0])
			}
			if last := len(repairs) - 1; words[0] == "undo" {
				changed := repairs[last]
				repairs = repairs[:last]
				if !changed {
					continue
				}
			}
			before := undoDirs(mem)
			var stdout, stderr bytes.Buffer
			env := memEnv(mem, &stdout, &stderr)
			clock = clock.Add(time.Minute) // undo takes the newest repair
			env.Now = func() time.Time { return clock }
			status := newApp(env).Run(context.Background(), words)
			ok := status == 0 && (!changes || undoDirs(mem) > before)
			if changes {
				repairs = append(repairs, ok)
			}
			ran[words[0]+r.fixture]++
			if !ok {
				failed[words[0]+r.fixture]++
				t.Logf("%s: %s: status %d\n%s", r.fixture, args, status, &stderr)
			}
		}
	}
	var table strings.Builder
	table.WriteString("| command |")
	for _, r := range releases {
		table.WriteString(" " + r.title + " |")
	}
	table.WriteString("\n|" + strings.Repeat("---|", len(releases)+1) + "\n")
	var rows []string
	alike := map[string][]string{} // the commands with the cells of a row
	for _, c := range commands[len(elsewhere):] {
		cells := ""
		for _, r := range releases {
			ok := ran[c+r.fixture] > 0 && failed[c+r.fixture] == 0
			cells += map[bool]string{true: " yes |", false: " no |"}[ok]
		}
		if alike[cells] == nil {
			rows = append(rows, cells)
		}
		alike[cells] = append(alike[cells], "`"+c+"`")
	}
	for _, cells := range rows {
		table.WriteString("| " + strings.Join(alike[cells], ", ") + " |" + cells + "\n")
	}
	for _, c := range newApp(memEnv(vfs.NewMem(), io.Discard, io.Discard)).Root.Commands() {
		if c.GroupID != "" && c.Name() != "reenter" && !slices.Contains(commands, c.Name()) {
			t.Errorf("%s is not in the table: add it to life", c.Name())
		}
	}
	sameTable(t, filepath.Join("docs", "releases.md"), table.String())
}

func undoDirs(mem *vfs.MemFS) int {
	names, err := mem.List("/data/" + journal.UndoRoot)
	if err != nil {
		return 0 // no repair yet
	}
	return len(names)
}

// damageLog breaks a record in the middle of the newest write-ahead log.
func damageLog(t *testing.T, mem *vfs.MemFS) {
	t.Helper()
	names, err := mem.List("/data/db")
	if err != nil {
		return // a store without db/
	}
	slices.Sort(names)
	for _, n := range slices.Backward(names) {
		if !strings.HasSuffix(n, ".log") {
			continue
		}
		f, err := mem.OpenReadWrite("/data/db/"+n, vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		st, err := f.Stat()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt([]byte("damage"), st.Size()/2); err != nil {
			t.Fatal(err)
		}
		return
	}
}

// sameTable compares a table with the one on a page, or renews that.
func sameTable(t *testing.T, page, table string) {
	t.Helper()
	root, err := fixtures.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(root, page)
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, found := strings.Cut(string(text), "\n| command |")
	_, after, ends := strings.Cut(rest, "\n\n")
	if !found || !ends {
		t.Fatalf("%s has no table that begins with \"| command |\" and ends with an empty line",
			page)
	}
	switch want := before + "\n" + table + "\n" + after; {
	case want == string(text):
	case os.Getenv("UPDATE_SCRIPTS") != "":
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	default:
		t.Errorf("%s is not what the commands do; UPDATE_SCRIPTS=1 renews it:\n%s", page, table)
	}
}
