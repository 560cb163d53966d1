package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const notChecked = "resume has NOT checked the stores"

// interruptResume returns the arguments, without directories, that continue a resume which has not
// reached the start of TiKV.
func interruptResume(t *testing.T, dirs []string) (*replay, []string) {
	t.Helper()
	pd := playPD(t)
	pd.refuse = 2
	args := []string{"resume", "--yes", "--pd-url", pd.URL, "--state",
		filepath.Join(t.TempDir(), "state")}
	if status, out := runApp(t, append(args, dirs...)...); status != 3 {
		t.Fatal(status, out)
	}
	pd.writes, pd.refuse = nil, 0
	return pd, args
}

func TestContinuedResumeChecksTheStoresAgain(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(dirs []string){
		"panic-mark": func(dirs []string) {
			writeFile(t, filepath.Join(dirs[0], "panic_mark_file"), nil)
		},
		"stores-unfit": func(dirs []string) { // nothing is left that names the repair
			status, out := runApp(t, append([]string{"undo", "--yes"}, dirs...)...)
			if status != 0 {
				t.Fatal(status, out)
			}
			for _, dir := range dirs {
				if err := os.RemoveAll(filepath.Join(dir, "tikv-repair")); err != nil {
					t.Fatal(err)
				}
			}
		},
	} {
		dirs := lost3(t)
		pd, args := interruptResume(t, dirs)
		change(dirs)
		for _, given := range [][]string{dirs, nil} {
			pd.tikvStopped()
			status, out := runApp(t, append(args, given...)...)
			if status != 1 || len(pd.writes) > 0 || !strings.Contains(out, "--force="+name) {
				t.Errorf("%s, %q: status %d, %q, %s", name, given, status, pd.writes, out)
			}
		}
	}
}

func TestContinuedResumeSaysThatItCannotCheck(t *testing.T) {
	t.Parallel()
	dirs := lost3(t)
	pd, args := interruptResume(t, dirs)
	if err := os.Rename(dirs[0], dirs[0]+".elsewhere"); err != nil {
		t.Fatal(err)
	}
	pd.tikvStopped()
	if status, out := runApp(t, args...); status != 0 || !strings.Contains(out, notChecked) {
		t.Error(status, out)
	}
}

func TestResumeWithAPlanChecksTheDirectoriesThatItGets(t *testing.T) {
	t.Parallel()
	dirs := lost3(t)
	plan := must(filepath.Glob(filepath.Join(dirs[0], "tikv-repair", "recover-*", "plan.json")))[0]
	resume := func(more ...string) (int, string) {
		return runApp(t, append([]string{"resume", "--dry-run", "--pd-url", playPD(t).URL, "--plan",
			plan, "--state", filepath.Join(t.TempDir(), "state")}, more...)...)
	}
	if status, out := resume(); status != 0 || !strings.Contains(out, notChecked) {
		t.Error("no directory:", status, out)
	}
	if status, out := resume(dirs...); status != 0 || strings.Contains(out, notChecked) {
		t.Error("sound stores:", status, out)
	}
	writeFile(t, filepath.Join(dirs[1], "panic_mark_file"), nil)
	if status, out := resume(dirs...); status != 1 || !strings.Contains(out, "--force=panic-mark") {
		t.Error("a panic mark:", status, out)
	}
}
