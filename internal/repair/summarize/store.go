package summarize

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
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
	if t := res.Totals; t != nil { // the first release has reset one store without a plan
		rows := report.ChangedRows{Rows: t.RowsChanged, RawEntries: t.RawRemoved}
		s.Deleted = Rewind(t.ToTS, &report.Price{ChangedRows: rows}, t.NewestCommitTS)
	}
	onlyVouches := slices.Equal(accepted, []string{new(problem.RowsNotCompared).Name()})
	if s.IsEmpty() && (len(accepted) == 0 || onlyVouches) {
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

// listLossesOfEdit returns the data that mend, or a command for single regions, loses.
func listLossesOfEdit(res *agent.Result) (tables []loss.Table) {
	addKeys := func(keys string, c loss.Certainty, cause replicastate.LossCause, rows int64) {
		tables = append(tables, loss.Table{Keys: keys, Owner: loss.KeyRange, Certainty: c,
			Cause: string(cause), Rows: rows, AnyAge: cause != replicastate.LossEntries})
	}
	if res.Losses != nil {
		tables = listTables(res.Losses, nil)
	} else if res.MayLack != "" { // the result of an older release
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
