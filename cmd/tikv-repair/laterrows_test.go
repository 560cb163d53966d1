package main

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/saverows"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func (s *site) saveLater(status int, dirs ...string) (r saverows.Result) {
	s.Helper()
	out, _ := s.run(status, "deleted-rows --json", dirs...)
	if err := json.Unmarshal([]byte(out), &r); err != nil {
		s.Fatal(err, out)
	}
	return r
}

func (s *site) demandSameFile(got, want string) {
	s.Helper()
	a, b := bytes.Split(s.file(got), []byte("\n")), bytes.Split(s.file(want), []byte("\n"))
	for i := range min(len(a), len(b)) {
		if !bytes.Equal(a[i], b[i]) {
			s.Fatalf("line %d of %d is\n%.1500s\nand not, of %d,\n%.1500s", i+1, len(a), a[i],
				len(b), b[i])
		}
	}
}

// rewindAnyway rewinds a fixture with a named file, and accepts each problem. It returns false if
// the fixture has nothing to rewind, or cannot be rewound.
func (s *site) rewindAnyway(name string, flags []string) bool {
	times := map[string]string{"tidb-mistakes": "2026-12-30T12:48:31.647Z",
		"tidb-tables": "471397455505915905", "tidb-types": "471501697910046722"}
	to := times[name]
	var facts struct{ T2 json.Number }
	_ = json.Unmarshal(s.file("/facts.json"), &facts)
	if to == "" && facts.T2 != "" {
		to = string(facts.T2)
	} else if to == "" { // shortly before the newest commit
		var newest mvcc.TS
		for _, dir := range s.dirs {
			o := scan.Options{NoRaft: true}.PastDamage()
			if store, err := scan.Open(fixtures.Disk(s.mem), dir, o); err == nil {
				t, _ := store.NewestCommit()
				newest = max(newest, t)
				store.Close()
			}
		}
		to = mvcc.FromTime(newest.Time().Add(-300*time.Millisecond), false).String()
	}
	args := slices.Concat(strings.Fields("recover --yes --safe-point 1 --deleted-rows /now.jsonl"+
		" --to-ts "+to+s.failed()), flags, s.dirs)
	for {
		var talk bytes.Buffer
		status := newApp(memEnv(s.mem, new(bytes.Buffer), &talk)).Run(s.Context(), args)
		force := regexp.MustCompile(`--force=[a-z-]+`).FindAllString(talk.String(), -1)
		if status == 0 || force == nil || slices.Contains(args, force[len(force)-1]) {
			_, err := s.mem.Stat("/now.jsonl")
			s.Logf("status %d: %.300s", status, &talk)
			return status == 0 && err == nil
		}
		args = append(args, force[len(force)-1])
	}
}

// On each fixture, the file from the undo files equals that of the rewind. With shrunk caps, each
// rewind counts as large, so that the undo files get no copy of the versions.
func TestLaterFileEqualsTheImmediateOne(t *testing.T) {
	always := []string{"single-titan", "single-encrypted", "tidb-torn-in-job"}
	// These have no transactions, or no command changes them.
	noRewind := []string{"raw-v1", "raw-v1ttl", "raw-v2", "tablets-v2"}
	for size, caps := range map[string]int{"small": 0, "large": 1} {
		t.Run(size, func(t *testing.T) {
			t.Cleanup(limits.Shrink(caps))
			for _, name := range fixtures.Names() {
				t.Run(name, func(t *testing.T) {
					if !slices.Contains(always, name) {
						fixtures.Long(t)
					}
					t.Parallel()
					s, flags := newSite(t, name), []string(nil)
					if fixtures.IsEncrypted(name) {
						flags = []string{"--master-key-file=/master.key"}
					}
					if ok := s.rewindAnyway(name, flags); ok == slices.Contains(noRewind, name) {
						t.Fatal("rewound:", ok)
					} else if !ok {
						return
					}
					s.deleteReplacedLogs()
					s.run(0, "deleted-rows -o /later.jsonl", slices.Concat(flags, s.dirs)...)
					s.demandSameFile("/later.jsonl", "/now.jsonl")
				})
			}
		})
	}
}

// deleteReplacedLogs deletes the write-ahead logs that a repair has replaced, as TiKV does.
func (s *site) deleteReplacedLogs() {
	for _, dir := range s.dirs {
		for _, id := range must(s.mem.List(dir + "/tikv-repair")) {
			names, _ := s.mem.List(path.Join(dir, "tikv-repair", id, "files/db"))
			for _, name := range names {
				if strings.HasSuffix(name, ".log") {
					_ = s.mem.Remove(path.Join(dir, "db", name))
				}
			}
		}
	}
}

// largeRewind rewinds single-levels as if that were a large rewind, and saves /now.jsonl.
func largeRewind(t *testing.T) *site {
	defer limits.Shrink(1)()
	s, reset := smallRewind(t, "single-levels")
	s.addVersions(6, 10, 5, 0, 1, 300) // the rewind does not replace this SST
	s.addVersions(5, s.afterEnd(), 5, 0, 1, 300)
	s.run(0, reset+" --yes --deleted-rows /now.jsonl", s.dirs...)
	return s
}

func TestLaterFileOutlastsGC(t *testing.T) {
	s := largeRewind(t)
	fs, want := memfs.New(s.mem), s.readRowsFile("/now.jsonl")
	// Each changed row has lost its version at T, and shows an older one beside a new one.
	var records []report.Record
	for _, v := range want {
		for _, commit := range []mvcc.TS{3, mvcc.TS(s.facts.End) + 1<<30} {
			w := mvcc.Write{Type: mvcc.WritePut, StartTS: commit - 1, HasShortValue: true,
				ShortValue: []byte("wrong")}
			records = append(records, report.Record{CF: scan.CFWrite,
				Key: mvcc.DataKey(must(hex.DecodeString(v.Key)), commit), Value: w.Append(nil)})
		}
	}
	for _, err := range []error{many.DeleteRows(fs, s.dirs[0]), many.Put(fs, s.dirs[0], records...),
		many.Start(fs, s.dirs[0])} {
		if err != nil {
			t.Fatal(err)
		}
	}
	s.demandSameFile(s.saveLater(0, s.dirs...).File, "/now.jsonl")
}

// A second rewind deletes the previous versions of the first one's rows from the store.
func TestLaterFileOutlastsAnEarlierT(t *testing.T) {
	s := largeRewind(t)
	s.check(many.Start(memfs.New(s.mem), s.dirs[0])) // otherwise the first one would be undone
	s.run(0, "reset --yes --safe-point 1 --to-ts 5 --force=nothing-left --deleted-rows /second.jsonl",
		s.dirs...)
	s.check(s.mem.Rename("/now.jsonl", "/first.jsonl"))
	s.demandSameFile(s.saveLater(0, s.dirs...).File, "/first.jsonl")
}

func TestDiscardRefusesUnreadableUndoFiles(t *testing.T) {
	whole := largeRewind(t)
	undoDir := "/data/tikv-repair/" + must(whole.mem.List("/data/tikv-repair"))[0]
	for _, name := range []string{"/plan.json", "/journal.json"} {
		s := whole.clone(t)
		s.replaceFile(undoDir+name, s.file(undoDir + name)[:100])
		s.demandUnsaved("their plan or journal is unreadable", s.dirs...)
		s.run(0, "discard --yes --force=rows-not-saved", s.dirs...)
	}
}

func TestLaterFileRefusesIncompleteUndoFiles(t *testing.T) {
	whole := largeRewind(t)
	undoDir := "/data/tikv-repair/" + must(whole.mem.List("/data/tikv-repair"))[0]
	for _, dir := range []string{"/files/db/", "/deleted-rows/"} {
		for _, name := range must(whole.mem.List(undoDir + dir)) {
			s := &site{T: t, mem: fixtures.Clone(t, whole.mem), dirs: whole.dirs}
			if err := s.mem.Remove(undoDir + dir + name); err != nil {
				t.Fatal(err)
			}
			var said bytes.Buffer
			if newApp(memEnv(s.mem, &said, &said)).Run(t.Context(),
				[]string{"deleted-rows", "-o", "/later.jsonl", "/data"}) == 0 {
				s.demandSameFile("/later.jsonl", "/now.jsonl")
			}
		}
	}
}

// The undo files of a small rewind link no file that the store still uses, so they do not grow when
// TiKV compacts.
func TestSmallRewindLinksOnlyReplacedFiles(t *testing.T) {
	s, reset := smallRewind(t, "single-titan")
	var linked []string
	s.inject = func(op errorfs.Op) error {
		if op.Kind == errorfs.OpLink {
			linked = append(linked, op.Path)
		}
		return nil
	}
	s.run(0, reset+" --yes --threads 1", s.dirs...)
	store := must(scan.Open(memfs.New(s.mem), s.dirs[0], scan.Options{}))
	defer store.Close()
	for f := range store.DB.State.Files() {
		if path := store.DB.TablePath(f.Number); slices.Contains(linked, path) {
			t.Error("the undo files link", path)
		}
	}
	if slices.ContainsFunc(linked, func(p string) bool { return path.Ext(p) == ".blob" }) {
		t.Error("the undo files link", linked)
	}
}

func TestDiscardKeepsTheOnlyCopyOfRows(t *testing.T) {
	const key, command = "--master-key-file=/master.key", "tikv-repair deleted-rows "
	s, reset := smallRewind(t, "single-encrypted")
	s.dirs = append(s.dirs, key)
	start := fixtures.Clone(t, s.mem)
	out, _ := s.run(0, reset+" --yes", s.dirs...)
	status, _ := s.run(0, "status", s.dirs...)
	if strings.Count(out, command) != 2 || !strings.Contains(status, command) {
		t.Errorf("a screen omits the command:\n%s%s", out, status)
	}
	unsaved := fixtures.Clone(t, s.mem)
	_, said := s.run(1, "discard --yes", s.dirs...)
	if !strings.Contains(said, "rows-not-saved") || !strings.Contains(said, command) {
		t.Error(said)
	}
	if r := s.saveLater(0, s.dirs...); r.Lines == 0 || len(s.readRowsFile(r.File)) != int(r.Lines) {
		t.Errorf("%+v", r)
	}
	if status, _ = s.run(0, "status", s.dirs...); strings.Contains(status, command) {
		t.Error(status)
	}
	s.run(0, "discard --yes", s.dirs...)
	s.run(12, "deleted-rows", s.dirs...)

	s.mem = unsaved
	s.run(0, "discard --yes --force=rows-not-saved", s.dirs...)
	s.mem = start
	s.run(0, reset+" --yes --deleted-rows none", s.dirs...)
	s.run(0, "discard --yes", s.dirs...)
}

func TestUndoMakesTheFilesVoid(t *testing.T) {
	s, reset := smallRewind(t, "single-default")
	first := s.runRewind(reset).DeletedRows.File
	s.run(0, "deleted-rows -o /later.jsonl", s.dirs...)
	const abandoned = "/lost.jsonl.0123456789abcdef.tikv-repair.tmp"
	must(s.mem.Create(abandoned, vfs.WriteCategoryUnspecified)).Close()
	s.run(0, "undo --yes", s.dirs...)
	left := s.listRowsFiles()
	slices.Sort(left)
	if !slices.Equal(left, []string{first[1:] + ".undone", "later.jsonl.undone"}) {
		t.Fatal(left)
	}
	for _, name := range left {
		lines := bytes.Split(bytes.TrimSpace(s.file("/"+name)), []byte("\n"))
		if json.Valid(lines[len(lines)-1]) {
			t.Error(name, "can still be read")
		}
	}
	s.run(12, "deleted-rows", s.dirs...)
}

func TestUndoOfACopyLeavesTheFileValid(t *testing.T) {
	s, reset := smallRewind(t, "single-default")
	file := s.runRewind(reset).DeletedRows.File
	before := s.file(file)
	copied := fixtures.Clone(t, s.mem)
	if err := copied.Rename(s.dirs[0], "/copy"); err != nil {
		t.Fatal(err)
	}
	if err := fixtures.ClonePath(copied, s.mem, "/copy"); err != nil {
		t.Fatal(err)
	}
	out, _ := s.run(0, "undo --yes", "/copy")
	if !strings.Contains(out, "is a copy") || !bytes.Equal(s.file(file), before) {
		t.Error(out)
	}
	s.run(0, "undo --yes", s.dirs...)
	if left := s.listRowsFiles(); !slices.Equal(left, []string{file[1:] + ".undone"}) {
		t.Error(left)
	}
}

func TestPreviewPromisesNoFileInAReadOnlyDirectory(t *testing.T) {
	s, reset := smallRewind(t, "single-default")
	s.failRowsFile(errorfs.OpCreate, syscall.EROFS)
	out, _ := s.run(0, reset+" --yes", s.dirs...)
	if strings.Contains(out, "will be saved") || strings.Count(out, "deleted-rows /data") != 2 {
		t.Error(out)
	}
	s.run(1, "discard --yes", s.dirs...)
}

// A full disk costs the rows only if the operator gives them up.
func TestRewindStopsIfItCannotKeepTheRows(t *testing.T) {
	s, reset := smallRewind(t, "single-encrypted")
	s.dirs = append(s.dirs, "--master-key-file=/master.key")
	s.inject = func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, "/deleted-rows/") {
			return syscall.ENOSPC
		}
		return nil
	}
	_, said := s.run(3, reset+" --yes", s.dirs...)
	if !strings.Contains(said, "--deleted-rows none") {
		t.Error(said)
	}
	s.run(0, reset+" --yes --deleted-rows none", s.dirs...)
}

// One store is enough if it had all rows. The file of a store that lags has a doubt.
func TestLaterFileWithoutAStore(t *testing.T) {
	const name = "v857-restored3"
	s, doubted := newSite(t, name), 0
	if !s.rewindAnyway(name, nil) {
		t.Fatal(name, "is not rewound")
	}
	for i, dir := range s.dirs {
		file := fmt.Sprintf("/%d.jsonl", i)
		var said bytes.Buffer
		if newApp(memEnv(s.mem, &said, &said)).Run(t.Context(),
			[]string{"deleted-rows", "-o", file, dir}) == 0 {
			s.demandSameFile(file, "/now.jsonl")
			continue
		}
		doubted++
		if !bytes.Contains(s.file(file), []byte(`"other-stores"`)) {
			t.Error(&said)
		}
	}
	if doubted == 0 || doubted == len(s.dirs) {
		t.Errorf("%d stores are not enough", doubted)
	}
}

// The hosts send the versions of their undo files, and look up the previous ones meanwhile.
func TestLaterFileOnHosts(t *testing.T) {
	defer limits.Shrink(1)()
	reset := fmt.Sprint("0 reset --safe-point 1 --to-ts ", fixtures.Facts(t, "single-levels").T2)
	sides := sameAsLocal(t, "single-levels", reset+" --deleted-rows /now.jsonl h1:/data",
		"0 deleted-rows -o /later.jsonl h1:/data", "16 deleted-rows -o - h1:/data")
	(&site{T: t, mem: sides.control}).demandSameFile("/later.jsonl", "/now.jsonl")
}

// The command leaves out the hosts that the repair has declared lost.
func TestLaterFileUnderTiup(t *testing.T) {
	p := newProd(t, playPD(t).URL)
	p.down = []string{"h2", "h3"}
	p.want(0, recoverProd+" --force=most-rows-lost --deleted-rows /now.jsonl --to-ts consistent")
	p.want(0, "deleted-rows -o /later.jsonl", "are saved in /later.jsonl")
	(&site{T: t, mem: p.control}).demandSameFile("/later.jsonl", "/now.jsonl")
}

// apply writes no file. The steps of resume name the command, and its file is that of recover.
func TestLaterFileAfterApply(t *testing.T) {
	direct, s := newSite(t, "tidb-torn-in-job"), newSite(t, "tidb-torn-in-job")
	want := direct.file(direct.runRewind(partialShop).DeletedRows.File)
	s.run(0, partialShop+" --dry-run -o /plan.json", s.dirs...)
	applied, _ := s.run(0, "apply --yes --plan /plan.json", s.dirs...)
	steps, _ := s.run(0, "inspect --pd-steps /pd", s.dirs...)
	for _, screen := range []string{applied, steps} {
		if !strings.Contains(screen, "tikv-repair deleted-rows ") {
			t.Error(screen)
		}
	}
	s.run(1, "discard --yes", s.dirs...)
	if got := s.file(s.saveLater(0, s.dirs...).File); !bytes.Equal(got, want) {
		t.Errorf("%d bytes differ from the %d of recover", len(got), len(want))
	}
	s.run(0, "discard --yes", s.dirs...)
}

func TestDamagedSchemaMakesTheFileIncomplete(t *testing.T) {
	s := newSite(t, "tidb-torn-in-job")
	r := s.runRewind("recover --failed-stores 1,2 --to-ts consistent --force=job-at-t --pd /pd")
	dir := s.dirs[0] + "/tikv-repair/" + r.Plan.PlanID + "/deleted-rows/"
	names := slices.Sorted(slices.Values(must(s.mem.List(dir))))
	values := slices.DeleteFunc(names,
		func(n string) bool { return !strings.HasPrefix(n, "default") })
	schema := dir + slices.MaxFunc(values,
		func(a, b string) int { return len(s.file(dir+a)) - len(s.file(dir+b)) })
	content := s.file(schema)
	clear(content[:len(content)*9/10])
	s.replaceFile(schema, content)
	if saved := s.saveLater(2, s.dirs...); !saved.LacksSchema {
		t.Errorf("%+v", saved)
	}
}
