package main

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// The state file of one cluster never changes the PD of another one.
func TestResumeOtherCluster(t *testing.T) {
	fixtures.Long(t)
	dirs := lost3(t)
	plan := must(filepath.Glob(filepath.Join(dirs[0], "tikv-repair", "recover-*", "plan.json")))[0]
	pd, today := playPD(t), filepath.Join(t.TempDir(), "state")
	pd.refuse = 2
	if status, out := runApp(t, append([]string{"resume", "--yes", "--pd-url", pd.URL, "--state",
		today}, dirs...)...); status != 3 {
		t.Fatalf("status %d, %s", status, out)
	}
	released := filepath.Join(t.TempDir(), "state")
	releasedState(t, beforeTiKV, dirs[0], released)
	refuses := func(name string, args ...string) {
		for _, state := range []string{today, released} {
			other := playRelease(t, "6.5.12")
			status, out := runApp(t, append([]string{"resume", "--yes", "--pd-url", other.URL,
				"--state", state}, args...)...)
			if status != 12 || len(other.writes) > 0 {
				t.Fatalf("%s: status %d, %q, %s", name, status, other.writes, out)
			}
		}
	}
	refuses("directories", dirs...)
	refuses("plan", "--plan", plan)
	refuses("no argument")
	refuses("a plan of the other cluster", "--plan", "testdata/plan-6.5.12.json")
	defer must(scan.Open(fsys.NewOS(), dirs[0], scan.Options{Mode: fsys.LockExclusive})).Close()
	refuses("TiKV runs", dirs...)

	// The own cluster is known by the undo files of the repair, or by the name of the file.
	named := filepath.Join(t.TempDir(), "resume-"+lost3Cluster+".json")
	writeFile(t, named, must(os.ReadFile(released)))
	for _, args := range [][]string{{today}, {named}, append([]string{released}, dirs...)} {
		if status, out := runApp(t, append([]string{"resume", "--yes", "--pd-url", playPD(t).URL,
			"--state"}, args...)...); status != 0 {
			t.Errorf("%s: status %d, %s", args, status, out)
		}
	}
}

// If the URL leads to another cluster in the middle of a run, resume sends no further step.
func TestResumeClusterChanges(t *testing.T) {
	fixtures.Long(t)
	pd := playPD(t)
	pd.wrote = func(n int) {
		if n != 3 { // the last request of the first step
			return
		}
		b64 := base64.StdEncoding.EncodeToString
		request := fmt.Sprintf(`POST /v3/kv/range {"key":%q}`, b64([]byte("/pd/cluster_id")))
		x := &pd.answers[request][0]
		x.Answer = regexp.MustCompile(`"value":"[^"]*"`).ReplaceAllLiteralString(x.Answer,
			`"value":"`+b64(binary.BigEndian.AppendUint64(nil, 7))+`"`)
	}
	status, out := runApp(t, append([]string{"resume", "--yes", "--pd-url", pd.URL, "--state",
		filepath.Join(t.TempDir(), "state")}, lost3(t)...)...)
	if status != 3 || len(pd.writes) != 3 || !strings.Contains(out, "PD of cluster 7,") {
		t.Errorf("status %d, %q, %s", status, pd.writes, out)
	}
}
