package undo

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
)

// doneRepair has changed its store from one fingerprint to another, and has accepted problems.
func doneRepair(id string, before, after byte, accepted ...string) *Repair {
	return &Repair{
		Result: &agent.Result{Before: replicastate.Fingerprint{before},
			After: replicastate.Fingerprint{after}},
		journal: Journal{RepairID: id, State: journal.Done,
			LossSummary: (*loss.Summary)(nil).Accept(accepted...)}}
}

func TestLossesOfOneOutageAreMerged(t *testing.T) {
	first := func() *Repair { return doneRepair("a", 1, 2, "empty-region", "lost-schema") }
	for name, c := range map[string]struct {
		repairs []*Repair
		want    []string
	}{
		"in a row": {[]*Repair{first(), doneRepair("z", 2, 3, "raw-data")},
			[]string{"empty-region", "lost-schema", "raw-data"}},
		"with an edit that loses nothing": {[]*Repair{first(), doneRepair("b", 2, 3),
			doneRepair("z", 3, 4, "raw-data")},
			[]string{"empty-region", "lost-schema", "raw-data"}},
		"TiKV has run": {[]*Repair{first(), doneRepair("z", 7, 8, "raw-data")},
			[]string{"lost-schema", "raw-data"}},
		"on another store, before TiKV ran": {[]*Repair{first()}, []string{"lost-schema"}},
	} {
		forgetOldLosses(c.repairs)
		store := new(DirStatus)
		for _, b := range c.repairs {
			b.journal.Changed = b.journal.RepairID != "z"
			store.Journals = append(store.Journals, b.journal)
		}
		got := mergeLosses([]*DirStatus{store, store}, "z")
		if !slices.Equal(got.Accepted, c.want) {
			t.Errorf("%s: %q, want %q", name, got.Accepted, c.want)
		}
	}
}
