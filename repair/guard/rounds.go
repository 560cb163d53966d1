package guard

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A repair deletes replicas. The guard checks that their rows still exist on the keepers: the
// replicas that serve the same keys after the repair. For example, a plan deletes the replica of
// [a, m) on store 2, and keeps the one on store 1. A row that only store 2 has is then missing.
//
// A comparison c covers one span (c.span) of one store that loses rows (c.from). c.old is the
// replica that this store has there before the repair, if any. c.here has the replicas of the span
// on all stores. Bystanders are other replicas that lag or do not serve afterwards; their rows are
// only evidence.
//
// The guard asks the stores in four rounds, each for all regions at once:
//   - findRows gets digests (hashes of consecutive rows) from the stores that lose rows.
//   - compareDigests gets the keepers' digests of the same keys.
//   - compareRows fetches the rows of the digests that differ.
//   - decideLocks looks up the primary keys of the locks that the keepers lack.

// round has the ranges to ask of each store. An answer names its range by the index in this list.
type round map[*member][]plan.RowRange

// add returns the index of the range in the query of its store.
func (r round) add(s *member, in plan.RowRange) int {
	r[s] = append(r[s], in)
	return len(r[s]) - 1
}

func (g *guard) query(ranges []plan.RowRange) plan.RowQuery {
	return plan.RowQuery{Raw: g.raw, SafePoint: g.SafePoint, Until: g.until, Ranges: ranges}
}

// forEachInParallel calls fn for all stores at the same time, and returns the error of the first
// that fails.
func forEachInParallel(stores []*member, fn func(*member) error) error {
	errs := make([]error, len(stores))
	var wg sync.WaitGroup
	for i, s := range stores {
		wg.Go(func() { errs[i] = fn(s) })
	}
	wg.Wait()
	return cmp.Or(errs...)
}

// fetchDigests sends the queries of a round, and puts the answers into member.digests.
func (g *guard) fetchDigests(ctx context.Context, r round) error {
	return forEachInParallel(g.members, func(s *member) (err error) {
		s.digests, err = s.askDigests(ctx, g.query(r[s]))
		return err
	})
}

// askDigests returns the digests of a query by the index of their range.
func (s *member) askDigests(ctx context.Context, q plan.RowQuery) (map[int][]plan.RowDigest,
	error) {
	if len(q.Ranges) == 0 {
		return nil, nil
	}
	all, err := Digests.Of(ctx, s.Store, q)
	out := map[int][]plan.RowDigest{}
	for _, d := range all {
		out[d.Range] = append(out[d.Range], d)
	}
	return out, err
}

// stretch is the part of a comparison that one plan.RowRange selects: its RawKV rows, or its
// transactional rows.
type stretch struct {
	*comparison
	rowRange plan.RowRange // on the store that loses them
	// open are the digests whose rows are not yet found or counted as missing. findRows sets them,
	// and compareDigests takes out those that it settles.
	open []plan.RowDigest
	// These are the indexes of the ranges in the current round: of the store that loses the rows,
	// of each keeper, and of each bystander.
	fromIndex                       int
	keeperIndexes, bystanderIndexes []int
}

// addKeeperRanges adds the open parts of a stretch to the queries of its keepers, and returns these
// parts. A part is the span of one digest. With history, the keepers also send the old versions
// below the safe point.
func (g *guard) addKeeperRanges(r round, s *stretch, history bool) (parts []plan.Span) {
	for _, d := range s.open {
		parts = append(parts, d.Span)
	}
	s.keeperIndexes = s.keeperIndexes[:0]
	for _, k := range s.keepers {
		in := plan.RowRange{Span: s.span, Raw: s.rowRange.Raw, RegionID: k.ID,
			Applied: k.afterRepair.Applied,
			Last:    k.afterRepair.Last, Version: k.Epoch.Version, Parts: parts, History: history}
		if !in.Raw {
			// If the keeper is ahead in the log, the entries between may have deleted rows.
			in.Deletions = s.entriesAhead(k)
		}
		s.keeperIndexes = append(s.keeperIndexes, r.add(g.memberByID[k.store], in))
	}
	return parts
}

// findRows is the first round: the stores send digests of the rows that they lose. Most spans have
// none. It returns the comparisons that have rows, and their stretches.
//
// Any store can have stray rows in a span of which it has no replica. These spans are in one query
// for all stores: a list for each would grow with the product of stores and regions.
func (g *guard) findRows(ctx context.Context) (found []*comparison, out []*stretch, err error) {
	r, strays := round{}, g.query(nil)
	strays.Strays = true
	for c := range g.comparisons() {
		if !c.isStray() {
			r[c.from] = append(r[c.from], c.ranges(g.raw)...)
			continue
		}
		// Add the span to the query for stray rows, unless it is there already.
		if n := len(strays.Ranges); n == 0 || !bytes.Equal(strays.Ranges[n-1].Start, c.span.Start) {
			strays.Ranges = append(strays.Ranges, c.ranges(g.raw)...)
		}
	}
	// Send both queries, even if the first one fails: a plan file must get all open questions.
	replicasErr := g.fetchDigests(ctx, r)
	straysErr := forEachInParallel(g.members, func(s *member) (err error) {
		s.strayDigests, err = s.askDigests(ctx, strays)
		return err
	})
	if err := cmp.Or(replicasErr, straysErr); err != nil {
		return nil, nil, err
	}
	// Walk the comparisons again, in the same order, to match them with the answers. Keep only
	// those that have rows.
	next, stray := map[*member]int{}, 0 // the first ranges of a comparison in the two queries
	for c := range g.comparisons() {
		digests, first := c.from.digests, next[c.from]
		switch {
		case !c.isStray():
			next[c.from] += len(c.ranges(g.raw))
		case len(c.from.strayDigests) == 0:
			continue
		default:
			for !bytes.Equal(strays.Ranges[stray].Start, c.span.Start) {
				stray++
			}
			digests, first = c.from.strayDigests, stray
		}
		var begun *comparison
		for i, in := range c.ranges(g.raw) {
			if open := digests[first+i]; len(open) > 0 {
				if begun == nil {
					begun = g.beginComparison(c)
					found = append(found, begun)
				}
				out = append(out, &stretch{comparison: begun, rowRange: in, open: open})
			}
		}
	}
	return found, out, nil
}

// beginComparison prepares a comparison in whose span the store has rows.
func (g *guard) beginComparison(c comparison) *comparison {
	c.replicas, c.spaces = slices.Clone(c.replicas), map[space]*tally{}
	// The keepers are the serving replicas that the guard can read. There are none to ask if the
	// region begins empty, or if the repair has erased the rows.
	for _, k := range c.serving {
		if g.memberByID[k.store] != nil && !beginsEmpty(c.serving) && !c.erased {
			c.keepers = append(c.keepers, newKeeper(k, c.replicas))
		}
	}
	// The bystanders are the old replicas of other stores that do not serve the span afterwards.
	for _, r := range c.replicas {
		if len(c.keepers) == 0 || r.described == nil || r.store == c.from.StoreID {
			continue
		}
		isOld := r == replicaOn(c.replicas, r.store, beforeRepair)
		if isOld && replicaOn(c.serving, r.store, afterRepair) == nil {
			c.bystanders = append(c.bystanders, r)
		}
	}
	c.demoteLaggingKeepers()
	return &c
}

// isStray tells whether the store's rows in the span belong to no replica. That is not known if the
// store gives up replicas whose region records are lost (Forgets).
func (c *comparison) isStray() bool { return c.deleted == nil && !c.erased && !c.from.Forgets }

// ranges selects the rows that the store loses. With c.erased, the store keeps its replica, and
// loses only the rows that the repair has deleted from it.
func (c *comparison) ranges(form plan.RawForm) (out []plan.RowRange) {
	if c.erased {
		return []plan.RowRange{{Erased: true,
			RegionID: replicaOn(c.serving, c.from.StoreID, afterRepair).ID}}
	}
	for _, raw := range rawFlags(form) {
		out = append(out, committedRows(c.deleted, c.span, raw))
	}
	return out
}

// committedRows selects the rows of a span, with the committed entries of a replica; r may be nil.
func committedRows(r *replica, span plan.Span, raw bool) plan.RowRange {
	in := plan.RowRange{Span: span, Raw: raw}
	if r != nil && r.commitIndex() > r.appliedIndex() {
		in.RegionID, in.Applied, in.Last = r.ID, r.appliedIndex(), r.commitIndex()
	}
	return in
}

// compareDigests is the second round. It asks the keepers for a digest of each part. If a keeper
// has the same digest, no row is missing. If no keeper has any row there, all rows are missing. The
// other parts stay open for the third round.
func (g *guard) compareDigests(ctx context.Context, all []*stretch) error {
	r := round{}
	for _, s := range all {
		const withHistory = false
		g.addKeeperRanges(r, s, withHistory)
	}
	if err := g.fetchDigests(ctx, r); err != nil {
		return err
	}
	for _, s := range all {
		var open []plan.RowDigest
		for i, d := range s.open {
			// equal: a keeper has exactly these rows. some: a keeper has any row in this part.
			equal, some := false, false
			for j, k := range s.keepers {
				kept := g.memberByID[k.store].digests[s.keeperIndexes[j]]
				if len(kept) != len(s.open) {
					return errors.New("guard: a store has not sent all digests")
				}
				equal = equal || kept[i].Hash == d.Hash
				some = some || kept[i].Hash != plan.Fingerprint{}
				// An ingest that TiKV has yet to apply may bring the keeper any row.
				if kept[i].Ingests && !s.hasApplied(k) {
					k.waits = true
				}
				// Traced: the log shows every row that the entries in RowRange.Deletions delete.
				k.deletionsKnown = k.deletionsKnown || kept[i].Traced
			}
			switch {
			case equal:
				s.hasCommonVersion = true
			// The third round must see the single rows. It also collects the locks, of which a
			// digest has only the number.
			case some, d.Locks > 0 && !g.hasUnreadKeepers(s.comparison):
				open = append(open, d)
			default:
				g.countAllAsMissing(s, d)
			}
		}
		s.open = open
	}
	return nil
}

// countAllAsMissing counts all rows of a digest as missing. The store has classified them for this
// case. d.Lost lose their newest version, d.Partly lose an older one, and d.Gone are so old that GC
// may have deleted them.
func (g *guard) countAllAsMissing(s *stretch, d plan.RowDigest) {
	t := s.tally(space{d.Table, d.Index, s.rowRange.Raw})
	for f, n := range map[fate]plan.RowCount{lost: d.Lost, maybeCollected: d.Gone,
		partlyLost: d.Partly} {
		rows := missingRows{RowCount: n, keys: d.Span}
		if len(d.FirstMissed) > 0 {
			rows.first = []rowKey{{d.FirstMissed, s.rowRange.Raw && g.raw.Unversioned()}}
		}
		t.rows[f].add(rows)
	}
}

// compareRows is the third round: it compares the parts that differ, row by row.
func (g *guard) compareRows(ctx context.Context, all []*stretch) error {
	r := round{}
	all = slices.DeleteFunc(all, func(s *stretch) bool { return len(s.open) == 0 })
	// Ask for the open parts: on the store that loses them, on the keepers, and on the bystanders.
	for _, s := range all {
		const withHistory = true
		s.rowRange.Parts = g.addKeeperRanges(r, s, withHistory)
		s.fromIndex = r.add(s.from, s.rowRange)
		for _, bystander := range s.bystanders {
			in := committedRows(bystander, s.span, s.rowRange.Raw)
			in.Parts, in.History = s.rowRange.Parts, true
			s.bystanderIndexes = append(s.bystanderIndexes,
				r.add(g.memberByID[bystander.store], in))
		}
	}
	streams := map[*member]*stream{}
	for _, s := range g.members {
		if len(r[s]) > 0 {
			streams[s] = newStream(ctx, s.Store, g.query(r[s]))
			defer streams[s].stop()
		}
	}
	firstStreamError := func() (err error) {
		for _, s := range g.members {
			if v := streams[s]; v != nil {
				err = cmp.Or(err, v.err)
			}
		}
		return err
	}
	// All stores answer in the order of the ranges and keys, so one pass merges the streams.
	for _, s := range all {
		if err := firstStreamError(); err != nil {
			return err
		}
		var names spaceFinder
		unversioned := s.rowRange.Raw && g.raw.Unversioned()
		// A raw pair without versions is overwritten in place. If a keeper is ahead in the log,
		// another value there is no conflict (replaced).
		rule := rowRule{raw: s.rowRange.Raw, safePoint: g.SafePoint,
			replaced: unversioned && s.lagExplainsMissing(s.rowRange.Raw)}
		own := streams[s.from]
		for own.seek(s.fromIndex, nil); own.ok && own.row.Range == s.fromIndex; own.next() {
			x := &own.row
			counts := s.tally(names.of(x.Key, s.rowRange.Raw))
			others := g.seekOtherRows(streams, s, x.Key)
			s.addRow(counts, x, others, rule, unversioned)
		}
	}
	return firstStreamError()
}

// seekOtherRows moves the streams of the keepers and bystanders of a stretch to a key.
func (g *guard) seekOtherRows(streams map[*member]*stream, s *stretch, key []byte) (c otherRows) {
	for i, k := range s.keepers {
		if v := streams[g.memberByID[k.store]]; v.seek(s.keeperIndexes[i], key) {
			c.ofKeepers = append(c.ofKeepers, &v.row)
			if k.action != nil && k.action.Join != nil {
				c.joined = append(c.joined, &v.row)
			}
		}
	}
	for i, w := range s.bystanders {
		if v := streams[g.memberByID[w.store]]; v.seek(s.bystanderIndexes[i], key) {
			c.ofBystanders = append(c.ofBystanders, &v.row)
		}
	}
	return c
}

// stream is an iterator over a store's answer to Rows.
type stream struct {
	// row is the current row, and ok is false after the last one. next sets both.
	row plan.Row
	ok  bool
	// err is the error with which the answer has ended.
	err error
	// pull and stop are the results of iter.Pull. The caller of newStream must call stop.
	pull func() (plan.Row, bool)
	stop func()
}

func newStream(ctx context.Context, s ask.Store, q plan.RowQuery) *stream {
	v := new(stream)
	v.pull, v.stop = iter.Pull(func(yield func(plan.Row) bool) {
		v.err = streamRows(ctx, s, q, func(x plan.Row) error {
			if !yield(x) {
				return context.Canceled
			}
			return nil
		})
	})
	v.next()
	return v
}

func (v *stream) next() { v.row, v.ok = v.pull() }

// seek goes forward to a row of a range, and tells whether it is there.
func (v *stream) seek(rangeIndex int, key []byte) bool {
	for ; v.ok; v.next() {
		if c := cmp.Or(cmp.Compare(v.row.Range, rangeIndex),
			bytes.Compare(v.row.Key, key)); c >= 0 {
			return c == 0
		}
	}
	return false
}

// decideLocks is the last round. A lock that the keepers lack counts as a missing row if its
// transaction has committed. So decideLocks looks for the commit record at the primary key, on all
// stores. An async commit can be committed while its primary key is still locked, so such a lock
// counts as a commit, too.
func (g *guard) decideLocks(ctx context.Context, all []*comparison) error {
	// Collect the primary keys of the missing locks. Skip a comparison if a keeper continues the
	// deleted replica, or if a replica that the guard cannot read may have the locks.
	var open []*tally
	primaries := map[string]bool{}
	for _, c := range all {
		if c.hasSuccessor() || g.hasUnreadKeepers(c) {
			continue
		}
		for _, t := range c.spaces {
			open = append(open, t)
			for x := range t.locks {
				primaries[x.primary] = true
			}
		}
	}
	r, keys := round{}, slices.Sorted(maps.Keys(primaries))
	// A Partial description of a store may lack the regions of these keys.
	if len(keys) > 0 && slices.ContainsFunc(g.members, func(s *member) bool { return s.Partial }) {
		var wanted []raftstate.Key
		for _, k := range keys {
			wanted = append(wanted, raftstate.Key(k))
		}
		if err := g.describe(ctx, wanted); err != nil {
			return err
		}
		g.findReplicas()
	}
	// Ask every store for each primary key, with all unapplied entries of its replica there.
	for span, here := range spans(g.replicas) {
		var parts []plan.Span
		for ; len(keys) > 0 && plan.StartBeforeEnd([]byte(keys[0]), span.End); keys = keys[1:] {
			parts = append(parts, plan.Span{Start: []byte(keys[0]), End: []byte(keys[0] + "\x00")})
		}
		if len(parts) == 0 {
			continue
		}
		for _, s := range g.members {
			in := plan.RowRange{Span: span, Parts: parts, History: true}
			if old := replicaOn(here, s.StoreID, beforeRepair); old != nil && old.described != nil {
				in.RegionID, in.Applied, in.Last = old.ID, old.appliedIndex(), old.described.Last
			}
			r.add(s, in)
		}
	}
	var mu sync.Mutex
	committed := map[txn]mvcc.TS{}
	err := forEachInParallel(g.members, func(s *member) error {
		q := g.query(r[s])
		q.Primaries = true
		if len(q.Ranges) == 0 {
			return nil
		}
		return streamRows(ctx, s.Store, q, func(x plan.Row) error {
			mu.Lock()
			defer mu.Unlock()
			for _, v := range x.Versions {
				committed[txn{string(x.Key), v.Start}] = v.Commit
			}
			for _, l := range x.Locks {
				if at := (txn{string(x.Key), l.Start}); l.Async {
					committed[at] = max(committed[at], l.Start)
				}
			}
			return nil
		})
	})
	if err != nil {
		return err
	}
	// Count the locks of the committed transactions as missing rows.
	for _, t := range open {
		for x, rows := range t.locks {
			if ts := committed[x]; ts != 0 {
				rows.Newest = ts
				t.rows[partlyLost].add(rows)
			}
		}
	}
	return nil
}
