package resume

import (
	"slices"
	"testing"
)

func TestTiFlashIsAClientWhileItSendsHeartbeats(t *testing.T) {
	store := func(id, state string) string {
		return `{"store":{"id":` + id + `,"state_name":"` + state + `"},"status":{"capacity":"1TiB"}}`
	}
	for stores, want := range map[string][]string{
		store("9", "Up"):                       {"TiFlash on store 9"},
		store("9", "Disconnected"):             nil,
		`{"store":{"id":9,"state_name":"Up"}}`: nil, // it has not run since PD started
		// An interrupted run has started TiKV.
		store("9", "Up") + "," + store("1", "Up") + "," + store("2", "Up"): nil,
	} {
		f := newFake(t)
		f.stores, f.m.TiFlash = stores, []uint64{9}
		if got, err := f.liveClients(t.Context()); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v", stores, got, err)
		}
	}
}
