package lossanalysis

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// After a rewind, TiDB gives out the ids of tables and indexes again that it gave out after T. This
// file finds rows that the rewind keeps under such ids.
//
// For example, the last id at T is 100. A restore then creates table 105, and ingests rows with old
// timestamps. The rewind deletes the table's definition, and keeps the rows. They would appear in
// the next table that gets the id 105.

// checkReusedIDs adds a problem if there are rows at T under ids that are unused at T. It returns
// their keys. It finds nothing until the stores have answered its questions.
func (la *Analysis) checkReusedIDs() (found []keyrange.Span) {
	// The plan waits for the answers only if a TiDB has bootstrapped the cluster.
	mustWait := la.HasSystemTables()
	schema := la.askSchema(la.Opt.ToTS, mustWait)
	if schema == nil || schema.NextGlobalID == 0 {
		return nil
	}
	spans, owners := la.spansOfUnusedIDs(schema)
	// The edges of a span are its first and its last row.
	edgesOfSpans := la.AskEdges(la.notes, replicastate.Seek{At: la.Opt.ToTS}, spans, nil,
		"whether rows are under ids that the schema at T has not allocated", mustWait)
	var names []string
	for i, edges := range edgesOfSpans {
		if edges.Found() {
			found = append(found, spans[i])
			names = append(names, la.nameReusedID(edges, owners[i]))
		}
	}
	if len(names) > 0 {
		la.notes.AddProblem(&problem.ReusedIDs{T: la.Opt.ToTS, NextGlobalID: schema.NextGlobalID,
			Data: listReusedIDs(names)})
	}
	return found
}

// spansOfUnusedIDs returns the keys of the ids that are unused at T. The first span has the table
// ids, and a nil owner. Each later span has index ids of the table owners[i].
func (la *Analysis) spansOfUnusedIDs(schema *report.Schema) (spans []keyrange.Span,
	owners []*report.SchemaTable) {
	spans = []keyrange.Span{keyrange.SpanOfUserKeys(tidb.TablesAbove(schema.NextGlobalID))}
	owners = []*report.SchemaTable{nil}
	replicasMayLag := la.MayLag()
	for i := range schema.Tables {
		table := &schema.Tables[i]
		// Only a change of the table after T can have given out another index id. If replicas may
		// lag, the reports may not show that change.
		latest, exists := la.Reports.Tables[table.ID]
		unchangedSinceT := exists && latest.CommitTS <= la.Opt.ToTS && !replicasMayLag
		if table.NoRows || unchangedSinceT {
			continue
		}
		lastIndexID := table.MaxIndexID
		for _, index := range table.Indexes {
			lastIndexID = max(lastIndexID, index.ID)
		}
		for _, id := range slices.Compact(append(table.RowIDs(), table.ID)) {
			spans = append(spans, keyrange.SpanOfUserKeys(tidb.IndexesAbove(id, lastIndexID)))
			owners = append(owners, table)
		}
	}
	return spans, owners
}

// nameReusedID names the index of owner in which rows lie. Without an owner, it names their tables.
func (la *Analysis) nameReusedID(rows replicastate.Edges, owner *report.SchemaTable) string {
	if owner != nil {
		return fmt.Sprintf("index %d of %s", mvcc.DescribeUserKey(rows.First.Key).IndexID,
			owner.FullName())
	}
	tables := la.Data()
	tables.AddRows(spanOfRows(rows))
	return tables.String()
}

// listReusedIDs lists the first names, and counts the others.
func listReusedIDs(names []string) string {
	const most = 5
	names = slices.Compact(names)
	if len(names) > most {
		names = append(names[:most], humanize.Plural(len(names)-most, "more index", "more indexes"))
	}
	return strings.Join(names, ", ")
}
