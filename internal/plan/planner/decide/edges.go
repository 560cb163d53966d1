package decide

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file finds out whether key spans will have rows after the repair. It asks the stores only
// for the first and the last row of each span: its edges. A store finds them by seeking, without a
// scan of the span.

// AskEdges returns the edges of each span, as the replicas that the plan keeps have them after
// their unapplied entries. seek says which rows count, for example at which timestamp to read.
//
// If a store has not answered yet, AskEdges adds the question to the plan, with reason as its
// explanation, and returns nil. If needed is true, the plan is not final without the answer.
//
// deletedAfter has a separate seek.DeletedAfter for each span. With seek.Deleted, a deleted row of
// spans[i] still counts if it was deleted after deletedAfter[i]. If deletedAfter is nil, all spans
// use the time in seek.
func (res *Result) AskEdges(n *Diagnostics, seek replicastate.Seek, spans []keyrange.Span,
	deletedAfter []mvcc.TS, reason string, needed bool) []replicastate.Edges {
	// A span can lie on several stores. Each store gets one question, with all its parts.
	type part struct {
		span  int // index in spans
		store uint64
		index int // index in the Spans of the store's query, and in its answer
	}
	var parts []part
	out := make([]replicastate.Edges, len(spans))
	queries, logs := map[uint64]*report.EdgesQuery{}, res.newKeptLogs()
	// add asks a store about the keys of spans[i] within kept. Adjacent parts become one.
	add := func(i int, store uint64, kept keyrange.Span) {
		s, ok := spans[i].Cut(kept.Start, kept.End)
		if !ok {
			return
		}
		if queries[store] == nil {
			queries[store] = &report.EdgesQuery{Seek: seek}
		}
		q := queries[store]
		last := len(parts) - 1
		sameSpanAndStore := last >= 0 && parts[last].span == i && parts[last].store == store
		if sameSpanAndStore && bytes.Equal(q.Spans[parts[last].index].End, s.Start) {
			q.Spans[parts[last].index].End = s.End
		} else {
			parts = append(parts, part{span: i, store: store, index: len(q.Spans)})
			q.Spans = append(q.Spans, s)
			if deletedAfter != nil {
				q.SpansDeletedAfter = append(q.SpansDeletedAfter, deletedAfter[i])
			}
		}
	}
	// Find the stores that have each span after the repair. Unsure tells the caller that the
	// span may have rows that the answers do not show.
	for i, span := range spans {
		for _, assigned := range res.RangesOf(span.Start, span.End) {
			switch {
			case !assigned.HasReplica():
				// No reported replica has these keys. A mend may not see all stores, so a replica
				// may still exist elsewhere.
				out[i].Unsure = out[i].Unsure || res.Opt.Mend != nil
				// A store may have rows here that belong to no region, and that the plan gives to a
				// new region.
				for _, orphaned := range res.adopted[string(assigned.Start)] {
					add(i, orphaned.store, orphaned.Span)
				}
			case assigned.Replica.HasSnapshot():
				// The current rows are in an unapplied snapshot, and not yet in the database.
				out[i].Unsure = true
			default:
				out[i].Unsure = out[i].Unsure || res.HasGaps(assigned.Replica)
				logs.add(assigned.Replica)
				add(i, assigned.Replica.StoreID, assigned.Span())
			}
		}
	}
	// Pose the questions. The id is a hash of the query, so an answer to another query never
	// counts.
	answers := map[uint64][]replicastate.Edges{}
	for store, q := range queries {
		q.Logs, q.Committed = logs.byStore[store], res.committedBy(seek.At)
		asked := report.AskEdges.Pose("", []uint64{store}, reason, *q)
		asked.ID = "edges-" + replicastate.FingerprintOf(asked.Argument).String()
		if a := report.AskEdges.Value(res.Answer(asked.ID, store)); a == nil {
			n.Pose(asked, needed)
		} else if len(a.Edges) == len(q.Spans) {
			answers[store] = a.Edges
		}
	}
	if len(answers) < len(queries) {
		return nil
	}
	for _, p := range parts {
		out[p.span].Append(answers[p.store][p.index])
	}
	return out
}

// committedBy returns the sorted start_ts of the transactions that have locks, and whose commit_ts
// is not above readTS. The store counts their locks as committed. At MaxTS, it counts every lock of
// a write, and needs no list.
func (res *Result) committedBy(readTS mvcc.TS) (starts []mvcc.TS) {
	for start, commit := range res.CommitTSByStart {
		if commit <= readTS && readTS != mvcc.MaxTS {
			starts = append(starts, start)
		}
	}
	slices.Sort(starts)
	return starts
}

// keptLogs collects the unapplied entries of replicas that the plan keeps. A question carries them,
// and the store applies them to its view, in order, before it answers.
type keptLogs struct {
	replicas *replicaSet
	byStore  map[uint64][]report.KeptLog
	// seen has the replicas whose entries are in byStore.
	seen map[*report.PeerReport]bool
}

func (rs *replicaSet) newKeptLogs() *keptLogs {
	return &keptLogs{rs, map[uint64][]report.KeptLog{}, map[*report.PeerReport]bool{}}
}

// add adds the unapplied entries of p, up to the last one that can be applied.
func (k *keptLogs) add(p *report.PeerReport) { k.addUpTo(p, k.replicas.follow(p).Index, nil) }

// addUpTo adds the unapplied entries of p up to the index to. If one of them is a CommitMerge, it
// first adds the entries of the source region's replica on the same store.
//
// merge is nil, except in that recursive call, where it names the CommitMerge. This command carries
// the last entries of the source. For example, the merge needs the source at index 20, and the
// source's own log ends at 18. Then entries 19 and 20 come from merge.
func (k *keptLogs) addUpTo(p *report.PeerReport, to uint64, merge *replicastate.MergeEntries) {
	if p == nil || to <= p.Applied || k.seen[p] {
		return
	}
	k.seen[p] = true
	lastApplicable := k.replicas.follow(p).Index
	entries := k.replicas.entriesTo(p, min(to, lastApplicable),
		func(source uint64, m sourceMerge) {
			k.addUpTo(k.replicas.survivorsOf(source).PeerOn(p.StoreID), m.commit, &m.MergeEntries)
		})
	if entries == nil {
		entries = &replicastate.ApplyLog{From: p.Applied}
	}
	if entries.To < to {
		entries.To, entries.Merge = to, merge
		entries.Term = 0 // the last entry comes from the merge
	}
	k.byStore[p.StoreID] = append(k.byStore[p.StoreID],
		report.KeptLog{RegionID: p.RegionID, ApplyLog: *entries})
}
