package agent

import (
	"errors"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
)

// This file chooses the content of the record that outlasts the undo files of a repair (see
// journal.Tx.Reduce). It names the fields that stay, so that a new field cannot bring rows or
// values into the record. The only keys that stay are bounds of regions, of gaps and of losses.

// ShortenRecord returns the plan.json and the result.json for the record of a finished repair. It
// fails if a file cannot be read. summarize returns the loss of this store; its plan is nil for a
// command without one.
func ShortenRecord(tx *journal.Tx,
	summarize func(*journal.Tx, *plan.Plan, *Result, []string) *loss.Summary) (record, result any,
	_ error) {
	var f undoPlanFile
	var res Result
	if err := tx.PlanWithLists(&f); err != nil {
		return nil, nil, err
	}
	if err := tx.ResultWithLists(&res); err != nil {
		return nil, nil, err
	}
	p, err := f.outlineIn(tx)
	if err != nil && !errors.Is(err, errNoPlan) {
		return nil, nil, err
	}
	loss := summarize(tx, p, &res, f.Force)
	short := &undoPlanFile{undoRecord: undoRecord{Record: f.Record, PlanHash: f.PlanHash,
		Preview: shortenPreview(f.Preview)}}
	if p != nil {
		for _, l := range f.preview().Lines { // later reports ask which regions have changed
			short.Lines = append(short.Lines, RegionResult{Region: l.Region})
		}
		if short.Cluster, short.Packed, err = packShortPlan(p, loss); err != nil {
			return nil, nil, asCorrupt(tx, err)
		}
	}
	return journal.Streamed(short.write), shortenResult(&res, loss).file(), nil
}

func shortenPreview(v *Result) *Result {
	if v == nil {
		return nil
	}
	return &Result{StoreID: v.StoreID, PDDirs: v.PDDirs, RepairDirs: v.RepairDirs}
}

// packShortPlan encodes the facts of a plan that resume and later repairs of a store need. That
// plan is not Final, so apply refuses it.
func packShortPlan(p *plan.Plan, loss *loss.Summary) (header, packed []byte, _ error) {
	short := &plan.Plan{Format: plan.PlanFormat, PlanID: p.PlanID, Tool: p.Tool, Made: p.Made,
		ClusterID: p.ClusterID, ToTS: p.ToTS, ToTime: p.ToTime, Consistent: p.Consistent,
		SafePoint: p.SafePoint, Alone: p.Alone, Mend: p.Mend, ByHand: p.ByHand, Forced: p.Forced,
		FailedStores: p.FailedStores, LostNodes: p.LostNodes, LivingNodes: p.LivingNodes,
		Summary: p.Summary, LossSummary: loss, DeletedCommits: p.DeletedCommits,
		DeletedRows: p.DeletedRows,
		OpenJobs:    p.OpenJobs, Counters: p.Counters, Floors: p.Floors, PD: p.PD,
		AfterRepair: p.AfterRepair, Stores: p.Header().Stores}
	if p.Consistency != nil {
		short.Consistency = new(*p.Consistency)
		short.Consistency.Partial = nil
	}
	if l := p.Losses; l != nil {
		short.Losses = &plan.Losses{Tables: l.Tables, CompleteTables: l.CompleteTables}
		for _, r := range l.Ranges {
			if r.Fate != plan.FateComplete {
				short.Losses.Ranges = append(short.Losses.Ranges, r)
			}
		}
	}
	for r, err := range p.AllRegions() { // resume compares their epochs with those in PD
		if err != nil {
			return nil, nil, err
		}
		if r.New.ID != 0 {
			short.Regions = append(short.Regions, plan.RegionPlan{ID: r.ID, New: r.New})
		}
	}
	short.Seal()
	all, err := Pack(short)
	if err != nil {
		return nil, nil, err
	}
	return all.Value.Header, all.Value.Entire, nil
}

func shortenResult(r *Result, loss *loss.Summary) *Result {
	short := &Result{RepairID: r.RepairID, PlanID: r.PlanID, PlanHash: r.PlanHash,
		Command: r.Command, ClusterID: r.ClusterID, StoreID: r.StoreID, Dir: r.Dir, State: r.State,
		Before: r.Before, After: r.After, Started: r.Started, Ended: r.Ended,
		Lines:    []RegionResult{},
		Problems: []problem.Record{}, RepairDirs: r.RepairDirs, Hashes: r.Hashes, LossSummary: loss,
		Counters: r.Counters, Kept: r.Kept, Unseen: r.Unseen, Gaps: r.Gaps,
		Rewind: shortenRewind(r.Rewind), Totals: (*Totals)(shortenRewind((*Rewind)(r.Totals)))}
	if r.Losses != nil {
		short.Losses = &plan.Losses{Tables: r.Losses.Tables}
	}
	for _, l := range r.Lines {
		if l.Replaced { // PD must remove this peer
			short.Lines = append(short.Lines, RegionResult{Region: l.Region, Kind: l.Kind,
				Replaced: true})
		}
	}
	seen := map[string]bool{}
	for _, p := range r.Problems { // their texts can quote values
		if !seen[p.Name] {
			seen[p.Name] = true
			short.Problems = append(short.Problems, problem.Record{Name: p.Name,
				Severity: p.Severity})
		}
	}
	return short
}

func shortenRewind(w *Rewind) *Rewind {
	if w == nil {
		return nil
	}
	return &Rewind{RepairID: w.RepairID, PlanID: w.PlanID, State: w.State, ToTS: w.ToTS,
		ToTime: w.ToTime, NewestCommitTS: w.NewestCommitTS, NewestCommitTime: w.NewestCommitTime,
		VersionsRemoved: w.VersionsRemoved, RowsChanged: w.RowsChanged, RawRemoved: w.RawRemoved,
		LocksRemoved: w.LocksRemoved, RegionsNeutralised: w.RegionsNeutralised}
}
