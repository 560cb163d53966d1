package scan

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file hashes the recent records of replicas without their old ones; see Sums. It must hash
// them as the pass over all rows does, in package check.

// RecordHash returns what a record adds to a Sum. row is the hash of its key without a timestamp.
// ts is the commit_ts of a version, 0 for a lock, and the inverted start_ts for a long value.
func RecordHash(row uint64, ts mvcc.TS, record []byte) uint64 {
	return xxh3.HashSeed(record, row^uint64(ts))
}

// RenewSums returns Sums, for a rule. Before, it renews the sums of those replicas in which only
// recent records have changed. The replicas must be sorted by their keys.
func (s *Store) RenewSums(ctx context.Context, rule SumRule, replicas []Region) (*Sums, error) {
	m := s.Sums()
	if m == nil {
		return nil, nil
	}
	var outdated []*Region
	for i := range replicas {
		r := &replicas[i]
		_, hasOld := m.known[rangeOf(r)]
		if _, ok := m.Of(*r, m.Rule); !ok && hasOld && !rangeOf(r).touches(m.temporary.old) {
			outdated = append(outdated, r)
		}
	}
	// After damage, the pass over all rows decides what counts.
	if err := errs.IgnoreUnreadable(s.renewSums(ctx, m, outdated)); err != nil {
		return nil, err
	}
	if rule != m.Rule {
		m.useRule(s, rule)
	}
	return s.Sums(), nil
}

func (s *Store) renewSums(ctx context.Context, m *Sums, replicas []*Region) error {
	if len(replicas) == 0 {
		return nil
	}
	// A raw key of API V1 can look like that of a recent value.
	if mode, err := s.RawMode(); err != nil || mode == RawV1 || mode == RawV1TTL {
		return err
	}
	hashes, err := s.hashRecent(ctx, m, replicas)
	for r, hash := range hashes {
		sum := m.known[rangeOf(r)].Sum
		sum.Kept, sum.Recent = sum.Kept-sum.Recent+*hash, *hash
		m.Keep(*r, m.Rule, sum)
	}
	return err
}

// RecentSums returns sums that cover only the locks and the versions after a time, in the order of
// the replicas. It returns none if the store may have raw data.
func (s *Store) RecentSums(ctx context.Context, after mvcc.TS, replicas []Region) ([]Sum, error) {
	if mode, err := s.RawMode(); err != nil || mode != RawNone {
		return nil, err
	}
	sorted := slices.Collect((&Store{Regions: replicas}).RegionFinder().Regions())
	hashes, err := s.hashRecent(ctx, &Sums{border: after}, sorted)
	if err != nil || len(sorted) < len(replicas) {
		return nil, err
	}
	sums := make([]Sum, len(replicas))
	for i := range replicas {
		sums[i].Kept = *hashes[&replicas[i]]
	}
	return sums, nil
}

// hashRecent returns Sum.Recent of sorted replicas, for the border of m; none after an error.
func (s *Store) hashRecent(ctx context.Context, m *Sums, replicas []*Region) (map[*Region]*uint64,
	error) {
	hashes, lowest := map[*Region]*uint64{}, map[uint64]bool{}
	for _, r := range replicas {
		hashes[r] = new(uint64)
	}
	for _, f := range s.DB.CF(CFDefault).Files() {
		if f.Level >= manifest.NumLevels-2 {
			lowest[f.Number] = true
		}
	}
	read := func(ctx context.Context, group []*Region, keys Span) error {
		spans := make([]Span, len(group))
		for i, r := range group {
			spans[i].Start, spans[i].End = r.Bounds()
		}
		defer s.Reserve(spans, CFWrite, CFDefault)()
		for _, cf := range []string{CFLock, CFWrite} {
			reader := recentReader{store: s, sums: m, cf: cf,
				values: []*Values{{s: s, upper: keys.End, without: lowest}, s.Values(keys.End)}}
			err := reader.open(keys)
			for _, r := range group {
				if err == nil {
					err = reader.addReplica(ctx, r, hashes[r])
				}
			}
			if err := errors.Join(err, reader.close()); err != nil {
				return err
			}
		}
		return nil
	}
	if err := eachGroup(ctx, s.options.Threads, replicas, read); err != nil {
		return nil, err
	}
	return hashes, nil
}

// eachGroup divides sorted replicas among threads. It calls read for each group, with keys that
// cover it. Those of two groups overlap only if replicas do.
func eachGroup(ctx context.Context, threads int, replicas []*Region,
	read func(ctx context.Context, group []*Region, keys Span) error) error {
	threads = max(threads, 1)
	g, ctx := fsys.NewGroup(ctx)
	g.SetLimit(threads)
	for group := range slices.Chunk(replicas, len(replicas)/(2*threads)+1) {
		var keys Span
		keys.Start, _ = group[0].Bounds()
		for _, r := range group {
			_, end := r.Bounds()
			keys.End = MaxKey(keys.End, end)
		}
		g.Go(func() error { return read(ctx, group, keys) })
	}
	return g.Wait()
}

// recentReader hashes the locks or the recent versions of ascending replicas, with their values.
type recentReader struct {
	store   *Store
	sums    *Sums
	cf      string
	records *rocks.Stream
	// values are asked in turn. The first leaves out the lowest levels, where each lookup would
	// read a block of old rows. They cannot hide a record of a higher level.
	values []*Values
	// lastValue is the key that values has looked up last. end is that of the last replica.
	lastValue, end []byte
}

func (r *recentReader) open(keys Span) (err error) {
	if r.cf == CFLock {
		r.records, err = r.store.DB.CF(CFLock).NewStream(keys.Start, keys.End, nil)
	} else {
		r.records, err = r.store.WritesAfter(r.sums.border, keys.Start, keys.End)
	}
	return err
}

func (r *recentReader) close() error {
	if r.records == nil {
		return nil
	}
	return errors.Join(r.records.Close(), r.values[0].Close(), r.values[1].Close())
}

func (r *recentReader) addReplica(ctx context.Context, replica *Region, sum *uint64) error {
	start, end := replica.Bounds()
	seek := r.records.SeekGE
	if bytes.Compare(start, r.end) < 0 { // the replicas overlap
		seek = r.records.Jump
	}
	r.end = end
	in := r.records
	for ok := seek(start); ok && bytes.Compare(in.User(), end) < 0; ok = in.Next() {
		if r.sums.isOld(r.cf, in.User()) {
			continue
		}
		record, err := r.store.Value(r.cf, in.Kind(), in.User(), in.Value())
		if err == nil {
			err = r.addRecord(in.User(), record, sum)
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(in.Err(), errs.Interrupted(ctx))
}

// addRecord adds a lock or a version. One that does not decode has no long value.
func (r *recentReader) addRecord(key, record []byte, sum *uint64) error {
	if r.cf == CFWrite {
		row, commit, _ := mvcc.SplitKey(key)
		*sum += RecordHash(xxh3.Hash(row), commit, record)
		write, err := mvcc.PeekWrite(record)
		if err != nil || !write.NeedsDefault() || write.StartTS > commit {
			return nil
		}
		return r.addValue(row, write.StartTS, sum)
	}
	*sum += RecordHash(xxh3.Hash(key), noTimestamp, record)
	locks, _, err := mvcc.ParseLocks(record)
	if err != nil {
		return nil
	}
	for _, l := range locks {
		if err == nil && l.NeedsDefault() {
			err = r.addValue(key, l.StartTS, sum)
		}
	}
	return err
}

func (r *recentReader) addValue(row []byte, start mvcc.TS, sum *uint64) error {
	key := mvcc.AppendTS(bytes.Clone(row), start)
	// Pessimistic transactions can commit in another order than they began.
	if bytes.Compare(key, r.lastValue) < 0 {
		if err := errors.Join(r.values[0].Close(), r.values[1].Close()); err != nil {
			return err
		}
	}
	r.lastValue = key
	for _, in := range r.values {
		value, found, err := in.Get(key)
		if found {
			*sum += RecordHash(xxh3.Hash(row), ^start, value)
		}
		if found || err != nil {
			return err
		}
	}
	return nil
}
