package decide

import (
	"bytes"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

// This file asks the stores whether spans have rows after the repair. The edges of a span are its
// first and its last row. They cost two seeks, however large the span is.

// askEdges returns the first and the last row of each span, as the kept replicas have them after
// their unapplied entries. If an answer is missing, it asks the stores and returns nil. needed: the
// plan is not final without the answers.
func (rv *review) askEdges(seek plan.Seek, spans []plan.Span, reason string,
	needed bool) []plan.Edges {
	return rv.askEdgesWithDeletions(seek, spans, nil, reason, needed)
}

// askEdgesWithDeletions is askEdges with a Seek.DeletedAfter for each span. deletedAfter may be
// nil.
func (rv *review) askEdgesWithDeletions(seek plan.Seek, spans []plan.Span, deletedAfter []mvcc.TS,
	reason string, needed bool) []plan.Edges {
	// A span can lie on several stores. Each store gets one question, with all its parts.
	type part struct {
		span  int
		store uint64
		at    int // in the question to the store
	}
	var parts []part
	out := make([]plan.Edges, len(spans))
	queries, logs := map[uint64]*plan.EdgesQuery{}, rv.replicas.newKeptLogs()
	// add asks a store about the keys of spans[i] within kept. Adjacent parts become one.
	add := func(i int, store uint64, kept plan.Span) {
		s, ok := spans[i].Cut(kept.Start, kept.End)
		if !ok {
			return
		}
		if queries[store] == nil {
			queries[store] = &plan.EdgesQuery{Seek: seek}
		}
		q := queries[store]
		last := len(parts) - 1
		sameSpanAndStore := last >= 0 && parts[last].span == i && parts[last].store == store
		if sameSpanAndStore && bytes.Equal(q.Spans[parts[last].at].End, s.Start) {
			q.Spans[parts[last].at].End = s.End
		} else {
			parts = append(parts, part{span: i, store: store, at: len(q.Spans)})
			q.Spans = append(q.Spans, s)
			if deletedAfter != nil {
				q.SpansDeletedAfter = append(q.SpansDeletedAfter, deletedAfter[i])
			}
		}
	}
	// Find the stores that have each span after the repair. Unsure means that their answers may
	// miss rows. Keys without a claim have no replica, but a new region may adopt rows there.
	for i, span := range spans {
		for _, x := range rv.keys.piecesOf(span.Start, span.End) {
			switch {
			case x.claim == nil:
				out[i].Unsure = out[i].Unsure || rv.opt.Mend != nil // another store may have it
				for _, o := range rv.effects.adopted[string(x.start)] {
					add(i, o.store, o.Span)
				}
			case x.p.HasSnapshot(): // the database has the rows from before it
				out[i].Unsure = true
			default:
				out[i].Unsure = out[i].Unsure || rv.replicas.hasGaps(x.p)
				logs.add(x.p)
				add(i, x.p.StoreID, x.span())
			}
		}
	}
	// Pose the questions. The id is a hash of the query, so an answer to another query never
	// counts.
	answers := map[uint64][]plan.Edges{}
	for store, q := range queries {
		q.Logs, q.Committed = logs.of[store], rv.committedIn(q.Spans, seek.At)
		asked := plan.AskEdges.Pose("", []uint64{store}, reason, *q)
		asked.ID = "edges-" + plan.FingerprintOf(asked.Argument).String()
		if a := plan.AskEdges.Value(rv.Answer(asked.ID, store)); a == nil {
			rv.notes.pose(asked, needed)
		} else if len(a.Edges) == len(q.Spans) {
			answers[store] = a.Edges
		}
	}
	if len(answers) < len(queries) {
		return nil
	}
	for _, p := range parts {
		out[p.span].Append(answers[p.store][p.at])
	}
	return out
}

// committedIn returns the transactions that have locks in some spans, and have committed by a time.
func (rv *review) committedIn(spans []plan.Span, at mvcc.TS) []mvcc.TS {
	if at == mvcc.MaxTS {
		return nil
	}
	spans, starts := plan.Union(slices.Clone(spans)), map[mvcc.TS]bool{}
	for _, l := range rv.reports.Locks {
		if commit := rv.txns.lockCommits[l.StartTS]; commit != 0 && commit <= at &&
			plan.HasKey(spans, mvcc.EncodeBytes(nil, l.Key)) {
			starts[l.StartTS] = true
		}
	}
	return slices.Sorted(maps.Keys(starts))
}

// keptLogs collects the unapplied entries that bring some replicas to the result of the plan.
type keptLogs struct {
	replicas *replicaSet
	of       map[uint64][]plan.KeptLog // by store
	// seen has the replicas whose entries are in of.
	seen map[*plan.PeerReport]bool
}

func (rs *replicaSet) newKeptLogs() *keptLogs {
	return &keptLogs{rs, map[uint64][]plan.KeptLog{}, map[*plan.PeerReport]bool{}}
}

// add adds the entries of a replica, after those of the regions that it merges in.
func (k *keptLogs) add(p *plan.PeerReport) { k.addTo(p, k.replicas.follow(p).index, nil) }

// addTo adds the entries of a replica up to an index. If p is the source of a merge, that command
// has the entries which its own log lacks.
func (k *keptLogs) addTo(p *plan.PeerReport, to uint64, merge *plan.MergeEntries) {
	if p == nil || to <= p.Applied || k.seen[p] {
		return
	}
	k.seen[p] = true
	a := k.replicas.entriesTo(p, min(to, k.replicas.follow(p).index),
		func(source uint64, m sourceMerge) {
			k.addTo(k.replicas.group(source).peerOn(p.StoreID), m.commit, &m.MergeEntries)
		})
	if a == nil {
		a = &plan.ApplyLog{From: p.Applied}
	}
	if a.To < to {
		a.To, a.Merge = to, merge
		a.Term = 0 // the last entry comes from the merge
	}
	k.of[p.StoreID] = append(k.of[p.StoreID], plan.KeptLog{RegionID: p.RegionID, ApplyLog: *a})
}
