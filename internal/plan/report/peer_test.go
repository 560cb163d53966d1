package report

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

func TestOnlyItsEndChangesARegionInAFlashback(t *testing.T) {
	for _, flashback := range []bool{false, true} {
		r := &raftstate.Region{IsInFlashback: flashback}
		for typ, want := range map[raftstate.AdminType]bool{
			raftstate.AdminBatchSplit: !flashback, raftstate.AdminPrepareMerge: !flashback,
			raftstate.AdminChangePeer: !flashback, raftstate.AdminFinishFlashback: true,
		} {
			g := LogGroup{Kind: GroupAdmin, Admin: &raftstate.Admin{Type: typ}}
			if g.Changes(r) != want {
				t.Errorf("%s, in a flashback: %t: want a change: %t", typ, flashback, want)
			}
		}
	}
}
