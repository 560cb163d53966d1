package summarize

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/lossranges"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
)

// Store returns the summary for the result of one store. p is the plan of the repair. It is nil for
// a command that edits single regions. forced has the names in --force. The result is nil if such a
// command, or mend, knows of no loss.
func Store(res *agent.Result, p *plan.Plan, forced []string) *loss.Summary {
	accepted := ListAccepted(res, forced)
	if p != nil && p.Mend == nil {
		return Plan(p).Accept(accepted...)
	}
	s := &loss.Summary{Tables: listLossesOfEdit(res)}
	if since, until := findPeriodOfTables(res.Losses); since != 0 {
		s.Missing = loss.NewPeriod(since, until, false)
	}
	if t := res.Totals; t != nil { // a reset of one store may have no plan
		rows := &report.DeletedCommits{Rows: t.RowsChanged, RawEntries: t.RawRemoved}
		s.Deleted = Rewind(t.ToTS, rows, t.NewestCommitTS)
	}
	if slices.Contains(accepted, new(problem.RowsNotCompared).Name()) {
		s.Tables = loss.Join(append(s.Tables, listUncompared(res.Problems)...))
	}
	if s.IsEmpty() && len(accepted) == 0 {
		return nil // one store cannot prove that the cluster loses nothing
	}
	return s.Accept(accepted...)
}

// ListAccepted returns the accepted problems of one store. A store can have problems that the plan
// lacks: apply may find damage that collect has not. forced has the names in --force.
func ListAccepted(res *agent.Result, forced []string) []string {
	return slices.DeleteFunc(listErrors(res.Problems),
		func(name string) bool { return !slices.Contains(forced, name) })
}

// listUncompared returns the rows that a store has deleted without seeing another replica of them.
// They may have been the last ones.
func listUncompared(problems []problem.Record) (tables []loss.Table) {
	for _, found := range problems {
		p, ok := problem.Decode[problem.RowsNotCompared](found)
		if !ok {
			continue
		}
		for _, rows := range p.Rows.Tables {
			t := newTable(lossranges.NameOfRows(rows), rows.ID, loss.Possible)
			t.Rows, t.Mixed, t.AnyAge = rows.Rows, rows.ID != 0, true
			t.Keys = describeRanges(p.Ranges, rows.ID)
			t.Cause = string(replicastate.LossNotCompared)
			tables = append(tables, t)
		}
	}
	return tables
}

// listLossesOfEdit returns the data that mend, or a command for single regions, loses.
func listLossesOfEdit(res *agent.Result) (tables []loss.Table) {
	addKeys := func(keys string, c loss.Certainty, cause replicastate.LossCause, rows int64) {
		tables = append(tables, loss.Table{Keys: keys, Owner: loss.KeyRange, Certainty: c,
			Cause: string(cause), Rows: rows, AnyAge: cause != replicastate.LossEntries})
	}
	if res.Losses != nil {
		tables = listTables(res.Losses, nil)
	} else if res.MayLack != "" { // names the data only in words
		addKeys(res.MayLack, loss.Possible, "", 0)
	}
	for _, l := range res.Lines {
		if l.Lost > 0 { // cut-tail deletes unapplied entries with that many versions
			addKeys(humanize.Regions([]uint64{l.Region}), loss.Certain, replicastate.LossEntries,
				l.Lost)
		}
	}
	for _, p := range res.Lost {
		// Damaged files have their loss in res.Losses. The others are single records.
		if _, damage := problem.DamageOf(p.At(res.StoreID)); damage == nil {
			addKeys(describePlace(p), loss.Certain, "", 0)
		}
	}
	return orLossesOfProblems(loss.Join(tables), res.Problems)
}

// describeRanges names the keys from the first to the last of a table's ranges.
// Without such a range, any key may be affected.
func describeRanges(all []problem.KeyRows, table int64) string {
	hull := problem.KeyRows{Table: table}
	own := slices.DeleteFunc(slices.Clone(all),
		func(r problem.KeyRows) bool { return r.Table != table })
	if len(own) > 0 {
		span := keyrange.Span{Start: own[0].Start, End: own[0].End}
		for _, r := range own {
			span = span.Hull(keyrange.Span{Start: r.Start, End: r.End})
		}
		hull.Start, hull.End = span.Start, span.End
	}
	return lossranges.KeysOfRows(hull)
}
