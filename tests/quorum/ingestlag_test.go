package quorum

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// Two replicas of region 10 are left. Store 1 has ingested 300 rows of table 90, and has lost the
// row s1. Store 4 is intact, but its log ends before that ingest, which no log can bring over. The
// repaired region has all these rows, whichever replica it keeps.
func TestIntactReplicaLagsBehindIngest(t *testing.T) {
	t.Parallel()
	const region, table = 10, 90
	dirs := map[uint64]string{1: "/store1", 4: "/store2"}
	for _, c := range []struct {
		name   string
		stuck  []report.RegionStore
		forced []string
		winner uint64
	}{
		{name: "the current replica stays", winner: 1, forced: []string{"unreadable-keys"}},
		{name: "it cannot stay, and gives its rows", winner: 4, forced: []string{"certain-loss"},
			stuck: []report.RegionStore{{Region: region, Store: 1}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			mem := fixtures.Mem(t, "multi3-ingest")
			for store, dir := range dirs {
				path, err := many.AddSST(fixtures.Disk(mem), dir, 6, now,
					[]report.Record{writeRecord("s1", 'P', 1, 2, "kept")})
				must(t, err)
				if store == 1 {
					change(t, mem, path, func(b []byte) []byte { b[5] ^= 0xff; return b })
				}
			}
			res, err := repair.Cluster(t.Context(),
				repairs.Local(fixtures.Disk(mem), []string{dirs[1], dirs[4]}, scan.Options{}),
				repair.ClusterOptions{Command: "recover", Now: now, Threads: 2, Version: "test",
					Plan: plan.Options{PlanID: planID, FailedStores: []uint64{5}, Stuck: c.stuck,
						Forced: c.forced}})
			must(t, err)
			i := slices.IndexFunc(res.Plan.Regions,
				func(r plan.RegionPlan) bool { return r.ID == region })
			if got := res.Plan.Regions[i].WinnerStore; got != c.winner {
				t.Fatalf("the region continues on store %d, want %d", got, c.winner)
			}

			s := open(t, mem, dirs[c.winner])
			defer s.Close()
			v, err := s.NewView(mvcc.MaxTS)
			must(t, err)
			rows, err := v.Rows([]byte("s"), []byte("u"))
			must(t, err)
			defer rows.Close()
			ingested, hasLostRow := 0, false
			for rows.Next() {
				_, err := rows.Value()
				must(t, err)
				hasLostRow = hasLostRow || string(rows.UserKey()) == "s1"
				if keyrange.TableOf(mvcc.LockKey(rows.UserKey())[1:]) == table {
					ingested++
				}
			}
			must(t, rows.Err())
			if ingested != 300 || !hasLostRow {
				t.Errorf("%d of 300 ingested rows; the row s1: %t", ingested, hasLostRow)
			}
		})
	}
}
