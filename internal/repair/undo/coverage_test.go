package undo

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/journal"
)

func TestUndoFirst(t *testing.T) {
	for _, c := range []struct {
		name string
		// edit gets the journal of store 1, and the directory of store 2, which has none.
		edit func(*Journal, *DirStatus)
		want bool
	}{
		{"a store has lost the repair", func(*Journal, *DirStatus) {}, true},
		{"no rows moved", func(j *Journal, _ *DirStatus) { j.Plan.CarriesRows = false }, false},
		{"it was idle", func(j *Journal, _ *DirStatus) { j.Plan.Changes = []uint64{1} }, false},
		{"no undo files", func(j *Journal, _ *DirStatus) { j.Discarded = true }, false},
		{"TiKV has run", func(j *Journal, _ *DirStatus) { j.Changed = true }, false},
		{"it is empty", func(_ *Journal, d *DirStatus) { d.Empty = true }, false},
		{"another directory", func(_ *Journal, d *DirStatus) { d.Dir = "/c" }, false},
		{"both have it", func(j *Journal, d *DirStatus) {
			d.Journals = []Journal{*j}
			d.Journals[0].StoreID = 2
		}, false},
	} {
		j := Journal{RepairID: "recover-1", Command: "recover", State: journal.Done, StoreID: 1,
			Places: []string{"/a", "/b"},
			Plan:   &Decisions{Stores: []uint64{1, 2}, Changes: []uint64{1, 2}, CarriesRows: true}}
		other := &DirStatus{Dir: "/b"}
		c.edit(&j, other)
		s := StateOf([]*DirStatus{{Dir: "/a", Journals: []Journal{j}}, other})
		if got := s.Coverage.UndoFirst; (got != nil) != c.want {
			t.Errorf("%s: the undo is %q", c.name, got)
		}
	}
}
