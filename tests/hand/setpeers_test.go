package hand_test

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/raft_cmdpb"

	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// set-peers does not go on where it would lose what the log holds.
func TestSetPeersRefusesToSkip(t *testing.T) {
	for _, what := range []string{"split", "missing file"} {
		mem := only(t, "single-default", dataDir)
		a := appendLog(t, mem, dataDir, []byte(user(0)), nil, func(a *author) {
			if what == "split" {
				a.admin(&raft_cmdpb.AdminRequest{CmdType: raft_cmdpb.AdminCmdType_BatchSplit,
					Splits: &raft_cmdpb.BatchSplitRequest{}})
			} else {
				a.write(a.region.Epoch, a.ingest(a.region.Epoch))
			}
		})
		args := regionedit.Args{Regions: []uint64{a.region.ID},
			Peers: []raftstate.Peer{{ID: 77777, StoreID: a.peer.StoreID}}}
		refused(t, mem, dataDir, "skipped-entry", regionedit.SetPeers, args)
		do(t, mem, dataDir, regionedit.SetPeers, args, "skipped-entry")
		if s := open(t, mem, dataDir); regionOf(t, s,
			a.region.ID).State.Region.Peers[0].ID != 77777 {
			t.Errorf("%s: the list is the old one", what)
		}
	}
}
