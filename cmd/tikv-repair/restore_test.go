package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

const oldPD = "127.0.0.1:24000" // of multi5-lost3

// lost3LastRunOn returns the PD and the stores of multi5-lost3. Their last_tikv.toml has their
// present paths, and the given host.
func lost3LastRunOn(t *testing.T, host string) (pd string, stores []string) {
	dir := fixtures.Dir(t, "multi5-lost3", fixtures.WithPD())
	for _, name := range []string{"store0", "store1"} {
		stores = append(stores, filepath.Join(dir, name))
		file := filepath.Join(dir, name, "last_tikv.toml")
		edit := strings.NewReplacer("/srv/tikv/multi5-lost3/tikv", dir+"/store", "127.0.0.1", host)
		writeFile(t, file, []byte(edit.Replace(string(must(os.ReadFile(file))))))
	}
	return filepath.Join(dir, "pd"), stores
}

func TestOnlyACopyGetsTheWarning(t *testing.T) {
	for host, isCopy := range map[string]bool{"127.0.0.1": false, "198.51.100.1": true} {
		pd, stores := lost3LastRunOn(t, host)
		for _, command := range []string{"recover --yes --quick --failed-stores=1,5,9 --pd",
			"check --quick", "status", "inspect --pd-steps", "clean --yes"} {
			_, out := runApp(t, slices.Concat(strings.Fields(command), []string{pd}, stores)...)
			hasURL := command != "clean --yes"
			if strings.Contains(out, "COPY") != isCopy || !isCopy &&
				strings.Contains(out, "restore.md") ||
				hasURL && (strings.Contains(out, oldPD) == isCopy ||
					strings.Contains(out, `"${PD_URL:?}"`) != isCopy) {
				t.Errorf("%s, last run on %s:\n%s", command, host, out)
			}
		}
	}
}

func TestResumeLeavesTheOriginalAlone(t *testing.T) {
	pd, stores := lost3LastRunOn(t, "198.51.100.1")
	for _, dirs := range [][]string{stores, append(stores, pd)} {
		original := playPD(t)
		original.answer("stores", tikvRuns)
		status, out := runApp(t,
			append([]string{"resume", "-y", "--pd-url", original.URL}, dirs...)...)
		if status != 11 || len(original.writes) > 0 || !strings.Contains(out, "ORIGINAL") ||
			strings.Contains(strings.ToLower(out), "stop") {
			t.Errorf("status %d, %q, %s", status, original.writes, out)
		}
	}
}

func TestTiupRefusesBeforeItStops(t *testing.T) {
	pd := playPD(t)
	const members = "GET /pd/api/v1/members"
	pd.answers[members] = pd.answers[members][1:] // the first says that PD is starting
	p := newLostSite(t, pd.URL)
	p.runUnits()
	const reset = "reset --without h2,h3 --to-ts 2020-01-01T00:00:00Z "
	for _, line := range []string{reset + "--safe-point soon", reset + "--deleted-rows -",
		reset + "--deleted-rows /absent/rows", reset + "--deleted-rows " + prodDir + "meta.yaml",
		reset + "--raft-dir /raft", recoverSite + " --winner 7",
		recoverSite + " --tombstone 7", recoverSite + " -o plan", recoverSite + ",10.9.9.9",
		recoverSite + " --tiflash-stores h9"} {
		p.want(16, line)
	}
	p.want(1, reset+"--safe-point 2021-01-01T00:00:00Z", "safe-point-above-t",
		"no server was stopped")
	p.want(1, reset, "no server was stopped") // three stores are missing
	p.wantKilled()
}

func TestUndoKeepsPDInItsAdvice(t *testing.T) {
	stores := lost3(t)
	_, out := runApp(t, append([]string{"undo", "--yes"}, stores...)...)
	inOrder(t, out, "tikv-repair check", filepath.Dir(stores[0])+"/pd", "delete the undo files:",
		"tikv-repair discard", "Result")
}
