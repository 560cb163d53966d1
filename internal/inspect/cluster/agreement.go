package cluster

import (
	"context"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
)

// This file saves Newer.Each from reading the same versions on all replicas. Each store first makes
// a checksum of its versions in each range. If the checksums of a range are equal, a vote on its
// versions would be unanimous, so only the best replica sends them.

// Agreement has the ranges in which all replicas have the same versions after a time. It stays
// valid if the same stores are opened again, as long as nobody changes them.
type Agreement struct {
	spans []Span // sorted and disjoint
}

// FindAgreement compares the versions of the replicas, on the hosts of the stores. It includes the
// index entries. It compares values only with o.Rows, and previous versions only with o.Previous.
// Each takes any field that was not compared from the best replica alone.
func (n Newer) FindAgreement(ctx context.Context, o NewerOptions) (*Agreement, error) {
	var compared []rankedRange
	var chunks []Chunk // one for each replica of these ranges
	for _, r := range n.ranges {
		if r.mayAgree() {
			compared = append(compared, r)
			for _, p := range r.holders {
				chunks = append(chunks, Chunk{Span: r.Span, on: p.on})
			}
		}
	}
	sums, err := scatter(ctx, n.Cluster, chunks,
		func(ctx context.Context, m *Member, spans []Span) ([]uint64, error) {
			return askNewerSums.Of(ctx, m, newerQuery{After: n.commitsAfter, Spans: spans,
				OnlyPending: o.OnlyPending, Indexes: true, Values: o.Rows, Previous: o.Previous})
		})
	if err != nil {
		return nil, err
	}
	a := new(Agreement)
	for _, r := range compared {
		own := sums[:len(r.holders)]
		if slices.Min(own) == slices.Max(own) {
			a.spans = keyrange.Append(a.spans, r.Span)
		}
		sums = sums[len(own):]
	}
	return a, nil
}

// FindDisputed returns the parts of some spans in which the replicas may differ in the versions
// after the time, or in those that these have replaced. It reads no older SSTs to find that out.
func (n Newer) FindDisputed(ctx context.Context, spans []Span) (out []Span, _ error) {
	a, err := n.FindAgreement(ctx, NewerOptions{Rows: true, Previous: true})
	for _, s := range spans {
		for _, r := range keyrange.Overlapping(n.ranges, s) {
			if len(r.holders) > 1 && !a.covers(r) {
				out = append(out, r.Within(s))
			}
		}
	}
	return out, err
}

// mayAgree tells whether one replica of a range can stand for others. A replica with gaps cannot,
// because it may be missing a previous version that the checksums do not cover.
func (r rankedRange) mayAgree() bool {
	return len(r.holders) > 1 &&
		!slices.ContainsFunc(r.holders, func(p storeReplica) bool { return p.Gaps != "" })
}

// covers tells whether the best replica of a range stands for all. a may be nil.
func (a *Agreement) covers(r rankedRange) bool {
	if a == nil || !r.mayAgree() {
		return false
	}
	agreed := keyrange.Overlapping(a.spans, r.Span)
	return len(agreed) == 1 && keyrange.Covers(agreed[0].Start, agreed[0].End, r.Start, r.End)
}

// sumNewer answers askNewerSums. It returns a checksum of the versions in each span of the query,
// or 0 for a span without any.
func (l *Local) sumNewer(ctx context.Context, q newerQuery) ([]uint64, error) {
	sums := make([]uint64, len(q.Spans))
	// The checksum ignores whether a version is in an SST, an unapplied entry or a lock. Each hash
	// is the seed of the next one.
	err := l.eachNewer(ctx, q, func(span int, v *NewerVersion) error {
		sum := xxh3.HashSeed(v.Key, sums[span]^uint64(v.CommitTS))
		sum = xxh3.HashSeed(v.Value, sum^uint64(v.StartTS))
		sums[span] = sum + uint64(replicastate.Btoi(v.Deleted)+2*replicastate.Btoi(v.Err != nil))
		return nil
	})
	return sums, err
}
