package decide

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// planFor makes a plan. If the plan has questions, the stores answer them.
func (c *simCluster) planFor(in plan.Input, opt plan.Options) (*plan.Plan, []problem.Problem) {
	for round := 0; ; round++ {
		p, problems := Make(in, opt)
		if p == nil || len(p.Questions) == 0 || round == 4 {
			return p, problems
		}
		for _, q := range p.Questions {
			for _, store := range q.Stores {
				in.Answers = append(in.Answers, c.answer(in, &q, store))
			}
		}
	}
}

func (c *simCluster) answer(in plan.Input, q *plan.Question, store uint64) *plan.Answer {
	a := &plan.Answer{StoreID: store, Question: q.ID, RegionID: q.RegionID, Here: true}
	for _, s := range in.Stores {
		if s.StoreID == a.StoreID {
			a.Fingerprint = s.Fingerprint
		}
	}
	p := c.store(a.StoreID).peer(q.RegionID)
	switch q.Kind {
	case plan.AskHeld:
		for k := simSpanOf(q.Spans[0].Start, q.Spans[0].End); k.lo < k.hi; k.lo++ {
			if v := c.store(store).data[k.lo]; v != nil {
				a.Held = append(a.Held, plan.Held{Rows: 1, Last: v.write.ts, Span: plan.Span{
					Start: raftstate.Key{'a' + byte(k.lo)}, End: raftstate.Key{'b' + byte(k.lo)}}})
			}
		}
		return a
	case plan.AskSums:
		a.Sums = c.sums(p, q)
		return a
	case plan.AskRows, plan.AskRowsAfter:
		a.Rows = c.rows(p, q)
		return a
	}
	if c.sent == nil {
		c.sent = map[string]*simEntry{}
	}
	for i := q.First; i <= q.Last; i++ {
		name := fmt.Sprintf("store %d, region %d, entry %d", a.StoreID, q.RegionID, i)
		c.sent[name] = p.at(i)
		a.Entries = append(a.Entries, []byte(name))
	}
	return a
}

// sums sums up the keys of a copy, one by one.
func (c *simCluster) sums(p *simPeer, q *plan.Question) (out []plan.RowSum) {
	for _, s := range q.Spans {
		for k := simSpanOf(s.Start, s.End); k.lo < k.hi; k.lo++ {
			v := c.store(p.store).data[k.lo]
			one := plan.Span{Start: raftstate.Key{'a' + byte(k.lo)},
				End: raftstate.Key{'a' + byte(k.lo) + 1}}
			out = append(out, plan.RowSum{Span: one, Sum: v.print()})
		}
	}
	return out
}

func (v *simVersions) print() plan.Fingerprint {
	if v == nil {
		return plan.Fingerprint{}
	}
	return simPrint(v.sum, 1)
}

// rows gives the writes of a copy that differ from those of another one: in its data, and in the
// part of its log that it has not applied.
func (c *simCluster) rows(p *simPeer, q *plan.Question) (out []plan.Rows) {
	for _, s := range append(c.sums(p, &plan.Question{Spans: q.Spans}), q.Sums...) {
		k := simSpanOf(s.Start, s.End).lo
		var d simData
		if len(q.Sums) > 0 && p.span.has('a'+byte(k)) {
			d[k] = c.store(p.store).data[k]
		}
		var log []*simEntry
		for i := p.applied + 1; i <= p.last(); i++ {
			if p.readable(i) && !slices.ContainsFunc(q.Void, func(v plan.Indexes) bool {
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
		r := plan.Rows{Span: s.Span, StoreID: p.store}
		for v := d[k]; v != nil; v = v.prev {
			r.Records = append(r.Records,
				plan.Record{Key: s.Start, Value: fmt.Append(nil, v.write.id)})
		}
		out = append(out, r)
	}
	return out
}

// join gives a store the writes that other copies have. Each write is there once, the newest first.
func (c *simCluster) join(s *simStore, j *plan.JoinRows) {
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
			e = &simEntry{term: made.Term, kind: plan.GroupEmpty}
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
