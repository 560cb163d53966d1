package main

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/livestore"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

var printedReread = regexp.MustCompile(`\$ tikv-repair (check --tiup prod --checksums|compare)`)

// servingAfterQuick returns a lost site after recover --quick and resume, while its servers run.
// damage gets the stores before the repair.
func servingAfterQuick(t *testing.T, damage func(prod)) prod {
	pd := playPD(t)
	pd.answers["GET /pd/api/v1/members"] = pd.answers["GET /pd/api/v1/members"][1:] // PD runs
	p := newLostSite(t, pd.URL)
	damage(p)
	p.want(0, recoverSite, "Old data was not read", "resume reads it")
	p.want(0, "status", "Still open, when TiKV serves", "Old data is still unread")
	p.want(0, "clean h1")
	pd.tikvStopped()
	p.isLarge = true
	p.want(0, "resume", "the repair has skipped", "Compare the replicas", "tikv-repair status")
	p.isLarge = false
	for _, dir := range strings.Fields(twoStores) {
		if err := many.Start(memfs.New(p.far), dir); err != nil {
			t.Fatal(err)
		}
	}
	p.running = []string{"/store", "/pd"}
	return p
}

// openReads returns the readings that status lists. Its text and its JSON must agree.
func (p prod) openReads() (commands []string) {
	p.t.Helper()
	text, _ := p.want(0, "status")
	raw, _ := p.want(0, "status --json")
	var doc map[string][]struct {
		State struct {
			OpenReads []string `json:"open_reads"`
		} `json:"cluster_state"`
	}
	decoder := json.NewDecoder(strings.NewReader(raw[strings.Index(raw, "{"):]))
	if err := decoder.Decode(&doc); err != nil {
		p.t.Fatal(err, raw)
	}
	for _, repairs := range doc {
		if len(repairs) > 0 {
			commands = repairs[0].State.OpenReads
		}
	}
	if n := len(printedReread.FindAllString(text, -1)); n != len(commands) {
		p.t.Fatalf("--json has %q, and the text:\n%s", commands, text)
	}
	for i, c := range commands {
		if !strings.Contains(text, "$ "+c+" ") {
			p.t.Errorf("the text lacks %s:\n%s", c, text)
		}
		commands[i] = strings.NewReplacer("tikv-repair ", "", " --tiup prod", "").Replace(c)
	}
	return commands
}

func TestOldDataStaysOpenUntilItIsRead(t *testing.T) {
	p := servingAfterQuick(t, func(prod) {})
	commands := p.openReads()
	if len(commands) != 2 {
		t.Fatalf("open: %q", commands)
	}
	for i, command := range commands {
		p.want(1, "discard", "old-data-unread")
		p.want(0, command)
		if open := p.openReads(); !slices.Equal(open, commands[i+1:]) {
			t.Errorf("after %s: %q", command, open)
		}
	}
	p.want(0, "discard")
}

// No checksum shows that a value is missing, and no other replica does.
func TestDeferredCheckFindsAMissingValue(t *testing.T) {
	p := servingAfterQuick(t, func(p prod) {
		for _, dir := range strings.Fields(twoStores) {
			addValuelessRow(p.far, dir)
		}
	})
	check := p.openReads()[0]
	p.want(1, check, "lost-value")
	if open := p.openReads(); open[0] != check {
		t.Errorf("open: %q", open)
	}
	p.want(1, "discard", "old-data-unread")
	p.want(0, "discard --force=old-data-unread")
}

func TestEarlyDiscardKeepsDeletedReplicas(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "multi5-lost3", fixtures.WithPD())
	w := withPDs{t, fixtures.Clone(t, mem)}
	w.run(0, recoverSurvivors)
	w.run(0, "discard --yes"+twoStores)
	w.run(0, "status"+twoStores, "check --checksums"+twoStores, "compare"+twoStores)

	w = withPDs{t, mem}
	w.run(0, recoverSurvivors+" --tombstone 6@4", "1 replica deleted")
	w.run(1, "discard --yes"+twoStores, "old-data-unread")
}

func TestStartAfterQuickReadsNoOldRows(t *testing.T) {
	t.Parallel()
	const rows = 5000
	resume := "resume -n --isolate --pd-url " + silentURL() + " /pd" + twoStores
	for name, lines := range map[string][]string{
		"recover": {recoverSurvivors, "status" + twoStores, resume},
		"files": {"collect --quick --pd /pd -o /report" + twoStores,
			"plan --failed-stores 1,5,9 -o /plan /report",
			"collect --answer /plan -o /answers" + twoStores,
			"plan --failed-stores 1,5,9 -o /plan /report /answers",
			"apply --yes --plan /plan" + twoStores, "release --yes --plan /plan" + twoStores,
			resume},
	} {
		read := func(rows int) (bytes []int64) {
			fs := withIdleRows(t, "multi5-lost3", strings.Fields(twoStores), rows,
				fixtures.WithPD())
			for _, line := range lines {
				var out strings.Builder
				env := memEnv(nil, &out, &out)
				env.FS = fs
				if status := newApp(env).Run(t.Context(), strings.Fields(line)); status != 0 {
					t.Fatalf("%s: status %d\n%s", line, status, &out)
				}
				bytes = append(bytes, fs.Bytes.Swap(0))
			}
			return bytes
		}
		few, more := read(rows/10), read(rows)
		t.Log(name, few, more)
		for i, line := range lines {
			if n := more[i] - few[i]; n > 2*rows*idleRowBytes/50 {
				t.Errorf("%s reads %d bytes of the old rows", line, n)
			}
		}
	}
}

// Flushes and compactions go on meanwhile, and must not look like missing values.
func TestDeferredCheckBesideAWriter(t *testing.T) {
	fixtures.Long(t)
	dir := filepath.Join(t.TempDir(), "data")
	fixtures.CopyToDisk(t, shop.Mem(t), "/data", dir)
	if status, out := runApp(t, "recover", "--yes", "--quick", "--to-ts", shop.T2.String(),
		"--safe-point", "1", "--deleted-rows", "none", "--force=most-rows-lost", dir); status != 0 {
		t.Fatal(status, out)
	}
	livestore.Start(t, dir, shop.T3)
	for range 10 { // in another process, because this one has the lock
		out, err := exec.Command("tikv-repair", "check", "--checksums", "--verbose",
			dir).CombinedOutput()
		if err != nil || !strings.Contains(string(out), "write records") {
			t.Fatalf("%v\n%s", err, out)
		}
	}
}

// addValuelessRow gives a store an old version whose long value is missing.
func addValuelessRow(fs *vfs.MemFS, dir string) {
	must(many.AddSST(memfs.New(fs), dir, 6, time.Unix(1, 0), []report.Record{{
		CF: scan.CFWrite, Key: mvcc.DataKey([]byte("y"), 6),
		Value: mvcc.Write{Type: mvcc.WritePut, StartTS: 5}.Append(nil)}}))
}

func TestResumeReadsTheOldDataOfReset(t *testing.T) {
	for _, isDamaged := range []bool{false, true} {
		pd := playPD(t)
		pd.answers["GET /pd/api/v1/members"] = pd.answers["GET /pd/api/v1/members"][1:] // PD runs
		p := newLostSite(t, pd.URL)
		if isDamaged {
			addValuelessRow(p.far, "/store0")
		}
		out, _ := p.want(0, "reset --failed-stores h2,h3 --to-ts "+lateT, "Old data was not read")
		if strings.Contains(out, "Done and verified") {
			t.Error(out)
		}
		p.want(0, "clean h1")
		pd.tikvStopped()
		open := 0
		if isDamaged {
			out, _ = p.want(1, "resume", "TiKV is serving", "lost-value", "check --tiup prod")
			open = 2
		} else {
			out, _ = p.want(0, "resume", "doing: Compare the replicas")
		}
		_, left, _ := strings.Cut(out, "Left for you")
		got := p.openReads()
		if len(got) != open || strings.Contains(left, "Compare the") != isDamaged {
			t.Errorf("damaged: %v; open: %q\n%s", isDamaged, got, out)
		}
	}
}
