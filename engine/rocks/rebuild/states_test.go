package rebuild_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/rebuild"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// rec is a record: "key=value" is a put, "key" a deletion.
type rec struct {
	seq uint64
	kv  string
}

// recs returns the puts k<from>=value to k<to-1>=value.
func recs(seq uint64, from, to int, value string) (out []rec) {
	for i := from; i < to; i++ {
		out = append(out, rec{seq, fmt.Sprintf("k%03d=%s", i, value)})
	}
	return out
}

// deletions returns the deletions of the keys of recs.
func deletions(seq uint64, from, to int) (out []rec) {
	for _, r := range recs(seq, from, to, "") {
		out = append(out, rec{seq, strings.TrimSuffix(r.kv, "=")})
	}
	return out
}

// file is one table of a directory without a MANIFEST.
type file struct {
	number   int
	recs     []rec
	ingested bool
	cut      bool // its second half is missing
	noFooter bool
}

// write writes the table.
func (f file) write(t testing.TB, fs vfs.FS, cf uint32) {
	t.Helper()
	path := fmt.Sprintf("db/%06d.sst", f.number)
	out, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	must(t, err)
	w := sst.NewWriter(out, sst.WriterOptions{CFID: cf, External: f.ingested, BlockSize: 512})
	sorted := slices.Clone(f.recs)
	slices.SortFunc(sorted, func(a, b rec) int { return ikey.Compare(a.key(), b.key()) })
	for _, r := range sorted {
		_, value, _ := strings.Cut(r.kv, "=")
		must(t, w.Add(r.key(), []byte(value)))
	}
	_, err = w.Finish()
	must(t, err)
	must(t, out.Close())
	if !f.cut && !f.noFooter {
		return
	}
	b, err := fsys.ReadFile(memfs.New(fs), path, fsys.LargeFile)
	must(t, err)
	n := len(b) - 20
	if f.cut {
		n = len(b) / 2
	}
	must(t, fsys.WriteFileSync(memfs.New(fs), path, b[:n], ""))
}

func (r rec) key() ikey.Key {
	user, _, put := strings.Cut(r.kv, "=")
	k := ikey.Key{User: []byte(user), Seq: r.seq}
	if put {
		k.Kind = ikey.KindPut
	}
	return k
}

// state is a directory whose MANIFEST is lost.
type state struct {
	name   string
	files  []file
	want   []rec // the rows that a reader finds
	o      rebuild.Options
	unsure bool // the report names tables whose order is not known
	torn   bool // the report names a table without its end
}

var base100 = recs(300, 0, 100, "new")

var states = []state{
	{name: "parts 1 and 3 of a compaction are complete, part 2 is not", files: []file{
		{number: 299, recs: base100[:90]}, {number: 300, recs: base100[:30]},
		{number: 302, recs: base100[60:90]}, {number: 303, recs: base100[30:60], cut: true}},
		want: base100[:90]},
	{name: "the unfinished part has the lower number", files: []file{{number: 299, recs: base100},
		{number: 300, recs: base100[50:], cut: true}, {number: 301, recs: base100[:50]}},
		want: base100},
	{name: "killed between two outputs", files: []file{{number: 299, recs: base100},
		{number: 300, recs: base100[:50]}}, want: base100},
	{name: "the same on the last level", files: []file{{number: 299, recs: base100},
		{number: 300, recs: recs(0, 0, 50, "new")}}, want: base100},
	{name: "an input is gone, so the others are replaced", files: []file{
		{number: 200, recs: recs(200, 0, 50, "old")},
		{number: 300, recs: slices.Concat(recs(300, 0, 10, "new"), recs(200, 10, 50, "old"))}},
		want: slices.Concat(recs(300, 0, 10, "new"), recs(200, 10, 50, "old"))},
	{name: "a region's state was written again with the same value", files: []file{
		{number: 299, recs: slices.Concat(recs(300, 0, 20, "2"), recs(301, 20, 21, "1"),
			recs(302, 30, 40, "2"))},
		{number: 300, recs: recs(0, 0, 25, "1")}},
		want: slices.Concat(recs(300, 0, 20, "2"), recs(0, 20, 25, "1"), recs(302, 30, 40, "2"))},
	{name: "a replaced table has old apply states", files: []file{
		{number: 299, recs: slices.Concat(recs(300, 0, 20, "1"), recs(300, 20, 22, "2"))},
		{number: 300, recs: slices.Concat(recs(0, 0, 22, "2"), recs(0, 22, 25, "1"))}},
		want: slices.Concat(recs(0, 0, 22, "2"), recs(0, 22, 25, "1")),
		o:    rebuild.Options{Rank: func(_, v []byte) uint64 { return uint64(v[0] - '0') }}},
	{name: "a long read keeps two of three replaced tables of hot rows", files: []file{
		{number: 10, recs: recs(100, 0, 60, "1")},
		{number: 12, recs: slices.Concat(recs(200, 0, 40, "2"), recs(240, 60, 70, "2"))},
		// 14 is gone: it had the rows from 0 to 30, with sequence numbers from 300 on
		{number: 16, recs: slices.Concat(recs(0, 0, 30, "3"), recs(0, 30, 40, "2"),
			recs(0, 40, 60, "1"), recs(0, 60, 70, "2"))},
		{number: 18, recs: recs(400, 0, 10, "4")}},
		want: slices.Concat(recs(400, 0, 10, "4"), recs(0, 10, 30, "3"), recs(0, 30, 40, "2"),
			recs(0, 40, 60, "1"), recs(0, 60, 70, "2"))},
	{name: "a lock, its deletion, the next lock; only the last two were compacted", files: []file{
		{number: 217, recs: recs(0, 0, 18, "lock")}, {number: 220, recs: deletions(301, 5, 6)},
		{number: 299, recs: recs(302, 5, 6, "next")}, {number: 300, recs: recs(302, 5, 6, "next")}},
		want: slices.Concat(recs(0, 0, 5, "lock"), recs(302, 5, 6, "next"),
			recs(0, 6, 18, "lock"))},
	{name: "the same, and the next lock's first table is gone", files: []file{
		{number: 217, recs: recs(0, 0, 18, "lock")},
		{number: 220, recs: slices.Concat(deletions(301, 5, 6), deletions(300, 7, 8))},
		{number: 300, recs: slices.Concat(recs(302, 5, 6, "next"), deletions(300, 7, 8))}},
		want: slices.Concat(recs(0, 0, 5, "lock"), recs(302, 5, 6, "next"), recs(0, 6, 7, "lock"),
			recs(0, 8, 18, "lock"))},
	{name: "deletions by GC were not copied yet", files: []file{
		{number: 157, recs: recs(0, 50, 100, "old")},
		{number: 299, recs: slices.Concat(recs(300, 0, 30, "new"), deletions(300, 60, 90))},
		{number: 300, recs: recs(300, 0, 30, "new")}},
		want: slices.Concat(recs(300, 0, 30, "new"), recs(0, 50, 60, "old"),
			recs(0, 90, 100, "old"))},
	{name: "a sequence number was given twice", files: []file{{number: 300, recs: base100},
		{number: 301, recs: base100[50:51]}}, want: base100},
	{name: "a snapshot after the deletion of old rows, which was compacted later", files: []file{
		{number: 299, recs: recs(100, 200, 201, "other")},
		{number: 300, recs: recs(0, 0, 100, "row"), ingested: true},
		{number: 310, recs: deletions(300, 0, 100)}},
		want: slices.Concat(recs(0, 0, 100, "row"), recs(0, 200, 201, "other")), unsure: true},
	{name: "an ingested table has only deletions", files: []file{
		{number: 299, recs: recs(0, 0, 100, "row")},
		{number: 300, recs: deletions(0, 0, 60), ingested: true}},
		want: recs(0, 60, 100, "row")},
	{name: "a table has lost its footer", files: []file{
		{number: 299, recs: base100, noFooter: true}}, want: base100},
	{name: "a table has lost its second half", files: []file{
		{number: 299, recs: base100, cut: true}}, want: base100[:64], torn: true},
	{name: "a compaction replaced an ingested table", files: []file{
		{number: 299, recs: recs(0, 0, 100, "row"), ingested: true},
		{number: 300, recs: slices.Concat(recs(0, 0, 50, "row"), recs(400, 50, 51, "next"))},
		{number: 301, recs: recs(0, 51, 100, "row")}},
		want: slices.Concat(recs(0, 0, 50, "row"), recs(400, 50, 51, "next"),
			recs(0, 51, 100, "row"))},
}

func TestStates(t *testing.T) {
	for _, c := range states {
		t.Run(c.name, func(t *testing.T) {
			mem := vfs.NewMem()
			must(t, mem.MkdirAll("db", 0o755))
			for _, f := range c.files {
				cf := uint32(0)
				if f.ingested {
					cf = sst.NoCF
				}
				f.write(t, mem, cf)
			}
			c.o.Families = []string{"default"}
			c.o.Family = func(_, _ []byte) string { return "default" }
			db, err := rocks.Open(memfs.New(mem), "db",
				rocks.Options{Manifest: rocks.ManifestMended, SkipDamage: true, Rebuild: c.o})
			must(t, err)
			defer db.Close()
			got := map[string]string{}
			s, err := db.CF("default").NewStream(nil, nil, nil)
			must(t, err)
			defer s.Close()
			for ok := s.First(); ok; ok = s.Next() {
				got[string(s.User())] = string(s.Value())
			}
			must(t, s.Err())
			want := map[string]string{}
			for _, r := range c.want {
				k, v, _ := strings.Cut(r.kv, "=")
				want[k] = v
			}
			if !maps.Equal(got, want) {
				t.Errorf("%d rows, want %d: %v", len(got), len(want), got)
			}
			if r := db.Rebuilt; c.unsure != (len(r.Unsure) > 0) {
				t.Errorf("tables of unknown order: %v", r.Unsure)
			}
			if n := len(db.Gaps()); c.torn != (n > 0) {
				t.Errorf("%d gaps", n)
			}
			for _, v := range db.SelfCheck(nil) {
				if v.Err == nil { // the damage of the table
					t.Error(v)
				}
			}
		})
	}
}

// A region leaves the store and comes back, so its rows are written again. Their old records are on
// the last level, in a table that a compaction has written later.
func TestRowsOfAReturnedRegion(t *testing.T) {
	const rows = 40
	var old, back []rec
	for i := range rows {
		row := string(mvcc.DataKey(fmt.Appendf(nil, "t_r%02d", i), 9)) + "=P\x05"
		if i < 30 {
			back = append(back, rec{uint64(300 + i), row})
		}
		if i >= 10 {
			old = append(old, rec{0, row})
		}
	}
	mem := vfs.NewMem()
	must(t, mem.MkdirAll("db", 0o755))
	file{number: 134, recs: back}.write(t, mem, 2)
	file{number: 138, recs: old}.write(t, mem, 2)
	db, err := rocks.Open(memfs.New(mem), "db", rocks.Options{Manifest: rocks.ManifestMended,
		Rebuild: scan.RebuildOptions([]string{"default", "lock", "write", "raft"})})
	must(t, err)
	defer db.Close()
	s, err := db.CF("write").NewStream(nil, nil, nil)
	must(t, err)
	defer s.Close()
	n := 0
	for ok := s.First(); ok; ok = s.Next() {
		n++
	}
	must(t, s.Err())
	if n != rows {
		t.Errorf("%d rows, want %d", n, rows)
	}
}

// After a flush, the older write-ahead logs do not count: they can have rows that TiKV has deleted
// since with an ingested table. They count if the table of the flush is lost.
func TestFlushedLogs(t *testing.T) {
	const log = `[default] [JOB 4] Flushing memtable with next log file: 19
EVENT_LOG_v1 {"cf_name": "default", "job": 4, "event": "table_file_creation", "file_number": 20}
EVENT_LOG_v1 {"job": 4, "event": "flush_finished"}`
	for _, lost := range []bool{false, true} {
		mem := vfs.NewMem()
		must(t, mem.MkdirAll("db", 0o755))
		must(t, fsys.WriteFileSync(memfs.New(mem), "db/LOG", []byte(log), ""))
		if !lost {
			file{number: 20, recs: recs(300, 0, 9, "row")}.write(t, mem, 0)
		}
		s, r, err := rebuild.State(memfs.New(mem), "db",
			rebuild.Options{Families: []string{"default"}})
		must(t, err)
		want := uint64(19)
		if lost {
			want = 0
		}
		if got := s.CFs[0].LogNumber; got != want || lost != (len(r.Lost) == 1) {
			t.Errorf("from log %d, want %d; lost: %v", got, want, r.Lost)
		}
	}
}

// Hot rows are in many tables, which need all levels. Tables of idle rows lie on the last level.
func TestIdleTablesLieLow(t *testing.T) {
	mem := vfs.NewMem()
	must(t, mem.MkdirAll("db", 0o755))
	for i := range 40 {
		file{number: 300 + i, recs: recs(uint64(200+i), 10*i, 10*i+10, "idle")}.write(t, mem, 0)
	}
	for i := range 8 {
		file{number: 400 + i, recs: recs(uint64(300+i), 900, 910, "hot")}.write(t, mem, 0)
	}
	s, _, err := rebuild.State(memfs.New(mem), "db",
		rebuild.Options{Families: []string{"default"}})
	must(t, err)
	var got []int
	for _, l := range s.CFs[0].Levels {
		got = append(got, len(l))
	}
	if want := []int{2, 1, 1, 1, 1, 1, 41}; !slices.Equal(got, want) {
		t.Errorf("tables by level: %d, want %d", got, want)
	}
}

// An empty table may have had rows, however new it is.
func TestEmptyTables(t *testing.T) {
	mem := vfs.NewMem()
	must(t, mem.MkdirAll("db", 0o755))
	for i := range 40 {
		file{number: 300 + i, recs: recs(uint64(200+i), i, i+1, "row")}.write(t, mem, 0)
	}
	for _, name := range []string{"db/000299.sst", "db/000338.sst"} {
		must(t, fsys.WriteFileSync(memfs.New(mem), name, nil, ""))
	}
	_, r, err := rebuild.State(memfs.New(mem), "db",
		rebuild.Options{Families: []string{"default"}})
	must(t, err)
	if !slices.Equal(r.Unreadable, []string{"db/000299.sst", "db/000338.sst"}) {
		t.Errorf("%+v", r)
	}
}
