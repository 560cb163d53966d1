package recommend

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
)

// WithoutHarmless returns the directory without the problems that need no action. If a name is so
// frequent that d.More counts it, its problems stay: the facts of the counted ones are unknown.
func (d Dir) WithoutHarmless() Dir {
	d.Problems = slices.DeleteFunc(slices.Clone(d.Problems),
		func(p problem.Problem) bool { return isHarmless(p) && d.More[p.Name()] == 0 })
	return d
}

// isHarmless lists the problems that are known to lose no data, and that TiKV or TiDB ignores or
// ends by itself. The severity does not tell that: a stalled GC is only a note, but needs action.
func isHarmless(p problem.Problem) bool {
	switch facts := problem.Facts(p).(type) {
	case *problem.RepeatedSequence, *problem.MissingValue, *problem.OrphanRow, *problem.StaleLock,
		*problem.PDSchema:
		return p.Severity() == problem.Info
	case *problem.LeftoverFiles: // an import that can continue must end before a rewind
		return !facts.Import || facts.Fit == 0
	case *problem.RegionTransition:
		return facts.State == "Merging" || facts.State == "Unavailable"
	case *problem.RegionLeftover: // without a state, the region itself may be lost
		return facts.State != ""
	case *problem.RaftEntries:
		return facts.Compacted
	}
	return false
}
