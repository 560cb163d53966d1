package quorum

import (
	"bytes"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/edits"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
	"github.com/tikv-repair/tikv-repair/tests/viewdump"
)

// Raw data have no versions to go back to, but a lost quorum is repaired like any other: RawKV
// clients read the same rows as before. The fixtures are clusters of one store, so each region is
// given two more replicas first, on stores that do not exist.
func TestRecoverRawKV(t *testing.T) {
	for _, name := range []string{"raw-v1", "raw-v1ttl", "raw-v2"} {
		t.Run(name, func(t *testing.T) {
			mem := fixtures.Mem(t, name)
			fs, dir := fixtures.Disk(mem), "/data"
			s := open(t, mem, dir)
			store, regions := s.Ident.StoreID, s.Regions
			must(t, s.Close())
			for _, r := range regions {
				own, _ := r.State.Region.PeerOn(store)
				args := regionedit.Args{Regions: []uint64{r.ID},
					Peers: []raftstate.Peer{own, {ID: 9001, StoreID: 7}, {ID: 9002, StoreID: 8}}}
				_, err := edits.Regions(t.Context(), fs, dir, scan.Options{},
					regionedit.Options{Command: regionedit.SetPeers,
						Args: args, Force: map[string]bool{"multi-store": true}, Now: now.Add(-1),
						Threads: 1})
				must(t, err)
			}
			res, err := repair.Cluster(t.Context(),
				repairs.Local(fs, []string{dir}, scan.Options{}),
				repair.ClusterOptions{Command: "recover",
					Now: now, Threads: 1, Plan: plan.Options{PlanID: planID,
						FailedStores: []uint64{7, 8}}})
			if err != nil {
				t.Fatalf("%v\nnext: %s", err, errs.Next(err))
			}
			if n := res.Plan.Summary.Rewritten; n != len(regions) || n == 0 {
				t.Errorf("%d of %d regions were repaired", n, len(regions))
			}
			s = open(t, mem, dir)
			defer s.Close()
			ts := mvcc.TS(fixtures.Facts(t, name).T3)
			v, err := s.NewView(ts)
			must(t, err)
			o := viewdump.Options{}
			if name == "raw-v2" {
				o.Keyspace = new(uint32)
			}
			var rows bytes.Buffer
			_, err = viewdump.Write(t.Context(), v, &rows, o)
			must(t, err)
			if want := fixtures.ExpectAt(t, name, uint64(ts)); len(want) == 0 ||
				!bytes.Equal(rows.Bytes(), want) {
				t.Errorf("%d bytes of rows, the live cluster had answered with %d", rows.Len(),
					len(want))
			}
		})
	}
}
