package newer

import (
	"context"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// This file saves List.Each from reading the same versions on all replicas. Each store first makes
// a checksum of its versions in each range. If the checksums of a range are equal, only the best
// replica sends its versions.

// Agreement has the ranges in which all replicas have the same versions after a time. It stays
// valid if the same stores are opened again, as long as nobody changes them.
type Agreement struct {
	spans []cluster.Span // sorted and disjoint
}

// FindAgreement compares the versions of the replicas, on the hosts of the stores. It includes the
// index entries. It compares values only with o.Rows, and previous versions only with o.Previous.
// Each takes any field that was not compared from the best replica alone.
func (n List) FindAgreement(ctx context.Context, o Options) (*Agreement, error) {
	spans := map[*cluster.Member][]cluster.Span{}
	for _, r := range n.Ranges() {
		for i := 0; i < len(r.Holders) && mayAgree(r); i++ {
			m := r.Holders[i].On
			spans[m] = append(spans[m], r.Span)
		}
	}
	sums := make([][]uint64, len(n.Members))
	err := n.Cluster.Each(ctx, func(ctx context.Context, i int, m *cluster.Member) (err error) {
		if len(spans[m]) > 0 {
			sums[i], err = askNewerSums.Of(ctx, m, query{After: n.t, Spans: spans[m],
				OnlyPending: o.OnlyPending, Indexes: true, Values: o.Rows, Previous: o.Previous})
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	a := new(Agreement)
	for _, r := range n.Ranges() {
		if !mayAgree(r) {
			continue
		}
		var own []uint64
		for _, p := range r.Holders {
			i := slices.Index(n.Members, p.On)
			own, sums[i] = append(own, sums[i][0]), sums[i][1:]
		}
		if slices.Min(own) == slices.Max(own) {
			a.spans = keyrange.Append(a.spans, r.Span)
		}
	}
	return a, nil
}

// FindDisputed returns the parts of some spans in which the replicas may differ in the versions
// after the time, or in those that these have replaced. It reads no older SSTs to find that out.
func (n List) FindDisputed(ctx context.Context, spans []cluster.Span) ([]cluster.Span, error) {
	a, err := n.FindAgreement(ctx, Options{Rows: true, Previous: true})
	return n.Outside(a, spans...), err
}

// Outside returns the parts of some spans that have several replicas, and no agreement.
func (n List) Outside(a *Agreement, spans ...cluster.Span) (out []cluster.Span) {
	for _, s := range spans {
		for _, r := range keyrange.Overlapping(n.Ranges(), s) {
			if len(r.Holders) > 1 && !a.covers(r) {
				out = append(out, r.Within(s))
			}
		}
	}
	return out
}

// mayAgree tells whether one replica of a range can stand for others. A replica with gaps cannot,
// because it may be missing a previous version that the checksums do not cover.
func mayAgree(r cluster.RankedRange) bool {
	return len(r.Holders) > 1 &&
		!slices.ContainsFunc(r.Holders, func(p cluster.StoreReplica) bool { return p.Gaps != "" })
}

// covers tells whether the best replica of a range stands for all. a may be nil.
func (a *Agreement) covers(r cluster.RankedRange) bool {
	if a == nil || !mayAgree(r) {
		return false
	}
	agreed := keyrange.Overlapping(a.spans, r.Span)
	return len(agreed) == 1 && keyrange.Covers(agreed[0].Start, agreed[0].End, r.Start, r.End)
}

// sumNewer answers askNewerSums. It returns a checksum of the versions in each span of the query,
// or 0 for a span without any.
func sumNewer(at *rpc.Local, ctx context.Context, q query) ([]uint64, error) {
	sums := make([]uint64, len(q.Spans))
	// The checksum ignores whether a version is in an SST, an unapplied entry or a lock. Each hash
	// is the seed of the next one.
	err := eachNewer(ctx, at, q, func(span int, v *Version) error {
		sum := xxh3.HashSeed(v.Key, sums[span]^uint64(v.CommitTS))
		sum = xxh3.HashSeed(v.Value, sum^uint64(v.StartTS))
		sums[span] = sum + uint64(replicastate.Btoi(v.Deleted)+2*replicastate.Btoi(v.Err != nil))
		return nil
	})
	return sums, err
}
