package main

import (
	"context"
	"encoding/json"
	"io"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
)

// smallDisk is a file system of 1 GiB.
type smallDisk struct {
	fsys.FS
	free uint64
}

func (d smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.free, TotalBytes: 1 << 30}, nil
}

// onSmallDisk runs a command on this machine, or on hosts. All stores share one file system.
func onSmallDisk(t *testing.T, mem *vfs.MemFS, free uint64, line string) string {
	t.Helper()
	var out strings.Builder
	env := func(w io.Writer) term.Env {
		e := memEnv(mem, w, io.Discard)
		e.FS = smallDisk{e.FS, free}
		return e
	}
	n := &hosts.Net{Far: func(_ transport.Address, pipes io.ReadWriteCloser) {
		term.ServeFar(context.Background(), env(nil), addCommands, pipes)
	}}
	e := overNet(env(&out), n)
	if !strings.Contains(line, "--json") {
		e.Stderr = &out
	}
	status := newApp(e).Run(t.Context(), strings.Fields(line))
	n.Wait()
	if status != 0 {
		t.Fatalf("%s: status %d\n%s", line, status, &out)
	}
	return out.String()
}

// The damaged store gets replicas from the other two, and PD wants a fifth of its disk free.
func TestPreviewNamesLowSpace(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	mem := fixtures.Mem(t, "v857-power3-nosst")
	const local, far = " /store0 /store1 /store2", " h1:/store0 h2:/store1 h3:/store2"
	const tight, ample = 1 << 30 / 5, 1 << 29
	const warning = "low-space, stores 1, 4, 5: 204.8MiB are free on their file system, but "
	words := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	out := words(onSmallDisk(t, mem, ample, "recover -n --verbose"+local))
	if strings.Contains(out, "low-space") || !strings.Contains(out, "there is enough space") {
		t.Errorf("with ample space: %s", out)
	}
	contains(t, words(onSmallDisk(t, mem, tight, "recover -n"+far)), warning, "(low-space-ratio)")
	onSmallDisk(t, mem, tight, "collect -o /report"+local)
	reports := withAnswers(t, mem, "/report", strings.Fields(local)...)
	contains(t, words(onSmallDisk(t, mem, ample, "plan "+reports)), warning)

	var res struct{ Plan plan.Plan }
	out = onSmallDisk(t, mem, tight, "recover -y --json"+local)
	if err := json.Unmarshal([]byte(out), &res); err != nil {
		t.Fatal(err)
	}
	var low problem.LowSpace
	for _, p := range res.Plan.Problems {
		if p.Name == low.Name() {
			_ = json.Unmarshal(p.Details, &low)
		}
	}
	if copied := res.Plan.Summary.CopyBytes; low.Free != tight || low.Copied < copied ||
		low.Copied > 2*copied || low.Pinned == 0 {
		t.Errorf("%+v, and TiKV copies %d", low, copied)
	}
	// The stores have recorded the plan with its warning.
	contains(t, onSmallDisk(t, mem, ample, "recover -y"+local), "Nothing to do")
}

func TestRewindNamesLowSpace(t *testing.T) {
	t.Parallel()
	line := "reset -n --safe-point 0 /data --to-ts 470610466663301130"
	var out strings.Builder
	e := memEnv(fixtures.Mem(t, "single-default"), &out, &out)
	e.FS = smallDisk{e.FS, 1 << 20}
	if status := newApp(e).Run(t.Context(), strings.Fields(line)); status != 8 {
		t.Errorf("status %d", status)
	}
	contains(t, out.String(), "low-space, store 1: 1MiB are free, but new files take ",
		"about 4 MiB are needed, 1 MiB are free")
}

var discardLine = regexp.MustCompile(`\$ tikv-repair (discard .*)`)

// resume is given one store, and names the command for all. That command works while TiKV runs.
func TestResumeNamesDiscard(t *testing.T) {
	fixtures.Long(t)
	dirs, fs := lost3(t), fsys.NewOS()
	args := []string{"resume", "--yes", "--pd-url", playPD(t).URL,
		"--state", filepath.Join(t.TempDir(), "state"), dirs[0]}
	_, out := runApp(t, args...)
	_, left, _ := strings.Cut(out, "Left for you:")
	_, again := runApp(t, args...)
	m := discardLine.FindStringSubmatch(left)
	if m == nil || !strings.Contains(m[1], strings.Join(dirs, " ")) ||
		!strings.Contains(again, m[0]) {
		t.Fatalf("%s\nthe second time:\n%s", out, again)
	}
	for _, dir := range dirs {
		lock, err := fs.LockFile(filepath.Join(dir, "LOCK"), fsys.Flock, fsys.LockExclusive)
		if err != nil {
			t.Fatal(err)
		}
		defer lock.Close()
	}
	discard := append(strings.Fields(m[1]), "--yes")
	if status, out := runApp(t, discard...); status != 11 { // an undo may hold the locks
		t.Fatalf("before TiKV has started: status %d\n%s", status, out)
	}
	for _, dir := range dirs {
		err := fsys.WriteFileSync(fs, dir+"/db/CURRENT", []byte("MANIFEST-000999\n"), "")
		if err != nil {
			t.Fatal(err)
		}
	}
	if status, out := runApp(t, discard...); status != 0 {
		t.Fatalf("status %d\n%s", status, out)
	}
	if rest, _ := filepath.Glob(filepath.Dir(dirs[0]) + "/*/tikv-repair"); len(rest) > 0 {
		t.Errorf("still there: %v", rest)
	}
}

func TestStepsNameDiscardOnHosts(t *testing.T) {
	t.Parallel()
	s := newTwoSides(t, "multi5-lost3")
	if status, out := s.run(t, "recover --failed-stores 1,5,9 --pd h3:/pd h1:/store0 h2:/store1",
		"yes"); status != 0 {
		t.Fatal(out)
	}
	_, out := s.run(t, "inspect --pd-steps h3:/pd h2:/store1 h1:/store0", "")
	m := discardLine.FindStringSubmatch(out)
	if m == nil || !strings.HasSuffix(m[1], " h1:/store0 h2:/store1 h3:/pd") {
		t.Fatal(out)
	}
	if status, out := s.run(t, m[1], "yes"); status != 0 || strings.Contains(out, "not specified") {
		t.Errorf("status %d\n%s", status, out)
	}
}
