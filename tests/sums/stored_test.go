// Package sums tests the sums and hashes by which replicas are compared.
package sums

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"hash"
	"path"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/losscheck"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// Reports, plans and results of earlier releases hold these sums, and are compared with new ones.
// The values come from such a release. Never renew them.
func TestStoredSumsKeepTheirBytes(t *testing.T) {
	for _, c := range []struct{ fixture, want string }{
		{"bank-lost3-both-lag-6", "6e32b3c1 0498f542 6f5ed29a 706c4d0e"},
		{"ingest-tail", "e1a43dae d7061450 48d26fba ebbe0cdd"},
		{"multi3-lagging", "90c85fe4 257128f7 c26e1ddb 5d0e759f"},
		{"multi3-merging-late", "53b5748a e838d2e6 c0b5dfbb c5c6f0bf"},
		{"raw-v1", "c6e661b7 5b85cb15 33851214 c2dff19a"},
		{"raw-v1ttl", "20e6b5c8 5b85cb15 33851214 c3156176"},
		{"raw-v2", "802d3048 5b85cb15 42798f95 663ea743"},
		{"single-titan", "9cbc6201 c6cc506a 56010b66 019e81bf"},
		{"v857-power3", "a9e6f111 32611999 dfe89f0c c9ed2b20"},
	} {
		t.Run(c.fixture, func(t *testing.T) {
			fs := fixtures.Disk(fixtures.Mem(t, c.fixture))
			p := pinned{t, sha256.New(), sha256.New(), sha256.New(), sha256.New()}
			for _, dir := range fixtures.Stores(t, c.fixture) {
				s, err := scan.Open(fs, path.Join("/", dir), scan.Options{})
				if err != nil {
					t.Fatal(err)
				}
				defer s.Close()
				p.store(s)
			}
			got := fmt.Sprintf("%.4x %.4x %.4x %.4x", p.replicaSums.Sum(nil), p.rowSums.Sum(nil),
				p.held.Sum(nil), p.hashes.Sum(nil))
			if got != c.want {
				t.Errorf("replica sums, row sums, held rows, region hashes: got %q, want %q", got,
					c.want)
			}
		})
	}
}

// pinned hashes the results of each kind.
type pinned struct {
	t                                  *testing.T
	replicaSums, rowSums, held, hashes hash.Hash
}

func (p pinned) add(h hash.Hash, result any, err error) {
	p.t.Helper()
	if err == nil {
		err = json.NewEncoder(h).Encode(result)
	}
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p pinned) store(s *scan.Store) {
	ctx, local := p.t.Context(), losscheck.Local{Store: s}
	d, err := local.Describe(ctx)
	if err != nil {
		p.t.Fatal(err)
	}
	middle := middleTS(p.t, local, d.Raw)
	for _, x := range d.Replicas {
		r, _ := s.Region(x.Region.ID)
		p.replica(s, r, keyrange.Span{Start: x.Region.StartKey, End: x.Region.EndKey}, x.Last,
			middle)
	}
	held, err := losscheck.Held(ctx, s, keyrange.Span{})
	p.add(p.held, held, err)
	for _, at := range []mvcc.TS{middle, mvcc.MaxTS} {
		hashes, err := s.RegionHashesBy(ctx, at, nil,
			func(id uint64) bool { return id%7 != 0 }, nil)
		p.add(p.hashes, hashes, err)
	}
}

func (p pinned) replica(s *scan.Store, r scan.Region, span keyrange.Span, last uint64,
	middle mvcc.TS) {
	spans := []keyrange.Span{span}
	for _, q := range []report.ReplicaQuery{{}, {SafePoint: middle},
		{Since: middle, NoValues: true},
		{OnlyLocks: true}} {
		q.Spans, q.Last = spans, last
		sums, err := rowrestore.ReplicaSums(s, r, q)
		p.add(p.replicaSums, sums, err)
	}
	sums, err := rowrestore.RecordSums(s, r, report.ReplicaQuery{Spans: spans, Last: last})
	p.add(p.replicaSums, sums, err)
	answer, err := rowrestore.Sums(s, report.SumsQuery{Spans: spans, Resolved: middle})
	sums = answer.Sums
	p.add(p.rowSums, sums, err)
	sums[0].Sum = replicastate.Fingerprint{1}
	sent, err := rowrestore.Differing(s, r, report.DiffQuery{Spans: spans, Sums: sums,
		Resolved: middle})
	p.add(p.rowSums, sent, err)
}

// middleTS returns a time with versions before and after it.
func middleTS(t *testing.T, l losscheck.Local, raw report.RawForm) mvcc.TS {
	var all []mvcc.TS
	q := report.RowQuery{Raw: raw, Until: mvcc.MaxTS,
		Ranges: []report.RowRange{{History: true, Raw: raw == report.RawVersioned}}}
	if err := l.Rows(t.Context(), q, func(x report.Row) error {
		for _, v := range x.Versions {
			all = append(all, v.Commit)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if len(all) == 0 { // raw data of API V1
		return 1
	}
	slices.Sort(all)
	return all[len(all)/2]
}
