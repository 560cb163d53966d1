package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/promise"
)

// leased lets PD show a key with a lease below dir, for so many requests.
func (p *replay) leased(dir, key, value string, requests int) {
	ask := must(json.Marshal(map[string][]byte{"key": []byte(dir + "/"),
		"range_end": []byte(dir + "0")}))
	kv := must(json.Marshal(map[string]any{"key": []byte(dir + key), "value": []byte(value),
		"lease": "7"}))
	p.answers["POST /v3/kv/range "+string(ask)] = append(slices.Repeat([]exchange{{Status: 200,
		Answer: fmt.Sprintf(`{"kvs":[%s]}`, kv)}}, requests), exchange{Status: 200, Answer: "{}"})
}

// inOrder fails unless the text has the parts, one after the other.
func inOrder(t *testing.T, text string, parts ...string) {
	t.Helper()
	rest := strings.Join(strings.Fields(text), " ")
	for _, part := range parts {
		var found bool
		if _, rest, found = strings.Cut(rest, part); !found {
			t.Fatalf("%q is missing, or too early:\n%s", part, text)
		}
	}
}

// Without tiup, resume lets TiKV start only when PD shows no client. That holds for a run that a
// release has begun, too.
func TestResumeWaitsForClients(t *testing.T) {
	fixtures.Long(t)
	dirs := lost3(t)
	for _, file := range []string{"", beforeTiKV} {
		pd, state := playPD(t), filepath.Join(t.TempDir(), "state")
		if file != "" {
			releasedState(t, file, dirs[0], state)
		}
		pd.leased("/topology/tidb", "/db1:4000/ttl", "1", 100) // outlasts a clean stop
		pd.leased("/tidb/server/info", "/1", `{"ip":"db1","listening_port":4000}`, 2)
		pd.leased("/tidb/cdc", "/default/__cdc_meta__/capture/1", `{"address":"db2:8300"}`, 1)
		for range 2 {
			pd.tikvStopped()
		}
		status, out := runApp(t, append([]string{"resume", "--yes", "--pd-url", pd.URL,
			"--state", state}, dirs...)...)
		inOrder(t, out, `TiKV must not start yet: PD shows TiDB "db1:4000", TiCDC "db2:8300"`,
			"Start TiKV now on stores 4, 8, last seen at 127.0.0.1:24010, 127.0.0.1:24020",
			"All keys have a leader. Start", "complete the replicas", "Done")
		if status != 0 || strings.Contains(out, "Restart all TiDB") {
			t.Errorf("status %d, %s", status, out)
		}
	}
}

// withClients returns a repaired cluster with each kind of client. Its tiup and its PD write into
// one log.
func withClients(t *testing.T) (prod, *replay) {
	pd := playPD(t)
	p := newProd(t, pd.URL)
	p.ofTiup("meta.yaml", `
  tiflash_servers: [{host: h1}]
  cdc_servers: [{host: h1}, {host: h3}]
  pump_servers: [{host: h1}]
  drainer_servers: [{host: h1}]
  tispark_workers: [{host: h1}]`)
	p.want(0, recoverProd)
	p.want(0, "clean h1")
	pd.answers["GET /pd/api/v1/members"] = pd.answers["GET /pd/api/v1/members"][1:] // PD runs
	pd.wrote = func(n int) {
		log := must(os.OpenFile(filepath.Join(p.bin, "tiup.log"),
			os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600))
		defer log.Close()
		if n > 0 {
			fmt.Fprintln(log, pd.writes[n-1])
		}
	}
	return p, pd
}

const (
	allClients = " prod -y -N h1:4000,h1:9000,h1:8300,h1:8250,h1:8249,h1:7078"
	tikvStarts = "start prod -y -N h1:1,h1:2"
	tidbStarts = "restart prod -y -N h1:4000,h1:8250"
	// addReplicas is the request after which resume waits for all replicas.
	addReplicas = `"rate":200`
)

func TestTiupStopsClientsInEachRunBeforeTiKV(t *testing.T) {
	fixtures.Long(t)
	p, pd := withClients(t)
	const logs = `echo "$*" >> "$0.log"; `
	p.program("tiup", logs+`[ $2 != stop ]`)
	p.want(8, "resume", "TiKV must not start while clients run", "--without HOST")
	if strings.Contains(p.ran(), "start") || len(pd.writes) > 0 {
		t.Fatalf("it went on: %s", p.ran())
	}

	p.program("tiup", logs+`[ $2 != restart ]`)
	pd.refuse = 4
	pd.tikvStopped()
	p.want(3, "resume")
	// The TiCDC of the lost host still runs. The lease of the stopped one costs no time.
	pd.leased("/topology/tidb", "/h1:4000/ttl", "1", 100)
	pd.leased("/tidb/server/info", "/1", `{"ip":"h1","listening_port":4000}`, 100)
	pd.leased("/tidb/cdc", "/capture/1", `{"address":"h3:8300"}`, 1)
	stores := pd.answers["GET /pd/api/v1/stores"]
	pd.asked = func() {
		pd.answer("stores", `{"stores":[]}`)
		if strings.Contains(p.ran(), tikvStarts) {
			pd.answers["GET /pd/api/v1/stores"] = stores[len(stores)-1:]
		}
		if n := len(pd.writes); strings.Contains(pd.writes[n-1], addReplicas) {
			pd.refuse, pd.asked = n+1, nil // the run ends before the replicas are complete
		}
	}
	p.want(3, "resume", `TiCDC "h3:8300" of a lost host`, "TiDB has not started")
	inOrder(t, p.ran(), "stop"+allClients, "stop"+allClients, "disable"+allClients, "DELETE",
		"stop"+allClients, "disable"+allClients, tikvStarts, tidbStarts, addReplicas)

	before := p.ran()
	p.want(3, "resume", "Run this line again", tidbStarts, "Keep these clients stopped, or "+
		"restart them: h3:4000, h3:8300",
		"tiup cluster start prod -y -N h1:9000,h1:8300,h1:8249,h1:7078")
	last := strings.TrimPrefix(p.ran(), before)
	inOrder(t, last, "merge-schedule-limit", tidbStarts, "enable")
	if strings.Contains(last, "stop") {
		t.Errorf("it has stopped clients after the start of TiKV:\n%s", last)
	}
}

// A release has started TiKV, or is about to, and has left TiDB running.
func TestTiupContinuesReleasedResume(t *testing.T) {
	fixtures.Long(t)
	for _, file := range promise.Files(t, "resume-*.json")[:2] {
		p, _ := withClients(t)
		p.stateFrom(file)
		p.want(0, "resume --state /state", "continuing from")
		if strings.Contains(file, "before-tikv") {
			inOrder(t, p.ran(), "stop"+allClients, tikvStarts, tidbStarts, addReplicas)
		} else {
			inOrder(t, p.ran(), tidbStarts, "merge-schedule-limit")
		}
	}
}

// stateFrom makes /state of the state file of a release, with more steps at its end.
func (p prod) stateFrom(file string, steps ...any) {
	var m map[string]any
	if err := json.Unmarshal(must(os.ReadFile(file)), &m); err != nil {
		p.t.Fatal(err)
	}
	undoDirs := must(p.far.List("/store0/tikv-repair"))
	m["plan_id"] = undoDirs[slices.IndexFunc(undoDirs,
		func(s string) bool { return strings.HasPrefix(s, "recover-") })]
	m["steps"] = append(m["steps"].([]any), steps...)
	err := fsys.WriteFileSync(memfs.New(p.control), "/state", must(json.Marshal(m)), "")
	if err != nil {
		p.t.Fatal(err)
	}
}

func TestTiupLeavesTiDBStoppedWhileACounterIsBehind(t *testing.T) {
	p, _ := withClients(t)
	counters := restart.Counters{Behind: []restart.Counter{{SQL: "ALTER TABLE t"}}}
	p.stateFrom(promise.Files(t, "resume-before-tikv.json")[0], counters.Steps()[0])
	out, _ := p.want(0, "resume --state /state", "You start TiDB yourself")
	inOrder(t, out, "Left for you", "tiup cluster start prod -y -N h1:4000,h1:8250",
		"ALTER TABLE t")
	inOrder(t, p.ran(), "stop"+allClients, tikvStarts)
	if strings.Contains(p.ran(), "start prod -y -N h1:4000") {
		t.Errorf("TiDB has started:\n%s", p.ran())
	}
}
