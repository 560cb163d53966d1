package examine

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/compare"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/scan"
)

// findPartialRewind returns the latest rewind that some stores have, while others still have
// versions that it has deleted; nil if there is none. The majority cannot decide that: it only
// shows where the operator has stopped.
func findPartialRewind(members []*cluster.Member, compared *compare.Result) *problem.PartialRewind {
	var last scan.Rewind
	for _, m := range members {
		for _, r := range m.Rewinds {
			if r.Until > last.Until {
				last = r
			}
		}
	}
	p := &problem.PartialRewind{T: last.T}
	idle := true                 // the rewound stores have taken no write since
	var others []*cluster.Member // not rewound, and with commits after T
	for _, m := range members {
		p.Dirs = append(p.Dirs, m.Dir())
		if slices.ContainsFunc(m.Rewinds,
			func(r scan.Rewind) bool { return r.T == last.T }) {
			p.Stores, p.Rewound = append(p.Stores, m.StoreID), append(p.Rewound, m.Dir())
			idle = idle && m.Newest <= last.T
		} else if m.Newest > last.T {
			others = append(others, m)
		}
	}
	// Such a store has missed the rewind only if a region that it shares with a rewound store shows
	// that. If the rows of the region were not read, the store's newest commit alone decides.
	for _, m := range others {
		// old: the newest commit of this store is in the period that the rewind has deleted.
		old := m.Newest <= last.Until
		if slices.ContainsFunc(compared.Regions, func(g compare.Region) bool {
			missedRewind := g.Verdict == compare.Differs && (old || idle) || g.Unread && old
			return missedRewind &&
				keepsReplica(g, m.StoreID) &&
				slices.ContainsFunc(p.Stores, func(id uint64) bool { return keepsReplica(g, id) })
		}) {
			p.Others = append(p.Others, m.StoreID)
		}
	}
	if len(p.Others) == 0 {
		return nil
	}
	return p
}

// keepsReplica tells whether a store has a replica of a region that outlasts the start of TiKV.
func keepsReplica(g compare.Region, store uint64) bool {
	return slices.Contains(g.StoreIDs, store) || slices.ContainsFunc(g.Apart,
		func(p compare.Apart) bool { return p.StoreID == store && !p.Replaced })
}
