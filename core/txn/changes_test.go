package txn

import (
	"encoding/binary"
	"encoding/json"
	"math"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

func TestChangesCountCommitsAndRows(t *testing.T) {
	row := func(table int64, n int) []byte {
		return binary.BigEndian.AppendUint64(keyrange.RowSpan(table).Start, uint64(n))
	}
	type keys = [][]byte
	const many = 100_000
	for name, c := range map[string]struct {
		commits int
		pause   time.Duration
		keysOf  func(i int) keys
		want    Counts
	}{
		"inserts into two tables": {many, time.Second,
			func(i int) keys { return keys{row(1, i), row(2, i)} },
			Counts{many, 2 * many, 0, true}},
		"inserts into many": {many, time.Second,
			func(i int) keys { return keys{row(int64(1+i%5000), i)} }, Counts{many, many, 0, true}},
		"the stock of two articles": {15_000, time.Second,
			func(i int) keys { return keys{row(1, i%2)} }, Counts{15_000, 15_000, 0, false}},
		"transfers between two rows": {100, time.Second,
			func(int) keys { return keys{row(1, 0), row(1, 1)} }, Counts{100, 200, 0, false}},
		"a fast counter": {100, 100 * time.Millisecond,
			func(int) keys { return keys{row(1, 0)} }, Counts{100, 100, 0, false}},
		"one row in each of four tables": {100, time.Second,
			func(i int) keys { return keys{row(int64(1+i%4), 0)} }, Counts{100, 100, 0, false}},
		"two articles in one table, and one in another": {90, time.Second,
			func(i int) keys { return keys{row(int64(1+i%3/2), i%3)} }, Counts{90, 90, 0, false}},
		"only index entries": {100, time.Second,
			func(int) keys { return keys{keyrange.IndexSpan(1, 1).Start} }, Counts{Commits: 100}},
		"an import": {8, time.Minute, func(i int) (all keys) {
			for n := range 10_000 {
				all = append(all, row(1, 10_000*i+n))
			}
			return all
		}, Counts{8, 80_000, 0, false}},
		"a heartbeat with an index": {many, time.Second, func(i int) keys {
			return keys{keyrange.IndexSpan(1, 1).Start, row(1, 0), keyrange.IndexSpan(1, 2).Start}
		}, Counts{Beats: many}},
		"a heartbeat beside 20 orders": {many, time.Second, func(i int) keys {
			if i%5000 == 0 {
				return keys{row(2, i)}
			}
			return keys{row(1, 0)}
		}, Counts{20, 20, many, false}},
	} {
		var store, answer, all Changes
		for i := range c.commits {
			start := mvcc.FromTime(time.Unix(1e9, 0).Add(time.Duration(i)*c.pause), false)
			for _, key := range c.keysOf(i) {
				store.Add(key, start+1, mvcc.Peeked{Type: mvcc.WritePut, StartTS: start})
			}
			store.Add(row(9999, i), start+1, mvcc.Peeked{Type: mvcc.WriteLock, StartTS: start})
		}
		if b, err := json.Marshal(&store); err != nil || json.Unmarshal(b, &answer) != nil {
			t.Fatal(err)
		}
		for range 3 { // replicas
			all.Join(&answer, func(int64, mvcc.TS, mvcc.TS) bool { return true })
		}
		got, want := all.Count(), c.want
		isNear := func(got, want int64, slack float64) bool {
			return math.Abs(float64(got-want)) <= float64(want)/10+slack
		}
		oneSampledRow := float64(int64(1)<<all.Rows.Level - 1)
		if got.Estimated != want.Estimated || !got.Estimated && got.Commits != want.Commits ||
			!isNear(got.Commits, want.Commits, 0) || !isNear(got.Beats, want.Beats, 0) ||
			!isNear(got.Rows, want.Rows, oneSampledRow) {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
		if store.size > maxSample || len(store.Rows.ByID) > maxRows {
			t.Errorf("%s: the sample has %d commits and %d rows", name, store.size,
				len(store.Rows.ByID))
		}
	}
}
