package resume

import (
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// scaleIn plays PD's records of store 2, with the refusals of PD 8.5.7. It returns the state; "" if
// PD has forgotten the store. An Offline store becomes a tombstone while resume sleeps.
func scaleIn(f *fake, state string, destroyed bool) *string {
	set := func(s string) {
		state, f.stores = s, store(1, "Up", "0B")
		if s == "Up" || s == "Offline" {
			f.stores += "," + store(2, s, "0B")
		}
	}
	set(state)
	f.tick = func() error {
		if state == "Offline" {
			set("Tombstone")
		}
		return nil
	}
	f.HandleFunc("/pd/api/v1/stores/remove-tombstone", func(http.ResponseWriter, *http.Request) {
		if state == "Tombstone" {
			set("")
		}
	})
	handle := func(w http.ResponseWriter, q *http.Request) {
		switch {
		case state == "":
			http.Error(w, "store 2 not found", http.StatusNotFound)
		case q.Method == "GET":
			fmt.Fprint(w, store(2, state, "0B"))
		case state == "Tombstone":
			http.Error(w, "store 2 has been removed", http.StatusGone)
		case q.Method == "DELETE":
			set("Offline")
		case destroyed:
			http.Error(w, "store 2 has been physically destroyed", http.StatusBadRequest)
		default:
			set("Up")
		}
	}
	f.HandleFunc("/pd/api/v1/store/2", handle)
	f.HandleFunc("/pd/api/v1/store/2/state", handle)
	return &state
}

func stepOf(kind restart.Kind, in restart.Input) restart.Step {
	all := restart.Steps(in)
	return all[slices.IndexFunc(all, func(s restart.Step) bool { return s.Kind == kind })]
}

// PD accepts a survivor when TiKV starts, however far its scale-in has come since the preview. A
// state file of 0.2.0 has no step for that, and begins with the start of TiKV.
func TestSurvivorIsAccepted(t *testing.T) {
	in := restart.Input{Stores: []restart.KeptStore{{StoreID: 1}, {StoreID: 2}},
		Live: &pdstate.ClusterState{Stores: []pdstate.Store{{ID: 1}, {ID: 2, State: "Offline"}}}}
	for _, kind := range []restart.Kind{restart.KindCancelScaleIn, restart.KindStart} {
		for _, c := range []struct {
			state     string
			destroyed bool
			want      string
		}{{"Offline", false, "Up"}, {"Offline", true, ""}, {"Tombstone", false, ""},
			{"", false, ""}} {
			f := newFake(t)
			f.regions, f.saved.Steps = cover(1), []restart.Step{stepOf(kind, in)}
			state := scaleIn(f, c.state, c.destroyed)
			if err := f.doSteps(t.Context()); err != nil || *state != c.want {
				t.Errorf("%s, %+v: the store is %q, %v", kind, c, *state, err)
			}
		}
	}
}

// After Ctrl-C, a lost store may be in any state when its step is repeated.
func TestTombstoneAgain(t *testing.T) {
	in := restart.Input{Stores: []restart.KeptStore{{StoreID: 1}},
		Live: &pdstate.ClusterState{Stores: []pdstate.Store{{ID: 1}, {ID: 2}}}}
	for _, was := range []string{"Up", "Offline", "Tombstone", ""} {
		f := newFake(t)
		f.saved.Steps = []restart.Step{stepOf(restart.KindTombstone, in)}
		state := scaleIn(f, was, true)
		if err := f.doSteps(t.Context()); err != nil || was != "" && *state != "Tombstone" {
			t.Errorf("%q: the store is %q, %v", was, *state, err)
		}
	}
}
