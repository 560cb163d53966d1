package scan

import (
	"fmt"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// A set has all records of the rows that were added, however many they are.
func TestRowSet(t *testing.T) {
	row := func(i int) []byte { return fmt.Appendf(nil, "row%07d", i) }
	for _, n := range []int{100, 5 * maxSpans} {
		var set RowSet
		set.Add([]byte{1, 1}, []byte{1, 2}) // no data keys
		for _, i := range fixtures.Rand(t).Perm(n) {
			key := mvcc.DataKey(row(2*i), 7)
			set.Add(key, key)
		}
		spans := set.Spans()
		if len(spans) > maxSpans {
			t.Errorf("%d spans", len(spans))
		}
		for i := range n {
			for _, key := range [][]byte{mvcc.LockKey(row(2 * i)), mvcc.DataKey(row(2*i), 0)} {
				if !keyrange.HasKey(spans, key[1:]) {
					t.Fatalf("row %d of %d is missing", i, n)
				}
			}
			if n < maxSpans && keyrange.HasKey(spans, mvcc.LockKey(row(2*i + 1))[1:]) {
				t.Fatalf("the row after row %d of %d is there", i, n)
			}
		}
	}
}
