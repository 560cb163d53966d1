package loss

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// After a plan is made, the guard may find rows that the plan deletes, and that no kept replica
// has. This file adds these rows to the loss statement, and to the verdict on transactions.

// AddDeleted adds rows that the guard has found on one store to a plan. It leaves the original
// statement and verdict alone, and stores amended copies in p.Guarded and p.GuardedConsistency.
// Plan.Loss and Plan.Verdict return these. They are not in the plan file, so the plan keeps its
// hash.
//
// Several stores may report the same rows. To count them once, each call makes the statement anew
// from all of p.Deleted.
func AddDeleted(p *plan.Plan, d *problem.RowsDeleted) {
	p.Deleted = append(p.Deleted, d)
	if p.Losses != nil {
		p.Guarded = withDeleted(p.Losses, p.Deleted)
	}
	if c := p.Verdict(); c != nil {
		p.GuardedConsistency = withGivenUp(*c, d)
	}
}

// withGivenUp returns a copy of the verdict c that lists the tables of the deleted rows in GivenUp.
// The transactions of these rows may have other keys that stay, so they are no longer proven whole.
func withGivenUp(c plan.Consistency, d *problem.RowsDeleted) *plan.Consistency {
	const mostNames = 5
	if c.State == plan.TxnsWhole {
		c.State = plan.TxnsNotProvable
	}
	tables := &c.GivenUp
	tables.Regions = max(tables.Regions, len(d.Regions), 1)
	for _, t := range d.Rows.Tables {
		if t.ID == 0 || slices.Contains(tables.IDs, t.ID) {
			continue
		}
		tables.IDs = append(slices.Clip(tables.IDs), t.ID)
		switch n := len(tables.IDs); {
		case tables.Names == "":
			tables.Names = t.Name
		case n <= mostNames:
			tables.Names += ", " + t.Name
		case n == mostNames+1:
			tables.Names += " and more"
		}
	}
	return &c
}

// withDeleted returns a new loss statement with the losses of l and the deleted rows.
//
// Catalog.OfCluster makes a statement from table names and Findings, the ranges that are not proven
// complete. withDeleted reconstructs both inputs from l, adds the deleted rows, and calls it again.
func withDeleted(l *plan.Losses, deleted []*problem.RowsDeleted) *plan.Losses {
	namedBefore := tablesOf(l.Ranges)
	// l does not say whether TiDB's schema was known. Assume so if all its entries have names.
	catalog := &Catalog{Layout: l.Layout, names: maps.Clone(namedBefore),
		schema: !slices.ContainsFunc(l.Tables, func(t plan.TableLoss) bool { return t.Name == "" })}
	var found []Finding
	for _, r := range l.Ranges {
		if r.Fate != plan.FateComplete {
			// Shared keeps the range from being cut at the borders of its tables.
			found = append(found, Finding{Span: r.Span, Missing: r.Missing,
				Shared: len(r.Tables) > 0})
		}
	}
	for _, d := range deleted {
		for _, t := range d.Rows.Tables {
			catalog.names[t.ID] = t.Name
		}
		for _, r := range d.Ranges {
			span := plan.Span{Start: r.Start, End: r.End}
			if in, ok := plan.TableSpan(r.Table).Cut(r.Start, r.End); ok && r.Table != 0 {
				span = in
			}
			missing := plan.Missing{Fate: plan.FateLost, Cause: plan.LossDeleted, Rows: r.Rows}
			// The replicas differ in these rows, and the kept one may be right. So the loss is only
			// possible. If --winner has chosen the replica (LossChosen), that stays the cause.
			if r.Disputed {
				missing.Fate, missing.Cause = plan.FatePossible, plan.LossDisputed
				if known := l.At(r.Start); known != nil && known.Cause == plan.LossChosen {
					missing.Cause = plan.LossChosen
				}
			}
			found = append(found, Finding{Span: span, Missing: missing})
		}
	}
	delete(catalog.names, 0) // the id 0 stands for rows outside of tables
	catalog.ids = slices.Sorted(maps.Keys(catalog.names))
	out := catalog.OfCluster(found)
	// Each table that the statement names for the first time is no longer complete.
	out.CompleteTables = max(0, l.CompleteTables+len(namedBefore)-len(tablesOf(out.Ranges)))
	return out
}
