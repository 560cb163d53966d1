package mvcc_test

import (
	"encoding/json"
	"reflect"
	"testing"

	. "github.com/tikv-repair/tikv-repair/mvcc"
)

// Each key follows each other one. The keys are all beginnings of some rows and index entries.
func TestCacheAgreesWithDecoding(t *testing.T) {
	const table, rest = "t\x80\x00\x00\x00\x00\x00\x00", "\x80\x00\x00\x00\x00\x00\x00\x01ab"
	var keys [][]byte
	for _, keyspace := range []string{"", "x\x00\x00\x01", "x\x00\x00\x02", "r\x00\x00\x01"} {
		for _, middle := range []string{"a_r", "b_r", "a_i"} {
			key := []byte(keyspace + table + middle + rest)
			for n := range len(key) + 1 {
				keys = append(keys, key[:n])
			}
		}
	}
	for _, first := range keys {
		for _, second := range keys {
			var c PrefixCache
			c.Advance(first)
			c.AppendJSON(nil, first)
			before := c.Info
			changed := c.Advance(second)
			want := DescribeUserKey(second)
			if want.Kind == KeyRow && (want.Handle != nil) != (len(c.Handle(second)) == 8) {
				t.Fatalf("%q after %q has the handle %q", second, first, c.Handle(second))
			}
			encoded, _ := json.Marshal(want)
			if got := string(c.AppendJSON(nil, second)) + "}"; got != string(encoded) {
				t.Fatalf("%q after %q: %s, not %s", second, first, got, encoded)
			}
			want.Handle, want.CommonHandle, want.IndexValues = nil, "", ""
			if !reflect.DeepEqual(c.Info, want) || !changed && !reflect.DeepEqual(before, want) {
				t.Fatalf("%q after %q: %+v", second, first, c.Info)
			}
		}
	}
}
