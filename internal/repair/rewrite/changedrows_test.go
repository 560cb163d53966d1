package rewrite

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// The rows come in any order, and from several shards. A bound can lie inside a row.
func TestChangedRowsReachExactlyTheirFiles(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 0))
	const rows, times = 12, 3
	keyOf := func(n int) []byte { return mvcc.DataKey([]byte{byte(n / times)}, mvcc.TS(9-n%times)) }
	for range 3000 {
		var files []RowFile
		for i := range rng.IntN(8) {
			a, b := rng.IntN(rows*times), rng.IntN(rows*times)
			files = append(files, RowFile{Number: uint64(i),
				keys: scan.Span{Start: keyOf(min(a, b)), End: append(keyOf(max(a, b)), 0)}})
		}
		slices.SortFunc(files,
			func(a, b RowFile) int { return bytes.Compare(a.keys.Start, b.keys.Start) })
		shards := []*changedRows{newChangedRows(files), newChangedRows(files)}
		want := map[uint64]bool{}
		for range rng.IntN(6) {
			row := rng.IntN(rows)
			shards[rng.IntN(2)].add(mvcc.LockKey([]byte{byte(row)}))
			for _, f := range files {
				for n := row * times; n < (row+1)*times; n++ {
					if f.keys.Has(keyOf(n)) {
						want[f.Number] = true
					}
				}
			}
		}
		shards[0].merge(shards[1])
		got := shards[0].listFiles()
		if len(got) != len(want) ||
			slices.ContainsFunc(got, func(f RowFile) bool { return !want[f.Number] }) {
			t.Fatalf("%v, want %v of %v", got, want, files)
		}
	}
}
