package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// savedVersion is a line of a deleted-rows file.
type savedVersion struct {
	CommitTS                  mvcc.TS `json:"commit_ts"`
	Transaction               mvcc.TS
	Table, Change, Key, Value string
	KeyDecoded                mvcc.KeyInfo `json:"key_decoded"`
	Row, Before               map[string]any
	BeforeValue               *string `json:"before_value"`
	Handle                    string
	Partial                   bool
}

func (s *site) readRowsFile(path string) (all []savedVersion) {
	for line := range bytes.Lines(s.file(path)) {
		var v savedVersion
		if err := json.Unmarshal(line, &v); err != nil {
			s.Fatalf("%s: %v", line, err)
		}
		all = append(all, v)
	}
	return all
}

// withDataLoss is the part of a repair's --json that is about its data loss.
type withDataLoss struct {
	Plan        *plan.Plan
	Loss        *repair.RewindEffect
	DeletedRows deletedrows.FileStatus `json:"deleted_rows"`
}

func (s *site) runRewind(line string) (p withDataLoss) {
	s.Helper()
	out, _ := s.run(0, line+" --yes --json", s.dirs...)
	if err := json.Unmarshal([]byte(out), &p); err != nil {
		s.Fatal(err)
	}
	return p
}

// dumpRows returns the newest values by key, both in hex, without index entries.
func (s *site) dumpRows() map[string]string { return s.dumpRowsAt(mvcc.MaxTS) }

func (s *site) dumpRowsAt(at mvcc.TS) map[string]string {
	out, _ := s.run(0, fmt.Sprint("dump --at ", at), s.dirs...)
	rows := map[string]string{}
	for line := range strings.Lines(strings.ToUpper(out)) {
		fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		key := fields[0]
		if isIndex := len(key) > 22 && key[:2] == "74" && key[18:22] == "5F69"; !isIndex {
			rows[key] = fields[1]
		}
	}
	return rows
}

// The rows after a rewind, and its deleted-rows file, give the rows of a repair without the rewind.
// The data loss has the numbers of that file.
func TestRowsFileMakesUpForTheRewind(t *testing.T) {
	const consistent = "consistent"
	rewinds := map[string]string{"wide-lost2-sudden-1": consistent,
		"wide-lost3-both-lag-3": consistent, "juicefs-catching-up": consistent,
		"tidb-torn-in-job": consistent, "tidb-mistakes": "2026-12-30T12:48:31.647Z",
		"tidb-tables": "471397455505915905", "tidb-types": "471501697910046722"}
	for _, name := range banks {
		rewinds[name] = consistent
	}
	for name, to := range rewinds {
		t.Run(name, func(t *testing.T) {
			if name != "tidb-torn-in-job" {
				fixtures.Long(t)
			}
			t.Parallel()
			plain, s := newSite(t, name), newSite(t, name)
			partial := plain.runRewind("recover" + s.failed()).Plan.Consistency.Partial
			want := plain.dumpRows()
			res := s.runRewind("recover --safe-point 1 --force=job-at-t,most-rows-lost --to-ts=" +
				to + s.failed())
			rows, said := s.dumpRows(), res.Loss.Logical
			// The id counters keep their newest values, and the file begins with those of T.
			var atT map[string]string
			for _, c := range res.Plan.KeptCounters {
				if atT == nil {
					atT = plain.dumpRowsAt(res.Plan.ToTS)
				}
				key := fmt.Sprintf("%X", []byte(c.Key))
				if rows[key] != want[key] {
					t.Errorf("the counter of %s is %s, and was %s", c.Table, rows[key], want[key])
				}
				if rows[key] = atT[key]; rows[key] == "" {
					delete(rows, key)
				}
			}
			if left, now := said.RowsAtT-said.IndexAtT, said.RowsNow-said.IndexNow; int(left) !=
				len(rows) || int(now) != len(want) {
				t.Errorf("the preview has %d rows of %d, the dumps %d of %d", left, now, len(rows),
					len(want))
			}
			saved := s.readRowsFile(res.DeletedRows.File)
			for _, v := range slices.Backward(saved) {
				compareLine(t, v, rows, partial)
				rows[v.Key] = v.Value
				if v.Change == "delete" {
					delete(rows, v.Key)
				}
				if strings.HasPrefix(v.Table, "shop.") && v.Change == "put" && v.Row == nil {
					t.Errorf("no columns: %+v", v)
				}
			}
			if !maps.Equal(rows, want) {
				t.Errorf("%d rows with the file differ from the %d without a rewind", len(rows),
					len(want))
			}
			compareDataLoss(t, res, saved)
		})
	}
}

// compareLine demands that a line has the previous row, an exact handle, and the mark of a partial
// transaction. rows are those just before its commit.
func compareLine(t *testing.T, v savedVersion, rows map[string]string,
	partial []report.PartialTxn) {
	before, existed := rows[v.Key]
	if existed != (v.BeforeValue != nil) || existed && *v.BeforeValue != before ||
		strings.HasPrefix(v.Table, "shop.") && existed != (v.Before != nil) {
		t.Errorf("the row was %q before %+v", before, v)
	}
	if k := v.KeyDecoded; k.Handle != nil && !strings.HasSuffix(k.String(), " "+v.Handle) {
		t.Errorf("the handle of %+v", v)
	}
	if v.Partial != slices.ContainsFunc(partial,
		func(p report.PartialTxn) bool { return p.StartTS == v.Transaction }) {
		t.Errorf("the mark of %+v", v)
	}
}

// compareDataLoss demands that a data loss is exact, and counts the versions of its deleted-rows
// file.
func compareDataLoss(t *testing.T, res withDataLoss, saved []savedVersion) {
	lines, keys, txns := map[int64]int64{}, map[string]bool{}, map[mvcc.TS]bool{}
	for _, v := range saved {
		lines[v.KeyDecoded.TableID]++
		keys[v.Key], txns[v.Transaction] = true, true
	}
	for _, table := range res.Loss.Logical.Tables {
		lines[table.ID] -= table.RowVersions()
	}
	maps.DeleteFunc(lines, func(_, n int64) bool { return n == 0 })
	p := res.Plan.DeletedCommits
	onlyInIndexes := p.Commits - int64(len(txns))
	if len(lines) > 0 || p.Estimated || p.RowsEstimated || int(p.Rows) != len(keys) ||
		onlyInIndexes < 0 || onlyInIndexes > res.Loss.Logical.Versions-int64(len(saved)) {
		t.Errorf("the data loss is %+v; the file has %d rows, %d commits, and more lines in %v",
			p, len(keys), len(txns), lines)
	}
}

// partialShop is the advised repair of tidb-torn-in-job.
const partialShop = "recover --failed-stores 1,2 --to-ts consistent --force=job-at-t --pd /pd"

func TestScreensAgreeOnTheDataLoss(t *testing.T) {
	s := newSite(t, "tidb-torn-in-job")
	checked, _ := s.run(0, "check /pd", s.dirs...)
	verbose, _ := s.run(0, partialShop+" --dry-run --verbose", s.dirs...)
	out, _ := s.run(0, partialShop+" --yes --html /page.html", s.dirs...)
	preview, result, _ := strings.Cut(out, "\nPlan: ")
	const cost, file = "21 commits with 25 rows of your tables", "/deleted-rows-"
	for name, screen := range map[string]string{"check": checked, "preview": preview,
		"page": string(s.file("/page.html"))} {
		if !strings.Contains(screen, cost) || name != "check" && !strings.Contains(screen, file) {
			t.Errorf("%s lacks the data loss or the file:\n%.3000s", name, screen)
		}
	}
	if strings.Contains(result, cost) || !strings.Contains(result, file) ||
		strings.Contains(out, "tikv-repair recover") {
		t.Errorf("the data loss is repeated, the file is not, or another command is offered:\n%s",
			out)
	}
	_, table, _ := strings.Cut(strings.Join(strings.Fields(verbose), " "), "ROWS CHANGED")
	if !strings.Contains(table, "shop.transfers 16 16") || !strings.Contains(table, "shop.notes") ||
		strings.Contains(table, " partition ") {
		t.Errorf("the tables are wrong:\n%s", verbose)
	}
}

// smallRewind returns a fixture with one store, and the command that rewinds it.
func smallRewind(t *testing.T, name string) (*site, string) {
	return newSite(t, name), fmt.Sprint("reset --safe-point 1 --to-ts ", fixtures.Facts(t, name).T2)
}

func (s *site) listRowsFiles() []string {
	return slices.DeleteFunc(must(s.mem.List("/")),
		func(name string) bool { return !strings.Contains(name, ".jsonl") })
}

func TestRowsFileReplacesNoFile(t *testing.T) {
	s, reset := smallRewind(t, "single-default")
	first := s.runRewind(reset + " --dry-run").DeletedRows
	if first.Saved || len(s.listRowsFiles()) > 0 {
		t.Fatalf("a dry run has saved %+v", first)
	}
	if err := fsys.WriteOutputBytes(memfs.New(s.mem), first.File, []byte("mine")); err != nil {
		t.Fatal(err)
	}
	before := fixtures.Tree(t, s.mem, "/", "")
	for file, why := range map[string]string{first.File: "exists", "/data": "exists",
		"/data/rows": "a data directory", "/data/snap/rows": "a data directory",
		"/nowhere/rows": "does not exist", "-": "standard output"} {
		_, said := s.run(16, reset+" --yes --deleted-rows "+file, s.dirs...)
		if !strings.Contains(said, why) {
			t.Errorf("%s: %s", file, said)
		}
	}
	fixtures.SameTree(t, "after the refusals", fixtures.Tree(t, s.mem, "/", ""), before)

	second := s.runRewind(reset).DeletedRows
	s.run(0, "undo --yes", s.dirs...)
	again := s.runRewind(reset + " --deleted-rows " + second.File).DeletedRows
	s.run(0, "discard --yes", s.dirs...)
	if !second.Saved || again != second || string(s.file(first.File)) != "mine" ||
		len(s.readRowsFile(second.File)) == 0 || len(s.listRowsFiles()) != 3 {
		t.Errorf("%+v, then %+v, in %v", second, again, s.listRowsFiles())
	}
}

func TestRowsFileIsPrivateAndOutsideOfTheStore(t *testing.T) {
	store, home := filepath.Join(fixtures.Dir(t, "single-default"), "data"), t.TempDir()
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(filepath.Join(store, "snap"), link); err != nil {
		t.Fatal(err)
	}
	_, reset := smallRewind(t, "single-default")
	var out bytes.Buffer
	env := memEnv(vfs.NewMem(), &out, &out)
	env.FS, env.OutputDirs = fsys.NewOS(), []string{store, link, home}
	status := newApp(env).Run(t.Context(), append(strings.Fields(reset), "--yes", store))
	files := must(os.ReadDir(home))
	if status != 0 || len(files) != 1 || must(files[0].Info()).Mode() != 0o600 {
		t.Errorf("status %d, %v\n%s", status, files, &out)
	}
}

// Wherever the power fails, the same command leaves one complete file, and names it.
func TestRowsFileSurvivesAPowerCut(t *testing.T) {
	s, reset := smallRewind(t, "single-default")
	reset += " --threads 1"
	s.mem = fixtures.CrashMem(t, "single-default")
	var cuts []*vfs.MemFS
	var writes atomic.Int64 // since the file was created
	s.inject = func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite &&
			(writes.Load() > 0 || strings.Contains(op.Path, ".jsonl")) {
			if n := int(writes.Add(1)); n < 12 || fixtures.Takes(n, 16) {
				cuts = append(cuts, s.mem.CrashClone(vfs.CrashCloneCfg{}), fixtures.Clone(t, s.mem))
			}
		}
		return nil
	}
	want := s.runRewind(reset).DeletedRows
	content := s.file(want.File)
	s.inject = nil
	for i, mem := range cuts {
		s.mem = mem
		if got := s.runRewind(reset).DeletedRows; got != want ||
			!bytes.Equal(s.file(want.File), content) || len(s.listRowsFiles()) != 1 {
			t.Fatalf("cut %d of %d: %+v in %v", i, len(cuts), got, s.listRowsFiles())
		}
	}
}

// failRowsFile lets one kind of operation fail on each deleted-rows file.
func (s *site) failRowsFile(kind errorfs.OpKind, err error) {
	s.inject = func(op errorfs.Op) error {
		if op.Kind == kind && strings.Contains(op.Path, ".jsonl") {
			return err
		}
		return nil
	}
}

// The first run has written no file, and then another one appears at its path.
func TestRepeatedRewindClaimsNoForeignRowsFile(t *testing.T) {
	s, reset := smallRewind(t, "single-default")
	s.failRowsFile(errorfs.OpFileWrite, syscall.ENOSPC)
	path := s.runRewind(reset).Plan.DeletedRows
	s.inject = nil
	s.check(fsys.WriteFileSync(memfs.New(s.mem), path, []byte("{}\n"), ""))
	if got := s.runRewind(reset).DeletedRows; got.Saved || string(s.file(path)) != "{}\n" {
		t.Errorf("%+v", got)
	}
	s.run(1, "discard --yes", s.dirs...)
}

// The file ends as one of this rewind would, but it is not the one that the stores have noted.
func TestRepeatedRewindComparesTheChecksumOfItsRowsFile(t *testing.T) {
	s, reset := smallRewind(t, "single-default")
	path := s.runRewind(reset).DeletedRows.File
	other := append([]byte("{ "), s.file(path)[1:]...)
	s.check(s.mem.Remove(path))
	s.check(fsys.WriteFileSync(memfs.New(s.mem), path, bytes.Clone(other), ""))
	if got := s.runRewind(reset).DeletedRows; got.Saved || !bytes.Equal(s.file(path), other) {
		t.Errorf("%+v", got)
	}
}

func TestRepeatedRewindWritesAnAbsentRowsFile(t *testing.T) {
	s, reset := smallRewind(t, "single-default")
	first := s.runRewind(reset).DeletedRows
	_, said := s.run(16, reset+" --yes --deleted-rows /other.jsonl", s.dirs...)
	if !strings.Contains(said, first.File) {
		t.Error(said)
	}
	s.check(s.mem.Rename(first.File, "/moved"))
	if got := s.runRewind(reset).DeletedRows; !got.Saved {
		t.Errorf("%+v", got)
	}
	s.demandSameFile(first.File, "/moved")
}

func TestDamageAdvisesNoRowsFile(t *testing.T) {
	options := deletedrows.Options{FS: memfs.New(vfs.NewMem())}
	for _, encrypted := range []bool{false, true} {
		got := options.FindObstacle(&deletedrows.Count{Damage: errs.ErrCorrupt}, encrypted)
		if got.NotSaved != deletedrows.Damaged || got.IsLater() {
			t.Errorf("%+v", got)
		}
	}
}

func TestOnlyANamedRowsFileFailsARepair(t *testing.T) {
	s, reset := smallRewind(t, "single-default")
	s.failRowsFile(errorfs.OpFileWrite, syscall.ENOSPC)
	_, said := s.run(8, reset+" --yes --deleted-rows /rows.jsonl", s.dirs...)
	if !strings.Contains(said, "the rewind is done") ||
		!strings.Contains(said, "deleted-rows /data") {
		t.Error(said)
	}
	s.run(1, "discard --yes", s.dirs...)
	s.run(0, "undo --yes", s.dirs...)
	for _, run := range []string{"first", "second"} {
		out, _ := s.run(0, reset+" --yes", s.dirs...)
		result := out[strings.LastIndex(out, "Data loss\n"):]
		if !strings.Contains(result, "deleted-rows /data") || len(s.listRowsFiles()) > 0 {
			t.Errorf("the %s run leaves %v:\n%s", run, s.listRowsFiles(), out)
		}
	}
}

// addNewerRows gives a store rows of one size, in one transaction some time after all others.
func (s *site) addNewerRows(rows, size int, after time.Duration) {
	var records []report.Record
	start := mvcc.FromTime(mvcc.TS(s.facts.End).Time().Add(after), true)
	for i := range rows {
		key := fmt.Appendf(nil, "newer%07d", i)
		w := mvcc.Write{Type: mvcc.WritePut, StartTS: start}
		records = append(records,
			report.Record{CF: scan.CFWrite, Key: mvcc.DataKey(key, start+1), Value: w.Append(nil)},
			report.Record{CF: scan.CFDefault, Key: mvcc.DataKey(key, start),
				Value: make([]byte, size)})
	}
	if err := many.Put(memfs.New(s.mem), s.dirs[0], records...); err != nil {
		s.Fatal(err)
	}
}

func TestRewindsWithoutADefaultRowsFile(t *testing.T) {
	fixtures.Long(t)
	for _, c := range []struct {
		fixture, flags string
		rows           int
		want           string
	}{
		{fixture: "single-default", flags: " --deleted-rows none", want: "not saved: the command"},
		{fixture: "single-encrypted", want: "undo files, because the stores are encrypted"},
		{fixture: "single-default", rows: deletedrows.MaxListed, want: "more than 100,000 records"},
	} {
		s, reset := smallRewind(t, c.fixture)
		if fixtures.IsEncrypted(c.fixture) {
			s.dirs = append(s.dirs, "--master-key-file=/master.key")
		}
		reset += " --force=most-rows-lost"
		if c.rows > 0 {
			s.addNewerRows(c.rows, 1, time.Second)
		}
		out, _ := s.run(0, reset+" --yes"+c.flags, s.dirs...)
		if strings.Count(out, c.want) != 2 || len(s.listRowsFiles()) > 0 {
			t.Errorf("%+v leaves %v:\n%s", c, s.listRowsFiles(), out)
		}
		s.run(0, "undo --yes", s.dirs...)
		res := s.runRewind(reset + " --deleted-rows /rows.jsonl")
		compareDataLoss(t, res, s.readRowsFile("/rows.jsonl"))
	}
}

func TestSmallRewindSavesRowsOfAnySize(t *testing.T) {
	fixtures.Long(t)
	for rows, size := range map[int]int{deletedrows.MaxListed - 5000: 1, 33: 1 << 20} {
		s, reset := smallRewind(t, "single-default")
		s.addNewerRows(rows, size, time.Second)
		res := s.runRewind(reset + " --force=most-rows-lost")
		compareDataLoss(t, res, s.readRowsFile(res.DeletedRows.File))
	}
}

func TestLaterCommandsNameTheRowsFile(t *testing.T) {
	s := newSite(t, "tidb-torn-in-job")
	file := s.runRewind(partialShop).DeletedRows.File
	if steps, _ := s.run(0, "inspect --pd-steps /pd", s.dirs...); !strings.Contains(steps, file) {
		t.Errorf("the steps of resume omit the file:\n%s", steps)
	}
	if undone, _ := s.run(0, "undo --yes", s.dirs...); !strings.Contains(undone,
		file+" are restored. Do not re-enter them") {
		t.Error(undone)
	}
}

// The schema alone shows these changes, so a lag in the region of their jobs cannot hide them.
func TestRevertedSchemaChanges(t *testing.T) {
	s := newSite(t, "tidb-mistakes")
	p := s.runRewind("reset --dry-run --pd /pd --to-ts 2026-12-30T12:48:31.647Z").Plan
	p.JobsTakenBack = nil
	shown := render.CommandInfo{}.Cluster(&repair.Overview{Plan: p}).Text(
		term.Format{Verbose: true})
	for _, want := range []string{"DROP TABLE shop.archive", "DROP TABLE shop.events",
		"CREATE TABLE shop.scratch", "ALTER TABLE shop.accounts", "ADD INDEX shop.items."} {
		if !strings.Contains(strings.Join(strings.Fields(shown), " "), want) {
			t.Errorf("the preview omits %s: %+v", want, p.SchemaChanges)
		}
	}
}

// A pessimistic transaction that began first can commit last. Its long value is then stored after
// that of the older version.
func TestRowsFileOfCommitsInAnotherOrder(t *testing.T) {
	s, reset := smallRewind(t, "single-default")
	end, key := mvcc.TS(s.facts.End), []byte("k")
	var records []report.Record
	for i := range mvcc.TS(2) {
		w := mvcc.Write{Type: mvcc.WritePut, StartTS: end + i}
		records = append(records,
			report.Record{CF: scan.CFWrite, Key: mvcc.DataKey(key, end+9-i), Value: w.Append(nil)},
			report.Record{CF: scan.CFDefault, Key: mvcc.DataKey(key, end+i),
				Value: []byte{byte(i)}})
	}
	if err := many.Put(memfs.New(s.mem), s.dirs[0], records...); err != nil {
		t.Fatal(err)
	}
	saved := slices.DeleteFunc(s.readRowsFile(s.runRewind(reset).DeletedRows.File),
		func(v savedVersion) bool { return v.Key != "6B" })
	if len(saved) != 2 || saved[0].Value != "00" || saved[1].Value != "01" {
		t.Errorf("%+v", saved)
	}
}

// In each of these outages, the simulator has found a wrong count of deleted commits, loss
// statement or deleted-rows file.
func TestSeedsOfRowsFiles(t *testing.T) {
	for name, seed := range map[string]string{
		"one damaged raft state prevents the file":  "young:8810234",
		"only the price names a table":              "young:8810984/1,2,3,4",
		"GC has hit only a replica that is deleted": "young:nolull:8810754",
		"a start_ts after its commit wins a tie":    "young:nolull:8810323/1",
		"damage hides no row of an intact replica":  "noddl:124770001/2",
	} {
		t.Run(name, func(t *testing.T) { simulatePinned(t, seed) })
	}
}
