package main

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/resets"
)

// laterSite returns a store, and the command that rewinds it to the end of its fixture.
func laterSite(t *testing.T) (*site, string) {
	s := newSite(t, "single-default")
	return s, fmt.Sprint("reset --yes --force=most-rows-lost --safe-point 1 --to-ts ", s.facts.End)
}

// addVersions adds SSTs with one transaction. It writes the rows first, first+step, and so on.
func (s *site) addVersions(level int, commit mvcc.TS, rows, first, step, size int) {
	var writes, values []report.Record
	random := rand.NewChaCha8([32]byte{byte(level)})
	for i := range rows {
		key, value := fmt.Appendf(nil, "y%07d", first+i*step), make([]byte, size)
		_, _ = random.Read(value) // it never fails
		w := mvcc.Write{Type: mvcc.WritePut, StartTS: commit - 1}
		if w.HasShortValue = size < 256; w.HasShortValue {
			w.ShortValue = value
		} else {
			values = append(values, report.Record{CF: scan.CFDefault,
				Key: mvcc.DataKey(key, w.StartTS), Value: value})
		}
		writes = append(writes, report.Record{CF: scan.CFWrite, Key: mvcc.DataKey(key, commit),
			Value: w.Append(nil)})
	}
	for _, records := range [][]report.Record{values, writes} {
		if len(records) > 0 {
			must(many.AddSST(memfs.New(s.mem), s.dirs[0], level, commit.Time(), records))
		}
	}
}

func (s *site) afterEnd() mvcc.TS {
	return mvcc.FromTime(mvcc.TS(s.facts.End).Time().Add(time.Second), true)
}

// keptBytes returns the size of the files that a rewind has written to keep its rows.
func (s *site) keptBytes() (n int) {
	dir := "/data/tikv-repair/" + must(s.mem.List("/data/tikv-repair"))[0] + "/deleted-rows/"
	for _, name := range must(s.mem.List(dir)) {
		n += len(s.file(dir + name))
	}
	return n
}

// Once GC may have run, only the undo files can tell that a row did not exist at T.
func TestLaterFileKnowsEachNewRow(t *testing.T) {
	fixtures.Long(t)
	const rows = deletedrows.MaxListed + 1000
	s, reset := laterSite(t)
	s.addVersions(6, 10, rows/100+1, 0, 200, 1)
	s.addVersions(5, s.afterEnd(), rows, 1, 2, 1)
	s.run(0, reset+" --memory 64MiB", s.dirs...)
	if err := many.Start(memfs.New(s.mem), s.dirs[0]); err != nil {
		t.Fatal(err)
	}
	if r := s.saveLater(0, s.dirs...); r.Lines < rows || r.UnprovenRows > 0 {
		t.Errorf("%+v", r)
	}
}

// Few rows with many bytes make a rewind large: it writes neither a file nor a copy.
func TestRewindCopiesNoLongValues(t *testing.T) {
	fixtures.Long(t)
	for name, size := range map[string]int{"2 KB": 2000, "64 KiB": 64 << 10} {
		const deletedBytes = 33 << 20 // and as many are restored
		rows := deletedBytes / size
		s, reset := laterSite(t)
		s.addVersions(6, 10, rows, 0, 1, size)
		s.addVersions(5, s.afterEnd(), rows, 0, 1, size)
		start := fixtures.Clone(t, s.mem)

		var said bytes.Buffer
		env := memEnv(s.mem, &said, &said)
		env.FS = smallDisk{env.FS, deletedBytes}
		if newApp(env).Run(t.Context(), strings.Fields(reset+" /data")) != 8 {
			t.Error("the disk cannot bear the links:", &said)
		}
		contains(t, said.String(), "can hold 6", "nothing was written", "--deleted-rows FILE")
		out := strings.Join(strings.Fields(onSmallDisk(t, s.mem, 3*deletedBytes, reset+" /data")),
			" ")
		contains(t, out, "hold up to 6", "files of more than 64")
		if n := s.keptBytes(); n > deletedBytes/100 || len(s.listRowsFiles()) > 0 {
			t.Errorf("%s: it has kept %d bytes, and saved %v", name, n, s.listRowsFiles())
		}
		later := s.file(s.saveLater(0, s.dirs...).File)
		s.mem = start
		s.run(0, reset+" --deleted-rows /now.jsonl", s.dirs...)
		if !bytes.Equal(later, s.file("/now.jsonl")) {
			t.Error(name, ": the later file differs")
		}
	}
}

// Of the old SSTs, a quick rewind reads only a sample. That must show the share of the new rows.
func TestQuickRewindReadsNoOldRows(t *testing.T) {
	fixtures.Long(t)
	const oldRows, size, changed = 400_000, 200, 20_000
	s, reset := laterSite(t)
	s.addVersions(6, 10, oldRows, 0, 2, size)
	s.addVersions(5, s.afterEnd(), changed, 0, 2*oldRows/changed, size)
	s.addVersions(4, s.afterEnd()+2, changed, 2*oldRows, 1, size)
	start, reads := s.clone(t), 0
	s.inject = func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && path.Ext(op.Path) == ".sst" {
			reads++
		}
		return nil
	}
	quick := s.runRewind(reset + " --quick --threads 1").Loss.Logical
	full := start.runRewind(reset + " --deleted-rows /now.jsonl").Loss.Logical
	got, want := quick.RowsNow-quick.RowsAtT, full.RowsNow-full.RowsAtT
	if reads > 500 || quick.Rows != full.Rows || got < want*8/10 || got > want*12/10 {
		t.Errorf("%d reads; %d of %d changed rows are new, in truth %d of %d", reads, got,
			quick.Rows, want, full.Rows)
	}
	if !bytes.Equal(s.file(s.saveLater(0, s.dirs...).File), start.file("/now.jsonl")) {
		t.Error("the later file differs")
	}
}

// A small rewind copies its rows. If they do not fit, it says so before it writes anything.
func TestRewindRefusesWithoutRoomForItsRows(t *testing.T) {
	const rows, size = 160, 64 << 10
	s, reset := laterSite(t)
	s.addVersions(5, s.afterEnd(), rows, 0, 1, size)
	before := fixtures.Tree(t, s.mem, "/", "")
	for _, flags := range []string{" --dry-run", ""} {
		var said bytes.Buffer
		env := memEnv(s.mem, &said, &said)
		env.FS = smallDisk{env.FS, rows * size}
		status := newApp(env).Run(t.Context(), strings.Fields(reset+flags+" /data"))
		if status != 8 || !strings.Contains(said.String(), "too full") {
			t.Errorf("%q: status %d\n%s", flags, status, &said)
		}
	}
	fixtures.SameTree(t, "after the refusal", fixtures.Tree(t, s.mem, "/", ""), before)
	onSmallDisk(t, s.mem, rows*size, reset+" --deleted-rows none /data")
}

// Compactions and Titan's GC delete the files with the values, and TiKV then forgets their keys.
func TestLinkedValuesOutlastTheirFiles(t *testing.T) {
	for _, c := range []struct {
		fixture, linked string
		isEncrypted     bool
	}{{"single-levels", ".sst", false}, {"single-levels", ".sst", true},
		{"single-titan", ".blob", false}, {"single-titan", ".blob", true}} {
		s, reset := smallRewind(t, c.fixture)
		reset += " --yes --force=most-rows-lost"
		if c.isEncrypted {
			fixtures.Encrypt(t, s.mem, "/data")
			key := fmt.Appendf(nil, "%x\n", fixtures.MasterKey)
			if err := fsys.WriteFileSync(memfs.New(s.mem), "/key", key, ""); err != nil {
				t.Fatal(err)
			}
			reset += " --master-key-file=/key"
		}
		start, to := fixtures.Clone(t, s.mem), mvcc.TS(fixtures.Facts(t, c.fixture).T2)
		s.run(0, reset, s.dirs...)
		copied, copiedBytes := must(resets.KeptValues(fixtures.Disk(s.mem), "/data", to)),
			s.keptBytes()

		s.mem = start
		restore := limits.Shrink(1)
		out, _ := s.run(0, reset, s.dirs...)
		restore()
		fs, replaced := fixtures.Disk(s.mem), []string(nil)
		for _, dir := range []string{"/data/db/", "/data/db/titandb/"} {
			names, _ := fs.List(dir)
			for _, file := range names {
				if ext := path.Ext(file); slices.Contains([]string{".sst", ".blob", ".log"}, ext) {
					// In an encrypted store, the new file gets a new entry in the dictionary.
					replaced = append(replaced, ext)
					if fs.Remove(dir+file) != nil ||
						fsys.WriteFileSync(fs, dir+file, nil, "") != nil {
						t.Fatal("cannot replace", file)
					}
				}
			}
		}
		got, err := resets.KeptValues(fixtures.Disk(s.mem), "/data", to)
		if err != nil || len(got) == 0 || !maps.Equal(got, copied) {
			t.Errorf("%v: %d of %d values: %v", c, len(got), len(copied), err)
		}
		if !slices.Contains(replaced, c.linked) || !strings.Contains(out, "hold up to") ||
			s.keptBytes() > copiedBytes/4 {
			t.Errorf("%v: it has kept %d bytes, not %d:\n%s", c, s.keptBytes(), copiedBytes, out)
		}
	}
}
