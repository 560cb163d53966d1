package decide

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/loss"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// statement gathers the findings of the loss statement. Keys without a finding are proven complete,
// so every doubt has to end up here. docs/planner.md has the rules.
type statement struct {
	*planner
	catalog *loss.Catalog
	until   mvcc.TS            // no missing write is newer; 0: not known
	stopped map[uint64]mvcc.TS // by store: when its first replica ends
	written map[int64]bool     // tables that were being written in a piece that may lack writes
	idle    []idlePart
}

// idlePart is the part of a table in a piece that shows no recent write to it.
type idlePart struct {
	loss.Finding
	table int64
	end   mvcc.TS // up to which its store is believed to have received writes
}

// losses returns the loss statement. It runs after consistency.
func (pl *planner) losses() *plan.Losses {
	if pl.Alone() {
		return nil
	}
	s := &statement{planner: pl, catalog: pl.Catalog(), until: pl.opt.ToTS,
		stopped: pl.ends.time.StoreEnds(), written: map[int64]bool{}}
	for _, p := range pl.in.PD {
		// A PD that knows no later time than the stores is an old copy.
		if !pl.rewind() && p.TSO >= pl.MaxTS() {
			s.until = max(s.until, p.TSO)
		}
	}
	for i := range pl.pieces {
		if x := &pl.pieces[i]; x.claim != nil {
			s.logEnd(x)
			s.lostEntries(x)
		}
	}
	s.openLocks()
	s.tornKeys()
	for _, p := range s.idle {
		if p.Fate = plan.FateIdle; p.table != 0 && s.written[p.table] {
			// The next write to a table can go to any of its regions.
			p.Fate, p.Since = plan.FatePossible, max(p.Since, consistent.Complete(p.end))
		}
		s.add(p.Finding)
	}
	return s.catalog.OfCluster(pl.found)
}

// lose adds a finding about writes of any age.
func (pl *planner) lose(in plan.Span, fate plan.Fate, cause plan.LossCause) {
	pl.found = append(pl.found, loss.Finding{Span: in,
		Missing: plan.Missing{Fate: fate, Cause: cause}})
}

// loseRows adds the rows that a store has counted, and that the result lacks.
func (pl *planner) loseRows(rows []plan.Held, cause plan.LossCause) {
	for _, h := range rows {
		if h.Rows > 0 {
			pl.found = append(pl.found, loss.Finding{Span: h.Span,
				Missing: plan.Missing{Fate: plan.FateLost, Cause: cause, Rows: h.Rows}})
		}
	}
}

func (x *piece) span() plan.Span { return plan.Span{Start: x.start, End: x.end} }

func spanOf(r *raftstate.Region) plan.Span { return plan.Span{Start: r.StartKey, End: r.EndKey} }

// add adds a finding about the writes after f.Since, unless the rewind deletes them anyway.
func (s *statement) add(f loss.Finding) {
	if f.Until = cmp.Or(f.Until, s.until); !s.rewind() || f.Since < s.opt.ToTS {
		s.found = append(s.found, f)
	}
}

// provenUntil returns the time up to which a piece has all commits; mvcc.MaxTS: it lacks none.
func (s *statement) provenUntil(x *piece) mvcc.TS {
	if x.claim == nil {
		return 0
	}
	closed := s.closed(x)
	if _, old := s.stale[string(x.start)]; old {
		closed = 0
	}
	lags := s.ends.lags[x]
	if closed == mvcc.MaxTS && lags == 0 {
		return closed
	}
	since := consistent.Complete(max(closed, s.activity(x).Mark))
	if site := s.ends.site; site != nil {
		since = max(since, site.ConsistentTS)
	}
	return min(since, cmp.Or(lags, mvcc.MaxTS)-1)
}

// logEnd adds a piece whose log may have gone on after the end of the kept replica.
func (s *statement) logEnd(x *piece) {
	since := s.provenUntil(x)
	if since == mvcc.MaxTS {
		return
	}
	m := plan.Missing{Fate: plan.FatePossible, Cause: s.whyOpen(x), Since: since}
	if s.stale[string(x.start)] { // the silence of a removed replica says nothing
		s.add(loss.Finding{Span: x.span(), Missing: m})
	} else {
		s.ifWritten(x, m)
	}
}

// whyOpen returns why nothing proves that a piece has the end of its log.
func (s *statement) whyOpen(x *piece) plan.LossCause {
	now := s.Latest(x.g.peers)
	has := func(is func(store uint64) bool) bool {
		return slices.ContainsFunc(now.Peers, func(q raftstate.Peer) bool { return is(q.StoreID) })
	}
	switch _, old := s.stale[string(x.start)]; {
	case old:
		return plan.LossOldReplica
	case has(func(id uint64) bool { return s.ends.logDamaged[id] }):
		return plan.LossRaftLog
	case has(func(id uint64) bool { return s.Store(id) == nil || s.Abandoned(id) }):
		return plan.LossStores
	case s.short(x):
		return plan.LossEntries
	case s.ends.skewed:
		return plan.LossSkewed
	case s.ends.repaired:
		return plan.LossEarlier
	}
	return plan.LossStores
}

// ifWritten adds the tables of a piece: those that were being written with m, all others as idle.
func (s *statement) ifWritten(x *piece, m plan.Missing) {
	store, a := s.Store(x.p.StoreID), s.activity(x)
	end := min(s.horizon(store.StoreID), cmp.Or(s.stopped[store.StoreID], mvcc.MaxTS))
	if a.Busy && !x.p.Quiet() {
		end = min(end, a.Mark)
	}
	// Reports have no activity of raw data and of snapshots. Older ones have none for each table.
	blind := !store.HasActivity() || x.p.HasSnapshot() || store.RawData && !x.p.Quiet() ||
		a.Tables == nil && a.Mark != 0 && a.Mark >= consistent.Before(end, consistent.Window)
	s.catalog.Parts(x.span(), func(part plan.Span, table int64) {
		f := loss.Finding{Span: part, Missing: m}
		i, found := slices.BinarySearchFunc(a.Tables, table,
			func(t plan.TableActivity, id int64) int { return cmp.Compare(t.Table, id) })
		// The keys between two tables are not those that were written outside of all tables.
		between := table == 0 && plan.TableOf(part.Start) != 0 && len(part.End) > 0
		if !blind && (!found || between || !consistent.BeingWritten(a.Tables[i], end)) {
			s.idle = append(s.idle, idlePart{f, table, end})
			return
		}
		s.written[table] = true
		s.add(f)
	})
}

// lostEntries adds the committed log entries that the region of a piece lacks.
func (s *statement) lostEntries(x *piece) {
	for _, e := range x.g.lostEntries {
		f := loss.Finding{Span: x.span(),
			Missing: plan.Missing{Fate: plan.FatePossible, Cause: plan.LossEntries}}
		if e.First > x.g.outcome.index { // the entries follow those that the result has
			f.Since = consistent.Complete(s.activity(x).Mark)
		}
		if s.rewind() { // the entries have changes up to T
			f.Since = min(f.Since, cmp.Or(e.MinCommitTS, 1)-1, s.opt.ToTS-1)
		}
		switch {
		case e.StoreID == 0: // nobody knows what they have written
			s.ifWritten(x, f.Missing)
		case e.Versions > 0 && x == x.g.keeps && !x.g.joins && !s.rewind():
			f.Fate, f.Rows, f.Shared = plan.FateLost, int64(e.Versions), true
			fallthrough
		default:
			s.add(f)
		}
	}
}

// openLocks adds the locks whose transactions may have committed in lost log entries. Clients roll
// them back, also in a region that lacks nothing itself.
func (s *statement) openLocks() {
	if len(s.found)+len(s.idle) == 0 {
		return
	}
	earliest := map[*piece]mvcc.TS{}
	for _, t := range s.lockedTxns(s.lastTS()) {
		if rolledBack, _ := s.ev.RollbackAt([]byte(t.Primary), t.StartTS); rolledBack ||
			s.ends.lockCommits[t.StartTS] != 0 {
			continue
		}
		since := mvcc.MaxTS
		for _, key := range t.keys {
			since = min(since, s.provenUntil(s.pieceOf([]byte(key))))
		}
		for _, l := range t.locks {
			if x := s.pieceOf(l.Key); since != mvcc.MaxTS && s.ev.kept(l) && x.claim != nil {
				m := plan.Missing{Fate: plan.FatePossible, Cause: plan.LossOutcome,
					Since: max(since, t.StartTS)}
				earliest[x] = min(cmp.Or(earliest[x], mvcc.MaxTS), m.Since)
				in := x.span()
				if table := plan.TableOf(mvcc.EncodeBytes(nil, l.Key)); table != 0 {
					in, _ = plan.TableSpan(table).Cut(x.start, x.end)
				}
				s.add(loss.Finding{Span: in, Missing: m})
			}
		}
	}
	// A report has only one of the locks of a transaction in each region.
	for x, since := range earliest {
		s.ifWritten(x, plan.Missing{Fate: plan.FatePossible, Cause: plan.LossOutcome, Since: since})
	}
}

// tornKeys adds the keys that committed transactions are proven to lack.
func (s *statement) tornKeys() {
	for _, t := range s.ends.tears {
		if t.in.claim == nil || t.in.g.joins { // another replica may bring the key
			continue
		}
		key := mvcc.EncodeBytes(nil, t.key)
		s.add(loss.Finding{Span: plan.Span{Start: key, End: append(slices.Clip(key), 0)},
			Missing: plan.Missing{Fate: plan.FateLost, Cause: plan.LossTorn, Rows: 1,
				Since: t.commit - 1, Until: t.commit}})
	}
}
