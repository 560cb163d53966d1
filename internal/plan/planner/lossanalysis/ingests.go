package lossanalysis

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// A rewind deletes versions by their commit_ts. But imports and restores ingest SSTs whose rows
// have older timestamps. For example, T is 10:00, and an import at 10:05 ingests rows dated 09:55.
// The rewind keeps these rows, although they did not exist at T. This file reports such late rows.

// lateKeys are the keys with rows that came after T, and have older timestamps.
type lateKeys struct {
	// reused are the keys of table ids and index ids that TiDB had not given out at T.
	reused []keyrange.Span
	// ingested are the keys of the SSTs that were ingested after T, or may have been.
	ingested []keyrange.Span
}

func (l lateKeys) isEmpty() bool { return len(l.reused)+len(l.ingested) == 0 }

// checkLateRows reports the rows that came after T, and that a rewind keeps, and returns their
// keys. Imports and restores ingest rows with older timestamps.
func (la *Analysis) checkLateRows() (late lateKeys) {
	if !la.Rewinds() {
		return late
	}
	answers := la.askIngests()
	logged, unsure := la.ingestsShownByLogs(answers), la.ingestsSuggestedBySSTs(answers)
	late.reused = la.checkReusedIDs()
	late.ingested = keyrange.Union(slices.Concat(logged, unsure))
	// Report each key only once, by its strongest evidence: an open job or a reused id, then a log
	// entry, then an SST.
	reported := keyrange.Union(slices.Concat(late.reused, la.jobs.ingesting))
	logged, unsure = keyrange.Outside(logged, reported), keyrange.Outside(unsure, reported)
	unsure = slices.DeleteFunc(unsure, func(s keyrange.Span) bool {
		return keyrange.Touches(logged,
			s)
	})
	const shownByLog, shownBySST = true, false
	la.reportKeptIngests(logged, shownByLog)
	la.reportKeptIngests(unsure, shownBySST)
	return late
}

// ingestsByStore has the ingests after T that each store has found.
type ingestsByStore map[uint64]*report.Ingests

// askIngests asks each store for its ingests after T. A store that has yet to answer has none.
func (la *Analysis) askIngests() ingestsByStore {
	regionsByStore := map[uint64][]uint64{}
	for _, p := range la.Reports.Peers {
		if slices.ContainsFunc(p.Log, decide.IngestsSST) {
			regionsByStore[p.StoreID] = append(regionsByStore[p.StoreID], p.RegionID)
		}
	}
	answers := ingestsByStore{}
	for _, store := range la.StoreIDs() {
		answers[store] = la.askStoreForIngests(store, regionsByStore[store])
	}
	return answers
}

// askStoreForIngests asks one store. ingestingRegions are the regions whose logs on that store have
// an ingest. The plan waits for the answer only if there is such a region.
func (la *Analysis) askStoreForIngests(store uint64,
	ingestingRegions []uint64) *report.Ingests {
	q := report.AskIngests.Pose(fmt.Sprintf("ingests-%s", la.Opt.ToTS), []uint64{store},
		"which SSTs were ingested after T",
		report.IngestsQuery{At: la.Opt.ToTS, Regions: ingestingRegions})
	needed := decide.AnswerOptional
	if len(ingestingRegions) > 0 {
		needed = decide.AnswerNeeded
		// Questions with the same id become one, but this list of regions is for one store.
		q.ID += fmt.Sprintf("-%d", store)
	}
	if answer := report.AskIngests.Value(la.Answer(q.ID, store)); answer != nil {
		return answer
	}
	la.notes.Pose(q, needed)
	return &report.Ingests{}
}

// ingestsShownByLogs returns the keys of the late ingests whose raft log entries the repair keeps.
func (la *Analysis) ingestsShownByLogs(answers ingestsByStore) []keyrange.Span {
	var spans []keyrange.Span
	for store, answer := range answers {
		for _, ingest := range answer.Logged {
			if la.Evidence.IsInResult(store, ingest.RegionID, ingest.Index) {
				spans = append(spans, ingest.Span)
			}
		}
	}
	return keyrange.Union(spans)
}

// ingestsSuggestedBySSTs returns the keys at which the time of an SST suggests a late ingest.
func (la *Analysis) ingestsSuggestedBySSTs(answers ingestsByStore) []keyrange.Span {
	var spans []keyrange.Span
	for store, answer := range answers {
		for _, sstKeys := range answer.SSTs {
			for _, assigned := range la.RangesOf(sstKeys.Start, sstKeys.End) {
				keys, overlaps := sstKeys.Cut(assigned.Start, assigned.End)
				keptFromStore := assigned.HasReplica() && assigned.Replica.StoreID == store
				if overlaps && keptFromStore && la.allReplicasHaveSST(assigned, keys, answers) {
					spans = append(spans, keys)
				}
			}
		}
	}
	return keyrange.Union(spans)
}

// allReplicasHaveSST tells an import from a raft snapshot. TiKV ingests the SSTs of both, but a
// snapshot reaches only one replica. After an import, each usable replica that has applied as much
// as the kept one has an SST at the keys.
func (la *Analysis) allReplicasHaveSST(kept decide.AssignedRange, keys keyrange.Span,
	answers ingestsByStore) bool {
	for _, p := range kept.Survivors.Peers {
		upToDate := la.IsUsable(p) && p.Applied >= kept.Replica.Applied
		if upToDate && !keyrange.Touches(answers[p.StoreID].SSTs, keys) {
			return false
		}
	}
	return true
}

// reportKeptIngests adds a problem if a reader at T finds rows in ingested spans: the rewind keeps
// these rows. The plan waits for the answers of the stores only if a raft log shows the ingests.
func (la *Analysis) reportKeptIngests(spans []keyrange.Span, shownByLog bool) {
	p, tables := &problem.IngestedAfterT{T: la.Opt.ToTS, Logged: shownByLog}, la.Data()
	// The edges of a span are its first and its last row.
	edgesOfSpans := la.AskEdges(la.notes, replicastate.Seek{At: p.T}, spans, nil,
		"whether a rewind keeps ingested rows",
		shownByLog)
	var outermost replicastate.Edges
	for _, edges := range edgesOfSpans {
		outermost.Append(edges)
		if edges.Found() {
			p.Oldest = min(cmp.Or(p.Oldest, edges.First.TS), edges.First.TS, edges.Last.TS)
			tables.AddRows(spanOfRows(edges))
		}
	}
	if outermost.Found() {
		s := spanOfRows(outermost)
		p.Data, p.Tables = cmp.Or(tables.String(), la.DataIn(s.Start, s.End)), tables.Tables()
		la.notes.AddProblem(p)
	}
}

func spanOfRows(e replicastate.Edges) keyrange.Span {
	return keyrange.SpanOfRows(e.First.Key, e.Last.Key)
}
