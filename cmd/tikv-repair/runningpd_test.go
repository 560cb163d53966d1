package main

import (
	"encoding/binary"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fakepd"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// These describe tidb-mistakes, whose mysql.tidb says that GC has never run.
const (
	mistakesCluster = 7725074358561861466
	earlyMistakes   = "2026-12-30T12:46:00Z"
	lateSafePoint   = mvcc.TS(471501350278791168) // just before beforeMistakes
)

var mistakesNow = time.Date(2026, 12, 30, 12, 53, 0, 0, time.UTC)

// gcPD is a running PD in which another client than TiDB has raised the GC safe point.
type gcPD struct {
	*httptest.Server
	cluster, safePoint atomic.Uint64
	requests           atomic.Int64
	isDown             atomic.Bool
}

func newGCPD(t *testing.T) *gcPD {
	p := new(gcPD)
	p.cluster.Store(mistakesCluster)
	p.safePoint.Store(uint64(lateSafePoint))
	p.Server = fakepd.Serve(p)
	t.Cleanup(p.Close)
	return p
}

func (p *gcPD) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.requests.Add(1)
	switch {
	case p.isDown.Load():
		http.Error(w, "no leader", http.StatusServiceUnavailable)
	case r.URL.Path == "/v3/kv/range":
		var keys struct {
			Key []byte
			End []byte `json:"range_end"`
		}
		_ = json.NewDecoder(r.Body).Decode(&keys)
		var kvs []map[string][]byte
		for key, value := range p.keys() {
			if key == string(keys.Key) || key > string(keys.Key) && key < string(keys.End) {
				kvs = append(kvs, map[string][]byte{"key": []byte(key), "value": value})
			}
		}
		_ = json.NewEncoder(w).Encode(map[string]any{"kvs": kvs})
	case strings.HasSuffix(r.URL.Path, "/members"):
		fmt.Fprint(w, `{"members":[{"member_id":1,"name":"pd"}],"leader":{"name":"pd"}}`)
	case strings.HasSuffix(r.URL.Path, "/config"):
		fmt.Fprint(w, "{}")
	default:
		http.NotFound(w, r)
	}
}

func (p *gcPD) keys() map[string][]byte {
	id := p.cluster.Load()
	root := fmt.Sprint("/pd/", id)
	return map[string][]byte{
		"/pd/cluster_id":        binary.BigEndian.AppendUint64(nil, id),
		root + "/raft":          binary.AppendUvarint([]byte{8}, id), // a metapb.Cluster
		root + "/timestamp":     binary.BigEndian.AppendUint64(nil, uint64(mistakesNow.UnixNano())),
		root + "/gc/safe_point": fmt.Appendf(nil, "%x", p.safePoint.Load()),
	}
}

// newServingProd returns tidb-mistakes as a healthy cluster of tiup, in which all servers run.
func newServingProd(t *testing.T, pd *gcPD) prod {
	p := newProd(t, pd.URL)
	p.far, p.down = fixtures.Mem(t, "tidb-mistakes", fixtures.WithPD()), nil
	const fourthStore = "  - {host: h2, port: 4"
	p.editMeta(func(meta string) string { return meta[:strings.Index(meta, fourthStore)] })
	p.runUnits()
	p.running = []string{"/store", "/pd"}
	return p
}

func TestReadersAskThePDOfTheDeployment(t *testing.T) {
	pd := newGCPD(t)
	p := newServingProd(t, pd)
	for _, nodes := range []string{"", " h1:1 h1:2 h1:2379"} {
		for _, line := range []string{"dump --at ", "dump --format csv --table shop.notes --at ",
			"tables --at ", "history --until " + afterMistakes + " --since "} {
			p.want(2, line+earlyMistakes+nodes, "before-safe-point", lateSafePoint.String())
		}
		p.want(16, "diff --from "+earlyMistakes+" --to "+afterMistakes+nodes,
			"--from "+lateSafePoint.String())
	}

	// A copy of a store has a GC of its own, although it has the id of the cluster.
	p.control, pd = fixtures.Mem(t, "tidb-mistakes"), newGCPD(t)
	p.ofTiup("meta.yaml", `topology:
  pd_servers: [{host: h1, data_dir: /pd, advertise_client_addr: "`+pd.URL+`"}]
  tikv_servers: [{host: h1, data_dir: /other}]`)
	p.want(0, "dump --at "+earlyMistakes+" /store0 /store1")
	if n := pd.requests.Load(); n > 0 {
		t.Errorf("the PD of the original has got %d requests", n)
	}
}

// Only the safe point makes an old version count that one replica is missing.
func TestCompareAsksTheRunningPD(t *testing.T) {
	pd := newGCPD(t)
	p := newServingProd(t, pd)
	key := []byte("lost")
	putInto(t, p.far, storeTrio[:2], writeRecord(key, mvcc.WriteDelete, lateSafePoint+1,
		lateSafePoint+2))
	putInto(t, p.far, storeTrio, writeRecord(key, mvcc.WriteDelete, lateSafePoint+3,
		lateSafePoint+4), report.Record{CF: scan.CFWrite, Key: mvcc.DataKey(key, lateSafePoint+6),
		Value: mvcc.Write{Type: mvcc.WritePut, StartTS: lateSafePoint + 5, HasShortValue: true,
			ShortValue: []byte("v")}.Append(nil)})
	p.want(1, "compare", "1 different")
	p.want(1, "compare --pd tidb@h1:/pd", "1 different")
	pd.safePoint.Store(uint64(lateSafePoint + 7))
	p.want(0, "compare", "0 different")
}

func TestSpaceKnowsThatGCHasNeverRun(t *testing.T) {
	pd := newGCPD(t)
	pd.safePoint.Store(0)
	out, _ := newServingProd(t, pd).want(0, "inspect --space", "GC has never run")
	if strings.Contains(out, "safe point is unknown") {
		t.Error(out)
	}
}

func TestInspectReadsARunningCluster(t *testing.T) {
	pd := newGCPD(t)
	p := newServingProd(t, pd)
	point := lateSafePoint.String()
	for line, text := range map[string]string{
		"inspect":            "GC safe point: " + point,
		"inspect --json":     `"gc_safe_point": "` + point,
		"inspect h1:2379":    "GC safe point: " + point,
		"inspect --limits":   "TiKV runs, so replicas differ",
		"inspect --pd-steps": "no step is needed",
		"inspect --space":    "after the GC safe point, " + lateSafePoint.RFC3339(),

		"inspect --space h1:1 h1:2379": "after the GC safe point",
	} {
		if out, _ := p.want(0, line, text); strings.Contains(out, "stop pd-server") {
			t.Errorf("%s: %s", line, out)
		}
	}
	pd.isDown.Store(true)
	p.want(0, "inspect", "does not answer", "were not read: tidb@h1:/pd")
}

// serving is a cluster without a deployment. TiKV and PD hold the locks of the directories inUse.
type serving struct {
	*site
	inUse []string
}

// recordPD makes the stores name a PD. They have last run below root.
func (s serving) recordPD(pd *gcPD, root string) {
	authority := ""
	if pd.TLS != nil {
		authority = "/ca.pem"
		text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pd.Certificate().Raw})
		if err := fsys.WriteFileSync(memfs.New(s.mem), authority, text, ""); err != nil {
			s.Fatal(err)
		}
	}
	for _, dir := range s.dirs {
		hurt(s.T, s.mem, dir+"/last_tikv.toml", func([]byte) []byte {
			return fmt.Appendf(nil, "[storage]\ndata-dir = %q\n[pd]\nendpoints = [%q]\n"+
				"[security]\nca-path = %q\n", root+dir, pd.Listener.Addr(), authority)
		})
	}
}

func (s serving) want(status int, line string, texts ...string) {
	s.Helper()
	var out, talk strings.Builder
	e := memEnv(s.mem, &out, &talk)
	e.FS, e.Now = storesInUse{e.FS, s.inUse}, func() time.Time { return mistakesNow }
	if got := newApp(e).Run(s.Context(), append(strings.Fields(line), s.dirs...)); got != status {
		s.Fatalf("%s: status %d, want %d\n%s", line, got, status, &talk)
	}
	s.wantTexts(talk.String(), texts...)
}

func TestReadersAskThePDOfRunningStores(t *testing.T) {
	t.Parallel()
	pd, s := newGCPD(t), serving{newSite(t, "tidb-mistakes"), []string{"/store", "/pd"}}
	const dump = "dump --at " + earlyMistakes
	s.recordPD(pd, "")
	s.want(2, dump, "before-safe-point")
	s.want(2, dump+" /pd", "before-safe-point")
	s.want(0, "dump /pd --at "+beforeMistakes)

	pd.cluster.Add(1)
	s.want(2, dump, "it belongs to cluster", "unknown-safe-point")
	pd.isDown.Store(true)
	s.want(2, dump, "does not answer", "unknown-safe-point", "when PD answers")

	// The address in a stopped store, or in a copy, may be that of the original.
	pd.requests.Store(0)
	s.inUse = nil
	s.want(0, dump)
	s.inUse = []string{"/pd"}
	s.want(2, dump+" /pd", "unknown-safe-point")
	s.inUse = []string{"/store"}
	s.recordPD(pd, "/original")
	s.want(0, dump)
	if n := pd.requests.Load(); n > 0 {
		t.Errorf("the PD of the original has got %d requests", n)
	}
}

func TestReadersAskPDWithTheCertificatesOfTheStore(t *testing.T) {
	t.Parallel()
	pd, s := newGCPD(t), serving{newSite(t, "tidb-mistakes"), []string{"/store"}}
	pd.Server = httptest.NewUnstartedServer(nil)
	fakepd.Configure(pd.Config, pd)
	pd.EnableHTTP2 = true
	pd.StartTLS()
	defer pd.Close()
	s.recordPD(pd, "")
	s.want(2, "tables --at "+earlyMistakes, "before-safe-point")
}
