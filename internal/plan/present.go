package plan

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// This file has small queries on a plan.

// Fault adds a planner fault to the plan, so that apply refuses the plan.
func (p *Plan) Fault(f *problem.PlanFault) {
	p.Problems = append(problem.Describe([]problem.Problem{f}), p.Problems...)
	p.Seal()
}

// Store returns the part of the plan for one store; nil if the store is not in the plan.
func (p *Plan) Store(id uint64) *StorePlan {
	for i := range p.Stores {
		if p.Stores[i].StoreID == id {
			return &p.Stores[i]
		}
	}
	return nil
}

// AllQuestions returns the questions that collect --answer answers.
func (p *Plan) AllQuestions() []report.Request { return slices.Concat(p.Questions, p.Optional) }

// Heals tells whether the plan takes damage out of the files of a store.
func (p *Plan) Heals() bool {
	return slices.ContainsFunc(p.Stores, func(s StorePlan) bool { return s.Heal })
}

// Idle tells whether the plan changes nothing on a store.
func (s StorePlan) Idle() bool {
	return len(s.Actions) == 0 && !s.Rewind && !s.Salvage && !s.Heal
}

// Busy counts the stores that the plan changes.
func (p *Plan) Busy() int {
	n := 0
	for _, s := range p.Stores {
		if !s.Idle() {
			n++
		}
	}
	return n
}

// KnowsSafePoint tells whether SafePoint is known. It is 0 if GC never ran.
func (p *Plan) KnowsSafePoint() bool { return p.SafePoint != 0 || p.GCNeverRan }

// Blocking returns the problems that keep apply from executing the plan.
func (p *Plan) Blocking() (out []problem.Record) {
	for _, f := range p.Problems {
		unacceptedError := f.Severity == problem.Error && !slices.Contains(p.Forced, f.Name)
		if f.Severity == problem.Fatal || unacceptedError {
			out = append(out, f)
		}
	}
	return out
}

// HasOldPD tells whether a plan was made with a directory of PD that is behind a store.
func (p *Plan) HasOldPD() bool {
	return slices.ContainsFunc(p.Problems,
		func(j problem.Record) bool { return j.Name == new(problem.PDBehindStore).Name() })
}

// MayBeCollected tells whether the GC safe point may be above the T of a plan.
func (p *Plan) MayBeCollected() bool {
	return p.SafePoint > p.ToTS || !p.KnowsSafePoint() || p.HasOldPD()
}

// Verdict returns what a plan says about transactions, with the rows that the loss check has found
// since. It is nil if the plan has no verdict.
func (p *Plan) Verdict() *report.Consistency { return cmp.Or(p.CheckedConsistency, p.Consistency) }

// UnpackChanged is Input.Unpack for the regions that the plan changes, and for those whose keys it
// gives to other regions.
func (p *Plan) UnpackChanged(in report.Input) report.Input {
	var ids []uint64
	for i := range p.Regions {
		ids = append(ids, p.Regions[i].ID)
	}
	for _, s := range p.Stores {
		for i := range s.Actions {
			a := &s.Actions[i]
			ids = append(ids, a.RegionID)
			if a.Kind != ActionTombstone {
				ids = append(ids,
					in.Packed.In(keyrange.Span{Start: a.New.Region.StartKey,
						End: a.New.Region.EndKey})...)
			}
		}
	}
	return in.Unpack(ids)
}
