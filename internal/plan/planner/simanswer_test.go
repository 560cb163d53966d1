package planner

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// planFor makes a plan. If the plan has questions, the stores answer them.
func (c *simCluster) planFor(in report.Input, opt plan.Options) (*plan.Plan, []problem.Problem) {
	for round := 0; ; round++ {
		p, problems := makeBothWays(in, opt)
		if p == nil || len(p.Questions) == 0 || round == 4 {
			return p, problems
		}
		for _, q := range p.Questions {
			for _, store := range q.Stores {
				in.Answers = append(in.Answers, c.answer(in, q, store))
			}
		}
	}
}

func (c *simCluster) answer(in report.Input, q report.Request, store uint64) *report.Answer {
	a := &report.Answer{StoreID: store, Question: q.ID}
	for _, s := range in.Stores {
		if s.StoreID == a.StoreID {
			a.Fingerprint = s.Fingerprint
		}
	}
	s := c.store(store)
	switch {
	case report.AskHeld.Is(q):
		span, rows := argument(report.AskHeld, q).Spans[0], new(report.HeldRows)
		for k := simSpanOf(span.Start, span.End); k.lo < k.hi; k.lo++ {
			if v := s.data[k.lo]; v != nil {
				rows.Held = append(rows.Held, report.Held{Rows: 1, Last: v.write.ts,
					Span: keyrange.Span{
						Start: raftstate.Key{'a' + byte(k.lo)},
						End:   raftstate.Key{'b' + byte(k.lo)}}})
			}
		}
		a.Value = rows
	case report.AskSums.Is(q):
		arg := argument(report.AskSums, q)
		a.Value = &report.RowSums{Sums: c.sums(s.peer(arg.RegionID), arg.Spans)}
	case report.AskRows.Is(q), report.AskRowsAfter.Is(q):
		arg := argument(report.AskRows, q)
		a.Value = &report.DifferingRows{Rows: c.rows(s.peer(arg.RegionID), arg)}
	case report.AskLog.Is(q):
		arg, log := argument(report.AskLog, q), new(report.LogEntries)
		if c.sent == nil {
			c.sent = map[string]*simEntry{}
		}
		for i := arg.First; i <= arg.Last; i++ {
			name := fmt.Sprintf("store %d, region %d, entry %d", store, arg.RegionID, i)
			c.sent[name] = s.peer(arg.RegionID).at(i)
			log.Entries = append(log.Entries, []byte(name))
		}
		a.Value = log
	default:
		a.Value = json.RawMessage("{}")
	}
	return a
}

func argument[A, R any](kind report.Kind[A, R], q report.Request) A {
	arg, err := kind.Argument(q)
	if err != nil {
		panic(err)
	}
	return arg
}

// sums sums up the keys of a replica, one by one.
func (c *simCluster) sums(p *simPeer, spans []keyrange.Span) (out []report.RowSum) {
	for _, s := range spans {
		for k := simSpanOf(s.Start, s.End); k.lo < k.hi; k.lo++ {
			v := c.store(p.store).data[k.lo]
			one := keyrange.Span{Start: raftstate.Key{'a' + byte(k.lo)},
				End: raftstate.Key{'a' + byte(k.lo) + 1}}
			out = append(out, report.RowSum{Span: one, Sum: v.print()})
		}
	}
	return out
}

func (v *simVersions) print() replicastate.Fingerprint {
	if v == nil {
		return replicastate.Fingerprint{}
	}
	return simPrint(v.sum, 1)
}

// rows gives the writes of a replica that differ from those of another one: in its data, and in the
// part of its log that it has not applied.
func (c *simCluster) rows(p *simPeer, q report.DiffQuery) (out []report.Rows) {
	for _, s := range append(c.sums(p, q.Spans), q.Sums...) {
		k := simSpanOf(s.Start, s.End).lo
		var d simData
		if len(q.Sums) > 0 && p.span.has('a'+byte(k)) {
			d[k] = c.store(p.store).data[k]
		}
		var log []*simEntry
		for i := p.applied + 1; i <= p.last(); i++ {
			if p.readable(i) && !slices.ContainsFunc(q.Void, func(v report.Indexes) bool {
				return v.First <= i && i <= v.Last
			}) {
				log = append(log, p.at(i))
			}
		}
		for _, e := range append(log, c.entriesOf(q.Entries)...) {
			if e.write != nil && !e.ingest && e.write.key == 'a'+byte(k) {
				d.put(e.write)
			}
		}
		if len(q.Sums) > 0 && d[k].print() == s.Sum {
			continue
		}
		r := report.Rows{Span: s.Span, StoreID: p.store}
		for v := d[k]; v != nil; v = v.prev {
			r.Records = append(r.Records,
				report.Record{Key: s.Start, Value: fmt.Append(nil, v.write.id)})
		}
		out = append(out, r)
	}
	return out
}

// join gives a store the writes that other replicas have. Each write is there once, the newest
// first.
func (c *simCluster) join(s *simStore, j *report.JoinRows) {
	for _, r := range j.Rows {
		k := r.Start[0] - 'a'
		var have []*simWrite
		for v := s.data[k]; v != nil; v = v.prev {
			have = append(have, v.write)
		}
		for _, rec := range r.Records {
			id, err := strconv.Atoi(string(rec.Value))
			if err != nil {
				panic(err)
			}
			if w := c.writes[id-1]; !slices.Contains(have, w) {
				have = append(have, w)
			}
		}
		slices.SortFunc(have, func(a, b *simWrite) int { return b.id - a.id })
		s.data[k] = versionsOf(have)
	}
}

// entriesOf returns the entries that stores have sent, and the empty ones that the plan has made.
func (c *simCluster) entriesOf(raw [][]byte) (out []*simEntry) {
	for _, b := range raw {
		e := c.sent[string(b)]
		if e == nil {
			made, err := raftstate.ParseEntry(b)
			if err != nil {
				panic(err)
			}
			e = &simEntry{term: made.Term, kind: report.GroupEmpty}
		}
		out = append(out, e)
	}
	return out
}

// takeRest replaces the log of a peer from an index on.
func (p *simPeer) takeRest(from uint64, entries []*simEntry) {
	for p.last()+1 < from {
		p.log = append(p.log, &simEntry{term: p.appliedTerm})
	}
	p.log = append(p.log[:from-simBase-1:from-simBase-1], entries...)
	p.first = min(p.first, from)
	var bad []uint64
	for _, i := range p.bad {
		if i < from {
			bad = append(bad, i)
		}
	}
	p.bad = bad
}
