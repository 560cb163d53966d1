package losscheck

import (
	"errors"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// A hot row arrives in pieces, with the same versions and the same digest whatever their size.
func TestHotRowComesInPieces(t *testing.T) {
	const versions = 2*versionsAtOnce + 100
	s, err := scan.Open(fixtures.Disk(fixtures.Mem(t, "single-default")), "/data", scan.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	user, ov := []byte("hot"), s.DB.NewOverlay()
	var want []report.RowVersion
	for commit := mvcc.TS(2 * versions); commit > 0; commit -= 2 {
		w := mvcc.Write{Type: mvcc.WritePut, StartTS: commit - 1, HasShortValue: commit%3 == 0}
		v := report.RowVersion{Commit: commit, Start: w.StartTS, Deleted: commit%3 == 1,
			NoValue: commit%3 == 2}
		if v.Deleted {
			w.Type = mvcc.WriteDelete
		}
		if !v.NoValue {
			v.Sum = sumOf(v, nil)
		}
		want = append(want, v)
		err = errors.Join(err,
			ov.Add(scan.CFWrite, ikey.KindPut, mvcc.DataKey(user, commit), w.Append(nil)))
	}
	ov.Close()
	if err != nil {
		t.Fatal(err)
	}
	q := report.RowQuery{Until: mvcc.MaxTS,
		Ranges: []report.RowRange{{Span: keyrange.SpanOfUserKeys(user, []byte("hot."))}}}
	var digests []report.RowDigest
	for _, size := range []int{versionsAtOnce, 1, 3} {
		restore := limits.Shrink(size)
		var got []report.RowVersion
		err := streamRows(t.Context(), rpc.NewLocal("", Local{Store: s}), q,
			func(piece report.Row) error {
				got = append(got, piece.Versions...)
				if len(piece.Versions) > size || piece.More != (len(got) < versions) {
					t.Errorf("a piece has %d versions; more: %t", len(piece.Versions), piece.More)
				}
				return nil
			})
		d, digestErr := Local{Store: s}.Digests(t.Context(), q)
		restore()
		if err = errors.Join(err, digestErr); err != nil || !slices.Equal(got, want) {
			t.Fatalf("pieces of %d: %d versions, %v", size, len(got), err)
		}
		if digests = append(digests, d...); d[0].Hash != digests[0].Hash {
			t.Errorf("pieces of %d have another digest", size)
		}
	}
}

func TestMalformedPieces(t *testing.T) {
	for _, line := range []string{`""`, `"AAAA"`, `{"range":0}`} {
		if _, err := unpack(report.Row{}, []byte(line)); !errors.Is(err, errBadPieces) {
			t.Errorf("%s: %v", line, err)
		}
	}
}
