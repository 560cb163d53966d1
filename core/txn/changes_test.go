package txn

import (
	"encoding/binary"
	"encoding/json"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

func TestChangesCountDistinctCommits(t *testing.T) {
	row := func(table int64, n int) []byte {
		return binary.BigEndian.AppendUint64(keyrange.RowSpan(table).Start, uint64(n))
	}
	const commits = 100_000
	for name, c := range map[string]struct {
		keysOf      func(i int) [][]byte
		least, most int64
	}{
		"inserts into two tables": {func(i int) [][]byte { return [][]byte{row(1, i), row(2, i)} },
			80_000, 120_000},
		"inserts into many": {func(i int) [][]byte { return [][]byte{row(int64(1+i%5000), i)} },
			90_000, 110_000},
		"transfers between few rows": {func(i int) [][]byte {
			return [][]byte{row(1, i%500), row(1, i/500)}
		}, 80_000, 120_000},
		"a heartbeat with an index": {func(i int) [][]byte {
			return [][]byte{row(1, 0), keyrange.IndexSpan(1, int64(i)).Start}
		}, 1, 1},
		"a heartbeat beside 20 orders": {func(i int) [][]byte {
			if i%5000 == 0 {
				return [][]byte{row(2, i)}
			}
			return [][]byte{row(1, 0)}
		}, 21, 21},
	} {
		var store, answer, all Changes
		for i := range commits {
			start := mvcc.TS(i+1) << 18
			for _, key := range c.keysOf(i) {
				store.Add(key, start+1, mvcc.Peeked{Type: mvcc.WritePut, StartTS: start})
			}
			store.Add(row(3, i), start+1, mvcc.Peeked{Type: mvcc.WriteLock, StartTS: start})
		}
		if b, err := json.Marshal(&store); err != nil || json.Unmarshal(b, &answer) != nil {
			t.Fatal(err)
		}
		for range 3 { // replicas
			all.Join(&answer, func(int64, mvcc.TS, mvcc.TS) bool { return true })
		}
		if n := all.CountDistinct(); n < c.least || n > c.most || store.size > maxSample {
			t.Errorf("%s: %d commits, from %d", name, n, store.size)
		}
	}
}
