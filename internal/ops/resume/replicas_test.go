package resume

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// On Kubernetes, new stores may run already. So max-replicas must be back before PD balances.
func TestRestoresReplicasOnKubernetes(t *testing.T) {
	for _, c := range []struct {
		inPD, status int
		sent         string
		isLeft       bool
	}{
		{1, http.StatusOK, `{"max-replicas":3}`, false},
		{1, http.StatusBadRequest, `{"max-replicas":3}`, true},
		{5, http.StatusOK, "", true}, // the operator's newer value
	} {
		f, sent := newFake(t), ""
		f.HandleFunc("POST /v3/kv/range", func(w http.ResponseWriter, _ *http.Request) {
			// /pd/cluster_id is 7.
			fmt.Fprint(w, `{"kvs":[{"key":"L3BkL2NsdXN0ZXJfaWQ=","value":"AAAAAAAAAAc="}]}`)
		})
		f.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/pd/api/v1/config/replicate" && r.Method == "POST" {
				body, _ := io.ReadAll(r.Body)
				sent = string(body)
				w.WriteHeader(c.status)
			}
			fmt.Fprintf(w, `{"replication":{"max-replicas":%d,"enable-placement-rules":"false"}}`,
				c.inPD)
		})
		f.saved.Steps = restart.Steps(restart.Input{Tools: restart.Tools{StartsNewStores: true},
			Live: &pdstate.ClusterState{MaxReplicas: 3}, Stores: []restart.KeptStore{{StoreID: 1}},
			Repair: &restart.AfterRepair{FailedStores: []uint64{2, 3}}})
		restores := func(s restart.Step) bool { return s.Kind == restart.KindRestore }
		i := slices.IndexFunc(f.saved.Steps, restores)
		if i < 0 || f.saved.Steps[i-1].Kind != restart.KindComplete {
			t.Fatalf("no step restores the replicas once they are complete: %+v", f.saved.Steps)
		}
		if err := f.beginStep(t.Context(), f.saved.Steps[i]); err != nil {
			t.Fatal(err)
		}
		isLeft := slices.ContainsFunc(f.saved.stepsForPeople(), restores)
		if sent != c.sent || isLeft != c.isLeft {
			t.Errorf("%+v: sent %q; left for people: %v", c, sent, isLeft)
		}
	}
}
