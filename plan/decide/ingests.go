package decide

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// A rewind deletes versions by their commit_ts. But imports and restores ingest SSTs whose rows
// have older timestamps. For example, T is 10:00, and an import at 10:05 ingests rows dated 09:55.
// The rewind keeps these rows, although they did not exist at T. This file reports such late rows.
//
// The planner reads no rows itself. It adds a question to the plan, and runs again with the answers
// of the stores. Until then, askSchema and askEdges return nil. askEdges asks for the edges of each
// span: its first and its last row.

// lateKeys are the keys with rows that came after T, and have older timestamps.
type lateKeys struct {
	// reused are the keys of table ids and index ids that TiDB had not given out at T.
	reused []plan.Span
	// ingested are the keys of the SSTs that were ingested after T, or may have been.
	ingested []plan.Span
}

func (l lateKeys) isEmpty() bool { return len(l.reused)+len(l.ingested) == 0 }

// checkLateRows reports the rows that came after T, and that a rewind keeps, and returns their
// keys. Imports and restores ingest rows with older timestamps.
func (rv *review) checkLateRows() (late lateKeys) {
	if !rv.rewinds() {
		return late
	}
	logged, unsure := rv.findLateIngests()
	late.reused, late.ingested = rv.checkReusedIDs(), plan.Union(slices.Concat(logged, unsure))
	// Report each key only once, by its strongest evidence: a reused id, then a log entry, then an
	// SST.
	logged = plan.Outside(logged, late.reused)
	unsure = plan.Outside(unsure, late.reused)
	unsure = slices.DeleteFunc(unsure, func(s plan.Span) bool { return plan.Touches(logged, s) })
	const shownByLog, shownBySST = true, false
	rv.reportKeptIngests(logged, shownByLog)
	rv.reportKeptIngests(unsure, shownBySST)
	return late
}

// findLateIngests returns the keys into which the kept replicas have ingested SSTs after T. For
// logged, an entry of a raft log shows the ingest. For unsure, only the time of an SST suggests it.
func (rv *review) findLateIngests() (logged, unsure []plan.Span) {
	// Ask each store. The plan waits for the answer only if a log of that store has an ingest.
	ingestingRegions := map[uint64][]uint64{}
	for _, p := range rv.reports.Peers {
		if slices.ContainsFunc(p.Log,
			func(g plan.LogGroup) bool { return g.Write != nil && g.Write.Ingests > 0 }) {
			ingestingRegions[p.StoreID] = append(ingestingRegions[p.StoreID], p.RegionID)
		}
	}
	answers := map[uint64]*plan.Ingests{}
	for _, store := range rv.StoreIDs() {
		q := plan.AskIngests.Pose(fmt.Sprintf("ingests-%s", rv.opt.ToTS), []uint64{store},
			"which SSTs were ingested after T", plan.IngestsQuery{At: rv.opt.ToTS,
				Regions: ingestingRegions[store]})
		logHasIngest := len(ingestingRegions[store]) > 0
		if logHasIngest {
			q.ID += fmt.Sprintf("-%d", store)
		}
		if answers[store] = plan.AskIngests.Value(rv.Answer(q.ID, store)); answers[store] == nil {
			rv.notes.pose(q, logHasIngest)
			answers[store] = &plan.Ingests{}
		}
	}
	// Keep only the ingests whose rows the repaired cluster will have.
	for store, answer := range answers {
		for _, x := range answer.Logged {
			if rv.txns.evidence.isInResult(store, x.RegionID, x.Index) {
				logged = append(logged, x.Span)
			}
		}
		for _, sstKeys := range answer.SSTs {
			for _, x := range rv.keys.piecesOf(sstKeys.Start, sstKeys.End) {
				// The plan must take these keys from this store.
				part, ok := sstKeys.Cut(x.start, x.end)
				if !ok || !x.hasReplica() || x.replica.StoreID != store {
					continue
				}
				// TiKV also ingests the SSTs of a raft snapshot, but only on one replica. An import
				// reaches all replicas of the region. So the SST counts only if each
				// usable replica that has applied as much has an SST at these keys, too.
				lacksSST := func(p *plan.PeerReport) bool {
					return rv.replicas.isUsable(p) && p.Applied >= x.replica.Applied &&
						!plan.Touches(answers[p.StoreID].SSTs, part)
				}
				if !slices.ContainsFunc(x.group.peers, lacksSST) {
					unsure = append(unsure, part)
				}
			}
		}
	}
	return plan.Union(logged), plan.Union(unsure)
}

// reportKeptIngests adds a problem if a reader at T finds rows in ingested spans: the rewind keeps
// these rows. logged says that a raft log shows the ingests. Only then does the plan wait for the
// answers of the stores.
func (rv *review) reportKeptIngests(spans []plan.Span, logged bool) {
	p, data := &problem.IngestedAfterT{T: rv.opt.ToTS, Logged: logged}, rv.Data()
	var all plan.Edges
	for _, e := range rv.askEdges(plan.Seek{At: p.T}, spans, "whether a rewind keeps ingested rows",
		logged) {
		all.Append(e)
		if e.Found() {
			p.Oldest = min(cmp.Or(p.Oldest, e.First.TS), e.First.TS, e.Last.TS)
			data.AddRows(spanOfRows(e))
		}
	}
	if all.Found() {
		s := spanOfRows(all)
		p.Data, p.Tables = cmp.Or(data.String(), rv.DataIn(s.Start, s.End)), data.Tables()
		rv.notes.addProblem(p)
	}
}

func spanOfRows(e plan.Edges) plan.Span { return plan.SpanOfRows(e.First.Key, e.Last.Key) }

// checkReusedIDs adds a problem if there are rows at T under ids that TiDB will give out after the
// rewind. It returns their keys.
//
// For example, the last id at T is 100. A restore then creates table 105, and ingests rows with old
// timestamps. The rewind deletes the table's definition, and keeps the rows. They would appear in
// the next table that gets the id 105.
func (rv *review) checkReusedIDs() (found []plan.Span) {
	// The plan waits for the answers only if a TiDB has bootstrapped the cluster.
	at, mustWait := rv.opt.ToTS, rv.hasSystemTables()
	schema := rv.askSchema(at, mustWait)
	if schema == nil || schema.NextGlobalID == 0 {
		return nil
	}
	// Collect the keys of the ids that are unused at T: first those of tables, then those of each
	// table's indexes. owners has the table of each span.
	spans := []plan.Span{userSpan(tidb.TablesAbove(schema.NextGlobalID))}
	owners := []*plan.SchemaTable{nil}
	replicasMayLag := rv.ends.mayLag()
	for i := range schema.Tables {
		t := &schema.Tables[i]
		// Only a change of the table after T can have given out another index id. If replicas may
		// lag, the reports may not show that change.
		latest, exists := rv.reports.Tables[t.ID]
		unchangedSinceT := exists && latest.CommitTS <= at && !replicasMayLag
		if t.NoRows || unchangedSinceT {
			continue
		}
		lastIndexID := t.MaxIndexID
		for _, x := range t.Indexes {
			lastIndexID = max(lastIndexID, x.ID)
		}
		for _, id := range slices.Compact(append(t.RowIDs(), t.ID)) {
			spans, owners = append(spans, userSpan(tidb.IndexesAbove(id, lastIndexID))),
				append(owners, t)
		}
	}
	// Name the spans that have rows at T.
	var names []string
	for i, edges := range rv.askEdges(plan.Seek{At: at}, spans,
		"whether rows are under ids that the schema at T has not given out", mustWait) {
		if !edges.Found() {
			continue
		}
		found = append(found, spans[i])
		if owners[i] == nil {
			tables := rv.Data()
			tables.AddRows(spanOfRows(edges))
			names = append(names, tables.String())
		} else {
			names = append(names, fmt.Sprintf("index %d of %s",
				mvcc.DescribeUserKey(edges.First.Key).IndexID, owners[i].FullName()))
		}
	}
	const most = 5
	if names = slices.Compact(names); len(names) > most {
		names = append(names[:most], text.Plural(len(names)-most, "more index", "more indexes"))
	}
	if len(names) > 0 {
		rv.notes.addProblem(&problem.ReusedIDs{T: at, NextGlobalID: schema.NextGlobalID,
			Data: strings.Join(names, ", ")})
	}
	return found
}
