package compare

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Replicas are compared in three rounds: by their checksums, by hashes of buckets of keys, and by
// their records. This file is the third round. The stores stream the keys of the "wanted" buckets,
// whose hashes differ. The replicas then vote on each key whose records differ.
//
// A job covers one span of a region. j.all lists its replicas: first those at the highest applied
// index (j.atIndex), then the lagging ones. Readers and records are in the same order.

// compareRecords compares the wanted records of the jobs, with one stream from each store.
func (c *comparison) compareRecords(ctx context.Context, jobs []*job) error {
	readers := map[*cluster.Member]*keyReader{}
	for m, q := range c.queries(jobs) {
		s := cluster.NewStream(ctx, m, func(ctx context.Context, w io.Writer) error {
			return askRecords.Copy(ctx, m, *q, w)
		})
		defer s.Close()
		readers[m] = &keyReader{in: s}
	}
	for _, j := range jobs {
		ofReplicas, err := j.startReaders(readers)
		if err != nil {
			return err
		}
		if err := j.merge(ofReplicas); err != nil {
			return err
		}
	}
	for _, r := range readers {
		if err := r.in.End(); err != nil {
			return err
		}
	}
	return nil
}

// startReaders returns the reader of each replica, moved to its first key in the job.
func (j *job) startReaders(byStore map[*cluster.Member]*keyReader) (out []*keyReader, err error) {
	for _, p := range j.all() {
		r := byStore[p.store]
		out = append(out, r)
		err = errors.Join(err, r.next())
	}
	return out, err
}

// merge reads the streams of the replicas in key order, and calls compareKey for each key whose
// records differ.
func (j *job) merge(readers []*keyReader) error {
	keys, holders := make([]*keyRecords, len(readers)), make([]*keyReader, len(readers))
	var key []byte
	for {
		key = append(key[:0], smallestKey(readers)...)
		if len(key) == 0 {
			return nil
		}
		isLong := false
		for i, r := range readers {
			if bytes.Equal(r.key, key) {
				keys[i], holders[i], isLong = &r.item, r, isLong || r.item.more
			} else {
				keys[i], holders[i] = &keyRecords{}, nil
			}
		}
		if isLong {
			var err error
			if keys, err = mergePieces(holders, j.c.gcHorizon(), j.c.options.until()); err != nil {
				return err
			}
		}
		if j.Raw != scan.RawNone {
			alignExpiries(keys, j.c.options.Rule().Now)
		}
		if slices.ContainsFunc(keys,
			func(k *keyRecords) bool { return !k.hasSameRecords(keys[0]) }) {
			j.compareKey(key, keys)
		}
		for _, r := range readers {
			if bytes.Equal(r.key, key) {
				if err := r.next(); err != nil {
					return err
				}
			}
		}
	}
}

// smallestKey returns nil if all readers are at the end of the job, where their keys are empty.
func smallestKey(readers []*keyReader) (key []byte) {
	for _, r := range readers {
		if len(r.key) > 0 && (key == nil || bytes.Compare(r.key, key) < 0) {
			key = r.key
		}
	}
	return key
}

// compareKey lets the replicas vote on a key whose records differ. A keyVersions holds these
// records. Each of its disputes is a difference in one lock or version that neither GC nor a lag
// explains.
func (j *job) compareKey(key []byte, records []*keyRecords) {
	// A store may also send a key outside of the wanted buckets, because it has old versions that
	// the hashes leave out. Other stores may not send it, so only shared versions can be compared.
	b := &keyVersions{key: key, raw: j.Raw, replicas: j.all(), numAtIndex: len(j.atIndex),
		safePoint: j.c.gcHorizon(), onlyShared: !j.wants(key)}
	for _, k := range records {
		b.records = append(b.records, k.until(j.c.options.until()))
	}
	if !b.onlyShared && !j.hasNewerRecord {
		j.hasNewerRecord = j.showsLead(b, records)
	}
	if example := b.firstDispute(); example != nil {
		j.addDifferingKey(j.Raw, b, example, b.disputes())
		return
	}
	if !b.onlyShared && j.Raw == scan.RawNone && j.c.isReadBelowGC() {
		j.addIfCollected(b)
	}
}

func (b *keyVersions) firstDispute() *dispute {
	for d := range b.disputes() {
		return d
	}
	return nil
}

// addIfCollected is for a comparison at a past time that GC may have passed. A lagging replica may
// then have a row of that time which GC has deleted on the others.
func (j *job) addIfCollected(b *keyVersions) {
	if d := j.findCollected(b); d != nil {
		b.mayBeCollected = true
		j.addDifferingKey(j.Raw, b, d, slices.Values([]*dispute{d}))
	}
}

// showsLead tells whether the first replica has a record of the key that no lagging replica has
// reached. Without such a key, hasUnfoundedIndex may conclude that the replica has applied fewer
// entries than it claims. A key of a dropped table does not count. Any raw pair that differs does.
func (j *job) showsLead(b *keyVersions, records []*keyRecords) bool {
	if j.Raw != scan.RawNone {
		return true
	}
	for _, lagging := range records[b.numAtIndex:] {
		if !records[0].isAheadOf(lagging) {
			return false
		}
	}
	return !j.isDropped(j.Raw, b)
}
