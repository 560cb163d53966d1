package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/tests/fakepd"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// exchange is a request to PD and its answer.
type exchange struct {
	Method string `json:"method"`
	Path   string `json:"path"`
	Body   string `json:"body"`
	Status int    `json:"status"`
	Answer string `json:"answer"`
}

func (x exchange) request() string {
	return strings.TrimSpace(x.Method + " " + x.Path + " " + x.Body)
}

// replay plays a PD. The n-th equal request gets the n-th recorded answer, and later ones the last.
type replay struct {
	*httptest.Server
	mu      sync.Mutex
	answers map[string][]exchange
	writes  []string
	refuse  int // this write, from 1, is refused once; 0: none
	// noOtherKeys: a key of etcd that nobody has recorded does not exist.
	noOtherKeys bool
	// asked is called before each request, and wrote after each write.
	asked func()
	wrote func(n int)
	// front gets all requests. It is the replay itself, unless a test answers some of them.
	front http.Handler
}

// playPD replays testdata/pd-8.5.7.jsonl. A real PD v8.5.7 has given these answers after the
// repair of multi5-lost3. A program that sent the heartbeats of TiKV played the stores and leaders.
// The recording has no later list of regions, so one answer by hand says that they are complete.
func playPD(t *testing.T) *replay {
	p := playRelease(t, "8.5.7")
	p.answer("regions/replicated?startKey=&endKey=", `"REPLICATED"`)
	return p
}

func playRelease(t *testing.T, release string) *replay {
	t.Helper()
	b, err := os.ReadFile("testdata/pd-" + release + ".jsonl")
	if err != nil {
		t.Fatal(err)
	}
	p := &replay{answers: map[string][]exchange{}}
	for line := range strings.Lines(string(b)) {
		var x exchange
		if err := json.Unmarshal([]byte(line), &x); err != nil {
			t.Fatal(err)
		}
		// An answer as long as the one before shows the same state, and would only cost a poll.
		if all := p.answers[x.request()]; len(all) == 0 ||
			len(all[len(all)-1].Answer) != len(x.Answer) {
			p.answers[x.request()] = append(all, x)
		}
	}
	p.front = p
	p.Server = fakepd.Serve(http.HandlerFunc(
		func(w http.ResponseWriter, r *http.Request) { p.front.ServeHTTP(w, r) }))
	t.Cleanup(p.Close)
	return p
}

// byHand are the requests that the recordings lack: those for labels, and for the markers alone.
var byHand = regexp.MustCompile(`/label |strictly-match-label|^POST /v3/kv/range .*range_end`)

func (p *replay) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.asked != nil {
		p.asked()
	}
	x := exchange{Method: r.Method, Path: r.URL.RequestURI(),
		Body: strings.Replace(string(body), `,"limit":1000`, "", 1)} // all keys fit into one page
	if r.Method != "GET" && !strings.HasPrefix(x.Path, "/v3/") {
		if p.writes = append(p.writes, x.request()); len(p.writes) == p.refuse {
			http.Error(w, "no leader", http.StatusServiceUnavailable)
			return
		}
	}
	all := p.answers[x.request()]
	if len(all) == 0 &&
		(byHand.MatchString(x.request()) || p.noOtherKeys && x.Path == "/v3/kv/range") {
		all = []exchange{{Status: 200, Answer: "{}"}}
	}
	if len(all) == 0 {
		http.Error(w, "nobody has recorded "+x.request(), http.StatusNotFound)
		return
	}
	if len(all) > 1 {
		p.answers[x.request()] = all[1:]
	}
	w.WriteHeader(all[0].Status)
	_, _ = io.WriteString(w, all[0].Answer)
	if p.wrote != nil && r.Method != "GET" {
		p.wrote(len(p.writes))
	}
}

// answer replaces the answers to a GET request by one written by hand.
func (p *replay) answer(path, text string) {
	p.answers["GET /pd/api/v1/"+path] = []exchange{{Status: 200, Answer: text}}
}

// tikvRuns is a list of stores, written by hand.
const tikvRuns = `{"stores":[{"store":{"id":4},"status":{"capacity":"1TiB"}}]}`

// tikvStopped makes the next list of stores one without heartbeats.
func (p *replay) tikvStopped() {
	const request = "GET /pd/api/v1/stores"
	p.answers[request] = slices.Insert(p.answers[request], 0,
		exchange{Status: 200, Answer: `{"stores":[]}`})
}

// lost3 repairs two of five stores and returns their directories.
func lost3(t *testing.T) []string {
	t.Helper()
	dir := fixtures.Dir(t, "multi5-lost3", fixtures.WithPD())
	dirs := []string{filepath.Join(dir, "store0"), filepath.Join(dir, "store1")}
	if status, out := runApp(t, append([]string{"recover", "--yes", "--failed-stores=1,5,9", "--pd",
		filepath.Join(dir, "pd")}, dirs...)...); status != 0 {
		t.Fatal(status, out)
	}
	return dirs
}

func runApp(t *testing.T, args ...string) (status int, out string) {
	t.Helper()
	var text strings.Builder
	status = quietApp(t, &text, &text).Run(t.Context(), args)
	return status, text.String()
}

// resumeWrites are the requests that change PD, in their order.
var resumeWrites = []string{
	"DELETE /pd/api/v1/store/1?force",
	"DELETE /pd/api/v1/store/5?force",
	"DELETE /pd/api/v1/store/9?force",
	`POST /pd/api/v1/config/replicate {"max-replicas":2}`,
	`POST /pd/api/v1/config/schedule {"hot-region-schedule-limit":0,"leader-schedule-limit":0,` +
		`"merge-schedule-limit":0,"region-schedule-limit":0,"replica-schedule-limit":0}`,
	`POST /pd/api/v1/store/1/label {"tikv-repair":"lost"}`,
	`POST /pd/api/v1/store/5/label {"tikv-repair":"lost"}`,
	`POST /pd/api/v1/store/9/label {"tikv-repair":"lost"}`,
	`POST /pd/api/v1/config/replicate {"strictly-match-label":"true"}`,
	`POST /pd/api/v1/config/replicate {"strictly-match-label":"false"}`,
	`POST /pd/api/v1/stores/limit {"rate":200,"type":"add-peer"}`,
	`POST /pd/api/v1/config/schedule {"replica-schedule-limit":64}`,
	`POST /pd/api/v1/stores/limit {"rate":15,"type":"add-peer"}`,
	`POST /pd/api/v1/config/schedule {"hot-region-schedule-limit":4,"leader-schedule-limit":4,` +
		`"merge-schedule-limit":8,"region-schedule-limit":2048}`,
}

// resume brings a cluster back, from each place at which it was interrupted.
func TestResume(t *testing.T) {
	fixtures.Long(t)
	dirs := lost3(t)
	for refuse := range len(resumeWrites) + 1 {
		if refuse > 5 && refuse < 10 { // resume does without the labels
			continue
		}
		t.Run(fmt.Sprint(refuse), func(t *testing.T) {
			pd := playPD(t)
			pd.refuse = refuse
			args := append([]string{"resume", "--yes", "--pd-url", pd.URL,
				"--state", filepath.Join(t.TempDir(), "state")}, dirs...)
			want := resumeWrites
			if refuse > 0 {
				status, out := runApp(t, args...)
				if status != 3 || !strings.Contains(out, "no leader") ||
					!strings.Contains(out, "run the same command again") {
					t.Fatalf("status %d, %s", status, out)
				}
				if len(pd.writes) < refuse {
					t.Fatalf("only %q", pd.writes)
				}
				pd.writes, pd.refuse = nil, 0
				// TiKV is still stopped. The next recorded list of stores is from after its start.
				pd.tikvStopped()
				if refuse > 4 { // the first steps are done, and are not repeated
					want = want[4:]
				}
			}
			status, out := runApp(t, args...)
			if status != 0 ||
				!strings.Contains(out, "Left for you:\n1. ") ||
				!strings.Contains(out, `/config/replicate -d '{"max-replicas":3}'`+"\n") ||
				!strings.Contains(out, "repair: max-replicas. The steps below restore them.\n") ||
				!strings.HasSuffix(out, "\n\nDone: all regions have a leader.\n") {
				t.Fatalf("status %d, %s", status, out)
			}
			if got := pd.writes; !slices.Equal(got, want[len(want)-min(len(got), len(want)):]) ||
				refuse == 0 && len(got) != len(want) {
				t.Errorf("got  %q\nwant %q", got, want)
			}
			pd.writes = nil
			if status, out = runApp(t, args...); status != 0 || len(pd.writes) > 0 ||
				!strings.Contains(out, "Nothing to do: resume has already finished") {
				t.Errorf("again: status %d, %q, %s", status, pd.writes, out)
			}
		})
	}
}

// Before it changes anything, resume refuses a PD that would reject the repaired regions, and a
// TiKV that runs already. The answers are written by hand.
func TestResumeRefuses(t *testing.T) {
	fixtures.Long(t)
	dirs := lost3(t)
	for _, c := range []struct {
		name, path, answer string
		status             int
		want               string
	}{
		{"newer regions", "regions/key?key=&limit=1024", `{"count":1,"regions":[{"id":16,` +
			`"start_key":"","end_key":"","epoch":{"conf_ver":900000,"version":900000}}]}`, 1,
			"tikv-repair clean PD-DIR"},
		{"TiKV runs", "stores", tikvRuns, 11, "TiKV runs on store"},
		{"only its leaders have reported", "stores", `{"stores":[{"store":{"id":4},` +
			`"status":{"capacity":"0B","leader_count":6}}]}`, 11, "TiKV runs on store"},
		{"PD's clock is behind a saved heartbeat", "stores", `{"stores":[{"store":{"id":4},` +
			`"status":{"capacity":"0B","last_heartbeat_ts":"2200-01-01T00:00:00Z"}}]}`, 0,
			"Dry run, nothing was sent"},
	} {
		t.Run(c.name, func(t *testing.T) {
			pd := playPD(t)
			pd.answer(c.path, c.answer)
			state := filepath.Join(t.TempDir(), "state")
			status, out := runApp(t, append([]string{"resume", "--dry-run", "--pd-url", pd.URL,
				"--state", state}, dirs...)...)
			if status != c.status || !strings.Contains(out, c.want) || len(pd.writes) > 0 {
				t.Errorf("status %d, %q, %s", status, pd.writes, out)
			}
			if _, err := os.Stat(state); err == nil {
				t.Error("it has written the file")
			}
		})
	}
}

// The rules may want fewer voters than max-replicas. So PD's answer for all regions
// counts. The answers are written by hand, the second one after the source of PD 5.4.3
// (server/api/region.go CheckRegionsReplicated).
func TestResumeReplicated(t *testing.T) {
	fixtures.Long(t)
	dirs := lost3(t)
	for _, answer := range []string{`"REPLICATED"`, "true"} {
		pd := playPD(t)
		pd.answer("regions/replicated?startKey=&endKey=", answer)
		if status, out := runApp(t, append([]string{"resume", "--yes", "--pd-url", pd.URL,
			"--state", filepath.Join(t.TempDir(), "state")}, dirs...)...); status != 0 {
			t.Errorf("%s: status %d, %s", answer, status, out)
		}
	}
}

// Ctrl-C ends resume after all requests of a step. The same command continues.
func TestResumeInterrupted(t *testing.T) {
	fixtures.Long(t)
	pd := playPD(t)
	ctx, cancel := context.WithCancel(t.Context())
	pd.wrote = func(n int) {
		if n == 2 { // of three stores
			cancel()
		}
	}
	args := append([]string{"resume", "--yes", "--pd-url", pd.URL, "--state",
		filepath.Join(t.TempDir(), "state")}, lost3(t)...)
	var out strings.Builder
	status := quietApp(t, &out, &out).Run(ctx, args)
	if status != 130 || len(pd.writes) != 3 || !strings.Contains(out.String(), "it continues") {
		t.Fatalf("status %d, %q, %s", status, pd.writes, out.String())
	}
	pd.tikvStopped()
	if status, out := runApp(t, args...); status != 0 || !slices.Equal(pd.writes, resumeWrites) {
		t.Errorf("status %d, %q, %s", status, pd.writes, out)
	}
}

// If TiKV was started before PD was ready, an interrupted resume does not continue.
func TestResumeContinuesBeforeTiKV(t *testing.T) {
	fixtures.Long(t)
	pd := playPD(t)
	pd.refuse = 2
	args := append([]string{"resume", "--yes", "--pd-url", pd.URL, "--state",
		filepath.Join(t.TempDir(), "state")}, lost3(t)...)
	if status, out := runApp(t, args...); status != 3 {
		t.Fatalf("status %d, %s", status, out)
	}
	pd.writes, pd.refuse = nil, 0
	pd.answer("stores", tikvRuns)
	if status, out := runApp(t, args...); status != 11 || len(pd.writes) > 0 ||
		!strings.Contains(out, "TiKV runs on store") {
		t.Errorf("status %d, %q, %s", status, pd.writes, out)
	}
}

// Without a repair, or without an answer, resume sends nothing.
func TestResumeAsks(t *testing.T) {
	fixtures.Long(t)
	pd := playPD(t)
	args := []string{"resume", "--pd-url", pd.URL, "--state", filepath.Join(t.TempDir(), "state")}
	status, out := runApp(t, args...)
	if status != 16 || !strings.Contains(out, "or --plan PLAN") {
		t.Errorf("no repair: status %d, %s", status, out)
	}
	status, out = runApp(t, append(args, lost3(t)...)...)
	if status != 32 || !strings.Contains(out, "run the same command with --yes") {
		t.Errorf("no answer: status %d, %s", status, out)
	}
	if len(pd.writes) > 0 {
		t.Errorf("it has sent %q", pd.writes)
	}
}

// With the results of a plan, resume refuses until all stores have applied it.
func TestResumeChecksResults(t *testing.T) {
	fixtures.Long(t)
	dirs := lost3(t)
	plans, err := filepath.Glob(filepath.Join(dirs[0], "tikv-repair", "recover-*", "plan.json"))
	if err != nil || len(plans) != 1 {
		t.Fatal(plans, err)
	}
	for given, want := range []string{"cannot see that the plan was applied on stores",
		"these stores have not applied the plan: store", "Dry run, nothing was sent"} {
		pd := playPD(t)
		args := []string{"resume", "--dry-run", "--pd-url", pd.URL, "--plan", plans[0],
			"--state", filepath.Join(t.TempDir(), "state")}
		status, out := runApp(t, append(args, dirs[:given]...)...)
		if (status == 12) != (given == 1) || !strings.Contains(out, want) {
			t.Errorf("%d results: status %d, %s", given, status, out)
		}
	}
}

// resume finds the results that lie beside the plan, and then names the stores without one.
func TestResumeFindsResults(t *testing.T) {
	dirs, work := lost3(t), t.TempDir()
	for i, dir := range dirs {
		from, err := filepath.Glob(filepath.Join(dir, "tikv-repair", "recover-*", "*.json"))
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range from {
			name := filepath.Base(f)
			if name == "result.json" {
				name = fmt.Sprintf("%d.result", i)
			}
			b, err := os.ReadFile(f)
			if err == nil {
				err = os.WriteFile(filepath.Join(work, name), b, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		pd := playPD(t)
		status, out := runApp(t, "resume", "--dry-run", "--pd-url", pd.URL, "--plan",
			filepath.Join(work, "plan.json"), "--state", filepath.Join(t.TempDir(), "state"))
		if done := i == len(dirs)-1; (status == 0) != done ||
			strings.Contains(out, ": no result") == done {
			t.Errorf("%d results: status %d, %s", i+1, status, out)
		}
	}
}

// The same with older releases of PD. Each was started with three TiKV 8.5.7. Two were lost, and
// these are its answers from the repair until a client could read again.
func TestResumeOldReleases(t *testing.T) {
	for _, release := range []string{"5.4.3", "6.5.12"} {
		pd := playRelease(t, release)
		status, out := runApp(t, "resume", "--yes", "--pd-url", pd.URL, "--plan",
			"testdata/plan-"+release+".json", "--state", filepath.Join(t.TempDir(), "state"))
		if status != 0 || !strings.Contains(out, "Done: all regions have a leader") ||
			!slices.Contains(pd.writes, `POST /pd/api/v1/config/replicate {"max-replicas":1}`) {
			t.Errorf("%s: status %d, %q, %s", release, status, pd.writes, out)
		}
	}
}

// TiKV merges regions by itself, and 0.2.0 counted some regions twice. So the number of regions in
// the state file must not decide whether all have a leader.
func TestResumeFewerRegions(t *testing.T) {
	state := filepath.Join(t.TempDir(), "resume-"+lost3Cluster+".json")
	writeFile(t, state, []byte(strings.Replace(string(must(os.ReadFile(beforeTiKV))),
		`"regions": 28`, `"regions": 57`, 1)))
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	var out strings.Builder
	if status := quietApp(t, &out, &out).Run(ctx, []string{"resume", "--yes", "--pd-url",
		playPD(t).URL, "--state", state}); status != 0 {
		t.Errorf("status %d, %s", status, out.String())
	}
}
