package main

import (
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// Store 4 has been down for long, and still has rows that were deleted since. Store 5 loses an SST
// whose range covers them.
func TestRowsOfAnOutdatedReplicaAreCounted(t *testing.T) {
	w := withFixture(t, "multi3-lagging")
	var start []byte
	w.look("/store0", func(s *scan.Store) {
		r, _ := s.Region(36)
		start, _, _ = mvcc.DecodeBytes(r.State.Region.StartKey)
	})
	rows := func(numbers ...byte) (records []report.Record) {
		for _, n := range numbers {
			put := mvcc.Write{Type: mvcc.WritePut, StartTS: 99, HasShortValue: true}
			records = append(records, report.Record{CF: "write", Value: put.Append(nil),
				Key: mvcc.DataKey(append(slices.Clip(start), 0, n), 100)})
		}
		return records
	}
	_, err := many.AddSST(memfs.New(w.mem), "/store0", 0, time.Unix(1, 0), rows(1, 9))
	w.must(err)
	w.put("/store0", rows(2, 3)...)
	w.put("/store2", rows(2, 3, 4, 5, 6, 7)...)
	w.remove(slices.Max(w.filesIn("/store0/db", ".sst")))

	const repair = "recover --yes --failed-stores 1,60 /store0 /store2"
	w.run(1, repair, "deleted rows may come back", "copies 4 rows", "--force=unreadable-keys")
	w.run(0, repair+" --force=unreadable-keys", "deleted rows may come back", "copies 4 rows")
}
