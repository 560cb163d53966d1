package agent

import (
	"cmp"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// This file chooses the content of the short forms of plan.json and result.json: see
// journal.WithShort. They have what package undo reads, and nothing for each region.

// withShortPlan adds the short form to entire, the content of plan.json. r is the same record, and
// p is its plan, if it has one.
func withShortPlan(entire any, r backupRecord, p *plan.Plan) any {
	if p == nil || p.LossSummary == nil && p.Mend == nil { // only the entire plan shows the loss
		return entire
	}
	short := &plan.Plan{Format: plan.PlanFormat, PlanID: p.PlanID, Tool: p.Tool,
		ClusterID: p.ClusterID, ToTS: p.ToTS, Consistent: p.Consistent, ByHand: p.ByHand,
		Forced: p.Forced, FailedStores: p.FailedStores, LossSummary: p.LossSummary, Price: p.Price,
		DeletedRows: p.DeletedRows, Floors: p.Floors}
	if p.CarriesRows() {
		short.RowsIn = cmp.Or(p.RowsIn, p.Hash)
	}
	if p.Mend != nil {
		short.Mend = new(plan.Mended)
	}
	if p.RowsNote != nil {
		short.RowsNote = &plan.RowsNote{Declined: p.RowsNote.Declined}
	}
	if p.AfterRepair != nil {
		short.AfterRepair = &restart.AfterRepair{Quick: p.AfterRepair.Quick}
	}
	if p.PD != nil {
		short.PD = &pdstate.ClusterState{Newest: p.PD.Newest}
	}
	if p.HasOldPD() {
		short.Problems = []problem.Record{{Name: new(problem.PDBehindStore).Name()}}
	}
	for _, s := range p.Stores {
		if len(s.Actions) > 0 { // one action shows that a store is not idle
			s.Actions = []plan.Action{{Kind: s.Actions[0].Kind, RegionID: s.Actions[0].RegionID}}
		}
		short.Stores = append(short.Stores, s)
	}
	short.Seal()
	r.Preview = shortenPreview(r.Preview)
	return journal.WithShort{Entire: entire, Short: &recordWithPlan{r, short}}
}

// withShort adds the short form to the content of result.json.
func (r *Result) withShort() journal.WithShort {
	short := *r
	short.Hashes, short.Gaps = nil, nil
	short.Rewind = shortenRewind(r.Rewind)
	short.Totals = (*Totals)(shortenRewind((*Rewind)(r.Totals)))
	short.Lines = nil
	for _, l := range r.Lines {
		if l.Lost > 0 { // part of the loss summary
			short.Lines = append(short.Lines, l)
		}
	}
	return journal.WithShort{Entire: r, Short: &short}
}
