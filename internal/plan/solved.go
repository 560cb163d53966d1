package plan

import (
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Solve tells whether the actions of a store make one of its problems disappear. It changes
// nothing.
//
// Only a problem about one record with wrong timestamps can disappear (problem.WrongRecord). It
// does if the actions delete the replica with that record, and no region on the store takes over
// the rows.
func Solve(actions []Action, p problem.Problem) (solved bool) {
	user, ok := problem.WrongRecord(p)
	if !ok {
		return false
	}
	key := mvcc.EncodeBytes(nil, user)
	for _, a := range actions {
		if r := a.New.Region; keyrange.HasKey([]keyrange.Span{{Start: r.StartKey, End: r.EndKey}},
			key) {
			// The record stays if a region is kept or created at its key. It also stays if a
			// deleted replica first applies its log: the plan does that only to hand the rows to
			// another region.
			if a.Kind != ActionTombstone || a.Apply != nil {
				return false
			}
			// Without an Old fingerprint, the store had no replica, and the tombstone deletes
			// nothing.
			solved = solved || a.Old != replicastate.Fingerprint{}
		}
	}
	return solved
}
