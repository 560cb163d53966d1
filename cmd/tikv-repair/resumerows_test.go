package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os/exec"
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
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fakepd"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// owing is a cluster whose rewind has written no file, beside a PD. When TiKV starts, applications
// overwrite all rows of the file, and an hour later GC goes as far as PD allows.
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
		for _, s := range []*site{asked, o.site} { // only the store keeps these previous versions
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

// wantHold fails unless PD has only the safe point at T, for a day. It returns the deadline.
func (o *owing) wantHold() string {
	o.Helper()
	all := o.pd.Services()
	if len(all) != 1 || mvcc.TS(all[0].TS) != o.to ||
		time.Unix(all[0].Expires, 0).Sub(o.now).Round(time.Hour) < 24*time.Hour ||
		time.Unix(all[0].Expires, 0).Sub(o.now).Round(time.Hour) > 25*time.Hour {
		o.Fatalf("PD has %+v, want %d for a day after %s", all, o.to, o.now)
	}
	return time.Unix(all[0].Expires, 0).UTC().Format(time.RFC3339)
}

func (o *owing) wantNoHold() {
	o.Helper()
	if all := o.pd.Services(); len(all) > 0 {
		o.Fatalf("PD has %+v", all)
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
	o.inject = func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.Contains(op.Path, ".jsonl") {
			return syscall.ENOSPC
		}
		return nil
	}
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

func TestResumeSavesTheRowsWhileGCWaits(t *testing.T) {
	o := newOwing(t, "single-levels", "")
	o.want(0, "resume --dry-run", "Save the deleted rows")
	o.wantNoHold()
	hasWaited := false
	o.pd.Changed = func(request string) bool {
		if strings.Contains(request, addReplicas) {
			hasWaited = true
			if len(o.listRowsFiles()) != 1 || len(o.pd.Services()) > 0 {
				t.Error("the wait for the replicas comes first")
			}
		}
		return true
	}
	out := o.want(0, "resume", "GC waits", "are saved in "+o.usualFile(),
		"need from "+o.usualFile())
	if _, left, _ := strings.Cut(out, "Left for you"); !hasWaited ||
		strings.Contains(left, "tikv-repair deleted-rows") {
		t.Error(out)
	}
	o.wantFile(o.usualFile())
	o.want(0, "discard --yes")
}

// This shows that the other tests would notice a GC that does not wait.
func TestGCDeletesThePreviousVersionsWithoutResume(t *testing.T) {
	o := newOwing(t, "single-levels", "")
	o.pd.Started()
	o.want(2, "deleted-rows", "before_unreadable")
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

func TestGCWaitsIfResumeCannotSave(t *testing.T) {
	for _, ending := range []string{"deleted-rows", "discard --yes --force=rows-not-saved"} {
		for _, way := range []string{"the state of resume", "the running store"} {
			t.Run(ending+" by "+way, func(t *testing.T) {
				o := newOwing(t, "single-levels", "")
				o.fillDisk()
				out := o.want(0, "resume", "no space left", "all regions have a leader")
				deadline := o.wantHold()
				inOrder(t, out, "Left for you", "$ tikv-repair deleted-rows /data", deadline)
				o.inject = nil
				if way == "the running store" {
					o.inUse = o.dirs
					serving{site: o.site}.recordPD(&gcPD{Server: o.pd.Server}, "")
					if err := o.mem.RemoveAll("/cache"); err != nil {
						t.Fatal(err)
					}
				}
				o.want(0, "status", "GC waits until "+deadline)
				o.want(0, "status --json", `"gc_waits_until": "`+deadline)
				o.want(1, "discard --yes", "rows-not-saved")
				o.wantHold()
				if ending == "deleted-rows" && o.inUse == nil {
					o.inUse = o.dirs // only a running store tells the safe point
					serving{site: o.site}.recordPD(&gcPD{Server: o.pd.Server}, "")
				}
				o.want(0, ending, "GC no longer waits")
				o.wantNoHold()
				if ending == "deleted-rows" {
					o.wantFile(o.usualFile())
				}
			})
		}
	}
}

func TestStatusNamesNoDeadlineThatHasPassed(t *testing.T) {
	o := newOwing(t, "single-levels", "")
	o.fillDisk()
	o.want(0, "resume")
	o.now = o.now.Add(26 * time.Hour)
	o.want(0, "status", "GC is not known to wait")
}

func TestResumeWritesNoRowsOfEncryptedStores(t *testing.T) {
	o := newOwing(t, "single-encrypted", "")
	o.want(0, "resume", "the stores are encrypted", "$ tikv-repair deleted-rows")
	o.wantHold()
	if len(o.listRowsFiles()) > 0 {
		t.Fatal(o.listRowsFiles())
	}
	o.want(0, "deleted-rows")
	o.wantNoHold()
	o.wantFile(o.usualFile())
}

func TestResumeHoldsNothingIfNoFileIsOwed(t *testing.T) {
	for _, flags := range []string{"--deleted-rows none", "--deleted-rows /asked.jsonl", ""} {
		o := newOwing(t, "single-levels", flags)
		if flags == "" {
			o.want(0, "deleted-rows")
		}
		files := o.listRowsFiles()
		if out := o.want(0, "resume"); strings.Contains(out, "GC waits") ||
			len(o.listRowsFiles()) != len(files) {
			t.Errorf("%s: %s", flags, out)
		}
		o.wantNoHold()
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

func TestContinuedResumeRenewsTheHold(t *testing.T) {
	o := newOwing(t, "single-levels", "")
	o.refuseOnce("schedule-limit")
	o.want(3, "resume")
	o.wantHold()
	o.now = o.now.Add(48 * time.Hour)
	o.want(0, "resume", "continuing")
	o.wantNoHold()
	o.wantFile(o.usualFile())
}

func TestUndoEndsTheHold(t *testing.T) {
	o := newOwing(t, "single-levels", "")
	o.refuseOnce("schedule-limit")
	o.want(3, "resume")
	o.want(0, "undo --yes --until check")
	o.wantHold()
	o.want(0, "undo --yes")
	o.wantNoHold()
}

// If a rewind was forced below the GC safe point, the hold must not take that point back.
func TestHoldIsNotBelowTheSafePoint(t *testing.T) {
	o := newOwing(t, "single-levels", "")
	o.to = o.pd.RunGC(o.now)
	o.refuseOnce("schedule-limit")
	o.want(3, "resume")
	o.wantHold()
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
		out := o.want(0, "resume --state /state", "continuing", "GC waits")
		if strings.Contains(out, "the old command") {
			t.Error(out)
		}
		o.wantNoHold()
		o.wantFile(o.usualFile())
	}
}

type object = map[string]any

func TestResumeByPlanHoldsGC(t *testing.T) {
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
		o.want(0, "resume --plan "+planFile+"/plan.json", "GC waits")
		if !hasDirs {
			o.wantHold()
			o.inUse = dirs
			serving{site: o.site}.recordPD(&gcPD{Server: o.pd.Server}, "")
			o.want(0, "deleted-rows")
		}
		o.wantNoHold()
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

// The steps for people have a command that sets the same point, and name no directory of PD.
func TestPrintedStepsHoldGC(t *testing.T) {
	s := newSite(t, "tidb-torn-in-job")
	s.run(0, partialShop+" --dry-run -o /plan.json", s.dirs...)
	s.run(0, "apply --yes --plan /plan.json", s.dirs...)
	out, _ := s.run(0, "inspect --json --pd-steps /pd", s.dirs...)
	var printed struct{ Steps []restart.Step }
	if err := json.Unmarshal([]byte(out), &printed); err != nil {
		t.Fatal(err)
	}
	inOrder(t, out, `"hold-gc"`, `"start"`, `"start-clients"`, `"save-rows"`, `"complete"`)
	commandOf := func(kind restart.Kind) string {
		return printed.Steps[slices.IndexFunc(printed.Steps,
			func(s restart.Step) bool { return s.Kind == kind })].Commands[0]
	}
	if got := commandOf(restart.KindSaveRows); got != "tikv-repair deleted-rows "+
		strings.Join(s.dirs, " ") {
		t.Error(got)
	}
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip(err)
	}
	store := must(scan.Open(memfs.New(s.mem), s.dirs[0], scan.Options{}))
	defer store.Close()
	pd := fakepd.New(store.Ident.ClusterID, time.Now())
	defer pd.Close()
	line := regexp.MustCompile(`\S*/v3/kv/put\S*`).ReplaceAllString(commandOf(restart.KindHoldGC),
		"--noproxy '*' "+pd.URL+"/v3/kv/put")
	if said, err := exec.Command("sh", "-c", line).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", line, err, said)
	}
	held, later := pd.RunGC(time.Now().Add(23*time.Hour)), pd.RunGC(time.Now().Add(25*time.Hour))
	if all := pd.Services(); len(all) != 1 || uint64(held) != all[0].TS || later <= held ||
		!strings.Contains(out, fmt.Sprintf(`"to_ts": "%d"`, all[0].TS)) {
		t.Errorf("%s: %+v", line, all)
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
			if len(pd.Services()) != 1 || strings.Contains(p.ran(), "restart") {
				t.Errorf("at the start of TiKV, PD has %+v:\n%s", pd.Services(), p.ran())
			}
			if fails {
				rename(p.far, kept, "/aside")
			}
		}
		out, _ := p.want(0, "resume")
		if fails {
			inOrder(t, out, "Left for you", "deleted-rows --tiup prod", "GC waits only until")
			rename(p.far, "/aside", kept)
			p.runUnits()
			p.want(0, "status", "GC waits until")
			out, _ = p.want(0, "deleted-rows", "GC no longer waits")
		}
		file := regexp.MustCompile(`are saved in (\S+)`).FindStringSubmatch(out)
		if file == nil || len(pd.Services()) > 0 || !bytes.Equal(control.file(file[1]), want) {
			t.Errorf("PD has %+v:\n%s", pd.Services(), out)
		}
	}
}
