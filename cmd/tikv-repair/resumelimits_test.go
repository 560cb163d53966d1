package main

import (
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// The operator had stopped four schedulers before the outage. resume leaves them so.
func TestResumeKeepsTheOperatorsZeroLimits(t *testing.T) {
	t.Parallel()
	dirs, pd := lost3(t), playPD(t)
	limit := regexp.MustCompile(`("(?:leader|region|merge|hot-region)-schedule-limit": ?)\d+`)
	for _, all := range pd.answers {
		for i := range all {
			all[i].Answer = limit.ReplaceAllString(all[i].Answer, "${1}0")
		}
	}
	restore := limit.ReplaceAllString(resumeWrites[len(resumeWrites)-1], "${1}0")
	pd.answers[restore] = []exchange{{Status: 200, Answer: "{}"}}
	status, out := runApp(t, append([]string{"resume", "--yes", "--pd-url", pd.URL,
		"--state", filepath.Join(t.TempDir(), "state")}, dirs...)...)
	if status != 0 || !slices.Contains(pd.writes, restore) || strings.Contains(out, "unfinished") {
		t.Errorf("status %d after %q\n%s", status, pd.writes, out)
	}
}

// With all five at 0, PD looks as an interrupted resume leaves it. resume sets the defaults, and
// must not call them the original settings.
func TestResumeOffersFiveZeroLimitsBack(t *testing.T) {
	t.Parallel()
	dir := fixtures.Dir(t, "multi5-lost3") // without PD, the repair notes no earlier limits
	dirs := []string{filepath.Join(dir, "store0"), filepath.Join(dir, "store1")}
	repair := append([]string{"recover", "--yes", "--failed-stores=1,5,9"}, dirs...)
	if status, out := runApp(t, repair...); status != 0 {
		t.Fatal(status, out)
	}
	pd := playPD(t)
	defaults := pd.answers["GET /pd/api/v1/config"][0].Answer
	limit := regexp.MustCompile(`("[a-z-]+-schedule-limit": ?)\d+`)
	pd.answer("config", limit.ReplaceAllString(defaults, "${1}0"))
	pd.wrote = func(writes int) {
		if writes > 0 {
			pd.answer("config", defaults)
		}
	}
	pd.front = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.URL.Path, "/admin/") { // the recording does not raise PD's ids
			pd.ServeHTTP(w, r)
		}
	})
	status, out := runApp(t, append([]string{"resume", "--yes", "--pd-url", pd.URL,
		"--state", filepath.Join(t.TempDir(), "state")}, dirs...)...)
	if status != 0 || !strings.Contains(out, `"leader-schedule-limit":0`) ||
		strings.Contains(out, "original settings are restored") {
		t.Errorf("status %d after %q\n%s", status, pd.writes, out)
	}
}
