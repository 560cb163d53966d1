package clusterinfo

import (
	"cmp"

	"github.com/tikv-repair/tikv-repair/core/compat"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// This file finds the problems that concern an entire store or PD, and no single region.

// problems returns the problems of the stores, and what PD says against the plan.
func (f *Info) problems() (out []problem.Problem) {
	for _, s := range f.input.Stores {
		out = append(out, f.storeProblems(s)...)
	}
	if p := f.safePointProblem(); p != nil {
		out = append(out, p)
	}
	for _, p := range f.input.PD {
		out = append(out, f.pdProblems(p)...)
	}
	return out
}

func (f *Info) rewinds() bool { return f.options.ToTS != 0 }

func (f *Info) storeProblems(s *report.StoreReport) (out []problem.Problem) {
	if s.Fenced != "" {
		out = append(out, &problem.Fenced{Store: s.StoreID, PlanID: s.Fenced})
	}
	for _, p := range s.Problems {
		out = append(out, p.At(s.StoreID))
	}
	if raw := RawProblem(s); raw != nil && f.rewinds() {
		out = append(out, raw)
	}
	return out
}

// RawProblem returns the problem that a rewind has with the RawKV data of a store; nil without any.
func RawProblem(s *report.StoreReport) *problem.RawData {
	if !s.RawData && s.APIVersion != "V1TTL" {
		return nil
	}
	return &problem.RawData{Store: s.StoreID, APIVersion: s.APIVersion, Beside: s.RawBeside,
		Dir: s.DataDir}
}

// safePointProblem returns why the GC safe point forbids the rewind; nil if it does not.
func (f *Info) safePointProblem() problem.Problem {
	if !f.rewinds() {
		return nil
	}
	if f.CutOff(f.options.ToTS) {
		return nil // GC may not have reached these stores, so the planner checks their files
	}
	sp, _, known := f.SafePoint()
	return problem.CheckSafePoint(f.options.ToTS, sp, known)
}

// pdProblems returns where a report of PD contradicts the stores, or the operator's T.
func (f *Info) pdProblems(p *report.PDReport) (out []problem.Problem) {
	for _, s := range p.Stores {
		if s.State == pdstate.StoreTombstone && f.stores[s.ID] != nil {
			out = append(out, &problem.TombstoneStore{Store: s.ID})
		}
	}
	for _, s := range f.input.Stores {
		if p.IsBehind(s) {
			out = append(out, &problem.PDBehindStore{Store: s.StoreID, Newest: s.NewestCommit,
				TSOFloor: p.TSO, Source: p.TSOSource})
		}
	}
	if p.Left != nil {
		if newer := compat.CheckPD(p.Left.ClusterVersion); newer != nil {
			out = append(out, newer)
		}
	}
	operatorChoseT := f.rewinds() && !f.options.Consistent
	if above := p.AboveMinResolved(f.options.ToTS); above != nil && operatorChoseT {
		out = append(out, above)
	}
	return out
}

// fillClusterIDs completes the reports of stores that have lost the id of their cluster. It returns
// a problem for each if no other report has the id.
func (f *Info) fillClusterIDs() (out []problem.Problem) {
	cluster := uint64(0)
	for _, s := range f.input.Stores {
		cluster = cmp.Or(cluster, s.ClusterID)
	}
	for _, p := range f.input.PD {
		cluster = cmp.Or(cluster, p.ClusterID)
	}
	for _, s := range f.input.Stores {
		if s.ClusterID = cmp.Or(s.ClusterID, cluster); s.ClusterID == 0 {
			out = append(out, &problem.LostIdentity{Dir: s.DataDir,
				Candidates: []uint64{s.StoreID}})
		}
	}
	return out
}
