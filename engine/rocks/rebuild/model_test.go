package rebuild_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/rebuild"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// lsm is a model of a small database. It has RocksDB's rules for the records that a compaction
// keeps, and for the time at which its inputs are deleted. The rows have the keys a, b and c.
type lsm struct {
	next int       // the number of the next table
	seq  uint64    // of the newest record
	live [3][]file // by level
	held []file    // a read keeps them
	snap uint64    // the read needs the versions up to here; 0 without a snapshot
	path string    // how the state was reached
	log  []string  // RocksDB's info log
	jobs int
}

func (m lsm) clone(step string) lsm {
	for i := range m.live {
		m.live[i] = slices.Clone(m.live[i])
	}
	m.path += " " + step
	m.log = slices.Clone(m.log)
	return m
}

// event adds a line to the info log.
func (m *lsm) event(name, fields string) {
	m.log = append(m.log, fmt.Sprintf(`EVENT_LOG_v1 {"time_micros": 1, "cf_name": "default", `+
		`"job": %d, "event": "%s"%s}`, m.jobs, name, fields))
}

func (m *lsm) made(f file) {
	m.event("table_file_creation", fmt.Sprintf(`, "file_number": %d`, f.number))
}

// flush writes records: "a=" is a put with a new value, "a" a deletion.
func (m lsm) flush(kvs string) lsm {
	m = m.clone("flush(" + kvs + ")")
	f := file{number: m.next}
	for kv := range strings.SplitSeq(kvs, ",") {
		m.seq++
		if strings.HasSuffix(kv, "=") {
			kv += fmt.Sprint(m.seq)
		}
		f.recs = append(f.recs, rec{m.seq, kv})
	}
	m.next++
	m.live[0] = append(m.live[0], f)
	m.jobs++
	m.made(f)
	return m
}

// hold begins a read. With a snapshot, compactions keep the versions that it needs.
func (m lsm) hold(snapshot bool) lsm {
	m = m.clone(fmt.Sprintf("hold(%t)", snapshot))
	m.held = slices.Concat(m.live[:]...)
	if snapshot {
		m.snap = m.seq
	}
	return m
}

// compact merges a level with the next one. Each part of the keys makes a table.
func (m lsm) compact(from int, parts []string) (inputs, outputs []file, after lsm) {
	after = m.clone(fmt.Sprintf("compact(%d, %q)", from, parts))
	inputs = slices.Concat(m.live[from], m.live[from+1])
	slices.SortFunc(inputs, func(a, b file) int { return a.number - b.number })
	last := from == 1 || len(m.live[2]) == 0
	for _, keys := range parts {
		var out []rec
		for _, k := range strings.Split(keys, "") {
			out = append(out, merge(inputs, k, m.snap, last)...)
		}
		if len(out) > 0 {
			outputs = append(outputs, file{number: after.next, recs: out})
			after.next++
		}
	}
	after.live[from], after.live[from+1] = nil, outputs
	return inputs, outputs, after
}

// logged returns the database with the lines of a compaction that has made some tables.
func (m lsm) logged(inputs, made []file, finished bool) lsm {
	m = m.clone("")
	m.jobs++
	var in []string
	for _, f := range inputs {
		in = append(in, fmt.Sprint(f.number))
	}
	m.event("compaction_started", `, "files_L0": [`+strings.Join(in, ", ")+"]")
	for _, f := range made {
		m.made(f)
	}
	if finished {
		m.event("compaction_finished", "")
	}
	return m
}

// deleted returns the database with the lines of deleted tables.
func (m lsm) deleted(tables []file) lsm {
	m = m.clone("")
	for _, f := range tables {
		if !slices.ContainsFunc(m.held, func(h file) bool { return h.number == f.number }) {
			m.event("table_file_deletion", fmt.Sprintf(`, "file_number": %d`, f.number))
		}
	}
	return m
}

// merge returns the records of a key that a compaction keeps.
func merge(inputs []file, key string, snap uint64, last bool) (out []rec) {
	var all []rec
	for _, f := range inputs {
		for _, r := range f.recs {
			if strings.HasPrefix(r.kv, key) {
				all = append(all, r)
			}
		}
	}
	slices.SortFunc(all, func(a, b rec) int { return cmp.Compare(b.seq, a.seq) })
	for i, r := range all {
		needed := i == 0 || all[i-1].seq > snap && r.seq <= snap && snap > 0
		if !needed {
			continue
		}
		if last && (snap == 0 || r.seq <= snap) {
			if !strings.Contains(r.kv, "=") {
				continue
			}
			r.seq = 0
		}
		out = append(out, r)
	}
	return out
}

// rowsIn is what readers find in tables, by key.
func rowsIn(tables []file) map[string]string {
	newest := map[string]rec{}
	for _, r := range slices.Concat(recsOf(tables)...) {
		key := r.kv[:1]
		if o, ok := newest[key]; !ok || r.seq > o.seq {
			newest[key] = r
		}
	}
	out := map[string]string{}
	for key, r := range newest {
		if strings.Contains(r.kv, "=") {
			out[key] = r.kv
		}
	}
	return out
}

func recsOf(tables []file) (out [][]rec) {
	for _, f := range tables {
		out = append(out, f.recs)
	}
	return out
}

// remains are the directories that a kill can leave. Two histories can leave the same files.
type remains map[string]*left

// left is one directory. The keys of its maps tell the histories that lead to it.
type left struct {
	files []file
	seq   uint64
	rows  map[string]map[string]string // by the MANIFEST
	logs  map[string][]string
}

func (l remains) add(m lsm, step string, extra []file) {
	live := slices.Concat(m.live[:]...)
	files := slices.Concat(live, m.held, extra)
	slices.SortFunc(files, func(a, b file) int { return a.number - b.number })
	files = slices.CompactFunc(files, func(a, b file) bool { return a.number == b.number })
	id := fmt.Sprint(files)
	if l[id] == nil {
		l[id] = &left{files, m.seq, map[string]map[string]string{}, map[string][]string{}}
	}
	l[id].rows[m.path+" "+step], l[id].logs[m.path+" "+step] = rowsIn(live), m.log
}

// shown tells whether the outputs of a compaction show which tables they came from: they have a
// copy of a record of each input that still exists, and of one that a read keeps.
func shown(still, held, out []file) bool {
	traced := func(f file) bool {
		return slices.ContainsFunc(f.recs, func(r rec) bool {
			return slices.ContainsFunc(slices.Concat(recsOf(out)...),
				func(c rec) bool { return c.kv == r.kv })
		})
	}
	for _, f := range still {
		if !traced(f) {
			return false
		}
	}
	return len(held) == 0 || slices.ContainsFunc(held, traced)
}

// explore follows all orders of events up to a depth. Without the info log, the outputs of a
// compaction must show which tables they came from.
func (l remains) explore(m lsm, depth int, log bool) {
	l.add(m, "", nil)
	if depth == 0 {
		return
	}
	for _, kvs := range []string{"a=,b=,c=", "b=", "b", "c", "a=,b"} {
		l.explore(m.flush(kvs), depth-1, log)
	}
	if len(m.held) == 0 {
		l.explore(m.hold(false), depth-1, log)
		l.explore(m.hold(true), depth-1, log)
	}
	for from := range 2 {
		if len(m.live[from]) == 0 {
			continue
		}
		for _, parts := range [][]string{{"a", "b", "c"}, {"a", "bc"}, {"abc"}} {
			in, out, after := m.compact(from, parts)
			for done := range 1 << len(out) { // the parts are written at the same time
				var made []file
				for i, f := range out {
					if done>>i&1 == 1 {
						made = append(made, f)
					}
				}
				l.add(m.logged(in, made, false),
					fmt.Sprintf("compacting, %d made", len(made)), made)
			}
			if !log && !shown(nil, m.held, out) {
				continue
			}
			after = after.logged(in, out, true)
			for i := range in { // RocksDB deletes those with the highest numbers first
				if log || shown(in[:i+1], m.held, out) {
					l.add(after.deleted(in[i+1:]), fmt.Sprintf("%d inputs left", i+1), in[:i+1])
				}
			}
			l.explore(after.deleted(in), depth-1, log)
		}
	}
}

// open returns the rows that are found without the MANIFEST.
func (s *left) open(t testing.TB, log []string) (map[string]string, []rebuild.Doubt) {
	t.Helper()
	mem := vfs.NewMem()
	must(t, mem.MkdirAll("db", 0o755))
	for _, f := range s.files {
		f.write(t, mem, 0)
	}
	must(t, fsys.WriteFileSync(memfs.New(mem), "db/LOG", []byte(strings.Join(log, "\n")), ""))
	st, rep, err := rebuild.State(memfs.New(mem), "db",
		rebuild.Options{Families: []string{"default"}, Logged: s.seq + 1})
	must(t, err)
	var live []file
	for _, m := range slices.Concat(st.CFs[0].Levels[:]...) {
		live = append(live, s.files[slices.IndexFunc(s.files, func(f file) bool {
			return f.number == int(m.Number)
		})])
	}
	return rowsIn(live), slices.Concat(rep.Unsure, rep.Unfinished)
}

// wrong counts the wrong rows of a history. Each must be in a table that the report names.
func (s *left) wrong(t testing.TB, how string, got map[string]string,
	doubts []rebuild.Doubt) (n int) {
	t.Helper()
	for _, key := range []string{"a", "b", "c"} {
		if want := s.rows[how][key]; got[key] != want {
			n++
			if !named(doubts, key) {
				t.Errorf("%s: %q instead of %q, and no report\n%v", how, got[key], want, s.files)
			}
		}
	}
	return n
}

// Whatever the order of writes, reads and compactions was, and whenever the process was killed: the
// rows are right, or the report names a table with their keys. It must not do so where nothing was
// compacted.
func TestAllOrders(t *testing.T) {
	fixtures.Long(t)
	l := remains{}
	l.explore(lsm{next: 1}.flush("a=,b=,c="), 4, false)
	wrong, ids := 0, slices.Sorted(maps.Keys(l))
	for i := range fixtures.Every(16, 0, len(ids)-1) {
		s := l[ids[i]]
		got, doubts := s.open(t, nil)
		for how := range s.rows {
			if !strings.Contains(how, "compact") && len(doubts) > 0 {
				t.Errorf("%s: the report names %v", how, doubts)
			}
			wrong += s.wrong(t, how, got, doubts)
		}
	}
	t.Logf("%d directories, %d wrong rows, all of them named", len(l), wrong)
}

// With RocksDB's info log, all rows are right, and there is nothing to report. If the last lines of
// the log are missing, the tables must show the rest.
func TestAllOrdersWithInfoLog(t *testing.T) {
	fixtures.Long(t)
	for missing := range 4 {
		l := remains{}
		l.explore(lsm{next: 1}.flush("a=,b=,c="), 3, missing == 0)
		n, ids := 0, slices.Sorted(maps.Keys(l))
		for i := range fixtures.Every(16, 0, len(ids)-1) {
			s := l[ids[i]]
			for how, log := range s.logs {
				got, doubts := s.open(t, log[:max(0, len(log)-missing)])
				s.wrong(t, how, got, doubts)
				if missing == 0 && len(doubts) > 0 {
					t.Errorf("%s: the report names %v", how, doubts)
				}
				n++
			}
		}
		t.Logf("%d lines are missing: %d histories", missing, n)
	}
}

// named tells whether a report names a table with a key.
func named(doubts []rebuild.Doubt, key string) bool {
	return slices.ContainsFunc(doubts, func(d rebuild.Doubt) bool {
		return string(d.First) <= key && key <= string(d.Last)
	})
}
