package scan

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// keyList is an iterator over sorted keys.
type keyList struct {
	ikey.Iter
	keys [][]byte
	at   int
}

func (l *keyList) Key() ikey.Key { return ikey.Key{User: l.keys[l.at]} }

func (l *keyList) Next() bool {
	l.at++
	return l.at < len(l.keys)
}

func (l *keyList) SeekGE(key []byte) bool {
	l.at, _ = slices.BinarySearchFunc(l.keys, key, bytes.Compare)
	return l.at < len(l.keys)
}

func TestSpansIterHasTheKeysOfItsSpans(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		var spans []Span
		var all, want, got [][]byte
		for k := range byte(10) {
			isWanted := random.IntN(2) == 0
			if isWanted {
				spans = append(spans, Span{Start: []byte{k}, End: []byte{k + 1}})
			}
			if random.IntN(2) == 0 {
				continue
			}
			all = append(all, []byte{k})
			if isWanted {
				want = append(want, []byte{k})
			}
		}
		it := &spansIter{Iter: &keyList{keys: all}, left: keyrange.Union(spans)}
		for ok := it.First(); ok; ok = it.Next() {
			got = append(got, it.Key().User)
		}
		if !slices.EqualFunc(got, want, bytes.Equal) {
			t.Fatalf("%v in %v: %v", all, spans, got)
		}
	}
}
