package summarize

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
)

// This file lists the tables of a summary.

var certaintyOfFate = map[plan.Fate]loss.Certainty{plan.FateLost: loss.Certain,
	plan.FatePossible: loss.Possible, plan.FateIdle: loss.Unlikely}

// newTable returns the entry for a table, also if n is one of its partitions. id may be 0.
func newTable(n loss.Naming, id int64, c loss.Certainty) loss.Table {
	t := loss.Table{Name: cmp.Or(n.PartitionOf, n.Name), Owner: cmp.Or(n.Owner, loss.KeyRange),
		Certainty: c}
	if id != 0 {
		t.IDs = []int64{id}
	}
	return t
}

// listTables returns the tables of a loss statement. names may be nil.
func listTables(l *plan.Losses, names map[int64]report.TableName) []loss.Table {
	// A damaged file can lose rows for certain, although nothing tells which of its tables had
	// them. Such a loss has one name for all these tables, which may be shortened.
	shared := map[string][]int64{}
	for _, r := range l.Ranges {
		if len(r.Tables) > 0 {
			shared[r.Name] = append(shared[r.Name], r.Tables...)
		}
	}
	var tables []loss.Table
	for _, lost := range l.Tables {
		t := newTable(loss.Naming{Name: lost.Name, Owner: lost.Owner,
			PartitionOf: lost.PartitionOf},
			lost.Table, certaintyOfFate[lost.Fate])
		t.Keys, t.Cause, t.Unused = lost.Keys, string(lost.Cause), lost.Unused
		if lost.PartitionOf != "" {
			partition := strings.TrimPrefix(lost.Name, lost.PartitionOf+" ")
			t.Keys = strings.TrimSuffix(partition+", "+lost.Keys, ", ")
		}
		if lost.Owner == loss.KeyRange {
			t.Name, t.Keys = "", "keys among "+lost.Name
			tables = append(tables, listCandidates(shared[lost.Name], lost.Cause, names)...)
		}
		t.AnyAge = lost.Since == 0 && lost.Fate != plan.FateIdle // an idle range has no time
		t.Rows, t.IndexEntries, t.Mixed = lost.Rows, lost.IndexEntries, lost.Mixed
		tables = append(tables, t)
	}
	return loss.Join(tables)
}

// listCandidates returns a possible loss of rows of any age for each table.
func listCandidates(ids []int64, cause replicastate.LossCause,
	names map[int64]report.TableName) (tables []loss.Table) {
	for _, id := range ids {
		t := newTable(loss.NameOf(names, id), id, loss.Possible)
		t.Cause, t.AnyAge = string(cause), true
		tables = append(tables, t)
	}
	return tables
}

// listTablesFromTotals is listTables for a plan without a loss statement, such as one that
// rewinds a store without its cluster. It names its data only in words.
func listTablesFromTotals(p *plan.Plan) (tables []loss.Table) {
	add := func(keys string, c loss.Certainty, cause replicastate.LossCause, anyAge bool) {
		tables = append(tables, loss.Table{Keys: cmp.Or(keys, "keys of no known table"),
			Owner: loss.KeyRange, Certainty: c, Cause: string(cause), AnyAge: anyAge})
	}
	s := p.Summary
	if len(s.EmptyRegions) > 0 {
		add(s.DataGone, loss.Certain, replicastate.LossNoReplica, true)
	}
	for _, d := range p.Deleted {
		add(d.Rows.String(), loss.Certain, replicastate.LossDeleted, true)
	}
	if s.LossCertain+s.LossMaybe > len(s.EmptyRegions) {
		add(s.Data, loss.Possible, "", false)
	}
	return tables
}

// listRewound returns the tables in which a rewind changes rows.
func listRewound(rewound []*rewrite.TableTally) []loss.Table {
	var tables []loss.Table
	for _, lost := range rewound {
		t := newTable(loss.Naming{Name: lost.Name, Owner: lost.Owner,
			PartitionOf: lost.PartitionOf},
			lost.ID, loss.Certain)
		switch t.Owner {
		case loss.Schema:
			t.Name = loss.SchemaName
		case loss.KeyRange:
			t.Name, t.Keys = "", lost.Name
		}
		t.Rows, t.IndexEntries = lost.Rows, lost.IndexEntries
		tables = append(tables, t)
	}
	return loss.Join(tables)
}

// orLossesOfProblems returns tables. If these show no loss although a problem loses rows, it adds
// the place of each such problem. An example is rewound-before, which no loss statement covers.
func orLossesOfProblems(tables []loss.Table, problems []problem.Record) []loss.Table {
	showsLoss := func(t loss.Table) bool { return t.Certainty != loss.Unlikely }
	if slices.ContainsFunc(tables, showsLoss) {
		return tables
	}
	for _, p := range problems {
		followUp, _ := loss.FollowUpOf(p.Name)
		if p.Severity != problem.Error || followUp != loss.RestoreRows {
			continue
		}
		t := loss.Table{Keys: describePlace(p), Owner: loss.KeyRange,
			Certainty: loss.Possible, AnyAge: true}
		if p.Name == new(problem.RowsDeleted).Name() || p.Name == new(problem.LastReplica).Name() {
			t.Certainty = loss.Certain
		}
		isListed := slices.ContainsFunc(tables, func(known loss.Table) bool {
			return known.Label() == t.Label() && known.Certainty == t.Certainty
		})
		if !isListed { // the stores repeat the problems of the plan
			tables = append(tables, t)
		}
	}
	return loss.Join(tables)
}

// describePlace names the data that a problem is about.
func describePlace(p problem.Record) string { return cmp.Or(p.Where, "the data of "+p.Name) }
