package plan

import (
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// Solve tells whether the actions of a store solve one of its problems: they delete the replica
// that has the wrong record, and no other replica takes over its rows.
func Solve(actions []Action, p problem.Problem) (solved bool) {
	user, ok := problem.WrongRecord(p)
	if !ok {
		return false
	}
	key := mvcc.EncodeBytes(nil, user)
	for _, a := range actions {
		if r := a.New.Region; HasKey([]Span{{Start: r.StartKey, End: r.EndKey}}, key) {
			if a.Kind != ActionTombstone || a.Apply != nil {
				return false
			}
			solved = solved || a.Old != Fingerprint{}
		}
	}
	return solved
}
