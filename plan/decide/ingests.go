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
	regions := map[uint64][]uint64{}
	for _, p := range rv.reports.Peers {
		if slices.ContainsFunc(p.Log,
			func(g plan.LogGroup) bool { return g.Write != nil && g.Write.Ingests > 0 }) {
			regions[p.StoreID] = append(regions[p.StoreID], p.RegionID)
		}
	}
	answers := map[uint64]*plan.Ingests{}
	for _, store := range rv.StoreIDs() {
		q := plan.AskIngests.Pose(fmt.Sprintf("ingests-%s", rv.opt.ToTS), []uint64{store},
			"which SSTs were ingested after T", plan.IngestsQuery{At: rv.opt.ToTS,
				Regions: regions[store]})
		if len(regions[store]) > 0 {
			q.ID += fmt.Sprintf("-%d", store)
		}
		if answers[store] = plan.AskIngests.Value(rv.Answer(q.ID, store)); answers[store] == nil {
			rv.notes.pose(q, len(regions[store]) > 0)
			answers[store] = &plan.Ingests{}
		}
	}
	// Keep the ingests that are part of the result.
	for store, a := range answers {
		for _, x := range a.Logged {
			if rv.txns.evidence.isInResult(store, x.RegionID, x.Index) {
				logged = append(logged, x.Span)
			}
		}
		for _, s := range a.SSTs {
			for _, x := range rv.keys.piecesOf(s.Start, s.End) {
				// TiKV also ingests the SSTs of a snapshot, but only on one replica. So an SST
				// counts only if each usable replica that has applied as much has one at these
				// keys.
				part, ok := s.Cut(x.start, x.end)
				if !ok || x.claim == nil || x.p.StoreID != store {
					continue
				}
				lacksSST := func(p *plan.PeerReport) bool {
					return rv.replicas.isUsable(p) && p.Applied >= x.p.Applied &&
						!plan.Touches(answers[p.StoreID].SSTs, part)
				}
				if !slices.ContainsFunc(x.g.peers, lacksSST) {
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
func (rv *review) checkReusedIDs() (found []plan.Span) {
	at, needed := rv.opt.ToTS, rv.hasSystemTables()
	schema := rv.askSchema(at, needed)
	if schema == nil || schema.NextGlobalID == 0 {
		return nil
	}
	// Collect the keys of the ids that are unused at T: first those of tables, then those of each
	// table's indexes. owners has the table of each span.
	spans := []plan.Span{userSpan(tidb.TablesAbove(schema.NextGlobalID))}
	owners := []*plan.SchemaTable{nil}
	lags := rv.ends.mayLag()
	for i := range schema.Tables {
		t := &schema.Tables[i]
		// Only a later change of the table can have given out another id.
		latest, exists := rv.reports.Tables[t.ID]
		unchangedSinceT := exists && latest.CommitTS <= at && !lags
		if t.NoRows || unchangedSinceT {
			continue
		}
		last := t.MaxIndexID
		for _, x := range t.Indexes {
			last = max(last, x.ID)
		}
		for _, id := range slices.Compact(append(t.RowIDs(), t.ID)) {
			spans, owners = append(spans, userSpan(tidb.IndexesAbove(id, last))), append(owners, t)
		}
	}
	// Name the spans that have rows at T.
	var names []string
	for i, e := range rv.askEdges(plan.Seek{At: at}, spans,
		"whether rows are under ids that the schema at T has not given out", needed) {
		if !e.Found() {
			continue
		}
		found = append(found, spans[i])
		if owners[i] == nil {
			tables := rv.Data()
			tables.AddRows(spanOfRows(e))
			names = append(names, tables.String())
		} else {
			names = append(names, fmt.Sprintf("index %d of %s",
				mvcc.DescribeUserKey(e.First.Key).IndexID, owners[i].FullName()))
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
