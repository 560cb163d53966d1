package pd

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

func TestMembersWithTwoHistories(t *testing.T) {
	// at is a member at an entry of one history, in which all values grow.
	at := func(id, entry uint64, changes ...func(*MemberState)) *MemberState {
		k := member(id, entry)
		k.Etcd.Revision, k.AllocID = int64(entry), &Number{Value: 10 * entry}
		k.TSO.Exact = &Window{Timestamp: Timestamp{TS: mvcc.TS(entry) << 30}}
		for _, change := range changes {
			change(k)
		}
		k.TSO.All = []Window{*k.TSO.Exact}
		return k
	}
	raisedIDs := func(k *MemberState) { k.AllocID.Value = 100_000_000 }
	servedLater := func(k *MemberState) { k.TSO.Exact.TS = 500 << 30 }
	forced := func(k *MemberState) {
		k.Etcd.Members, k.Etcd.Removed = k.Etcd.Members[:1], []uint64{2, 3}
	}
	scaledIn := func(k *MemberState) {
		k.Etcd.Members, k.Etcd.Removed = k.Etcd.Members[:2], []uint64{3}
	}
	for _, c := range []struct {
		story   string
		members []*MemberState
		sign    pdstate.SplitSign
		keep    string
	}{
		{"equal", []*MemberState{at(1, 100), at(2, 100)}, "", "/pd1"},
		{"one lags far", []*MemberState{at(1, 5), at(2, 100), at(3, 99)}, "", "/pd2"},
		{"one has missed its removal", []*MemberState{at(1, 100, scaledIn), at(2, 100, scaledIn),
			at(3, 90)}, "", "/pd1"},
		{"one has missed the join of another", []*MemberState{at(3, 100),
			at(1, 90, func(k *MemberState) { k.Etcd.Members = k.Etcd.Members[:2] })}, "", "/pd3"},
		{"damage has taken a key", []*MemberState{at(1, 100), at(2, 100, func(k *MemberState) {
			k.AllocID, k.Etcd.Damage = nil, []string{"a page"}
		})}, "", "/pd1"},
		{"two etcd clusters", []*MemberState{at(1, 100),
			at(2, 7, servedLater, func(k *MemberState) { k.Etcd.ClusterID = 7 })},
			pdstate.SplitClusterIDs, "/pd2"},
		{"one index, other ids", []*MemberState{at(1, 100), at(2, 100, raisedIDs)},
			pdstate.SplitSameIndex, "/pd1"},
		{"behind with higher ids", []*MemberState{at(1, 100), at(2, 9, raisedIDs)},
			pdstate.SplitBehind, "/pd1"},
		{"behind with a later timestamp", []*MemberState{at(1, 100), at(2, 9, servedLater)},
			pdstate.SplitBehind, "/pd2"},
		{"a removed member has served on", []*MemberState{at(1, 100, forced), at(2, 120)},
			pdstate.SplitExpelled, "/pd2"},
		{"the removed members are a majority", []*MemberState{at(1, 100, forced), at(2, 90),
			at(3, 90)}, pdstate.SplitExpelled, "/pd1"},
	} {
		_, e, err := Join(c.members)
		if err != nil {
			t.Fatal(c.story, err)
		}
		var sign pdstate.SplitSign
		if e.Split != nil {
			sign = e.Split.Sign
		}
		if sign != c.sign || e.Newest.Dir != c.keep || e.Majority() != (sign == "") {
			t.Errorf("%s: sign %q, keeps %s, majority %t", c.story, sign, e.Newest.Dir,
				e.Majority())
		}
	}
}
