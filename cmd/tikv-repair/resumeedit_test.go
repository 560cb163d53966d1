package main

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// PD never replaces a peer on a store that is up.
func TestResumeAfterTombstone(t *testing.T) {
	t.Parallel()
	const removal = `POST /pd/api/v1/operators {"name":"remove-peer","region_id":61,"store_id":8}`
	dir := filepath.Join(fixtures.Dir(t, "multi5-lost3"), "store1")
	status, out := runApp(t, "tombstone", "--regions=61", unverified, "--yes", dir)
	if status != 0 || !strings.Contains(out,
		"for r in 61; do pd-ctl -u \"${PD_URL:?}\" operator add "+
			"remove-peer $r 8; done") ||
		!strings.Contains(out, "resume --pd-url \"${PD_URL:?}\" "+dir) {
		t.Fatal(status, out)
	}
	pd := playPD(t)
	pd.answer("region/id/61", `{"id":61,"peers":[{"id":64,"store_id":8}]}`)
	pd.answers[removal] = []exchange{{Status: 200}}
	pd.wrote = func(n int) {
		if n > 0 {
			pd.answer("region/id/61", `{"id":61,"peers":[{"id":999,"store_id":8}]}`)
		}
	}
	status, out = runApp(t, "resume", "--yes", "--pd-url", pd.URL, "--state",
		filepath.Join(t.TempDir(), "state"), dir)
	if status != 0 || !slices.Equal(pd.writes, []string{removal}) {
		t.Errorf("status %d, requests %q\n%s", status, pd.writes, out)
	}
}

func TestResumeKeepsThePlanBeforeAnEdit(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	dirs := lost3(t)
	for _, edit := range [][]string{{"--regions=16", dirs[0]}, {"--regions=61", dirs[1]}} {
		if status, out := runApp(t, append([]string{"tombstone", "--yes",
			"--force=last-replica,rows-deleted"}, edit...)...); status != 0 {
			t.Fatal(status, out)
		}
	}
	status, out := runApp(t, append([]string{"resume", "--dry-run", "--verbose", "--pd-url",
		playPD(t).URL, "--state", filepath.Join(t.TempDir(), "state")}, dirs...)...)
	if status != 0 || !strings.Contains(out, "store/9?force") {
		t.Error(status, out)
	}
}
