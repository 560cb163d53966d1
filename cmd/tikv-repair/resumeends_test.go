package main

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// Ctrl-C comes at each request, also at those that only read. If PD has changed, the error says so.
// The same command then sends the rest.
func TestResumeInterruptedAtEachRequest(t *testing.T) {
	fixtures.Long(t)
	plan := must(filepath.Glob(filepath.Join(lost3(t)[0], "tikv-repair", "recover-*", "plan.json")))
	const fewest = 30 // requests of a run
	for at := 1; ; at++ {
		pd, n := playPD(t), 0
		pd.answers["GET /pd/api/v1/members"] = pd.answers["GET /pd/api/v1/members"][1:]
		pd.answer("stores", `{"stores":[]}`) // so that nothing needs a second poll
		const regions = "GET /pd/api/v1/regions/key?key=&limit=1024"
		beforeTiKV := pd.answers[regions]
		ctx, cancel := context.WithCancel(t.Context())
		pd.asked = func() {
			if n++; n == at {
				cancel()
			}
		}
		args := []string{"resume", "--yes", "--pd-url", pd.URL, "--plan", plan[0], "--state",
			filepath.Join(t.TempDir(), "state")}
		var out strings.Builder
		status := quietApp(t, &out, &out).Run(ctx, args)
		cancel()
		pd.mu.Lock()
		requests, changed := n, slices.Contains(pd.writes, resumeWrites[3])
		if len(pd.writes) == 0 {
			pd.answers[regions] = beforeTiKV
		}
		pd.mu.Unlock()
		namesChange := strings.Contains(out.String(), "from before the repair: max-replicas")
		if status != 0 && status != 130 || changed != namesChange {
			t.Fatalf("request %d: status %d, %s", at, status, &out)
		}
		if requests < at {
			if at < fewest {
				t.Errorf("only %d requests", requests)
			}
			return
		}
		status, text := runApp(t, args...)
		if status != 0 || pd.writes[len(pd.writes)-1] != resumeWrites[len(resumeWrites)-1] ||
			slices.ContainsFunc(resumeWrites, func(w string) bool {
				return !slices.Contains(pd.writes, w)
			}) {
			t.Fatalf("after request %d: status %d, %q, %s", at, status, pd.writes, text)
		}
		pd.Close()
	}
}

// If PD goes away, the error ends with the commands that restore all settings.
func TestResumeLosesPD(t *testing.T) {
	fixtures.Long(t)
	pd := playPD(t)
	pd.refuse = 11
	pd.wrote = func(n int) {
		if n == 5 {
			delete(pd.answers, "GET /pd/api/v1/config")
		}
	}
	status, out := runApp(t, append([]string{"resume", "--yes", "--pd-url", pd.URL, "--state",
		filepath.Join(t.TempDir(), "state")}, lost3(t)...)...)
	_, last, _ := strings.Cut(out, "may differ from before the repair: replica-schedule")
	if status != 3 || !strings.Contains(last, `"replica-schedule-limit":64`) ||
		!strings.HasSuffix(last, `'{"max-replicas":3}'`+"\n") {
		t.Errorf("status %d, %s", status, out)
	}
}

// resume asks for clean only until it has run. The directories of a fixture have all moved.
func TestResumeAfterClean(t *testing.T) {
	fixtures.Long(t)
	dirs := lost3(t)
	for i := range len(dirs) + 1 {
		status, out := runApp(t, append([]string{"resume", "--dry-run", "--pd-url", playPD(t).URL,
			"--state", filepath.Join(t.TempDir(), "state")}, dirs...)...)
		if status != 0 || strings.Contains(out, "tikv-repair clean") != (i < len(dirs)) ||
			i < len(dirs) && !strings.Contains(out, "clean "+strings.Join(dirs[i:], " ")+"\n") {
			t.Fatalf("%d stores are clean: status %d, %s", i, status, out)
		}
		if i < len(dirs) {
			if status, out := runApp(t, "clean", "--yes", dirs[i]); status != 0 {
				t.Fatal(status, out)
			}
		}
	}
}

// recover does not ask for clean either, if it has run.
func TestRecoverAfterClean(t *testing.T) {
	dir := fixtures.Dir(t, "multi5-lost3")
	cleaned, moved := filepath.Join(dir, "store0"), filepath.Join(dir, "store1")
	if status, out := runApp(t, "clean", "--yes", cleaned); status != 0 {
		t.Fatal(status, out)
	}
	status, out := runApp(t, "recover", "--yes", "--failed-stores=1,5,9", cleaned, moved)
	if status != 0 || !strings.Contains(out, "tikv-repair clean "+moved+"\n") {
		t.Errorf("status %d, %s", status, out)
	}
}

// If a second repair comes before the end of resume, the last lines still name the settings that
// the first run has changed.
func TestResumeAfterOtherPlan(t *testing.T) {
	fixtures.Long(t)
	pd, state := playPD(t), filepath.Join(t.TempDir(), "state")
	pd.refuse = 5
	args := append([]string{"resume", "--yes", "--pd-url", pd.URL, "--state", state}, lost3(t)...)
	if status, out := runApp(t, args...); status != 3 {
		t.Fatalf("status %d, %s", status, out)
	}
	writeFile(t, state, []byte(strings.NewReplacer(`"plan_id": "`, `"plan_id": "other-`,
		`max-replicas\":3`, `max-replicas\":5`).Replace(string(must(os.ReadFile(state))))))
	args[3] = playPD(t).URL
	if status, out := runApp(t, args...); status != 0 ||
		!strings.Contains(out, `'{"max-replicas":5}'`+"\n") {
		t.Errorf("status %d, %s", status, out)
	}
}
