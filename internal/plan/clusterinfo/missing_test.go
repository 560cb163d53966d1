package clusterinfo

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The problem names the times of all versions that it counts.
func TestUnappliedTimesCoverAllGroups(t *testing.T) {
	p := report.PeerReport{PeerRecords: new(report.PeerRecords)}
	p.Log = []report.LogGroup{
		{First: 1, Last: 1, Write: &raftstate.WriteSum{MinCommitTS: 10, MaxCommitTS: 40}},
		{First: 2, Last: 2, Write: &raftstate.WriteSum{MinCommitTS: 20, MaxCommitTS: 30}},
		{First: 3, Last: 3, Write: &raftstate.WriteSum{MinCommitTS: 60, MaxCommitTS: 70}},
	}
	f := Info{options: plan.Options{ToTS: 50}}
	got := f.unappliedProblem(&p).(*problem.UnappliedData)
	if got.MinCommitTS != 10 || got.MaxCommitTS != 40 {
		t.Errorf("from %d to %d, want from 10 to 40", got.MinCommitTS, got.MaxCommitTS)
	}
}
