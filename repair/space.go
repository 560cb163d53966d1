package repair

import (
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/space"
)

// checkSpace adds a warning to the plan for each disk that is too small. The caller must seal the
// plan, also without a warning: the order of its problems may have changed.
func (s *Summary) checkSpace() {
	if s.Reports == nil || !s.Plan.Final || s.Plan.Busy() == 0 {
		return
	}
	written := map[uint64]int64{}
	for _, r := range s.Stores {
		if p := r.Preview(); p != nil {
			written[r.StoreID] = p.SpaceNeeded
		}
	}
	low, known := space.Check(s.Plan, s.Reports, written)
	s.EnoughSpace = known && len(low) == 0
	addProblems(s.Plan, problem.Describe(low))
}
