package compare

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file is the last round of narrow. A job is one area of a region, and embeds its tally. The
// stores send the keys of the buckets whose hashes differ (the wanted ones), and on request all
// keys with garbage. The replicas then vote on each key that differs.
//
// A tally has the replicas of one region. Those in atIndex are at the region's index, the highest
// applied one, and the others are lagging. Garbage means the old versions that GC may delete.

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
		var in []*keyReader
		var err error
		for _, p := range j.all() {
			r := readers[p.store]
			in = append(in, r)
			err = errors.Join(err, r.next())
		}
		if err != nil {
			return err
		}
		if err := j.merge(in); err != nil {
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

// merge reads the streams of the replicas in key order, and calls compareKey for each key whose
// records differ.
func (j *job) merge(in []*keyReader) error {
	keys := make([]*keyRecords, len(in))
	var key []byte
	for {
		// Find the smallest key. A stream has an empty key at the end of the area.
		key = key[:0]
		for _, r := range in {
			if len(r.key) > 0 && (len(key) == 0 || bytes.Compare(r.key, key) < 0) {
				key = append(key[:0], r.key...)
			}
		}
		if len(key) == 0 {
			return nil
		}
		for i, r := range in {
			keys[i] = &r.item
			if !bytes.Equal(r.key, key) {
				keys[i] = &keyRecords{}
			}
		}
		if j.Raw != scan.RawNone {
			alignExpiries(keys, j.c.options.Rule().Now)
		}
		if slices.ContainsFunc(keys,
			func(k *keyRecords) bool { return !k.hasSameRecords(keys[0]) }) {
			j.compareKey(key, keys)
		}
		for _, r := range in {
			if bytes.Equal(r.key, key) {
				if err := r.next(); err != nil {
					return err
				}
			}
		}
	}
}

// compareKey lets the replicas vote on a key whose records differ, unless GC or a lag explains the
// difference. all has the records of each replica, in the order of j.all: the lagging replicas
// last.
//
// A ballot holds these records for the vote. Each of its disputes is one lock or version on which
// the replicas disagree.
func (j *job) compareKey(key []byte, all []*keyRecords) {
	// A key outside of the wanted buckets was sent only by the replicas that have garbage there.
	// Then only the versions that several replicas share can be compared.
	b := &ballot{key: key, replicas: j.all(), numAtIndex: len(j.atIndex),
		safePoint:  j.c.gcHorizon(),
		onlyShared: !j.wants(key)}
	for _, k := range all {
		b.records = append(b.records, k.until(j.c.options.until()))
	}
	if !b.onlyShared && !j.hasNewerRecord {
		j.hasNewerRecord = j.showsLead(b, all)
	}
	// The loop only fetches the first dispute, if there is one. add votes on all of them.
	for first := range b.disputes() {
		j.addDifferingKey(j.Raw, b, first, b.disputes())
		return
	}
	// There is no dispute. But if GC may have passed the time of the comparison, a lagging replica
	// may have a row of that time which the others have deleted.
	if b.onlyShared || j.Raw != scan.RawNone || !j.c.isReadBelowGC() {
		return
	}
	if d := j.findCollected(b); d != nil {
		b.mayBeCollected = true
		j.addDifferingKey(j.Raw, b, d, slices.Values([]*dispute{d}))
	}
}

// showsLead tells whether the first replica has a record of the key that no lagging replica has
// reached. That confirms its applied index, which can be false. A key of a dropped table does not
// count. Any raw pair that differs does.
func (j *job) showsLead(b *ballot, records []*keyRecords) bool {
	if j.Raw != scan.RawNone {
		return true
	}
	first, lagging := records[0], records[b.numAtIndex:]
	return !slices.ContainsFunc(lagging, first.isNotAheadOf) && !j.isDropped(j.Raw, b)
}
