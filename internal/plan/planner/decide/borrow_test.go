package decide

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The receiver's log ends at 10, in term 6. One log goes on at 14 in term 7, and another at 21 in
// term 9. The entries 11 to 13 must not get term 9: terms never fall along a log.
func TestFilledHoleTakesNoTermOfALongerOne(t *testing.T) {
	newPeer := func() *report.PeerReport {
		return &report.PeerReport{PeerRecords: &report.PeerRecords{}}
	}
	near, far := newPeer(), newPeer()
	near.Log = []report.LogGroup{{First: 11, Last: 13, Kind: report.GroupMissing},
		{First: 14, Last: 20, Term: 7, Kind: report.GroupEmpty}}
	far.Truncated.Index, far.Truncated.Term = 20, 9
	far.Log = []report.LogGroup{{First: 21, Last: 25, Term: 9, Kind: report.GroupEmpty}}

	for name, peers := range map[string][]*report.PeerReport{
		"the shorter hole comes first": {near, far},
		"the longer hole comes first":  {far, near},
	} {
		receiver := newPeer()
		receiver.Region, receiver.Last, receiver.LastTerm = &raftstate.Region{}, 10, 6
		filled := new(borrowedLog).fillHole(receiver, peers, 10)
		if !filled || receiver.Last != 13 || receiver.LastTerm != 6 {
			t.Errorf("%s: the log ends at %d in term %d, want 13 in term 6", name, receiver.Last,
				receiver.LastTerm)
		}
	}
}
