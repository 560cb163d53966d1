package compare

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/scan"
)

// findPartialRewind finds a rewind that the operator has done on only some stores. It looks at the
// latest rewind of any store, and returns nil if no store has missed that one.
//
// For example, store 1 was rewound to T, and stores 2 and 3 still have later versions. A vote would
// blame store 1. But that majority only shows where the operator has stopped.
//
// In the result, Stores and Rewound are the ids and directories of the rewound stores. Others are
// the ids of the stores that have missed the rewind.
func findPartialRewind(members []*cluster.Member, compared *Result) *problem.PartialRewind {
	// A rewind has deleted the versions in (T, Until].
	var last scan.Rewind
	for _, m := range members {
		for _, r := range m.Rewinds {
			if r.Until > last.Until {
				last = r
			}
		}
	}
	p := &problem.PartialRewind{T: last.T}
	noWriteSince := true           // the rewound stores have taken no write since
	var suspects []*cluster.Member // not rewound, and with commits after T
	for _, m := range members {
		p.Dirs = append(p.Dirs, m.Dir())
		if slices.ContainsFunc(m.Rewinds,
			func(r scan.Rewind) bool { return r.T == last.T }) {
			p.Stores, p.Rewound = append(p.Stores, m.StoreID), append(p.Rewound, m.Dir())
			noWriteSince = noWriteSince && m.Newest <= last.T
		} else if m.Newest > last.T {
			suspects = append(suspects, m)
		}
	}
	// A commit after T is no proof yet: clients may have written it after the rewind. It is suspect
	// in two cases. Either the store's newest commit is in the deleted period, or the rewound
	// stores have no commit after T at all.
	//
	// The store must also share a region with a rewound store, and the replicas of that region must
	// differ. If their rows were not compared (Unread), the first case is enough.
	for _, m := range suspects {
		// m.Newest is the newest commit of the store.
		endsInPeriod := m.Newest <= last.Until
		showsMissedRewind := func(g Region) bool {
			differs := g.Verdict == Differs
			hasDeletedCommits := endsInPeriod && (differs || g.Unread)
			aheadOfRewound := noWriteSince && differs
			if !hasDeletedCommits && !aheadOfRewound {
				return false
			}
			hasReplica := func(store uint64) bool { return keepsReplica(g, store) }
			return hasReplica(m.StoreID) && slices.ContainsFunc(p.Stores, hasReplica)
		}
		if slices.ContainsFunc(compared.Regions, showsMissedRewind) {
			p.Others = append(p.Others, m.StoreID)
		}
	}
	if len(p.Others) == 0 {
		return nil
	}
	return p
}

// keepsReplica tells whether a store has a replica of a region that outlasts the start of TiKV.
// g.StoreIDs has the replicas that were compared at the same log index, and g.Apart all others.
// Replaced means that TiKV deletes the replica, or overwrites it with a snapshot.
func keepsReplica(g Region, store uint64) bool {
	return slices.Contains(g.StoreIDs, store) || slices.ContainsFunc(g.Apart,
		func(p Apart) bool { return p.StoreID == store && !p.Replaced })
}
