package resume

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// From the moment at which resume asks for TiKV, PD refuses the lost store 3: by its label, or as a
// tombstone. PD makes the tombstone after 10 s, unless a region on the store has reported.
func TestLostStoreIsNeverAccepted(t *testing.T) {
	for _, c := range []struct {
		name                   string
		noLabels, hasRegions   bool
		atOnce, strictAtTheEnd bool
	}{
		{name: "as a rule", atOnce: true},
		{name: "PD refuses the label", noLabels: true},
		{name: "no tombstone", hasRegions: true, atOnce: true, strictAtTheEnd: true},
	} {
		f := newFake(t)
		f.regions, f.saved.Steps = cover(1), restart.Steps(restart.Input{NoRegions: true,
			Stores: []restart.KeptStore{{StoreID: 1}},
			Live: &pdstate.ClusterState{MaxReplicas: 1, Stores: []pdstate.Store{{ID: 1},
				{ID: 3}}}})
		var labelled, strict, started bool
		f.stores = store(3, "Offline", "0B")
		check := func() {
			if started && f.stores != "" && !(labelled && strict) {
				t.Errorf("%s: PD accepts the lost store after %s", c.name, f.slept)
			}
		}
		f.HandleFunc("/pd/api/v1/", func(w http.ResponseWriter, q *http.Request) {
			body, _ := io.ReadAll(q.Body)
			switch strings.TrimPrefix(q.URL.Path, "/pd/api/v1/") {
			case "store/3/label":
				labelled = !c.noLabels
				if c.noLabels {
					w.WriteHeader(http.StatusForbidden)
				}
			case "config/replicate":
				strict = string(body) == `{"strictly-match-label":"true"}`
			}
			check()
			fmt.Fprint(w, "{}")
		})
		f.tick = func() error {
			if f.slept >= 10*time.Second && !c.hasRegions {
				f.stores = ""
			}
			return nil
		}
		f.Say = func(format string, _ ...any) {
			if !strings.Contains(format, "Start TiKV now") {
				return
			}
			started = true
			if (f.slept == 0) != c.atOnce {
				t.Errorf("%s: TiKV starts after %s", c.name, f.slept)
			}
			check()
			if c.hasRegions {
				f.stores = `{"store":{"id":3,"state_name":"Offline"},"status":{"region_count":1}}`
			}
		}
		if err := f.doSteps(t.Context()); err != nil || !started || strict != c.strictAtTheEnd ||
			strict != (len(f.unmetWaits) == 1) {
			t.Errorf("%s: %v, strict: %t, left: %v", c.name, err, strict, f.unmetWaits)
		}
	}
}

// resume refuses if TiKV runs on a store that the repair has given up.
func TestLostStoreRuns(t *testing.T) {
	f := newFake(t)
	f.stores = store(1, "Up", "0B") + "," + store(3, "Up", "1TiB")
	err := f.checkTiKVStopped(t.Context(), append(f.saved.Steps,
		restart.Step{Kind: restart.KindTombstone, Stores: []uint64{3}}))
	if !errors.Is(err, errs.ErrInUse) || !strings.Contains(err.Error(), "store 3, which") {
		t.Error(err)
	}
}
