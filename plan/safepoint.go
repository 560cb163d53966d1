package plan

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// IsBehind tells whether a store has a commit after the last timestamp of PD. Then that directory
// of PD is old, and GC may have gone beyond its safe point.
func (p *PDReport) IsBehind(s *StoreReport) bool {
	return p.TSO != 0 && s.NewestCommit >= p.TSO && s.NewestCommit != mvcc.MaxTS
}

// HasOldPD tells whether a plan was made with a directory of PD that is behind a store.
func (p *Plan) HasOldPD() bool {
	return slices.ContainsFunc(p.Problems,
		func(j problem.JSON) bool { return j.Name == new(problem.PDBehindStore).Name() })
}

// MayBeCollected tells whether the GC safe point may be above the T of a plan.
func (p *Plan) MayBeCollected() bool {
	return p.SafePoint > p.ToTS || !p.KnowsSafePoint() || p.HasOldPD()
}
