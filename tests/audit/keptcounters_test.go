package audit

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// story writes TiDB's schema, one second after the other. The second 0 is rewoundTo.
type story struct {
	prefix  []byte // of the keyspace
	records []report.Record
}

var rewoundTo = after(end, time.Minute)

func second(n int) mvcc.TS { return after(rewoundTo, time.Duration(n)*time.Second) }

// key returns the user key of "HASH FIELD".
func (s *story) key(name string) []byte {
	hash, field, _ := strings.Cut(name, " ")
	key := binary.BigEndian.AppendUint64(mvcc.EncodeBytes([]byte("m"), []byte(hash)), 'h')
	return slices.Concat(s.prefix, mvcc.EncodeBytes(key, []byte(field)))
}

// set writes values, the first one at the second from. "" deletes the key.
func (s *story) set(name string, from int, values ...string) {
	for i, value := range values {
		ts := second(from + i)
		w := mvcc.Write{Type: 'P', StartTS: ts - 7, HasShortValue: true, ShortValue: []byte(value)}
		if value == "" {
			w = mvcc.Write{Type: 'D', StartTS: ts - 7}
		}
		s.records = append(s.records, report.Record{CF: scan.CFWrite, Value: w.Append(nil),
			Key: mvcc.DataKey(s.key(name), ts)})
	}
}

// define writes the definition of a table.
func (s *story) define(db, id int, name string, at int, fields string) {
	s.set(fmt.Sprintf("DB:%d Table:%d", db, id), at,
		fmt.Sprintf(`{"id":%d,"name":{"O":%q},"state":5,"version":5,%s}`, id, name, fields))
}

// column returns the fields of a table whose key is one column of a MySQL type.
func column(kind, flags int) string {
	return fmt.Sprintf(`"pk_is_handle":true,"cols":[{"id":1,"name":{"O":"id"},"state":5,`+
		`"type":{"Tp":%d,"Flag":%d}}]`, kind, 3|flags)
}

// everyCounter writes each thing that can happen to a counter, and returns the values that the
// counters must have after a rewind. "" is no value.
func (s *story) everyCounter() map[string]string {
	const autoIncrement, unsigned, typeInt, typeBigint = 512, 32, 3, 8
	plain, apart := column(typeBigint, autoIncrement), `"auto_id_cache":1,`
	sequence := func(increment int, cycle bool) string {
		return fmt.Sprintf(`"sequence":{"sequence_increment":%d,"sequence_cycle":%t}`, increment,
			cycle)
	}
	s.set("DBs DB:900", -9, `{"id":900,"db_name":{"O":"a"},"state":5}`)
	s.set("DBs DB:901", -9, `{"id":901,"db_name":{"O":"b"},"state":5}`)
	want := map[string]string{}
	for i, c := range []struct {
		name, fields, kind string
		values             string // from the second -1 on; "-" deletes, and "." writes nothing
		want               string
	}{
		{"unused", plain, "TID", "100", "100"},
		{"raised", plain, "TID", "100 . 200 300", "300"},
		{"written at T", plain, "TID", "100 200 300", "300"},
		{"new", plain, "TID", ". . 30000", "30000"},
		{"forced", plain, "TID", "100 . 900 5 50", "900"},
		{"only forced", plain, "TID", "100 . 5", "100"},
		{"dropped", plain, "TID", "100 . 200 -", "200"},
		{"apart", apart + plain, "IID", "4000 . 8000", "8000"},
		{"row id", `"cols":[]`, "TID", "100 . 200", "200"},
		{"random", `"auto_random_bits":5,` + column(typeBigint, 0), "TARID", "1 . 9", "9"},
		{"unsigned", column(typeBigint, autoIncrement|unsigned), "TID", "100 . -9000 200", "-9000"},
		{"signed", plain, "TID", "-9000 . 200", "200"},
		{"used up", column(typeInt, autoIncrement), "TID", "100 . 2147483647", "100"},
		{"up", sequence(1, false), "SID", "-9 . -3 -20", "-3"},
		{"down", sequence(-1, false), "SID", "9 . -3 20", "-3"},
		{"restarted", sequence(1, false), "SID", "100 . 0", "100"},
		{"cycling", sequence(1, true), "SID", "80 . 100 10 20", "20"},
		{"truncated", plain, "TID", "100 . -", "700"},
		{"other cache", plain, "TID", "100 . -", "4000"},
		{"moved", plain, "TID", "100 . -", "500"},
		{"locked", plain, "TID", "100", "600"},
	} {
		id := 1000 + i
		name := fmt.Sprintf("DB:900 %s:%d", c.kind, id)
		s.define(900, id, c.name, -8, c.fields)
		for at, value := range strings.Fields(c.values) {
			if value != "." {
				s.set(name, at-1, strings.TrimSuffix(value, "-"))
			}
		}
		want[name] = c.want
		switch c.name {
		case "dropped":
			s.set(fmt.Sprint("DB:900 Table:", id), 2, "")
		case "cycling":
			s.set(fmt.Sprint("DB:900 SequenceCycle:", id), 2, "1")
			want[fmt.Sprint("DB:900 SequenceCycle:", id)] = "1"
		case "truncated":
			s.define(900, 2000, "Truncated", 1, plain)
			s.set("DB:900 TID:2000", 2, "700")
			want["DB:900 TID:2000"] = ""
		case "other cache":
			s.define(900, 2001, c.name, 1, apart+plain)
			s.set("DB:900 IID:2001", 2, "4000")
		case "moved":
			s.define(901, id, c.name, 1, plain)
			s.set(fmt.Sprint("DB:901 TID:", id), 1, "100", "500")
			want[fmt.Sprint("DB:901 TID:", id)] = ""
		case "locked":
			lock := mvcc.Lock{Type: 'P', Primary: s.key(name), StartTS: second(3), TTL: 3000,
				HasShortValue: true, ShortValue: []byte("600")}
			s.records = append(s.records, report.Record{CF: scan.CFLock,
				Key: mvcc.LockKey(s.key(name)), Value: records.Lock(lock)})
		}
	}
	s.define(901, 2002, "moved before T", -8, `"old_schema_id":900,`+plain)
	s.set("DB:900 TID:2002", 1, "300")
	want["DB:900 TID:2002"], want["DB:901 TID:2002"] = "300", "300"
	return want
}

// wantCounters compares the newest values of some keys in a store.
func (s *story) wantCounters(t *testing.T, dir string, want map[string]string) {
	t.Helper()
	store, err := scan.Open(disk, dir, scan.Options{})
	must(t, err)
	defer store.Close()
	newest := store.NewRowProbe(mvcc.MaxTS)
	defer newest.Close()
	for _, name := range slices.Sorted(maps.Keys(want)) {
		commit, record, err := newest.Find(mvcc.LockKey(s.key(name)))
		must(t, err)
		if w, _ := mvcc.ParseWrite(record); string(w.ShortValue) != want[name] ||
			commit > rewoundTo {
			t.Errorf("%s is %q from %d, want %q", name, w.ShortValue, commit, want[name])
		}
	}
}

func rewindTo(command string, ts mvcc.TS, more ...string) []string {
	return append([]string{command, "--yes", "--to-ts", ts.String(), "--safe-point", "1",
		"--force=most-rows-lost"}, more...)
}

func TestNoCounterGoesBack(t *testing.T) {
	var s story
	want := s.everyCounter()
	dir := fixtures.Dir(t, "tidb-tables")
	must(t, many.Put(disk, dir+"/data", s.records...))
	before := fixtures.Tree(t, disk, dir+"/data", "tikv-repair")
	for _, args := range [][]string{rewindTo("reset", rewoundTo, "data"),
		rewindTo("recover", rewoundTo, "--quick", "data")} {
		out := tool(t, dir, 0, args...)
		s.wantCounters(t, dir+"/data", want)
		contains(t, out, "20 id counters not rewound",
			"highest values in use: a.used up (AUTO_INCREMENT).")
		tool(t, dir, 0, "check", "data")
		tool(t, dir, 0, "undo", "--yes", "data")
		if !maps.Equal(before, fixtures.Tree(t, disk, dir+"/data", "tikv-repair")) {
			t.Error("undo leaves a change")
		}
	}
	// The records of the first rewind are newer than the T of a second one.
	tool(t, dir, 0, rewindTo("reset", rewoundTo, "data")...)
	contains(t, tool(t, dir, 0, rewindTo("reset", rewoundTo, "data")...), "Nothing to do")
	tool(t, dir, 0, rewindTo("reset", second(-1), "data")...)
	s.wantCounters(t, dir+"/data", want)
	tool(t, dir, 0, "check", "data")
}

func TestNoCounterOfAKeyspaceGoesBack(t *testing.T) {
	s := story{prefix: mvcc.KeyspacePrefix(7)}
	want := s.everyCounter()
	dir := fixtures.Dir(t, "raw-v2")
	must(t, many.Put(disk, dir+"/data", s.records...))
	tool(t, dir, 0, rewindTo("reset", rewoundTo, "--force=raw-data", "data")...)
	s.wantCounters(t, dir+"/data", want)
}

// A plan is not final without the counters, and verify notices one that has gone back.
func TestKeptCountersThroughFiles(t *testing.T) {
	var s story
	want := s.everyCounter()
	dir := fixtures.Dir(t, "tidb-tables")
	must(t, many.Put(disk, dir+"/data", s.records...))
	tool(t, dir, 0, "collect", "--to-ts", rewoundTo.String(), "-o", "report", "data")
	files := []string{"plan", "--to-ts", rewoundTo.String(), "--safe-point", "1", "report"}
	var name string
	for p := new(plan.Plan); !p.Final; {
		if name != "" {
			tool(t, dir, 0, "collect", "--answer", name, "-o", name+".answers", "data")
			files = append(files, name+".answers")
		}
		name = fmt.Sprint("plan", len(files))
		tool(t, dir, 0, append(files, "-o", name)...)
		b, err := os.ReadFile(filepath.Join(dir, name))
		must(t, err)
		must(t, json.Unmarshal(b, p))
	}
	contains(t, tool(t, dir, 0, "apply", "--plan", name, "--yes", "data"), "counters not rewound")
	s.wantCounters(t, dir+"/data", want)
	tool(t, dir, 0, "verify", "--plan", name, "data")

	var wrong story
	wrong.set("DB:900 TID:1001", 0, "100")
	must(t, many.Put(disk, dir+"/data", wrong.records...))
	contains(t, tool(t, dir, 1, "verify", "--plan", name, "data"),
		`the id counter of a.raised is "100", planned is 300`)
}

// The survivor of the schema has missed the writes that raised the counter of shop.orders, whose
// highest id is the largest INT. It knows a number of the sequence shop.tickets.
func TestRowsShowALostCounter(t *testing.T) {
	dir, _, _, _ := survivors(t)
	_, schema := apartFromSchema(t, dir, 180)
	var s story
	s.set("DB:110 SID:175", 1, "900142")
	must(t, many.Put(disk, schema, s.records...))
	put(t, []string{dir + "/s1", dir + "/s4"}, deletion(order(1_000_000), second(2)),
		version(order(math.MaxInt32), second(2)-1, second(2)))
	out := tool(t, dir, 0, append(slices.Clone(withoutT), "--to-ts", rewoundTo.String(),
		"--safe-point", "1")...)
	s.wantCounters(t, schema, map[string]string{"DB:110 SID:175": "900142",
		"DB:110 TID:167": "1000000"})
	contains(t, out, "shop.tickets (SEQUENCE)", "shop.orders (AUTO_INCREMENT)")
}
