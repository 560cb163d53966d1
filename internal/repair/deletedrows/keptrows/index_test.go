package keptrows

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
)

// A changed byte is noticed, and no content makes the decoder panic.
func FuzzIndex(f *testing.F) {
	want := &index{Format: indexFormat, StoreID: 4, Tables: []table{{"write", 9}}}
	content := encode(f, want)
	f.Add(content[17:], 0)
	f.Add([]byte(`{"format":1,"replicas":[{}]}`), 20)
	f.Add(append([]byte(`{"replicas":`), bytes.Repeat([]byte("["), 20_000)...), 0)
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

func TestReplicasAreReadBack(t *testing.T) {
	all := []cluster.Replica{{Index: 7}, {Gaps: `a "quoted" ], text`}, {NoApplyState: true}}
	for n := range len(all) + 1 {
		want := &index{Format: indexFormat, StoreID: 4, Replicas: all[:n]}
		content := encode(t, want)
		if got, err := decodeIndex("f", content); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%d replicas: %+v, %v", n, got, err)
		}
	}
}

func encode(t testing.TB, x *index) []byte {
	var b bytes.Buffer
	if err := x.write(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}
