package pd

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Members of one etcd cluster apply the same log, so the database of a lagging member is an earlier
// state of the others. pd-recover and --force-new-cluster end that if a member keeps its old data.
// This file finds members whose databases cannot come from one log.

// findSplit returns the first sign that the members have different histories; nil if there is none.
// A member that cannot start, or whose database is damaged, proves nothing.
func findSplit(ks []*MemberState) *pdstate.Split {
	intact := slices.DeleteFunc(slices.Clone(ks),
		func(k *MemberState) bool { return k.isLost() || len(k.Etcd.Damage) > 0 })
	for _, a := range intact {
		for _, b := range intact {
			if sign := findSignOfSplit(a, b, intact); sign != "" {
				return &pdstate.Split{Sign: sign, Dir: a.Dir, Other: b.Dir}
			}
		}
	}
	return nil
}

// findSignOfSplit compares a with b. It finds some signs only in one order of the two.
func findSignOfSplit(a, b *MemberState, all []*MemberState) pdstate.SplitSign {
	// These values only grow.
	hasMore := a.Etcd.Revision > b.Etcd.Revision || a.boundOfIDs() > b.boundOfIDs() ||
		a.endOfWindow() > b.endOfWindow()
	switch x, y := a.Etcd, b.Etcd; {
	case x.ClusterID != y.ClusterID && x.ClusterID != 0 && y.ClusterID != 0:
		return pdstate.SplitClusterIDs
	case b.hasExpelled(a) && (hasMore || b.hasExpelledMajority(a, all)):
		return pdstate.SplitExpelled
	case hasMore && x.Index == y.Index:
		return pdstate.SplitSameIndex
	case hasMore && x.Index < y.Index:
		return pdstate.SplitBehind
	}
	return ""
}

// hasExpelled tells whether k has removed a member that does not know of it.
func (k *MemberState) hasExpelled(other *MemberState) bool {
	id := other.Etcd.MemberID
	return slices.Contains(k.Etcd.Removed, id) &&
		slices.ContainsFunc(other.Etcd.Members, func(m EtcdMember) bool { return m.ID == id })
}

// hasExpelledMajority tells whether the members that k has expelled can elect a leader of their
// own, by the member list of one of them.
func (k *MemberState) hasExpelledMajority(one *MemberState, all []*MemberState) bool {
	votes := 0
	for _, m := range one.Etcd.Members {
		if slices.ContainsFunc(all,
			func(x *MemberState) bool { return x.Etcd.MemberID == m.ID && k.hasExpelled(x) }) {
			votes++
		}
	}
	return votes > len(one.Etcd.Members)/2
}

func (k *MemberState) boundOfIDs() uint64 {
	if k.AllocID == nil {
		return 0
	}
	return k.AllocID.Value
}

func (k *MemberState) endOfWindow() mvcc.TS {
	if k.TSO.Exact == nil {
		return 0
	}
	return k.TSO.Exact.TS
}

// byLastService orders members of different histories, whose indexes cannot be compared. The member
// that has given out timestamps last has the newest records of stores and rules.
func byLastService(a, b *MemberState) int {
	x, _ := a.TSOFloor()
	y, _ := b.TSOFloor()
	return cmp.Or(cmp.Compare(x, y), cmp.Compare(a.Etcd.Revision, b.Etcd.Revision), byIndex(a, b))
}
