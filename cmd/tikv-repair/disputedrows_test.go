package main

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

const rewindMistakes = "recover --yes --to-ts 471501350278791169 --pd /pd"

func (s *site) putRecords(dir string, records ...report.Record) {
	if err := many.Put(memfs.New(s.mem), dir, records...); err != nil {
		s.Fatal(err)
	}
}

// readNewest returns the short value of a row on one store.
func (s *site) readNewest(dir, key string) string {
	store := must(scan.Open(memfs.New(s.mem), dir, scan.Options{NoRaft: true}))
	defer store.Close()
	probe := store.NewRowProbe(mvcc.MaxTS)
	defer probe.Close()
	_, record, err := probe.Find(mvcc.LockKey(must(hex.DecodeString(key))))
	if err != nil {
		s.Fatal(err)
	}
	return string(must(mvcc.ParseWrite(record)).ShortValue)
}

// shortPut returns the write record of a Put with a short value.
func shortPut(key string, start, commit mvcc.TS, value string) report.Record {
	w := mvcc.Write{Type: mvcc.WritePut, StartTS: start, HasShortValue: true,
		ShortValue: []byte(value)}
	return report.Record{CF: scan.CFWrite, Key: mvcc.DataKey(must(hex.DecodeString(key)), commit),
		Value: w.Append(nil)}
}

// rewindIntact returns the file of the intact cluster, and its newest Put. All raft logs have it.
func rewindIntact(t *testing.T) ([]byte, savedVersion) {
	s := newSite(t, "tidb-mistakes")
	s.run(0, rewindMistakes+" --deleted-rows /now.jsonl", s.dirs...)
	puts := slices.DeleteFunc(s.readRowsFile("/now.jsonl"),
		func(v savedVersion) bool { return v.Row == nil })
	return s.file("/now.jsonl"), slices.MaxFunc(puts,
		func(a, b savedVersion) int { return cmp.Compare(a.CommitTS, b.CommitTS) })
}

// falsify returns a record that gives a version another value.
func falsify(v savedVersion) report.Record {
	r := shortPut(v.Key, v.Transaction, v.CommitTS, "wrong")
	if isLong := len(v.Value) > 2*255; isLong {
		r = report.Record{CF: scan.CFDefault, Value: []byte("wrong"),
			Key: mvcc.DataKey(must(hex.DecodeString(v.Key)), v.Transaction)}
	}
	return r
}

func linesWith(file []byte, text string) (lines []string) {
	for line := range strings.Lines(string(file)) {
		if strings.Contains(line, text) {
			lines = append(lines, line)
		}
	}
	return lines
}

// Whichever one or two replicas have a wrong value, both files have that of the raft logs.
func TestDeletedRowsFollowTheVoteOfCompare(t *testing.T) {
	want, v := rewindIntact(t)
	for wrong := 1; wrong < 0b111; wrong++ {
		t.Run(fmt.Sprintf("%03b", wrong), func(t *testing.T) {
			defer limits.Shrink(wrong % 2)() // as a small rewind, or as a large one
			s := newSite(t, "tidb-mistakes")
			for i, dir := range s.dirs {
				if wrong>>i&1 != 0 {
					s.putRecords(dir, falsify(v))
				}
			}
			s.run(0, rewindMistakes+" --deleted-rows /now.jsonl", s.dirs...)
			if got := s.file("/now.jsonl"); !bytes.Equal(got, want) {
				t.Fatalf("%.900s", linesWith(got, v.Key))
			}
			s.run(0, "deleted-rows -o /later.jsonl", s.dirs...)
			s.demandSameFile("/later.jsonl", "/now.jsonl")
		})
	}
}

// A rewind without a file does not compare the versions that it deletes. No count of replicas
// decides later. A version that only one replica has is disputed with and without a vote.
func TestUndecidedLinesAreDisputed(t *testing.T) {
	_, v := rewindIntact(t)
	invented := shortPut(v.Key, v.CommitTS+1, v.CommitTS+2, "invented")
	for name, c := range map[string]struct {
		file   string
		record report.Record
		stores int
	}{
		"a wrong majority":      {"none", falsify(v), 2},
		"a wrong minority":      {"none", falsify(v), 1},
		"an invented version":   {"none", invented, 1},
		"the same, with a vote": {"/now.jsonl", invented, 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, "tidb-mistakes")
			for _, dir := range s.dirs[:c.stores] {
				s.putRecords(dir, c.record)
			}
			s.run(0, rewindMistakes+" --deleted-rows "+c.file, s.dirs...)
			if c.file != "none" {
				s.demandUnsaved(c.file+" is incomplete", s.dirs...)
			}
			r := s.saveLater(2, s.dirs...)
			marked := linesWith(s.file(r.File), `"disputed":true`)
			if len(marked) != 1 || !strings.Contains(marked[0], v.Key) ||
				!slices.Equal(r.Doubts, []string{"replicas-differ"}) {
				t.Errorf("%+v: %.900s", r, marked)
			}
			if c.file != "none" {
				s.demandSameFile(r.File, c.file)
			}
		})
	}
}

// One replica has lost the previous version, and shows the one before. The others have it only in
// the repaired stores, where GC may have deleted it.
func TestOlderVersionIsNoPreviousOne(t *testing.T) {
	defer limits.Shrink(1)()
	for _, kind := range []byte{mvcc.WritePut, mvcc.WriteDelete} {
		t.Run(string(kind), func(t *testing.T) { losePreviousVersion(t, kind) })
	}
}

func losePreviousVersion(t *testing.T, kind byte) {
	const key, end = "74800000000000007F5F728000000000000001", mvcc.TS(471501391249539074)
	previous, want := shortPut(key, end+3, end+4, "v2"), `"before_value":"7632"`
	if kind == mvcc.WriteDelete {
		previous.Value, want = mvcc.Write{Type: kind, StartTS: end + 3}.Append(nil), `"before":null`
	}
	s := newSite(t, "tidb-mistakes")
	fs, older := memfs.New(s.mem), shortPut(key, end+1, end+2, "v1")
	for _, dir := range s.dirs[:2] {
		must(many.AddSST(fs, dir, 1, time.Unix(1, 0), []report.Record{previous, older}))
	}
	s.putRecords(s.dirs[2], older)
	for _, dir := range s.dirs {
		s.putRecords(dir, shortPut(key, end+7, end+8, "v3"), shortPut(key, end+9, end+10, "v3"))
	}
	s.run(0, fmt.Sprint("recover --yes --pd /pd --to-ts ", end+5), s.dirs...)
	early := s.file(s.saveLater(0, s.dirs...).File)
	if len(linesWith(early, want)) != 1 {
		t.Errorf("%s", early)
	}
	// The application overwrites the row, and TiDB's safe point passes that commit.
	const safePointRow = "7480000000000000125F728000000000007539"
	for _, dir := range s.dirs[:2] {
		moved := strings.Replace(s.readNewest(dir, safePointRow), "12:33:54", "13:03:54", 1)
		s.putRecords(dir, shortPut(key, end+1<<30, end+1<<31, "v4"),
			shortPut(safePointRow, end+1<<38, end+1<<39, moved))
		if err := many.Start(fs, dir); err != nil {
			t.Fatal(err)
		}
	}
	s.run(0, "deleted-rows -o /late.jsonl", s.dirs...)
	if late := s.file("/late.jsonl"); !bytes.Equal(late, early) {
		t.Errorf("%s", late)
	}
}

func TestUnreadableRowIsADoubt(t *testing.T) {
	s, reset := smallRewind(t, "single-default")
	end := mvcc.TS(s.facts.End)
	s.putRecords(s.dirs[0], report.Record{CF: scan.CFWrite, Key: mvcc.DataKey([]byte("y"), end+2),
		Value: mvcc.Write{Type: mvcc.WritePut, StartTS: end + 1}.Append(nil)})
	s.run(0, reset+" --yes --deleted-rows /now.jsonl", s.dirs...)
	r := s.saveLater(2, s.dirs...)
	if !slices.Contains(r.Doubts, "unreadable-rows") {
		t.Errorf("%+v", r)
	}
	s.demandSameFile(r.File, "/now.jsonl")
}

// With status 0, no bad block in an SST among the undo files has changed the file.
func TestLaterFileNoticesBadBlocks(t *testing.T) {
	defer limits.Shrink(1)()
	whole, reset := smallRewind(t, "single-default")
	end, withFile := mvcc.TS(whole.facts.End), 0
	var writes, values []report.Record
	for i := range 200 {
		key := fmt.Appendf(nil, "y%03d", i)
		writes = append(writes, report.Record{CF: scan.CFWrite, Key: mvcc.DataKey(key, end+2),
			Value: mvcc.Write{Type: mvcc.WritePut, StartTS: end + 1}.Append(nil)})
		values = append(values, report.Record{CF: scan.CFDefault, Key: mvcc.DataKey(key, end+1),
			Value: bytes.Repeat(key, 500)})
	}
	for _, records := range [][]report.Record{writes, values} {
		must(many.AddSST(memfs.New(whole.mem), whole.dirs[0], 1, end.Time(), records))
	}
	whole.run(0, reset+" --yes --deleted-rows /now.jsonl", whole.dirs...)
	for name := range fixtures.Tree(t, whole.mem, "/", "") {
		if name = path.Join("/", name); path.Ext(name) != ".sst" ||
			!strings.Contains(name, "/tikv-repair/") {
			continue
		}
		s := &site{T: t, mem: fixtures.Clone(t, whole.mem), dirs: whole.dirs}
		content := s.file(name)
		content[len(content)/3] ^= 1
		if err := fsys.WriteFileSync(memfs.New(s.mem), name, content, ""); err != nil {
			t.Fatal(err)
		}
		var said bytes.Buffer
		if newApp(memEnv(s.mem, &said, &said)).Run(t.Context(),
			[]string{"deleted-rows", "-o", "/later.jsonl", "/data"}) == 0 {
			s.demandSameFile("/later.jsonl", "/now.jsonl")
		} else if _, err := s.mem.Stat("/later.jsonl"); err == nil {
			withFile++
		}
	}
	if withFile == 0 {
		t.Error("no bad block has cost only some values")
	}
}

// The only store has lost an SST with keys of the schema. The other SSTs still define its tables.
// rewoundWithDamage returns a store whose rewind has copied the deleted rows.
func rewoundWithDamage(t *testing.T, name string) *site {
	s := newSite(t, name)
	lost := must(many.AddSST(memfs.New(s.mem), s.dirs[0], 1, time.Unix(1, 0),
		[]report.Record{shortPut("6D", 1, 2, ""), shortPut("6E", 1, 2, "")}))
	if err := s.mem.Remove(lost); err != nil {
		t.Fatal(err)
	}
	if !s.rewindAnyway(name, nil) {
		t.Fatal("the store is not rewound")
	}
	return s
}

func TestLaterFileHasTheSchemaOfADamagedStore(t *testing.T) {
	s := rewoundWithDamage(t, "tidb-tables")
	if len(linesWith(s.file("/now.jsonl"), `"row":{`)) == 0 {
		t.Fatal("no row has columns")
	}
	s.demandSameFile(s.saveLater(2, s.dirs...).File, "/now.jsonl")
}

// The bounds of a copy come from its first block.
func TestLaterFileSurvivesABadFirstBlock(t *testing.T) {
	s := rewoundWithDamage(t, "single-default")
	for name := range fixtures.Tree(t, s.mem, "/", "") {
		if name = path.Join("/", name); strings.Contains(name, "/deleted-rows/default-") {
			content := s.file(name)
			content[1] ^= 1
			if err := fsys.WriteFileSync(memfs.New(s.mem), name, content, ""); err != nil {
				t.Fatal(err)
			}
		}
	}
	later := s.file(s.saveLater(2, s.dirs...).File)
	got, want := len(linesWith(later, `"key"`)), len(linesWith(s.file("/now.jsonl"), `"key"`))
	if got != want || len(linesWith(later, `unreadable":true`)) == 0 {
		t.Errorf("the file has %d of %d lines, or marks none as unreadable", got, want)
	}
}

func TestOversizedIndexOfKeptRowsIsRefused(t *testing.T) {
	s := largeRewind(t)
	dir := t.TempDir()
	fixtures.CopyToDisk(t, s.mem, "/", dir)
	index := must(filepath.Glob(dir + "/data/tikv-repair/*/deleted-rows/MANIFEST-rows"))[0]
	if err := os.Truncate(index, 1900<<20); err != nil {
		t.Fatal(err)
	}
	var said bytes.Buffer
	env := memEnv(s.mem, &said, &said)
	env.FS = fsys.NewOS()
	status := newApp(env).Run(t.Context(),
		[]string{"deleted-rows", "-o", dir + "/later.jsonl", dir + "/data"})
	if status == 0 || !strings.Contains(said.String(), "at most 512 MiB") {
		t.Errorf("status %d: %s", status, &said)
	}
}
