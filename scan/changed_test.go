package scan_test

import (
	"errors"
	"maps"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// The slice has each row that differs between two times.
func TestSliceOfChanges(t *testing.T) {
	for _, name := range fixtures.Some(2, []string{"single-default", "single-levels",
		"single-titan", "single-lz4-ranges", "v857-levels"}) {
		s, err := scan.Open(fixtures.Disk(fixtures.Mem(t, name)), "/data", scan.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		history, random := fixtures.History(t, name), fixtures.Rand(t)
		anyView := func() *scan.View {
			v, err := s.NewView(mvcc.TS(history[random.IntN(len(history))].CommitTS))
			if err != nil {
				t.Fatal(err)
			}
			return v
		}
		lower, upper := scan.Bounds(keyrange.Span{})
		for i := range fixtures.Sample(4, 40) {
			a, b := anyView(), anyView()
			restore := limits.Shrink(3 * (i % 2))
			written, err := a.SliceOfChanges(t.Context(), b, lower, upper, new(scan.Meter))
			restore()
			want := listChanges(t, a, b, a.SliceOf(lower, upper))
			if got := listChanges(t, a, b, written); err != nil || !maps.Equal(got, want) {
				t.Errorf("%s, %d to %d: %d changes of %d, %v", name, a.T, b.T,
					len(got), len(want), err)
			}
		}
	}
}

// listChanges returns the commits of the rows that differ between two views, by key.
func listChanges(t *testing.T, a, b *scan.View, in scan.Slice) map[string][2]mvcc.TS {
	all := map[string][2]mvcc.TS{}
	for i, v := range []*scan.View{a, b} {
		rows, err := v.SliceRows([]scan.Slice{in})
		if err != nil {
			t.Fatal(err)
		}
		for rows.Next() {
			commits := all[string(rows.UserKey())]
			commits[i] = rows.CommitTS()
			all[string(rows.UserKey())] = commits
		}
		if err := errors.Join(rows.Err(), rows.Close()); err != nil {
			t.Fatal(err)
		}
	}
	maps.DeleteFunc(all, func(_ string, ts [2]mvcc.TS) bool { return ts[0] == ts[1] })
	return all
}
