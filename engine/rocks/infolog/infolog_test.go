package infolog_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/infolog"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// line returns a line as TiKV writes it.
func line(format string, args ...any) string {
	return "[2026/12/24 21:24:30.724 +00:00][5][INFO] " + fmt.Sprintf(format, args...) + "\n"
}

func event(name, fields string) string {
	return line(`EVENT_LOG_v1 {"time_micros": 17, %s, "event": "%s"}`, fields, name)
}

func made(cf string, job, table int) string {
	return line(`EVENT_LOG_v1 {"time_micros": 17, "cf_name": "%s", "job": %d, "event": `+
		`"table_file_creation", "file_number": %d, "file_size": 9, "table_properties": {"x": 1}}`,
		cf, job, table)
}

const (
	good = "[write] compacted to: files[0 0 1], write-amplify(0.5) OK, records in: 590, records"
	bad  = "[write] compacted to: files[0 0 1], write-amplify(0.5) Shutdown in progress: , records"
)

func read(t testing.TB, files map[string]string) *infolog.Log {
	t.Helper()
	mem := vfs.NewMem()
	fs := memfs.New(mem)
	for name, text := range files {
		if err := fsys.WriteFileSync(fs, name, []byte(text), ""); err != nil {
			t.Fatal(err)
		}
	}
	l, err := infolog.Read(fs, "/rocksdb.info")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func TestFates(t *testing.T) {
	flushed := event("flush_started", `"job": 1`) + made("write", 1, 20) +
		event("flush_started", `"job": 2`) + made("write", 2, 21)
	begun := flushed + event("compaction_started",
		`"job": 3, "files_L0": [21, 20], "files_L6": [7]`) + made("write", 3, 22)
	done := begun + line(good) + event("compaction_finished", `"job": 3`)
	const live, replaced = infolog.Live, infolog.Replaced
	for _, c := range []struct {
		name, text string
		tables     []uint64
		want       map[uint64]infolog.Fate
	}{
		{"flushed", flushed, []uint64{7, 20, 21},
			map[uint64]infolog.Fate{7: live, 20: live, 21: live}},
		{"a compaction was running", begun, []uint64{7, 20, 21, 22},
			map[uint64]infolog.Fate{7: live, 20: live, 21: live, 22: replaced}},
		{"it had finished, but the log does not have it", begun, []uint64{7, 21, 22},
			map[uint64]infolog.Fate{}},
		{"finished", done, []uint64{7, 20, 21, 22},
			map[uint64]infolog.Fate{7: replaced, 20: replaced, 21: replaced, 22: live}},
		{"its new table is lost", done, []uint64{7, 20, 21}, map[uint64]infolog.Fate{}},
		{"failed", begun + line(bad) + event("compaction_finished", `"job": 3`),
			[]uint64{7, 20, 21, 22}, map[uint64]infolog.Fate{}},
		{"a new process has a job of the same number",
			begun + event("recovery_started", `"job": 1`) + event("compaction_finished", `"job": 3`),
			[]uint64{7, 20, 21}, map[uint64]infolog.Fate{7: live, 20: live, 21: live}},
		{"a deleted table is back", flushed + event("table_file_deletion",
			`"job": 3, "file_number": 20`), []uint64{20, 21},
			map[uint64]infolog.Fate{20: replaced, 21: live}},
		{"a number was given again", done + made("write", 9, 20), []uint64{20, 22},
			map[uint64]infolog.Fate{20: live, 22: live}},
		{"a table of unknown origin", flushed, []uint64{20, 21, 30},
			map[uint64]infolog.Fate{20: live, 21: live}},
	} {
		families := map[uint64]string{}
		for _, n := range c.tables {
			families[n] = "write"
		}
		for format, text := range map[string]string{"text": c.text,
			"JSON": strings.ReplaceAll(c.text, `"`, `\"`)} {
			got := read(t, map[string]string{"/rocksdb.info": text}).Version(families).Fates
			if !maps.Equal(got, c.want) {
				t.Errorf("%s, %s: %v, want %v", c.name, format, got, c.want)
			}
		}
	}
}

// A table of one family is missing. That says nothing about the other families. It is lost, unless
// a new table may have replaced it.
func TestMissingTable(t *testing.T) {
	l := read(t, map[string]string{"/rocksdb.info": made("write", 1, 20) + made("write", 2, 21) +
		made("lock", 3, 22)})
	tables := map[uint64]string{21: "write", 22: "lock"}
	for _, c := range []struct {
		lost map[uint64]string
		cf   string
	}{{map[uint64]string{20: "write"}, "lock"}, {nil, "write"}} {
		tables[30] = c.cf
		v := l.Version(tables)
		if want := map[uint64]infolog.Fate{22: infolog.Live}; !maps.Equal(v.Fates, want) {
			t.Errorf("%v, want %v", v.Fates, want)
		}
		if !maps.Equal(v.Missing, c.lost) {
			t.Errorf("a new table in %s: %v are lost, want %v", c.cf, v.Missing, c.lost)
		}
	}
}

// A flush makes older write-ahead logs superfluous, but not before all older flushes have ended.
func TestWALs(t *testing.T) {
	flushing := func(job, next int) string {
		return line("[write] [JOB %d] Flushing memtable with next log file: %d", job, next)
	}
	flushed := func(job, table int) string {
		return made("write", job, table) + event("flush_finished", fmt.Sprintf(`"job": %d`, job))
	}
	begun := flushing(1, 19) + flushing(2, 23)
	for _, c := range []struct {
		text   string
		tables map[uint64]string
		want   uint64
	}{
		{begun, nil, 0},
		{begun + made("write", 1, 20), map[uint64]string{20: "write"}, 0},
		{begun + flushed(1, 20), map[uint64]string{20: "write"}, 19},
		{begun + flushed(2, 24), map[uint64]string{24: "write"}, 0},
		{begun + flushed(2, 24) + flushed(1, 20),
			map[uint64]string{20: "write", 24: "write"}, 23},
		{begun + flushed(2, 24) + flushed(1, 20), map[uint64]string{24: "write"}, 0},
		{begun + event("recovery_started", `"job": 1`) + flushing(3, 31) + flushed(3, 32),
			map[uint64]string{32: "write"}, 31},
	} {
		l := read(t, map[string]string{"/rocksdb.info": made("lock", 9, 5) + c.text})
		if got := l.Version(c.tables).WALs["write"]; got != c.want {
			t.Errorf("%s: from log %d, want %d", c.text, got, c.want)
		}
	}
}

func TestIngested(t *testing.T) {
	l := read(
		t,
		map[string]string{"/rocksdb.info": line("[AddFile] External SST file /s/1.sst was " +
			"ingested in L6 with path /data/db/000030.sst (global_seqno=71)")},
	)
	if seqs, ok := l.Seqs(30); !ok || seqs != (infolog.Seqs{First: 71, Last: 71}) {
		t.Errorf("sequence numbers %v", seqs)
	}
	if f := l.Version(map[uint64]string{30: "write"}).Fates[30]; f != infolog.Live {
		t.Errorf("fate %d", f)
	}
}

// Older logs have other names. The time of their events shows the order.
func TestOlderLogs(t *testing.T) {
	older := made("write", 1, 20)
	newer := strings.ReplaceAll(event("compaction_started", `"job": 3, "files_L0": [20]`)+
		made("write", 3, 22)+event("compaction_finished", `"job": 3`), ": 17,", ": 18,")
	for _, name := range []string{"/rocksdb-2026-12-24T21-24-30.724.info",
		"/rocksdb.info.2021-12-24-21:24:30.724"} {
		l := read(t, map[string]string{name: older, "/rocksdb.info": newer})
		got := l.Version(map[uint64]string{20: "write", 22: "write"}).Fates
		if got[20] != infolog.Replaced || got[22] != infolog.Live {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add([]byte(made("write", 1, 20) + event("compaction_started", `"job": 3, "files_L0": [20]`)))
	f.Add([]byte("[write] [JOB 1] Flushing memtable with next log file: 19"))
	f.Add([]byte(line(bad) + "[AddFile] with path /1.sst (global_seqno=2)"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if l := read(t, map[string]string{"/rocksdb.info": string(b)}); l != nil {
			l.Version(map[uint64]string{1: "write", 20: "lock"})
		}
	})
}
