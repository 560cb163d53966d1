package rowrestore

import (
	"bytes"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// A store sends each row, however the spans lie: with many rows, with one, with none.
func TestDifferingSendsEachRow(t *testing.T) {
	s, err := scan.Open(fixtures.Disk(fixtures.Mem(t, "v857-power3")), "/store0", scan.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	regions, keys := 0, 0
	for _, r := range s.LiveRegions() {
		d := r.State.Region
		whole := keyrange.Span{Start: d.StartKey, End: d.EndKey}
		var want [][]byte
		in := openCursor(s, whole, nil)
		for x := range rowsIn(in, whole, nil) {
			want = append(want, x.key)
		}
		if err := in.Close(); err != nil {
			t.Fatal(err)
		}
		regions, keys = regions+1, keys+len(want)
		for step := 1; step <= 3; step++ {
			q := report.DiffQuery{Resolved: mvcc.MaxTS}
			from := whole.Start
			for i := 0; i < len(want); i += step { // each border is a row, or lies behind one
				border := append(bytes.Clone(want[i][1:]), 0xFF)[:len(want[i])-i%2]
				q.Sums = append(q.Sums, report.RowSum{Span: keyrange.Span{Start: from, End: border},
					Sum: replicastate.Fingerprint{1}})
				from = border
			}
			q.Sums = append(q.Sums, report.RowSum{Span: keyrange.Span{Start: from, End: whole.End},
				Sum: replicastate.Fingerprint{1}})
			rows, err := Differing(s, r, q)
			if err != nil {
				t.Fatal(err)
			}
			got := map[string]bool{}
			for _, one := range rows {
				for _, rec := range one.Records {
					key, _, _ := split(rec.CF, rec.Key)
					if !keyrange.HasKey([]keyrange.Span{one.Span}, key[1:]) {
						t.Errorf("region %d: a row is in the wrong span", r.ID)
					}
					got[string(key)] = true
				}
			}
			for _, key := range want {
				x := newRow(key)
				if !got[string(x.key)] && needed(t, s, key) {
					t.Errorf("region %d, step %d: row %X is missing", r.ID, step, key)
				}
			}
		}
	}
	if regions < 10 || keys < 300 {
		t.Errorf("%d regions with %d rows are too few", regions, keys)
	}
}

// needed tells whether a row has a record that travels.
func needed(t *testing.T, s *scan.Store, key []byte) bool {
	t.Helper()
	in := openCursor(s, SpanOf(key, key), nil)
	found := slices.Collect(rowsIn(in, SpanOf(key, key), nil))
	if err := in.Close(); err != nil || len(found) != 1 {
		t.Fatal(found, err)
	}
	x := found[0]
	return slices.ContainsFunc(x.writes, version.changesRow) || x.lock != nil
}
