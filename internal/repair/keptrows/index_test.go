package keptrows

import (
	"reflect"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
)

// A changed byte is noticed, and no content makes the decoder panic.
func FuzzIndex(f *testing.F) {
	want := &index{Format: indexFormat, StoreID: 4, Tables: []table{{"write", 9}}}
	content, _ := want.encode()
	f.Add(content[17:], 0)
	f.Add([]byte(`{"format":1,"replicas":[{}]}`), 20)
	f.Fuzz(func(t *testing.T, text []byte, at int) {
		_, _ = decodeIndex("f", append(checksumLine(text), text...))
		changed := append([]byte(nil), content...)
		if got, err := decodeIndex("f", changed); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatal(got, err)
		}
		changed[uint(at)%uint(len(changed))]++
		if _, err := decodeIndex("f", changed); err == nil {
			t.Fatal("a change is not noticed")
		}
	})
}

// encode joins the JSON of the replicas by hand.
func TestReplicasAreReadBack(t *testing.T) {
	all := []cluster.Replica{{Index: 7}, {Gaps: `a "quoted" ], text`}, {NoApplyState: true}}
	for n := range len(all) + 1 {
		want := &index{Format: indexFormat, StoreID: 4, Replicas: all[:n]}
		content, err := want.encode()
		if err != nil {
			t.Fatal(err)
		}
		if got, err := decodeIndex("f", content); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%d replicas: %+v, %v", n, got, err)
		}
	}
}
