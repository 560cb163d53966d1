// Package invariants judges the raft state of a replica after an edit.
package invariants

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Broken returns the invariants of raftstate.Derived that do not hold, with their numbers.
func Broken(d raftstate.Derived) []string {
	var broken []string
	le := func(an string, a uint64, bn string, b uint64) {
		if a > b {
			broken = append(broken, fmt.Sprintf("%s %d ≤ %s %d", an, a, bn, b))
		}
	}
	le("truncated", d.Truncated.Index, "applied", d.Applied)
	le("applied", d.Applied, "commit", d.Commit)
	le("commit", d.Commit, "last", d.Last)
	if d.CommitTerm != 0 { // a region just split off has none yet
		le("truncated.term", d.Truncated.Term, "commit_term", d.CommitTerm)
	}
	le("commit_term", d.CommitTerm, "hard_state.term", d.Term)
	return broken
}
