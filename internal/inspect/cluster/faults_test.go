package cluster

import (
	"math/bits"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Region 1 has the keys before "m" on the stores 1, 2 and 3. Region 2 has the rest on 3, 4 and 5.
func fiveStores(given, damaged uint, lagging uint64) *Snapshot {
	regions := []raftstate.Region{{ID: 1, EndKey: []byte("m")}, {ID: 2, StartKey: []byte("m")}}
	for i := range regions {
		for store := uint64(2*i + 1); store <= uint64(2*i+3); store++ {
			regions[i].Peers = append(regions[i].Peers, raftstate.Peer{ID: store, StoreID: store})
		}
	}
	c := new(Cluster)
	for store := uint64(1); store <= 5; store++ {
		m := &Member{Info: &Info{StoreID: store}}
		for _, r := range regions {
			p := Replica{Region: r, Term: 1, Index: 9, Committed: 9}
			if store == lagging {
				p.Index, p.Committed = 8, 8
			}
			if _, has := r.PeerOn(store); has {
				m.Replicas = append(m.Replicas, p)
			}
		}
		if given>>(store-1)&1 == 1 {
			c.Members = append(c.Members, m)
			if damaged>>(store-1)&1 == 1 {
				c.damaged = append(c.damaged, m)
			}
		}
	}
	c.rankReplicas()
	return c.Unresolved()
}

// For each set of given and of damaged stores: a damaged store matters for its own regions, unless
// two intact replicas are given. One of these has each committed entry, so one may lag.
func TestKeysThatDependOnADamagedStore(t *testing.T) {
	for n := range uint(32 * 32 * 6) {
		given, damaged, lagging := n%32, n/32%32, uint64(n/32/32)
		s := fiveStores(given, damaged, lagging)
		for i, voters := range []uint{0b00111, 0b11100} {
			at := slices.IndexFunc(s.ranges, func(r RankedRange) bool {
				return r.Has([][]byte{[]byte("za"), []byte("zx")}[i])
			})
			r, isProven := s.ranges[at], bits.OnesCount(voters&given&^damaged) >= 2
			if bits.OnesCount(voters&given) >= 2 && r.replicas[0].Index != 9 {
				t.Fatalf("given %05b, damaged %05b: a lagging replica is read", given, damaged)
			}
			for _, m := range s.damaged {
				isVoter := voters>>(m.StoreID-1)&1 == 1
				want := isVoter && !isProven || voters&given == 0
				if got := Overlap(s.findDependentKeys(m, s.damaged), r.Span); got != want {
					t.Fatalf("given %05b, damaged %05b, lagging %d: region %d depends on store "+
						"%d: %t", given, damaged, lagging, i+1, m.StoreID, got)
				}
			}
		}
	}
}

func TestLockDependsOnTheStoresOfOtherKeys(t *testing.T) {
	lock := scan.SpanOf([]byte("x"), []byte("y"))
	for damaged, want := range map[uint]bool{0b00001: false, 0b00011: true} {
		s := fiveStores(0b11111, damaged, 0)
		s.uncommitted = []Span{lock}
		if got := Overlap(s.findDependentKeys(s.damaged[0], s.damaged), lock); got != want {
			t.Errorf("damaged %05b: the lock is in doubt: %t", damaged, got)
		}
	}
}
