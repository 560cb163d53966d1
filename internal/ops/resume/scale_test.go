package resume

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/tests/fakepd"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

var manyRegions = flag.Int("regions", 6000, "size of the cluster in TestManyRegions")

// large is a cluster of n regions that has lost store 3. It computes each region when it is asked
// for, so that the heap shows what resume keeps. The plan changes nine regions of ten, and destroys
// a peer in every thousandth. Every tenth region has a placement rule for three voters.
type large struct {
	n int

	mu                       sync.Mutex
	started, listed          bool
	requests, pages, largest int
	rulesChanged             int
}

func (c *large) key(i int) raftstate.Key {
	if i == 0 || i == c.n {
		return nil
	}
	return fmt.Appendf(nil, "t0000000050_r%014d", i)
}

func (c *large) region(i int) raftstate.Region {
	id := uint64(4*i + 4)
	return raftstate.Region{ID: id, StartKey: c.key(i), EndKey: c.key(i + 1),
		Epoch: raftstate.Epoch{ConfVer: 105, Version: 9},
		Peers: []raftstate.Peer{{ID: id + 1, StoreID: 1}, {ID: id + 2, StoreID: 2}}}
}

// files writes the plan and the results of apply, and returns the plan's name and size.
func (c *large) files(t *testing.T) (name string, size int64) {
	p := &plan.Plan{PlanID: "recover-1", ClusterID: 7, Final: true,
		Summary:     plan.Totals{Rewritten: c.n},
		AfterRepair: &restart.AfterRepair{FailedStores: []uint64{3}, Replicas: 2}}
	var actions []plan.Action
	var lines []agent.RegionResult
	for i := range c.n {
		r := c.region(i)
		if i%1000 == 0 {
			p.AfterRepair.RemovePeers = append(p.AfterRepair.RemovePeers,
				restart.DestroyedPeer{Region: r.ID, Store: 2})
		}
		if i%10 != 9 {
			actions = append(actions, plan.Action{Kind: plan.ActionRewrite, RegionID: r.ID,
				New: plan.NewState{Region: r}})
			lines = append(lines, agent.RegionResult{Region: r.ID})
			p.Regions = append(p.Regions, plan.RegionPlan{ID: r.ID, Old: r, New: r,
				Survivors: make([]plan.Survivor, 2)})
		}
	}
	p.Stores = []plan.StorePlan{{StoreID: 1, Actions: actions}, {StoreID: 2, Actions: actions}}
	p.Seal()
	name = filepath.Join(t.TempDir(), "plan.json")
	if err := agent.WritePlan(fsys.NewOS(), name, p); err != nil {
		t.Fatal(err)
	}
	for _, s := range p.Stores {
		result := agent.Result{PlanID: p.PlanID, PlanHash: p.Hash, ClusterID: 7,
			StoreID: s.StoreID, State: "done", Lines: lines}
		file := filepath.Join(filepath.Dir(name), fmt.Sprint(s.StoreID, ".result"))
		if err := commit.WriteJSON(fsys.NewOS(), file, result); err != nil {
			t.Fatal(err)
		}
	}
	st, err := os.Stat(name)
	if err != nil {
		t.Fatal(err)
	}
	return name, st.Size()
}

// regions writes a list as PD does. Before TiKV starts, PD remembers older epochs.
func (c *large) regions(w io.Writer, from, to int) {
	fmt.Fprintf(w, `{"count":%d,"regions":[`, to-from)
	for i := from; i < to; i++ {
		id := 4*i + 4
		if _, err := fmt.Fprintf(w, `%s{"id":%d,"start_key":"%s","end_key":"%s","epoch":`+
			`{"conf_ver":5,"version":9},"peers":[{"id":%d,"store_id":1},{"id":%d,"store_id":2}],`+
			`"leader":{"store_id":%d}}`, ","[:min(i-from, 1)], id, c.key(i), c.key(i+1), id+1, id+2,
			replicastate.Btoi(c.started)); err != nil {
			return
		}
	}
	fmt.Fprint(w, `]}`)
}

// record returns the i-th key of PD's etcd.
func (c *large) record(i int) (key, value string) {
	switch rules := c.n / 10; {
	case i < 3:
		return fmt.Sprintf("/pd/7/raft/s/%020d", i+1), string([]byte{8, byte(i + 1)})
	case i < 3+rules:
		group := fmt.Sprintf("TiDB_DDL_%07d", i)
		return fmt.Sprintf("/pd/7/rules/%x-31", group), fmt.Sprintf(`{"group_id":%q,"id":"1",`+
			`"start_key":"%s","end_key":"%s","role":"voter","count":3}`, group,
			c.key(i), c.key(i+1))
	}
	return "/pd/cluster_id", string(binary.BigEndian.AppendUint64(nil, 7))
}

func (c *large) keys(w io.Writer, body io.Reader) {
	var q struct {
		Key   []byte
		End   []byte `json:"range_end"`
		Limit int
	}
	_ = json.NewDecoder(body).Decode(&q)
	if q.End == nil {
		q.End = append(bytes.Clone(q.Key), 0)
	}
	find := func(key []byte) int {
		return sort.Search(4+c.n/10, func(i int) bool {
			k, _ := c.record(i)
			return k >= string(key)
		})
	}
	var page []map[string][]byte
	i, end := find(q.Key), find(q.End)
	for ; i < end && (q.Limit == 0 || len(page) < q.Limit); i++ {
		k, v := c.record(i)
		page = append(page, map[string][]byte{"key": []byte(k), "value": []byte(v)})
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"kvs": page, "more": i < end})
}

func (c *large) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests++
	var b bytes.Buffer
	switch path := strings.TrimPrefix(q.URL.Path, "/pd/api/v1/"); path {
	case "/v3/kv/range":
		c.keys(&b, q.Body)
	case "members":
		b.WriteString(`{"leader":{"name":"pd"}}`)
	case "config":
		b.WriteString(`{"replication":{"max-replicas":2,"enable-placement-rules":"true"}}`)
	case "config/rules/batch":
		for d := json.NewDecoder(q.Body); ; {
			t, err := d.Token()
			if err != nil {
				break
			}
			c.rulesChanged += replicastate.Btoi(t == "add")
		}
	case "regions/key":
		c.pages++
		limit, _ := strconv.Atoi(q.FormValue("limit"))
		key := q.FormValue("key")
		from := sort.Search(c.n-1, func(i int) bool { return string(c.key(i+1)) > key })
		c.regions(&b, from, min(from+limit, c.n))
	case "regions/replicated":
		fmt.Fprint(&b, c.listed)
	case "regions/check/miss-peer": // PD cannot send this list in pages
		c.listed = true
		c.regions(w, 0, c.n)
	default:
		b.WriteString("{}")
	}
	c.largest = max(c.largest, b.Len())
	_, _ = w.Write(b.Bytes())
}

// peakHeap returns the most bytes that were in use after a garbage collection while f ran, and all
// bytes that were allocated.
func peakHeap(f func()) (peak, allocated uint64) {
	read := func(name string) uint64 {
		s := []metrics.Sample{{Name: name}}
		metrics.Read(s)
		return s[0].Value.Uint64()
	}
	runtime.GC()
	runtime.GC() // pools survive one collection
	before, done := read("/gc/heap/allocs:bytes"), make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	for {
		select {
		case <-done:
			return peak, read("/gc/heap/allocs:bytes") - before
		case <-time.After(2 * time.Millisecond):
			peak = max(peak, read("/gc/heap/live:bytes"))
		}
	}
}

// The memory of resume does not grow with the regions, and its requests and allocations grow in
// proportion. To try a million: go test ./internal/ops/resume -run ManyRegions -v -regions 1000000
func TestManyRegions(t *testing.T) {
	fixtures.Long(t)
	c := &large{n: *manyRegions}
	file, size := c.files(t)
	pd := fakepd.Serve(c)
	defer pd.Close()
	var res *Result
	var err error
	// A closed LevelDB keeps a goroutine for a second, and with it the files of an earlier test.
	time.Sleep(1500 * time.Millisecond)
	began := time.Now()
	peak, allocated := peakHeap(func() {
		res, err = Run(t.Context(), fsys.NewOS(), Options{URL: pd.URL, Plan: file, Now: time.Now,
			State: file + ".state", Preview: func([]restart.Step) {},
			Confirm: func() (bool, error) { return true, nil },
			Sleep:   func(context.Context, time.Duration) error { return nil },
			Say: func(format string, args ...any) {
				c.mu.Lock()
				defer c.mu.Unlock()
				c.started = c.started || strings.Contains(format, "Start TiKV now")
				// This run has no stores that it could check.
				if strings.HasPrefix(format, "warning") &&
					!strings.Contains(format, "NOT checked") {
					t.Errorf(format, args...)
				}
			}})
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d regions, a plan of %d MiB: %s, %d requests, largest answer %d KiB, heap %d MiB, "+
		"%d bytes allocated for each region", c.n, size>>20, time.Since(began).Round(1e8),
		c.requests, c.largest>>10, peak>>20, allocated/uint64(c.n))
	for _, s := range res.Steps {
		if s.Kind == restart.KindReplace && s.Peers[len(s.Peers)-1].Peer == 0 {
			t.Error("a destroyed peer has no id")
		}
	}
	// All regions are read four times: those that PD remembers, the leaders, and two polls.
	if pages := 4 * ((c.n + 1023) / 1024); c.pages != pages || c.requests > pages+c.n/500+80 ||
		c.largest > 1<<20 || c.rulesChanged != c.n/10 || res.Changed.Unread {
		t.Errorf("%d pages, %d rules changed, %+v", c.pages, c.rulesChanged, res.Changed.Settings)
	}
	if limit := uint64(10<<20 + 3<<10*c.n/10); peak > limit {
		t.Errorf("the heap may have %d MiB, nearly all for the placement rules", limit>>20)
	}
	// The race detector makes pools drop their objects.
	build, _ := debug.ReadBuildInfo()
	race := slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
	if !race && allocated > uint64(c.n)*30<<10 {
		t.Error("resume may allocate 30 KiB for each region")
	}
}
