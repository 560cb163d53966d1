package lossranges

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// After a plan is made, the loss check may find rows that the plan deletes, and that no kept
// replica has. This file adds these rows to the loss statement, and to the verdict on transactions.

// AddDeleted adds rows that the loss check has found on one store to a plan. It leaves the original
// statement and verdict alone, and stores amended copies in p.CheckedLosses and
// p.CheckedConsistency. Plan.Loss and Plan.Verdict return these. They are not in the plan file, so
// the plan keeps its hash.
//
// Several stores may report the same rows. To count them once, each call makes the statement anew
// from all of p.Deleted.
func AddDeleted(p *plan.Plan, d *problem.RowsDeleted) {
	p.Deleted = append(p.Deleted, d)
	if p.Losses != nil {
		p.CheckedLosses = withDeleted(p.Losses, p.Deleted)
	}
	if c := p.Verdict(); c != nil {
		p.CheckedConsistency = withGivenUp(*c, d)
	}
}

// withGivenUp returns a copy of the verdict c that lists the tables of the deleted rows in GivenUp.
// The transactions of these rows may have other keys that stay, so they are no longer proven
// consistent.
func withGivenUp(c report.Consistency, d *problem.RowsDeleted) *report.Consistency {
	if c.State == report.TxnsConsistent {
		c.State = report.TxnsNotProvable
	}
	// Regions is a lower bound: several stores may report the same regions, so a sum could be too
	// high. It is at least 1 even for rows outside of all regions, because 0 means "none given up".
	c.GivenUp.Regions = max(c.GivenUp.Regions, len(d.Regions), 1)
	for _, t := range d.Rows.Tables {
		c.GivenUp = withTable(c.GivenUp, t.ID, t.Name)
	}
	return &c
}

// noTable is the table id of rows outside of all tables.
const noTable = 0

// withTable returns tables with one more table, unless it is listed already.
func withTable(tables report.Tables, id int64, name string) report.Tables {
	const mostNames = 5
	if id == noTable || slices.Contains(tables.IDs, id) {
		return tables
	}
	tables.IDs = append(slices.Clip(tables.IDs), id)
	switch n := len(tables.IDs); {
	case tables.Names == "":
		tables.Names = name
	case n <= mostNames:
		tables.Names += ", " + name
	case n == mostNames+1:
		tables.Names += " and more"
	}
	return tables
}

// withDeleted returns a new loss statement with the old losses and the deleted rows.
//
// A statement is built from a Catalog of tables, and from Findings: the ranges that are not proven
// complete. The plan keeps neither, so both are taken from the old statement.
func withDeleted(old *plan.Losses, deleted []*problem.RowsDeleted) *plan.Losses {
	findings := findingsFrom(old)
	for _, d := range deleted {
		for _, rows := range d.Ranges {
			findings = append(findings,
				Finding{Span: spanOfRows(rows), MissingWrites: lossOfRows(rows, old)})
		}
	}
	statement := catalogFrom(old, deleted).OfCluster(findings)

	// The catalog lacks the complete tables, so derive their number from the old one.
	newlyAffected := len(tablesOf(statement.Ranges)) - len(tablesOf(old.Ranges))
	statement.CompleteTables = max(0, old.CompleteTables-newlyAffected)
	return statement
}

// findingsFrom returns a finding for each range of a statement that is not complete.
func findingsFrom(statement *plan.Losses) (findings []Finding) {
	for _, r := range statement.Ranges {
		if r.Fate == plan.FateComplete {
			continue
		}
		// If a range lists tables, they share the loss: nobody knows which of them has it. Such a
		// range must not be cut at their borders.
		findings = append(findings,
			Finding{Span: r.Span, MissingWrites: r.MissingWrites, Shared: len(r.Tables) > 0})
	}
	return findings
}

// spanOfRows returns the keys of deleted rows, narrowed to their table if they have one.
func spanOfRows(rows problem.KeyRows) keyrange.Span {
	inTable, overlaps := keyrange.TableSpan(rows.Table).Cut(rows.Start, rows.End)
	if overlaps && rows.Table != noTable {
		return inTable
	}
	return keyrange.Span{Start: rows.Start, End: rows.End}
}

// KeysOfRows describes where deleted rows are, without the name of their table.
func KeysOfRows(rows problem.KeyRows) string {
	if rows.Table == noTable {
		return Keys(report.Layout{}, spanOfRows(rows))
	}
	return new(Catalog).describeInTable(rows.Table, spanOfRows(rows))
}

// lossOfRows returns the fate of deleted rows, and its cause.
func lossOfRows(rows problem.KeyRows, old *plan.Losses) plan.MissingWrites {
	if rows.MayBeDeleted {
		return plan.MissingWrites{Fate: plan.FatePossible, Cause: replicastate.LossDeleted,
			Rows: rows.Rows}
	}
	if !rows.Disputed {
		return plan.MissingWrites{Fate: plan.FateLost, Cause: replicastate.LossDeleted,
			Rows: rows.Rows}
	}
	// The replicas differ in these rows, and the kept one may be right. So the loss is only
	// possible. If --winner has chosen the replica (LossChosen), that stays the cause.
	if known := old.At(rows.Start); known != nil && known.Cause == replicastate.LossChosen {
		return plan.MissingWrites{Fate: plan.FatePossible, Cause: replicastate.LossChosen,
			Rows: rows.Rows}
	}
	return plan.MissingWrites{Fate: plan.FatePossible, Cause: replicastate.LossDisputed,
		Rows: rows.Rows}
}

// catalogFrom returns a catalog of the tables that the old statement or the deleted rows name.
func catalogFrom(old *plan.Losses, deleted []*problem.RowsDeleted) *Catalog {
	names := tablesOf(old.Ranges)
	for _, d := range deleted {
		for _, t := range d.Rows.Tables {
			names[t.ID] = NameOfRows(t)
		}
	}
	delete(names, noTable)
	// A statement does not say whether TiDB's schema was known. Assume so if all tables have names.
	return &Catalog{Layout: old.Layout, names: names, ids: slices.Sorted(maps.Keys(names)),
		schema: allHaveNames(old.Tables)}
}

// NameOfRows returns the naming of the table that has some rows.
func NameOfRows(t problem.TableRows) loss.Naming {
	if t.ID == noTable {
		return loss.Naming{Name: t.Name, Owner: loss.KeyRange}
	}
	return loss.Naming{Name: t.Name, Owner: cmp.Or(loss.Owner(t.Owner), loss.Unnamed),
		PartitionOf: t.PartitionOf}
}

func allHaveNames(tables []plan.TableFate) bool {
	for _, t := range tables {
		if t.Name == "" {
			return false
		}
	}
	return true
}
