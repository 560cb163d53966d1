package raftstate

import (
	"testing"

	"go.etcd.io/raft/v3/confchange"
	"go.etcd.io/raft/v3/tracker"
)

// The start check refuses exactly the peers that the raft library refuses.
func TestPeersAsRaftSeesThem(t *testing.T) {
	roles := []PeerRole{Voter, Learner, IncomingVoter, DemotingVoter, 9}
	var try func(peers []Peer)
	try = func(peers []Peer) {
		if len(peers) > 0 {
			in := healthy()
			in.Region.Region.Peers = peers
			cs, _ := confState(in.Region.Region)
			_, _, err := confchange.Restore(
				confchange.Changer{Tracker: tracker.MakeProgressTracker(1, 0), LastIndex: 25}, cs)
			refused := false
			for _, v := range StartCheck(in) {
				refused = refused || v.Rule == RuleConfState
			}
			if refused != (err != nil) {
				t.Fatalf("%+v: refused %v, but raft says %v", peers, refused, err)
			}
		}
		for i := 0; len(peers) < 3 && i < 4*len(roles); i++ {
			try(append(peers, Peer{ID: uint64(i % 4), StoreID: 1, Role: roles[i/4]}))
		}
	}
	try(nil)
}

// A repair checks each region four times.
func TestStartCheckIsCheap(t *testing.T) {
	in := healthy()
	if n := testing.AllocsPerRun(10, func() { StartCheck(in) }); n > 10 {
		t.Errorf("%.0f allocations", n)
	}
}
