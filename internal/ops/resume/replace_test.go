package resume

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// PD forgets the first removal of a peer, as it does when it restarts, and refuses the second one.
// It then replaces the peer by another one on the same store, which must not be removed.
func TestDestroyedPeerIsRemovedUntilItIsGone(t *testing.T) {
	removals := 0
	f := newFake(t)
	f.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == "POST":
			if removals++; removals == 2 {
				http.Error(w, "failed to add operator, maybe already have one", 500)
			}
		case r.URL.Path == "/pd/api/v1/region/id/7":
			peer := 70
			if removals == 3 {
				peer = 71
			}
			fmt.Fprintf(w, `{"id":7,"peers":[{"id":%d,"store_id":4}]}`, peer)
		default:
			fmt.Fprint(w, `{"count":0,"regions":[]}`)
		}
	})
	f.saved.Steps = []restart.Step{{Kind: restart.KindReplace,
		Peers:    []restart.DestroyedPeer{{Region: 7, Store: 4, Peer: 70}},
		Requests: []pdstate.Request{{Method: "POST", Path: "operators", Body: "{}"}}}}
	if err := f.doSteps(t.Context()); err != nil {
		t.Fatal(err)
	}
	if removals != 3 {
		t.Errorf("%d removals, want 3", removals)
	}
}

// The destroyed peer is a learner, so its region lacks a voter until PD has replaced that peer.
func TestDestroyedLearnerIsRemovedBeforeTheWait(t *testing.T) {
	f := newFake(t)
	f.regions = cover(1)
	region := &f.regions[0]
	region.Peers = append(region.Peers, pdclient.Peer{ID: 70, Store: 2, Role: "Learner"})
	f.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "POST" {
			region.Peers[1] = pdclient.Peer{ID: 71, Store: 2, Role: "Voter"}
		}
		fmt.Fprintf(w, `{"id":1,"peers":[{"id":%d,"store_id":2}]}`, region.Peers[1].ID)
	})
	f.saved.MaxReplicas, f.saved.Done = 2, 1
	f.saved.Steps = append(f.saved.Steps, restart.Step{Kind: restart.KindComplete},
		restart.Step{Kind: restart.KindReplace,
			Peers:    []restart.DestroyedPeer{{Region: 1, Store: 2, Peer: 70}},
			Requests: []pdstate.Request{{Method: "POST", Path: "operators", Body: "{}"}}})
	if err := f.doSteps(t.Context()); err != nil || f.slept >= replicaStall {
		t.Errorf("%v, after %s: %s", err, f.slept, &f.said)
	}
}
