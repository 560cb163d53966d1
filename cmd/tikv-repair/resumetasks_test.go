package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

const (
	logBackupKey  = "/tidb/br-stream/info/nightly"
	logPauseKey   = "/tidb/br-stream/pause/nightly"
	changefeedKey = "/tidb/cdc/default/default/changefeed/info/orders"
	auditKey      = "/tidb/cdc/default/eu/changefeed/info/audit"
	onHoldKey     = "/tidb/cdc/default/default/changefeed/info/on-hold"
)

func changefeedIn(state string) string {
	return `{"sink-uri":"mysql://root:secret@db","start-ts":471604830914740225,"state":"` +
		state + `"}`
}

// taskKeys is the part of PD's etcd that has the replication tasks. Unlike a replay, it keeps what
// is written.
type taskKeys struct {
	mu   sync.Mutex
	keys map[string]string
}

func (f *taskKeys) set(key, value string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.keys[key] = value
}

func (f *taskKeys) all() map[string]string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.keys)
}

// withTasks gives PD a log backup, two running changefeeds, and a paused one.
func (p *replay) withTasks() *taskKeys {
	f := &taskKeys{keys: map[string]string{logBackupKey: "\x10\x01",
		changefeedKey: changefeedIn("normal"), auditKey: changefeedIn("warning"),
		onHoldKey: changefeedIn("stopped")}}
	p.front = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := must(io.ReadAll(r.Body))
		var q struct {
			Key, Value []byte
			End        []byte `json:"range_end"`
		}
		_ = json.Unmarshal(body, &q)
		key := string(q.Key)
		if !strings.HasPrefix(key, "/tidb/cdc") && !strings.HasPrefix(key, "/tidb/br-stream") {
			r.Body = io.NopCloser(bytes.NewReader(body))
			p.ServeHTTP(w, r)
			return
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		var kvs []map[string][]byte
		for _, k := range slices.Sorted(maps.Keys(f.keys)) {
			if k != key && (k < key || k >= string(q.End)) {
				continue
			}
			if r.URL.Path == "/v3/kv/deleterange" {
				delete(f.keys, k)
			} else if r.URL.Path == "/v3/kv/range" {
				kvs = append(kvs, map[string][]byte{"key": []byte(k), "value": []byte(f.keys[k])})
			}
		}
		if r.URL.Path == "/v3/kv/put" {
			f.keys[key] = string(q.Value)
		}
		_ = json.NewEncoder(w).Encode(map[string]any{"kvs": kvs})
	})
	return f
}

// wantPaused fails unless all replication tasks of withTasks are still there, and paused.
func (f *taskKeys) wantPaused(t *testing.T) {
	t.Helper()
	keys := f.all()
	if _, isPaused := keys[logPauseKey]; !isPaused || keys[logBackupKey] == "" {
		t.Errorf("the log backup is not paused: %q", keys)
	}
	for _, key := range []string{changefeedKey, auditKey, onHoldKey} {
		if v := keys[key]; !strings.Contains(v, `"state":"stopped"`) ||
			!strings.Contains(v, "471604830914740225") || !strings.Contains(v, "secret") {
			t.Errorf("%s is %s", key, v)
		}
	}
}

func TestTiupResumePausesTasksBeforeTiKV(t *testing.T) {
	p, pd := withClients(t)
	tasks := pd.withTasks()
	pd.tikvStopped()
	out, _ := p.want(0, "resume")
	tasks.wantPaused(t)
	inOrder(t, out, `Pause the log backup "nightly", and the changefeeds`)
	inOrder(t, out, "Left for you", "sinks.md", "$ tiup br:v", "log stop --task-name nightly",
		"Take a new full backup", "start the other clients", "Reload the sinks", "$ tiup cdc:v",
		"-c orders --pd "+pd.URL, "-c audit --namespace eu", "already paused", "-c on-hold")
	if strings.Contains(out, "secret") || strings.Contains(out, "deleterange") {
		t.Error(out)
	}
}

func TestStatusListsPausedTasksUntilTheyAreGone(t *testing.T) {
	t.Parallel()
	pd, dirs, cache := playPD(t), lost3(t), t.TempDir()
	tasks, state := pd.withTasks(), filepath.Join(t.TempDir(), "state")
	run := func(args ...string) string {
		var out strings.Builder
		a := quietApp(t, &out, &out)
		a.CacheDir = cache
		if status := a.Run(t.Context(), append(args, dirs...)); status != 0 {
			t.Fatal(status, out.String())
		}
		return out.String()
	}
	resume := []string{"resume", "--yes", "--pd-url", pd.URL, "--state", state}
	before := tasks.all()
	inOrder(t, run(append(resume, "--dry-run")...), `changefeeds "default/eu/audit", "orders"`)
	if !maps.Equal(before, tasks.all()) {
		t.Error("the dry run has changed PD")
	}
	inOrder(t, run(resume...), "the old settings of PD", "Pause the log backup", "Start TiKV now",
		"Left for you", "sinks.md", "Start TiCDC", "Reload the sinks")
	tasks.wantPaused(t)
	if bytes.Contains(must(os.ReadFile(state)), []byte("secret")) {
		t.Error("the state file has a password")
	}
	inOrder(t, run("status"), "Still open", "sinks.md", "log stop", "-c orders", "-c audit",
		"-c on-hold")

	// Somebody resumes two tasks, and skips their steps.
	tasks.set(changefeedKey, changefeedIn("normal"))
	tasks.mu.Lock()
	delete(tasks.keys, logPauseKey)
	tasks.mu.Unlock()
	inOrder(t, run("status"), "log stop", `"nightly" HAS CONTINUED`, "-c orders",
		`"orders" HAS CONTINUED`)

	reloaded := strings.Replace(changefeedIn("normal"), "4716", "4717", 1) // it has a new start
	tasks.set(changefeedKey, reloaded)
	tasks.set(logBackupKey, "\x10\x02") // a new task with the old name
	for _, out := range []string{run("status"), run(resume...)} {
		if strings.Contains(out, "log stop") || strings.Contains(out, "-c orders") ||
			!strings.Contains(out, "-c audit") {
			t.Error(out)
		}
	}
	tasks.set(auditKey, reloaded)
	tasks.set(onHoldKey, changefeedIn("removed"))
	if out := run("status"); strings.Contains(out, "changefeed") {
		t.Error(out)
	}
}

// An earlier release has left the pause to people, who may have overlooked it.
func TestResumeOfAReleasePausesTasks(t *testing.T) {
	t.Parallel()
	dirs := lost3(t)
	for _, file := range []string{beforeTiKV, strings.Replace(beforeTiKV, "before", "after", 1)} {
		pd, state := playPD(t), filepath.Join(t.TempDir(), "state")
		tasks := pd.withTasks()
		releasedState(t, file, dirs[0], state)
		status, out := runApp(t, append([]string{"resume", "--yes", "--pd-url", pd.URL,
			"--state", state}, dirs...)...)
		if status != 0 {
			t.Fatal(status, out)
		}
		tasks.wantPaused(t)
		inOrder(t, out, "Left for you", "sinks.md", "Reload the sinks")
	}
}

func TestResumeLeavesTasksAloneWithoutALoss(t *testing.T) {
	t.Parallel()
	pd := playPD(t)
	tasks := pd.withTasks()
	before := tasks.all()
	dir := filepath.Join(fixtures.Dir(t, "multi5-lost3"), "store1")
	status, out := runApp(t, "tombstone", "--regions=61", unverified, "--yes", dir)
	if status != 0 {
		t.Fatal(status, out)
	}
	pd.answer("region/id/61", `{"id":61,"peers":[{"id":999,"store_id":8}]}`)
	status, out = runApp(t, "resume", "--yes", "--pd-url", pd.URL, "--state",
		filepath.Join(t.TempDir(), "state"), dir)
	if status != 0 || !maps.Equal(before, tasks.all()) || strings.Contains(out, "changefeed") {
		t.Error(status, out)
	}
}

// Only after a plain rewind do the steps offer to revert the sinks of the replication tasks.
func TestResetIsPlainWithoutDDL(t *testing.T) {
	t.Parallel()
	s := &site{T: t, mem: fixtures.Mem(t, "tidb-types")}
	const beforeDDL, afterDDL = "471501726128799746", "471501728828882947"
	for to, want := range map[string]bool{beforeDDL: false, afterDDL: true} {
		out, _ := s.run(0, "reset -n --json /data --to-ts "+to)
		var result struct{ Plan plan.Plan }
		if err := json.Unmarshal([]byte(out), &result); err != nil ||
			result.Plan.LossSummary.IsPlainRewind() != want {
			t.Errorf("to %s: %v, %+v", to, err, result.Plan.LossSummary)
		}
	}
}

// The real PD of tidb-changefeed has three running changefeeds, a paused one and a finished one.
func TestLostSiteNamesTheSinksThatAreAhead(t *testing.T) {
	t.Parallel()
	s := newSite(t, "tidb-changefeed")
	const recover = "recover --yes --failed-stores 1,4 --to-ts consistent --pd /pd /store0"
	for _, line := range []string{"check /pd /store0", recover, "status /store0"} {
		out, talk := s.run(0, line)
		inOrder(t, talk+out, `lost commits may be in changefeed "default/eu/audit", `+
			`"to-maria", "to-tidb". Keep their data`)
	}
	out, _ := s.run(0, "inspect --pd-steps /pd /store0")
	inOrder(t, out, `Pause the changefeeds "default/eu/audit", "to-maria", "to-tidb"`,
		"Start TiKV", "sinks.md", "Reload the sinks", "already paused", "-c on-hold")
	if strings.Contains(out, "--revert") || strings.Contains(out, `"done"`) {
		t.Error(out)
	}
}

// Operators without resume paste one line, while TiCDC is stopped.
func TestPrintedLinePausesChangefeeds(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip(err)
	}
	pd := playPD(t)
	tasks := pd.withTasks()
	tasks.set(logPauseKey, "")
	in := restart.Input{URL: pd.URL, Edited: true, MayLose: true, Live: &pdstate.ClusterState{
		Tasks: []pdstate.ReplicationTask{{Program: pdstate.TiCDC, Name: "orders"}}}}
	shell := exec.Command("sh", "-c", restart.Steps(in)[0].Commands[0])
	shell.Env = append(os.Environ(), "no_proxy=*")
	out, err := shell.CombinedOutput()
	if want := fmt.Sprintf("paused %s\npaused %s\n", changefeedKey, auditKey); string(out) != want {
		t.Errorf("%v: %s", err, out)
	}
	tasks.wantPaused(t)
}

func TestResumeDemandsAFullBackupIfAnEditLosesRows(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		fixture, store, region string
		loses                  bool
	}{{"multi5-lost3", "store1", "61", false}, {"single-titan", "data", "4", true}} {
		dir := filepath.Join(fixtures.Dir(t, c.fixture), c.store)
		status, out := runApp(t, "tombstone", "--regions", c.region, "--force=last-replica",
			unverified, "--yes", dir)
		if status != 0 {
			t.Fatal(status, out)
		}
		if strings.Contains(out, "let resume pause it") != c.loses {
			t.Error(c.fixture, out)
		}
		_, out = runApp(t, "inspect", "--pd-steps", dir)
		if strings.Contains(out, "Take a new full backup") != c.loses {
			t.Error(c.fixture, out)
		}
	}
}
