package main

import (
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
	"github.com/tikv-repair/tikv-repair/tidb"
)

const (
	longAgo   = "2020-01-01T00:00:00Z"
	farAhead  = "2040-01-01T00:00:00Z"
	dumpAll   = "dump --at " + farAhead
	diffAll   = "diff --safe-point 1 --from " + longAgo + " --to " + farAhead
	historyOf = "history --since " + longAgo + " --until " + farAhead
)

func read(t *testing.T, mem *vfs.MemFS, line string, dirs ...string) said {
	t.Helper()
	var out, talk bytes.Buffer
	status := newApp(memEnv(mem, &out, &talk)).Run(t.Context(),
		append(strings.Fields(line), dirs...))
	return said{status, out.String(), talk.String()}
}

// clusterFixtures returns the fixtures with several stores. A sample takes one.
func clusterFixtures(t *testing.T) []string {
	return fixtures.Some(1, slices.DeleteFunc(fixtures.Names(), func(name string) bool {
		return len(fixtures.Stores(t, name)) < 2
	}))
}

// rotations returns orders in which each directory is the first one once, and the reverse order.
func rotations(dirs []string) (out [][]string) {
	for i := range dirs {
		out = append(out, slices.Concat(dirs[i:], dirs[:i]))
	}
	back := slices.Clone(dirs)
	slices.Reverse(back)
	return append(out, back)
}

// The command line sorts its directories. Here, they also get each other's names.
func TestOrderOfDirectories(t *testing.T) {
	t.Parallel()
	for _, name := range clusterFixtures(t) {
		mem, dirs := fixtures.Mem(t, name), fixtures.Stores(t, name)
		lines := []string{dumpAll + " --format jsonl", diffAll, historyOf + " --json",
			"mvcc --table 80 --handle 1"}
		var want []said
		orders := rotations(dirs)
		for n, order := range fixtures.Some(2, orders) {
			var renamed []string
			for i, dir := range order {
				renamed = append(renamed, fmt.Sprint("/dir", i))
				if err := mem.Rename(dir, renamed[i]); err != nil {
					t.Fatal(err)
				}
			}
			for i, line := range fixtures.Some(2, lines) {
				got := read(t, mem, line, renamed...)
				if n == 0 {
					want = append(want, got)
				}
				if got.out != want[i].out || got.status != want[i].status || got.out == "" {
					t.Errorf("%s: %s %s: exit status %d, before %d\n%s", name, line, order,
						got.status,
						want[i].status, got.talk)
				}
			}
			for i, dir := range order {
				if err := mem.Rename(renamed[i], dir); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
}

// Each store alone, and all together.
func TestDumpBeforeARepairEqualsDumpAfterIt(t *testing.T) {
	t.Parallel()
	for _, name := range clusterFixtures(t) {
		all := fixtures.Stores(t, name)
		choices := append(slices.Collect(slices.Chunk(all, 1)), all)
		repaired := 0
		for _, dirs := range fixtures.Some(1, choices) {
			mem := fixtures.Mem(t, name)
			before := read(t, mem, dumpAll, dirs...)
			if !recoverWithout(t, mem, dirs) {
				continue
			}
			repaired++
			after := read(t, mem, dumpAll, dirs...)
			if before.out != after.out &&
				!strings.Contains(before.talk, "the output is incomplete") {
				t.Errorf("%s %s: %d rows, and %d after recover\n%s", name, dirs,
					strings.Count(before.out, "\n"), strings.Count(after.out, "\n"), before.talk)
			}
		}
		if repaired == 0 && !fixtures.Sampled() {
			t.Errorf("%s: recover refuses", name)
		}
	}
}

// recoverWithout runs recover with all other stores as failed, and accepts all its problems.
func recoverWithout(t *testing.T, mem *vfs.MemFS, dirs []string) bool {
	here, named := map[uint64]bool{}, map[uint64]bool{}
	for _, dir := range dirs {
		s, err := scan.Open(memfs.New(mem), dir, scan.Options{}.PastDamage())
		if err != nil {
			t.Fatal(err)
		}
		here[s.Ident.StoreID] = true
		for _, r := range s.LiveRegions() {
			for _, p := range r.State.Region.Peers {
				named[p.StoreID] = true
			}
		}
		s.Close()
	}
	line := "recover --yes --json"
	for id := range named {
		if !here[id] {
			line += fmt.Sprint(" --failed-stores ", id)
		}
	}
	got := read(t, mem, line, dirs...)
	if got.status == 1 {
		for _, m := range problemName.FindAllStringSubmatch(got.out, -1) {
			line += " --force=" + m[1]
		}
		got = read(t, mem, line, dirs...)
	}
	return got.status == 0
}

var problemName = regexp.MustCompile(`"name": "([-a-z]+)",\s+"severity": "error"`)

// An intact store turns up after mend has kept the others with gaps.
func TestIntactReplicaBeatsMendedOnes(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "multi3-merging-late")
	fs, all := memfs.New(mem), []string{"/store0", "/store1", "/store2"}
	for _, dir := range all {
		addRows(t, fs, dir, 600) // no raft log has them
	}
	want := read(t, mem, diffAll, all...)
	for _, dir := range all[:2] {
		s, err := scan.Open(fs, dir, scan.Options{})
		if err != nil {
			t.Fatal(err)
		}
		sst := s.DB.TablePath(slices.MaxFunc(s.DB.CF(scan.CFDefault).Files(),
			func(a, b rocks.LevelFile) int { return cmp.Compare(a.Size, b.Size) }).Number)
		s.Close()
		hurt(t, mem, sst, func(b []byte) []byte { b[len(b)*8/10] ^= 0xFF; return b })
		if got := read(t, mem, "mend --other-replicas=lost --yes", dir); got.status != 0 {
			t.Fatal(got.out, got.talk)
		}
	}
	got := read(t, mem, diffAll, all...)
	if n := strings.Count(got.out, "\n"); got.out != want.out || n != 1625 || got.status != 0 {
		t.Errorf("%d keys, exit status %d\n%s", n, got.status, got.talk)
	}
	got = read(t, mem, diffAll, all[:2]...)
	if got.status != 2 || !strings.Contains(got.talk, "mend has kept it with gaps") {
		t.Errorf("without the intact store: exit status %d\n%s", got.status, got.talk)
	}
}

// changeRegion rewrites the descriptor of the region with the rows of Shop.orders.
func changeRegion(t *testing.T, mem *vfs.MemFS, dir string, change func(*raftstate.Region)) {
	shop.Write(t, memfs.New(mem), dir, func(s *scan.Store, ov *rocks.Overlay) {
		lower, _ := tidb.RowRange(shop.Orders)
		r, _ := s.RegionFinder().Find(mvcc.LockKey(lower))
		d := r.State.Region
		d.Peers = slices.Clone(d.Peers)
		change(&d)
		now, err := r.State.Rewrite(r.State.State, d, false)
		if err == nil {
			err = ov.Add(scan.CFRaft, ikey.KindPut, raftstate.RegionStateKey(r.ID), now.Raw)
		}
		if err != nil {
			t.Fatal(err)
		}
	})
}

// The transaction has written the rows -7, 1 and 8. /data lacks the rows from 5 on.
func TestHalfATransactionIsNamed(t *testing.T) {
	t.Parallel()
	mem := shop.Mem(t)
	if _, err := vfs.Clone(mem, mem, "/data", "/other"); err != nil {
		t.Fatal(err)
	}
	rows, err := (&tidb.TableInfo{}).RowRanges(shop.Orders, tidb.Handles{From: "5"})
	if err != nil {
		t.Fatal(err)
	}
	changeRegion(t, mem, "/data", func(r *raftstate.Region) {
		r.EndKey = mvcc.EncodeBytes(nil, rows[0][0])
	})
	const absent = "Shop.orders: no directory has the rows from table 9000 row 5 to the last row\n"
	at := shop.T2.String()
	for _, line := range []string{
		"diff --format sql --transaction " + at, "diff --transaction " + at,
		"history --since " + shop.T1.String() + " --until " + at, "tables --at " + at,
		"dump --format sql --table shop.orders --at " + at, "dump --format sql -o /out --at " + at,
	} {
		got := read(t, mem, line, "/data")
		if strings.Contains(line, "/out") {
			b, _ := fsys.ReadFile(memfs.New(mem), "/out/Shop.orders-schema.sql", fsys.LargeFile)
			got.out = string(b)
		}
		if got.status != 2 || !strings.Contains(got.talk, absent) ||
			strings.Contains(line, "sql") != strings.Contains(got.out, "-- INCOMPLETE: "+absent) {
			t.Errorf("%s: exit status %d\n%s%s", line, got.status, clipped(got.out), got.talk)
		}
		got = read(t, mem, strings.Replace(line, "/out", "/whole", 1), "/data", "/other")
		if got.status != 0 || strings.Contains(got.out, "INCOMPLETE") {
			t.Errorf("%s, both stores: exit status %d\n%s", line, got.status, got.talk)
		}
	}
	// Rows outside of the absent range are complete.
	if got := read(t, mem, "dump --to 74 --at "+at, "/data"); got.status != 0 {
		t.Errorf("the schema: exit status %d\n%s", got.status, got.talk)
	}
	if got := read(t, mem, "dump --at "+at, "/data"); got.status != 2 ||
		!strings.Contains(got.talk, "no directory has the keys from table 9000 row 5 to ") {
		t.Errorf("all keys: exit status %d\n%s", got.status, got.talk)
	}
}

func TestWitnessHasNoRows(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, shop.Fixture)
	if _, err := vfs.Clone(mem, mem, "/data", "/a-witness"); err != nil {
		t.Fatal(err)
	}
	shop.Add(t, mem)
	changeRegion(t, mem, "/a-witness", func(r *raftstate.Region) { r.Peers[0].IsWitness = true })
	lower, upper := tidb.RowRange(shop.Orders)
	line := fmt.Sprintf("dump --at %s --from %X --to %X", shop.T2, lower, upper)
	if got := read(t, mem, line, "/a-witness", "/data"); strings.Count(got.out, "\n") != 2 {
		t.Errorf("%s%s", got.out, got.talk)
	}
	if got := read(t, mem, line, "/a-witness"); got.status != 2 {
		t.Errorf("the witness alone: exit status %d\n%s", got.status, got.talk)
	}
}

func TestOneFollower(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "multi3-lost2")
	const dump = "dump --at 2026-11-21T04:53:38Z"
	want := read(t, mem, dump, "/store0")
	// store2 shows signs of lag before T, and store0 only after it.
	if got := read(t, mem, dump, "/store2"); got.status != 2 ||
		!strings.Contains(want.talk, onlyUnproven) ||
		!strings.Contains(got.talk, "not known to have reached 2026-11-21T04:53:") {
		t.Errorf("exit status %d and %d\n%s%s", got.status, want.status, got.talk, want.talk)
	}
	// The last committed entries are only in the raft log.
	const dumpLast = "dump --at 470610563481731077"
	want = read(t, mem, dumpLast, "/store0")
	hurt(t, mem, "/store0/db/000004.log", func(b []byte) []byte { return b[:len(b)-3000] })
	if got := read(t, mem, dumpLast, "/store0"); got.out != want.out || got.status != 2 ||
		want.status != 2 {
		t.Errorf("%d rows, want %d\n%s", strings.Count(got.out, "\n"),
			strings.Count(want.out, "\n"),
			got.talk)
	}
}
