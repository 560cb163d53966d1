package resume

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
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
