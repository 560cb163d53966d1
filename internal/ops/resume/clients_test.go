package resume

import (
	"context"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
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
		f.stores, f.saved.TiFlash = stores, []uint64{9}
		if got, _, err := f.findLiveClients(t.Context()); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v", stores, got, err)
		}
	}
}

func TestTiDBIsNotStartedOverCountersThatAreBehind(t *testing.T) {
	for _, c := range []restart.Counters{{Behind: []restart.Counter{{SQL: "ALTER"}}},
		{Unchecked: []restart.Counter{{Table: "d.s"}}}} {
		f := newFake(t)
		var shown []restart.Step
		started := false
		f.saved.Steps, f.Preview = c.Steps(), func(s []restart.Step) { shown = s }
		f.Launcher = &Launcher{TiDB: func(context.Context) error { started = true; return nil }}
		err := f.startClients(t.Context(), restart.Step{})
		if err != nil || started != c.Holds() || len(shown) != len(c.Behind) {
			t.Errorf("%+v: started %t, shown %v, %v", c, started, shown, err)
		}
	}
}
