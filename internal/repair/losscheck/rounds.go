package losscheck

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// A repair deletes replicas. The loss check verifies that their rows still exist on the keepers:
// the replicas that serve the same keys after the repair. For example, a plan deletes the replica
// of [a, m) on store 2, and keeps the one on store 1. A row that only store 2 has is then missing.
//
// A comparison c covers one span (c.span) of one store that loses rows (c.from). Its bystanders are
// replicas on other stores that lag or do not serve afterwards. Their rows are only evidence.
//
// The loss check asks the stores in four rounds, each for all regions at once:
//   - findRows gets digests (hashes of consecutive rows) from the stores that lose rows.
//   - compareDigests gets the keepers' digests of the same keys.
//   - compareRows fetches the rows of the digests that differ.
//   - decideLocks looks up the primary keys of the locks that the keepers lack.
//
// This file has the queries, and the two rounds in the middle. See find.go and locks.go for the
// others.

// round has the ranges to ask of each store. An answer names its range by the index in this list.
type round map[*member][]report.RowRange

// add returns the index of the range in the query of its store.
func (r round) add(s *member, rowRange report.RowRange) int {
	r[s] = append(r[s], rowRange)
	return len(r[s]) - 1
}

func (g *checker) query(ranges []report.RowRange) report.RowQuery {
	return report.RowQuery{Raw: g.raw, SafePoint: g.SafePoint, Until: g.until, Ranges: ranges}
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
func (g *checker) fetchDigests(ctx context.Context, r round) error {
	return forEachInParallel(g.members, func(s *member) (err error) {
		s.digests, err = s.askDigests(ctx, g.query(r[s]))
		return err
	})
}

// askDigests returns the digests of a query by the index of their range.
func (s *member) askDigests(ctx context.Context, q report.RowQuery) (map[int][]report.RowDigest,
	error) {
	if len(q.Ranges) == 0 {
		return nil, nil
	}
	all, err := Digests.Of(ctx, s.Store, q)
	out := map[int][]report.RowDigest{}
	for _, d := range all {
		out[d.Range] = append(out[d.Range], d)
	}
	return out, err
}

// rowSet is one kind of rows in a comparison: its RawKV pairs, or its transactional rows.
type rowSet struct {
	*comparison
	// rowRange selects these rows on the store that loses them.
	rowRange report.RowRange
	// unsettled are the digests whose rows are not yet found or counted as missing. findRows sets
	// them, and compareDigests takes out those that it settles.
	unsettled []report.RowDigest
	// These are the results of round.add in the current round. They identify the answers.
	fromIndex        int   // of the store that loses the rows
	keeperIndexes    []int // one for each keeper
	bystanderIndexes []int // one for each bystander
}

// addKeeperRanges adds the unsettled parts of a row set to the queries of its keepers, and returns
// these parts. A part is the span of one digest. With history, the keepers also send the old
// versions below the safe point.
func (g *checker) addKeeperRanges(r round, s *rowSet, history bool) (parts []keyrange.Span) {
	for _, d := range s.unsettled {
		parts = append(parts, d.Span)
	}
	s.keeperIndexes = s.keeperIndexes[:0]
	for _, k := range s.keepers {
		rows := report.RowRange{Span: s.span, Raw: s.rowRange.Raw, RegionID: k.ID,
			Applied: k.afterRepair.Applied,
			Last:    k.afterRepair.Last, Version: k.Epoch.Version, Parts: parts, History: history}
		if !rows.Raw {
			// If the keeper is ahead in the log, the entries between may have deleted rows.
			// Ask the keeper to show these deletions, even if GC has removed them from its data.
			rows.Deletions = s.entriesAhead(k)
		}
		s.keeperIndexes = append(s.keeperIndexes, r.add(g.memberByID[k.store], rows))
	}
	return parts
}

// compareDigests is the second round. It asks the keepers for a digest of each part. If a keeper
// has the same digest, no row is missing. If no keeper has any row there, all rows are missing. The
// other parts stay unsettled for the third round.
func (g *checker) compareDigests(ctx context.Context, sets []*rowSet) error {
	r := round{}
	for _, s := range sets {
		const withHistory = false
		g.addKeeperRanges(r, s, withHistory)
	}
	if err := g.fetchDigests(ctx, r); err != nil {
		return err
	}
	for _, s := range sets {
		if err := g.settleDigests(s); err != nil {
			return err
		}
	}
	return nil
}

// settleDigests takes those digests out of s.unsettled that the keepers' digests decide.
func (g *checker) settleDigests(s *rowSet) error {
	var unsettled []report.RowDigest
	for i, d := range s.unsettled {
		// equal: a keeper has exactly these rows. anyRow: a keeper has any row in this part.
		equal, anyRow := false, false
		for j, k := range s.keepers {
			answers := g.memberByID[k.store].digests[s.keeperIndexes[j]]
			if len(answers) != len(s.unsettled) {
				return errors.New("loss check: a store has not sent all digests")
			}
			equal = equal || answers[i].Hash == d.Hash
			anyRow = anyRow || answers[i].Hash != replicastate.Fingerprint{}
			s.noteKeeperFacts(k, &answers[i])
		}
		switch {
		case equal:
			s.hasCommonVersion = true // evidence that a keeper shares the history of the store
		case anyRow, g.needsLocks(s, d):
			unsettled = append(unsettled, d)
		default:
			g.countAllAsMissing(s, d)
		}
	}
	s.unsettled = unsettled
	return nil
}

// noteKeeperFacts keeps two facts about a keeper's raft log. recordLosses later needs them to
// decide whether a missing row is a loss.
func (c *comparison) noteKeeperFacts(k *keeper, answer *report.RowDigest) {
	// A pending ingest may still bring the rows, unless the keeper has already applied as far as
	// the deleted replica.
	if answer.Ingests && !c.isUpToDate(k) {
		k.waits = true
	}
	// The log shows each row that the keeper has deleted since. Its lead excuses no other row.
	if answer.Traced {
		k.deletionsKnown = true
	}
}

// needsLocks tells whether the third round must fetch the locks of a digest, which has only their
// number. If a store that the loss check cannot read may have the rows, they are reported as "not
// compared", and their counts are enough. But these counts miss a row that has only its lock.
func (g *checker) needsLocks(s *rowSet, d report.RowDigest) bool {
	hasOnlyLocks := g.isForOneStore() && d.Lost.Rows+d.Gone.Rows == 0
	return d.Locks > 0 && (hasOnlyLocks || !g.hasUnreadKeepers(s.comparison))
}

// countAllAsMissing counts all rows of a digest as missing. The store has classified them for this
// case. d.Lost lose their newest version, d.Partly lose an older one, and d.Gone are so old that GC
// may have deleted them.
func (g *checker) countAllAsMissing(s *rowSet, d report.RowDigest) {
	t := s.tally(space{d.Table, d.Index, s.rowRange.Raw})
	for f, n := range map[fate]report.RowCount{lost: d.Lost, maybeCollected: d.Gone,
		partlyLost: d.Partly} {
		rows := missingRows{RowCount: n, keys: d.Span}
		if len(d.FirstMissed) > 0 {
			rows.first = []rowKey{{d.FirstMissed, s.rowRange.Raw && g.raw.Unversioned()}}
		}
		t.rows[f].add(rows)
	}
}

// compareRows is the third round: it compares the parts that differ, row by row.
func (g *checker) compareRows(ctx context.Context, sets []*rowSet) error {
	r := round{}
	sets = slices.DeleteFunc(sets, func(s *rowSet) bool { return len(s.unsettled) == 0 })
	for _, s := range sets {
		g.addRowRanges(r, s)
	}
	streams := map[*member]*stream{}
	for _, store := range g.members {
		if len(r[store]) > 0 {
			streams[store] = newStream(ctx, store.Store, g.query(r[store]))
			defer streams[store].stop()
		}
	}
	firstStreamError := func() (err error) {
		for _, store := range g.members {
			if v := streams[store]; v != nil {
				err = cmp.Or(err, v.err)
			}
		}
		return err
	}
	// All stores answer in the order of the ranges and keys, so one pass merges the streams.
	for _, s := range sets {
		if err := firstStreamError(); err != nil {
			return err
		}
		g.countMissingRows(streams, s)
	}
	return firstStreamError()
}

// addRowRanges adds the unsettled parts of a row set to the queries of the store that loses the
// rows, of the keepers, and of the bystanders.
func (g *checker) addRowRanges(r round, s *rowSet) {
	const withHistory = true
	s.rowRange.Parts = g.addKeeperRanges(r, s, withHistory)
	s.fromIndex = r.add(s.from, s.rowRange)
	for _, bystander := range s.bystanders {
		rows := committedRows(bystander, s.span, s.rowRange.Raw)
		rows.Parts, rows.History = s.rowRange.Parts, true
		s.bystanderIndexes = append(s.bystanderIndexes,
			r.add(g.memberByID[bystander.store], rows))
	}
}

// countMissingRows looks for each row of a row set in the streams of the other stores.
func (g *checker) countMissingRows(streams map[*member]*stream, s *rowSet) {
	var names spaceFinder
	unversioned := s.rowRange.Raw && g.raw.Unversioned()
	// A raw pair without versions is overwritten in place. If a keeper is ahead in the log,
	// another value there is no conflict (replaced).
	rule := rowRule{raw: s.rowRange.Raw, safePoint: g.SafePoint,
		replaced: unversioned && s.lagExplainsMissing(s.rowRange.Raw),
		mayBeOld: unversioned && g.isDamaged(s.from), outvoted: g.Outvoted[s.from.StoreID]}
	own := streams[s.from]
	for own.seek(s.fromIndex, nil); own.ok && own.row.Range == s.fromIndex; own.next() {
		row := own.walk()
		counts := s.tally(names.of(row.Key, s.rowRange.Raw))
		others := g.seekOtherRows(streams, s, row.Key)
		s.addRow(counts, row, others, rule, unversioned)
	}
}

// seekOtherRows moves the streams of the keepers and bystanders of a row set to a key.
func (g *checker) seekOtherRows(streams map[*member]*stream, s *rowSet, key []byte) (c otherRows) {
	for i, k := range s.keepers {
		if v := streams[g.memberByID[k.store]]; v.seek(s.keeperIndexes[i], key) {
			row := v.walk()
			c.ofKeepers = append(c.ofKeepers, row)
			if k.action != nil && k.action.Join != nil {
				c.joined = append(c.joined, row)
			}
		}
	}
	for i, w := range s.bystanders {
		if v := streams[g.memberByID[w.store]]; v.seek(s.bystanderIndexes[i], key) {
			c.ofBystanders = append(c.ofBystanders, v.walk())
		}
	}
	return c
}
