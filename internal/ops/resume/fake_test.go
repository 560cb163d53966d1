package resume

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"sort"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/tests/fakepd"
)

// fake is a PD of cluster 7, and a run with it. The clock of the run moves only while it sleeps.
type fake struct {
	*run
	*http.ServeMux
	regions []pdclient.Region // in the order of their keys
	missing []pdclient.Region // PD's list of regions that lack a peer
	stores  string            // the elements of PD's list
	pages   int               // of regions, so far
	slept   time.Duration
	said    strings.Builder
	// tick is called after each sleep. Its error ends the wait.
	tick func() error
}

func newFake(t *testing.T) *fake {
	f := &fake{ServeMux: http.NewServeMux(), tick: func() error { return nil }}
	f.HandleFunc("/v3/kv/range", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"kvs":[{"key":"","value":"AAAAAAAAAAc="}]}`)
	})
	f.HandleFunc("/pd/api/v1/regions/check/", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(map[string]any{"regions": f.missing})
	})
	f.HandleFunc("/pd/api/v1/stores", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"stores":[%s]}`, f.stores)
	})
	f.HandleFunc("/pd/api/v1/regions/key", func(w http.ResponseWriter, q *http.Request) {
		f.pages++
		key := fmt.Sprintf("%X", q.FormValue("key"))
		limit, _ := strconv.Atoi(q.FormValue("limit"))
		rest := f.regions[sort.Search(len(f.regions), func(i int) bool {
			return f.regions[i].End == "" || f.regions[i].End > key
		}):]
		_ = json.NewEncoder(w).Encode(map[string]any{"regions": rest[:min(limit, len(rest))]})
	})
	s := fakepd.Serve(f.ServeMux)
	t.Cleanup(s.Close)
	client, err := pdclient.New(fsys.NewOS(), pdclient.Options{URL: s.URL})
	if err != nil {
		t.Fatal(err)
	}
	f.run = &run{fs: fsys.NewOS(), pd: client, saved: &savedState{Format: stateFormat, ClusterID: 7,
		Steps: []restart.Step{{Kind: restart.KindStart, Stores: []uint64{1, 2}}}},
		Options: Options{State: filepath.Join(t.TempDir(), "state"),
			Now: func() time.Time { return time.Unix(0, 0).Add(f.slept) },
			Say: func(format string, a ...any) { fmt.Fprintf(&f.said, format+"\n", a...) },
			Sleep: func(_ context.Context, d time.Duration) error {
				if f.slept += d; f.slept > time.Hour {
					t.Fatalf("it waits for ever:\n%s", f.said.String())
				}
				return f.tick()
			}}}
	return f
}

// cover returns n regions that cover all keys, with a leader on store 1.
func cover(n int) []pdclient.Region {
	out := make([]pdclient.Region, n)
	for i := range out {
		leader := pdclient.Peer{ID: uint64(n + i + 1), Store: 1, Role: "Voter"}
		out[i] = pdclient.Region{ID: uint64(i + 1), Peers: []pdclient.Peer{leader}, Leader: leader}
		if i > 0 {
			out[i].Start = fmt.Sprintf("74%08X", i)
			out[i-1].End = out[i].Start
		}
	}
	return out
}
