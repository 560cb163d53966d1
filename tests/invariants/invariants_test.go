package invariants

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

func TestBroken(t *testing.T) {
	healthy := raftstate.Derived{Truncated: raftstate.TruncatedState{Index: 10, Term: 6},
		Applied: 20,
		Commit:  20, Last: 25, CommitTerm: 7, Term: 7}
	if b := Broken(healthy); b != nil {
		t.Fatal(b)
	}
	for _, c := range []struct {
		change func(d *raftstate.Derived)
		want   string
	}{
		{func(d *raftstate.Derived) { d.Truncated.Index = 21 }, "truncated 21 ≤ applied 20"},
		{func(d *raftstate.Derived) { d.Applied = 21 }, "applied 21 ≤ commit 20"},
		{func(d *raftstate.Derived) { d.Commit = 26 }, "commit 26 ≤ last 25"},
		{func(d *raftstate.Derived) { d.Truncated.Term = 8 }, "truncated.term 8 ≤ commit_term 7"},
		{func(d *raftstate.Derived) { d.CommitTerm = 8 }, "commit_term 8 ≤ hard_state.term 7"},
	} {
		d := healthy
		c.change(&d)
		if got := Broken(d); len(got) != 1 || got[0] != c.want {
			t.Errorf("got %v, expected %s", got, c.want)
		}
	}
}
