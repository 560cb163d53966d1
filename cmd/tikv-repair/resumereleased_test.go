package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/promise"
)

const (
	lost3Cluster = "7710484551431241475"
	beforeTiKV   = "../../tests/promise/03d74b8/resume-before-tikv.json" // without a cluster id
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func writeFile(t *testing.T, name string, b []byte) {
	t.Helper()
	if err := os.WriteFile(name, b, 0o644); err != nil {
		t.Fatal(err)
	}
}

// STORE_RELEASE=NAME, in a checkout of that release, stores the state files of two interrupted runs
// of resume in tests/promise/NAME.
func TestStoreResume(t *testing.T) {
	release := os.Getenv("STORE_RELEASE")
	if release == "" {
		t.Skip("STORE_RELEASE names no release")
	}
	dirs := lost3(t)
	for name, refuse := range map[string]int{"before-tikv": 2, "after-tikv": 12} {
		pd, state := playPD(t), filepath.Join(t.TempDir(), "state")
		pd.refuse = refuse
		if status, out := runApp(t, append([]string{"resume", "--yes", "--pd-url", pd.URL,
			"--state", state}, dirs...)...); status != 3 {
			t.Fatalf("status %d, %s", status, out)
		}
		text := strings.NewReplacer(pd.URL, "http://pd:2379", filepath.Dir(dirs[0]), "/data").
			Replace(string(must(os.ReadFile(state))))
		writeFile(t, filepath.Join("../../tests/promise", release, "resume-"+name+".json"),
			[]byte(text))
	}
}

// releasedState copies the state file of a release to state. It gets the plan id of the repair in
// dir, because each repair has another one.
func releasedState(t *testing.T, file, dir, state string) {
	t.Helper()
	id := filepath.Base(must(filepath.Glob(filepath.Join(dir, "tikv-repair", "recover-*")))[0])
	writeFile(t, state, regexp.MustCompile(`"plan_id": "[^"]*"`).ReplaceAll(
		must(os.ReadFile(file)), fmt.Appendf(nil, `"plan_id": %q`, id)))
}

// Today's resume finishes the run that a release has begun, and gives PD its old settings back. The
// result has the released fields.
func TestReleasedResume(t *testing.T) {
	dirs := lost3(t)
	for _, file := range promise.Files(t, "resume-*.json") {
		pd, state := playPD(t), filepath.Join(t.TempDir(), "state")
		releasedState(t, file, dirs[0], state)
		status, out := runApp(t, append([]string{"resume", "--yes", "--pd-url", pd.URL,
			"--json", "--state", state}, dirs...)...)
		for _, field := range strings.Fields("state pd_url cluster_id state_file steps left") {
			if !strings.Contains(out, `"`+field+`":`) {
				t.Errorf("%s: no field %s", file, field)
			}
		}
		if status != 0 || !strings.Contains(out, "continuing from") ||
			pd.writes[len(pd.writes)-1] != resumeWrites[len(resumeWrites)-1] {
			t.Errorf("%s: status %d, %q, %s", file, status, pd.writes, out)
		}
	}
}
