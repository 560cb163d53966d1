package main

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fakepd"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// owing is a cluster whose rewind has written no file, beside a PD. When TiKV starts, applications
// overwrite all rows of the file, and GC runs an hour later.
type owing struct {
	*site
	pd  *fakepd.PD
	to  mvcc.TS
	now time.Time
	// file is the one that the rewind writes at once, if it is asked to.
	file []byte
	// inUse are the directories whose servers run.
	inUse []string
}

func newOwing(t *testing.T, fixture, flags string) *owing {
	defer limits.Shrink(1)()
	asked, reset := smallRewind(t, fixture)
	o := &owing{site: newSite(t, fixture), to: mvcc.TS(fixtures.Facts(t, fixture).T2)}
	if fixtures.IsEncrypted(fixture) {
		o.dirs = append(o.dirs, "--master-key-file=/master.key")
	} else {
		for _, s := range []*site{asked, o.site} { // the rewind replaces only the second SST
			s.addVersions(6, 10, 5, 0, 1, 300)
			s.addVersions(5, s.afterEnd(), 5, 0, 1, 300)
		}
	}
	asked.run(0, reset+" --yes --deleted-rows /now.jsonl", o.dirs...)
	o.file, o.now = asked.file("/now.jsonl"), o.to.Time().Add(time.Hour)
	var result struct{ Plan plan.Plan }
	if flags == "" {
		o.fillDisk()
	}
	out, _ := o.run(0, reset+" --yes --json "+flags, o.dirs...)
	o.inject = nil
	if err := json.Unmarshal([]byte(out), &result); err != nil {
		t.Fatal(err)
	}
	o.pd = fakepd.New(result.Plan.ClusterID, o.now)
	t.Cleanup(o.pd.Close)
	o.pd.Started = func() {
		safePoint := o.pd.RunGC(o.now.Add(time.Hour))
		if err := many.Overwrite(fixtures.Disk(o.mem), o.dirs[0], o.file,
			mvcc.FromTime(o.now, false), safePoint); err != nil && len(o.dirs) == 1 {
			t.Error(err)
		}
	}
	return o
}

// want runs a command on the stores, and returns all its output.
func (o *owing) want(status int, line string, texts ...string) string {
	o.Helper()
	var out bytes.Buffer
	e := memEnv(o.mem, &out, &out)
	if o.inject != nil {
		e.FS = memfs.New(errorfs.Wrap(o.mem, o.inject))
	}
	e.FS, e.CacheDir = storesInUse{e.FS, o.inUse}, "/cache"
	e.Now = func() time.Time { return o.now }
	line = strings.Replace(line, "resume", "resume --yes --pd-url "+o.pd.URL, 1)
	if got := newApp(e).Run(o.Context(), append(strings.Fields(line), o.dirs...)); got != status {
		o.Fatalf("%s: status %d, want %d\n%s", line, got, status, &out)
	}
	o.wantTexts(out.String(), texts...)
	return out.String()
}

// wantLinks fails unless the undo files hold files of the store, or have freed them.
func (o *owing) wantLinks(want bool) {
	o.Helper()
	if out := o.want(0, "status --json"); strings.Contains(out, `"held_bytes"`) != want {
		o.Fatalf("links: want %t\n%s", want, out)
	}
}

func (o *owing) wantFile(path string) {
	o.Helper()
	if !bytes.Equal(o.site.file(path), o.file) {
		o.Errorf("%s differs from the immediate file", path)
	}
}

func (o *owing) usualFile() string { return "/" + plan.DefaultRowsFile(o.to) }

// fillDisk lets each write of a deleted-rows file fail.
func (o *owing) fillDisk() {
	o.failRowsFile(errorfs.OpCreate, syscall.ENOSPC)
}

// refuseOnce lets PD refuse the first change that has some text.
func (o *owing) refuseOnce(text string) {
	hasRefused := false
	o.pd.Changed = func(request string) bool {
		refuses := !hasRefused && strings.Contains(request, text)
		hasRefused = hasRefused || refuses
		return !refuses
	}
}

// No resume follows an undo, and the links would fill the disk while TiKV compacts.
func TestUndoFreesTheLinks(t *testing.T) {
	o := newOwing(t, "single-levels", "")
	o.wantLinks(true)
	o.want(0, "undo --yes", "Undone and verified")
	o.wantLinks(false)
	o.want(0, "undo --yes")
	o.want(0, "check --checksums")
}

func TestResumeSavesTheRowsAfterGC(t *testing.T) {
	o := newOwing(t, "single-levels", "")
	o.want(0, "resume --dry-run", "Save the deleted rows")
	o.wantLinks(true)
	saved := "/data/tikv-repair/" + must(o.mem.List("/data/tikv-repair"))[0] + "/files/db"
	linked, hasWaited := len(must(o.mem.List(saved))), false
	o.pd.Changed = func(request string) bool {
		if strings.Contains(request, addReplicas) {
			hasWaited = true
			if len(o.listRowsFiles()) != 1 || len(must(o.mem.List(saved))) == linked {
				t.Error("the wait for the replicas comes first")
			}
		}
		return true
	}
	out := o.want(0, "resume", "are saved in "+o.usualFile(), "no longer hold",
		"need from "+o.usualFile())
	if _, left, _ := strings.Cut(out, "Left for you"); !hasWaited ||
		strings.Contains(left, "tikv-repair deleted-rows") {
		t.Error(out)
	}
	o.wantFile(o.usualFile())
	o.wantLinks(false)
	o.want(12, "deleted-rows -o /again.jsonl", "resume has freed")
	o.want(0, "discard --yes")
}

func TestResumeNamesTheFileThatItHasWritten(t *testing.T) {
	o := newOwing(t, "single-levels", "")
	if err := fsys.WriteOutputBytes(memfs.New(o.mem), o.usualFile(), []byte("mine")); err != nil {
		t.Fatal(err)
	}
	other := strings.Replace(o.usualFile(), ".jsonl", "-2.jsonl", 1)
	o.want(0, "resume", "need from "+other)
	o.wantFile(other)
}

func TestLinksStayIfResumeCannotSave(t *testing.T) {
	o := newOwing(t, "single-levels", "")
	o.fillDisk()
	out := o.want(0, "resume", "no space left", "all regions have a leader")
	inOrder(t, out, "Left for you", "$ tikv-repair deleted-rows /data", "more disk space")
	o.inject, o.inUse = nil, o.dirs
	o.wantLinks(true)
	o.want(1, "discard --yes", "rows-not-saved")
	o.want(0, "deleted-rows")
	o.wantFile(o.usualFile())
}

func TestResumeWritesNoRowsOfEncryptedStores(t *testing.T) {
	o := newOwing(t, "single-encrypted", "")
	o.want(0, "resume", "the stores are encrypted", "$ tikv-repair deleted-rows")
	if len(o.listRowsFiles()) > 0 {
		t.Fatal(o.listRowsFiles())
	}
	o.want(0, "deleted-rows")
	o.wantFile(o.usualFile())
}

func TestResumeFreesTheLinksIfNoFileIsOwed(t *testing.T) {
	for _, flags := range []string{"--deleted-rows none", "--deleted-rows /asked.jsonl", ""} {
		o := newOwing(t, "single-levels", flags)
		if flags == "" {
			o.want(0, "deleted-rows")
		}
		files := o.listRowsFiles()
		if out := o.want(0, "resume"); len(o.listRowsFiles()) != len(files) {
			t.Errorf("%s: %s", flags, out)
		}
		o.wantLinks(false)
	}
}

func TestResumeWritesALostFileAgain(t *testing.T) {
	o := newOwing(t, "single-levels", "--deleted-rows /lost.jsonl")
	if err := o.mem.Remove("/lost.jsonl"); err != nil {
		t.Fatal(err)
	}
	o.want(0, "resume", "need from "+o.usualFile())
	o.wantFile(o.usualFile())
}

func TestContinuedResumeSavesTheRows(t *testing.T) {
	o := newOwing(t, "single-levels", "")
	o.refuseOnce("schedule-limit")
	o.want(3, "resume")
	o.wantLinks(true)
	o.now = o.now.Add(48 * time.Hour)
	o.want(0, "resume", "continuing")
	o.wantLinks(false)
	o.wantFile(o.usualFile())
}

// Release a68439cb has left the file to people, after the wait for the replicas.
func TestResumeOfAReleaseSavesTheRows(t *testing.T) {
	for _, stopsAt := range []string{"schedule-limit", addReplicas} {
		o := newOwing(t, "single-levels", "")
		o.fillDisk()
		o.refuseOnce(stopsAt)
		o.want(3, "resume --state /state")
		var m object
		d := json.NewDecoder(bytes.NewReader(o.site.file("/state")))
		d.UseNumber()
		if d.Decode(&m) != nil {
			t.Fatal("the state does not decode")
		}
		steps := m["steps"].([]any)
		at := slices.IndexFunc(steps, func(s any) bool { return s.(object)["rewind"] != nil })
		m["steps"] = append(slices.Delete(steps, at, at+1), restart.Step{Kind: restart.KindAfter,
			SavesRows: true, What: "Save the deleted rows", Commands: []string{"the old command"}})
		m["steps_done"] = min(must(m["steps_done"].(json.Number).Int64()), int64(at))
		delete(m, "step_runs")
		hurt(t, o.mem, "/state", func([]byte) []byte { return must(json.Marshal(m)) })
		o.inject = nil
		if stopsAt == addReplicas {
			o.inUse = o.dirs
		}
		out := o.want(0, "resume --state /state", "continuing")
		if strings.Contains(out, "the old command") {
			t.Error(out)
		}
		o.wantFile(o.usualFile())
	}
}

type object = map[string]any

func TestResumeByPlanSavesTheRows(t *testing.T) {
	for _, hasDirs := range []bool{true, false} {
		o := newOwing(t, "single-levels", "")
		dirs, planFile := o.dirs, "/data/tikv-repair/"+must(o.mem.List("/data/tikv-repair"))[0]
		if !hasDirs {
			started := o.pd.Started
			o.dirs, o.pd.Started = nil, func() { o.dirs = dirs; started() }
			hurt(t, o.mem, planFile+"/plan.json", func(b []byte) []byte {
				_ = fsys.WriteOutputBytes(memfs.New(o.mem), "/plan.json", b)
				return b
			})
			planFile = ""
		}
		o.want(0, "resume --plan "+planFile+"/plan.json")
		if !hasDirs {
			o.inUse = dirs
			o.want(0, "deleted-rows")
		}
		o.wantFile(o.usualFile())
	}
}

// A later tombstone loses no row, so the overwritten rows keep their previous versions.
func TestLaterRepairOfAnotherRegionSpoilsNoRow(t *testing.T) {
	s := newSite(t, "tidb-mistakes")
	restore := limits.Shrink(1)
	s.run(0, "reset --yes --deleted-rows /now.jsonl --pd /pd --to-ts "+beforeMistakes, s.dirs...)
	restore()
	for _, dir := range s.dirs {
		if err := many.Overwrite(memfs.New(s.mem), dir, s.file("/now.jsonl"),
			mvcc.FromTime(mistakesNow, false), 0); err != nil {
			t.Fatal(err)
		}
	}
	s.run(0, "tombstone --yes --regions 1001 --force=rows-not-compared", s.dirs[0])
	s.run(0, "deleted-rows -o /later.jsonl", s.dirs...)
	s.demandSameFile("/later.jsonl", "/now.jsonl")
}

// The steps for people name no directory of PD.
func TestPrintedStepsSaveTheRows(t *testing.T) {
	s := newSite(t, "tidb-torn-in-job")
	s.run(0, partialShop+" --dry-run -o /plan.json", s.dirs...)
	s.run(0, "apply --yes --plan /plan.json", s.dirs...)
	out, _ := s.run(0, "inspect --json --pd-steps /pd", s.dirs...)
	var printed struct{ Steps []restart.Step }
	if err := json.Unmarshal([]byte(out), &printed); err != nil {
		t.Fatal(err)
	}
	inOrder(t, out, `"start"`, `"start-clients"`, `"save-rows"`, `"complete"`)
	commandOf := func(kind restart.Kind) string {
		return printed.Steps[slices.IndexFunc(printed.Steps,
			func(s restart.Step) bool { return s.Kind == kind })].Commands[0]
	}
	if got := commandOf(restart.KindSaveRows); got != "tikv-repair deleted-rows "+
		strings.Join(s.dirs, " ") {
		t.Error(got)
	}
}

func TestTiupResumeSavesTheRows(t *testing.T) {
	for _, fails := range []bool{false, true} {
		pd := fakepd.New(must(strconv.ParseUint(lost3Cluster, 10, 64)), time.Now())
		defer pd.Close()
		p := newProd(t, pd.URL)
		control := &site{T: t, mem: p.control}
		p.want(0, recoverProd+" --force=most-rows-lost --to-ts consistent --deleted-rows /now.jsonl")
		want := control.file("/now.jsonl")
		p.want(0, "clean h1")
		rename := func(mem *vfs.MemFS, from, to string) {
			if err := mem.Rename(from, to); err != nil {
				t.Error(err)
			}
		}
		rename(p.control, "/now.jsonl", "/gone")
		ids := must(p.far.List("/store0/tikv-repair"))
		kept := "/store0/tikv-repair/" + slices.Max(ids) + "/deleted-rows"
		pd.Started = func() {
			if strings.Contains(p.ran(), "restart") {
				t.Error("before the start of TiKV:", p.ran())
			}
			if fails {
				rename(p.far, kept, "/aside")
			}
		}
		out, _ := p.want(0, "resume")
		if fails {
			inOrder(t, out, "Left for you", "deleted-rows --tiup prod")
			rename(p.far, "/aside", kept)
			p.runUnits()
			out, _ = p.want(0, "deleted-rows")
		}
		file := regexp.MustCompile(`are saved in (\S+)`).FindStringSubmatch(out)
		if file == nil || !bytes.Equal(control.file(file[1]), want) {
			t.Error(out)
		}
	}
}
