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
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file lists the tables of a summary.

var certaintyOfFate = map[plan.Fate]loss.Certainty{plan.FateLost: loss.Certain,
	plan.FatePossible: loss.Possible, plan.FateIdle: loss.Unlikely}

// newTable returns an entry with a name, an id and an owner. id may be 0.
func newTable(name string, id int64, c loss.Certainty) loss.Table {
	t := loss.Table{Name: name, Owner: loss.OwnerOf(name), Certainty: c}
	switch name {
	case "":
		t.Owner = loss.KeyRange
	case loss.SchemaName:
		t.Owner = loss.Schema
	}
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
	for _, loss := range l.Tables {
		name, keys := loss.Name, loss.Keys
		// report.Input.TableName has made the name. Its two parts are not stored apart.
		if table, partition, isPartition := strings.Cut(name, " partition "); isPartition {
			name, keys = table, strings.TrimSuffix("partition "+partition+", "+keys, ", ")
		}
		if ids := shared[loss.Name]; ids != nil {
			name, keys = "", "keys among "+loss.Name
			tables = append(tables, listCandidates(ids, loss.Cause, names)...)
		}
		t := newTable(name, loss.Table, certaintyOfFate[loss.Fate])
		t.Keys, t.Cause = keys, string(loss.Cause)
		t.AnyAge = loss.Since == 0 && loss.Fate != plan.FateIdle // an idle range has no time
		t.Rows, t.IndexEntries, t.Mixed = loss.Rows, loss.IndexEntries, loss.Mixed
		tables = append(tables, t)
	}
	return loss.Join(tables)
}

// listCandidates returns a possible loss of rows of any age for each table.
func listCandidates(ids []int64, cause replicastate.LossCause,
	names map[int64]report.TableName) (tables []loss.Table) {
	for _, id := range ids {
		name := report.Input{}.TableName(id)
		if table, isNamed := names[id]; isNamed {
			name = table.DB + "." + table.Name
		}
		t := newTable(name, id, loss.Possible)
		t.Cause, t.AnyAge = string(cause), true
		tables = append(tables, t)
	}
	return tables
}

// listTablesFromTotals is listTables for a plan without a loss statement. That is the plan of an
// old release, or one that rewinds a store without its cluster. It names its data only in words.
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
func listRewound(rewound []*rewrite.TableLoss) []loss.Table {
	// Other clients of TiKV have keys that begin with "m", too. Only TiDB's tables have names.
	hasTiDB := slices.ContainsFunc(rewound,
		func(t *rewrite.TableLoss) bool { return loss.OwnerOf(t.Name) != loss.Unnamed })
	var tables []loss.Table
	for _, lost := range rewound {
		t := newTable(cmp.Or(lost.PartitionOf, lost.Name), lost.ID, loss.Certain)
		switch {
		case hasTiDB && lost.Name == mvcc.KeyMeta:
			t.Name, t.Owner = loss.SchemaName, loss.Schema
		case lost.ID == 0:
			t.Name, t.Keys, t.Owner = "", lost.Name, loss.KeyRange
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
