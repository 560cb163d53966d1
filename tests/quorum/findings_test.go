package quorum

import (
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// truncate cuts a file to a length.
func truncate(path string, size int) func(testing.TB, *vfs.MemFS) {
	return func(t testing.TB, mem *vfs.MemFS) {
		change(t, mem, path, func(b []byte) []byte { return b[:size] })
	}
}

// finding is a cluster that a repair once took wrong.
type finding struct {
	what, name string
	dirs       string   // the stores that are left: "0 2"; all without it
	failed     []uint64 // the others, where the archive does not tell
	damage     []func(testing.TB, *vfs.MemFS)
	to         mvcc.TS // the T of a rewind; 0: none
	accept     string  // the problems that have to be accepted, by name
	idle       bool    // nothing is written
	closed     bool    // some stores do not open before the repair
	acked      string  // the file with the acknowledged rows
	lost       int     // how many of them no store has any more
	rows       int     // how many rows of tables are served; 0: not counted
}

var findings = []finding{
	{what: "a store's own copy of a merged region", name: "multi3-merging-late",
		damage: cuts(truncate("/store2/db/000004.log", 1037231))},
	{what: "the same on two stores", name: "multi3-merging-early",
		damage: cuts(truncate("/store1/db/000004.log", 644737),
			truncate("/store2/db/000004.log", 1029658))},
	{what: "writes behind a merge that has to be applied", name: "multi3-merging-late",
		damage: cuts(truncate("/store1/db/000004.log", 1230598),
			truncate("/store2/db/000004.log", 1256130))},
	{what: "a term that is known on one store only", name: "multi3-merging-early",
		damage: cuts(truncate("/store0/db/000004.log", 515942),
			truncate("/store1/db/000004.log", 1160526),
			truncate("/store2/db/000004.log", 772243))},
	{what: "the same without merges", name: "multi3-lost2", dirs: "0 2",
		damage: cuts(truncate("/store0/db/000004.log", 1377432),
			truncate("/store2/db/000004.log", 1376688),
			func(t testing.TB, mem *vfs.MemFS) {
				shorten(t, mem, "/store2/raft-engine/0000000000000001.raftlog", 16384, true)
			})},
	{what: "an ingest waits in the log of the last survivor", name: "ingest-tail", dirs: "1",
		failed: []uint64{1}, acked: "END.tsv"},
	{what: "two of three disks have forgotten what they promised", name: "lost-promise",
		acked: "acked.tsv"},
	{what: "an ingest waits in the log of a leader", name: "multi3-ingest", dirs: "0", rows: 700},
	{what: "an ingest waits in the log of a follower", name: "multi3-ingest", dirs: "2", rows: 100},
	{what: "an honest power failure", name: "v857-power3", idle: true, acked: "expect/END.tsv"},
	{what: "the same, and the newest log of each store is shorter", name: "v857-power3",
		acked:  "expect/END.tsv",
		damage: cuts(shorter("/store0/db"), shorter("/store1/db"), shorter("/store2/db"))},
	{what: "each write-ahead log is a little short", name: "v857-power3-walsize",
		acked: "expect/END.tsv"},
	{what: "a rewind, and each write-ahead log is a little short", name: "v857-power3-walsize",
		to: 471206266723893250, accept: "wal-damage",
		acked: "expect/471206266723893250.tsv"},
	{what: "each raft log is a little short", name: "v857-power3-commitindex",
		acked: "expect/END.tsv"},
	{what: "a merge counts on forgotten entries", name: "v857-power3-unstable",
		acked: "expect/END.tsv", lost: 2},
	{what: "a merge counts on more forgotten entries", name: "v857-power3-tocommit",
		acked: "expect/END.tsv", lost: 4},
	{what: "the MANIFEST names tables that are gone", name: "v857-power3-nosst", closed: true,
		acked: "expect/END.tsv", lost: 36},
	{what: "the same without the stores that do not read", name: "v857-power3-nosst", dirs: "1",
		failed: []uint64{1, 5}, acked: "expect/END.tsv", lost: 42},
	{what: "snapshots of three moments", name: "v857-restored3", acked: "expect/END.tsv", lost: 6},
	{what: "one survivor that lagged behind splits", name: "multi3-lagging", dirs: "2",
		acked: "f2.tsv"},
	{what: "one survivor that knew all splits", name: "multi3-lagging", dirs: "0", acked: "f0.tsv"},
	{what: "the lagging store and the one after it", name: "multi3-lagging", dirs: "1 2",
		idle: true},
}

// withHistory are the archives that have the history of all commits.
var withHistory = append([]string{"multi3-lagging", "v857-power3", "v857-power3-walsize",
	"v857-power3-commitindex", "v857-power3-unstable", "v857-power3-tocommit", "v857-power3-nosst",
	"v857-restored3"}, multi...)

func cuts(fs ...func(testing.TB, *vfs.MemFS)) []func(testing.TB, *vfs.MemFS) { return fs }

// shorter takes 5 % off the newest log in a directory.
func shorter(dir string) func(testing.TB, *vfs.MemFS) {
	return func(t testing.TB, mem *vfs.MemFS) {
		change(t, mem, last(logFiles(mem, dir, ".log")), func(b []byte) []byte {
			return b[:len(b)*95/100]
		})
	}
}

// Clusters that repairs once took wrong: one command makes each start again, and says beforehand
// what is lost.
func TestFindings(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	for _, f := range findings {
		t.Run(strings.ReplaceAll(f.what, " ", "-"), func(t *testing.T) { f.run(t) })
	}
}

func (f *finding) run(t *testing.T) {
	a := &archive{name: f.name, mem: fixtures.Mem(t, f.name)}
	for _, d := range f.damage {
		d(t, a.mem)
	}
	var dirs []string
	for _, n := range strings.Fields(f.dirs) {
		dirs = append(dirs, "/store"+n)
	}
	if len(dirs) == 0 {
		dirs = fixtures.Stores(t, f.name)
	}
	a.dirs = dirs
	if !f.closed {
		a.read(t, dirs)
	}
	s := a.survivors(dirs...)
	if f.failed != nil {
		s.failed = f.failed
	}
	mem := s.copyOf(t)
	before := s.trees(t, mem, true)
	o := s.options(f.to)
	o.Forced = nil
	res, accepted, err := accept(t, mem, s, o)
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(accepted, " "); got != f.accept {
		t.Errorf("the problems %q had to be accepted, want %q", got, f.accept)
	}
	if idle := res.State == commit.StateUnchanged; idle != f.idle {
		t.Errorf("state %s", res.State)
	}
	if f.idle {
		same(t, "a repair without work", s.trees(t, mem, true), before)
	}
	r := s.look(t, mem, res.Plan)
	defer r.close(t)
	if slices.Contains(withHistory, f.name) && !f.closed {
		a.history = historyOf(t, f.name)
		r.check(t, &counts{})
	} else {
		r.comesUp(t)
	}
	f.compare(t, r.served(t))
}

// compare counts the rows that are served. Whether the plan names all losses is up to check: of
// some acknowledged rows no store has a trace.
func (f *finding) compare(t *testing.T, rows map[row]bool) {
	if f.acked != "" {
		lost := slices.DeleteFunc(acked(t, f.name, f.acked), func(want row) bool {
			return rows[want]
		})
		if len(lost) != f.lost {
			t.Errorf("%d acknowledged rows are lost, want %d: %X", len(lost), f.lost,
				lost[:min(len(lost), 5)])
		}
	}
	n := 0
	for r := range rows {
		if strings.HasPrefix(r.key, "t") {
			n++
		}
	}
	if f.rows != 0 && n != f.rows {
		t.Errorf("%d rows, want %d", n, f.rows)
	}
}
