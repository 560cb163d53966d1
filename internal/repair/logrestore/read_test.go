package logrestore

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
)

// All lists of four parts, over the spans between four borders.
func TestRoundsKeepTheOrderOfEachKey(t *testing.T) {
	borders := [][]byte{nil, []byte("a"), []byte("b"), nil}
	var spans []keyrange.Span
	for i, start := range borders {
		for _, end := range borders[i+1:] {
			spans = append(spans, keyrange.Span{Start: start, End: end})
		}
	}
	n := len(spans)
	for choice := range n * n * n * n {
		var parts []logPart
		var want []int // the round of each part
		for rest := choice; len(parts) < 4; rest /= n {
			p, round := logPart{from: uint64(len(parts)), keys: spans[rest%n:][:1]}, 0
			for i, earlier := range parts {
				if keyrange.Touches(earlier.keys, p.keys[0]) {
					round = max(round, want[i]+1)
				}
			}
			parts, want = append(parts, p), append(want, round)
		}
		got := slices.Repeat([]int{-1}, len(parts))
		for round, list := range inRounds(parts) {
			for _, p := range list {
				got[p.from] = round
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%v: rounds %v, want %v", parts, got, want)
		}
	}
}
