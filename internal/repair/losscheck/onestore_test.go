package losscheck

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// twoStores returns a checker for the deletion of region 7 on store 1, whose entry 100 is not known
// to be committed. change alters the replica on store 2.
func twoStores(change func(*Replica)) *checker {
	g := &checker{actions: map[uint64][]plan.Action{1: {{Kind: plan.ActionTombstone, RegionID: 7}}}}
	for store := uint64(1); store <= 2; store++ {
		r := Replica{Applied: 99, Commit: 99, Last: 100, Term: 6, Region: &raftstate.Region{ID: 7,
			Epoch: raftstate.Epoch{ConfVer: 5, Version: 5},
			Peers: []raftstate.Peer{{ID: 11, StoreID: 1}, {ID: 12, StoreID: 2}}}}
		if store == 2 {
			change(&r)
		}
		g.members = append(g.members,
			&member{Description: Description{StoreID: store, Replicas: []Replica{r}}})
	}
	return g
}

func TestUndecidedEntriesCountAsCommitted(t *testing.T) {
	for name, c := range map[string]struct {
		other func(*Replica)
		want  uint64
	}{
		"has lost the entry": {func(r *Replica) { r.Last = 99 }, 100},
		"later leader":       {func(r *Replica) { r.Term++ }, 99},
		"later split":        {func(r *Replica) { r.Region.Epoch.Version++ }, 99},
		"later, but stuck":   {func(r *Replica) { r.Term, r.Stuck = 7, true }, 100},
	} {
		g := twoStores(c.other)
		g.includeUndecidedEntries(g.members[0])
		if got := g.members[0].Replicas[0].Commit; got != c.want {
			t.Errorf("%s: rows count up to entry %d, want %d", name, got, c.want)
		}
	}
}

func TestRemovedReplicaKeepsNoRow(t *testing.T) {
	for peer, want := range map[uint64]int{12: 1, 9: 0} {
		g := twoStores(func(r *Replica) { r.Region.Epoch.ConfVer, r.Region.Peers[1].ID = 3, peer })
		g.forgetRemovedReplicas(g.members[0])
		if got := len(g.members[1].Replicas); got != want {
			t.Errorf("peer %d: %d replicas count, want %d", peer, got, want)
		}
	}
}
