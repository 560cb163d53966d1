package recommend

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
)

func TestWithoutHarmless(t *testing.T) {
	harmless := []problem.Problem{&problem.LeftoverFiles{}, &problem.LeftoverFiles{Import: true},
		&problem.RegionTransition{State: "Merging"}, &problem.RegionLeftover{State: "Tombstone"},
		&problem.RaftEntries{Compacted: true}, &problem.StaleLock{Pessimistic: true},
		&problem.MissingValue{SafePoint: 9}, &problem.RepeatedSequence{}}
	kept := []problem.Problem{&problem.LeftoverFiles{Import: true, Fit: 1},
		&problem.RegionTransition{State: "Applying"}, &problem.RegionTransition{State: "Flashback"},
		&problem.RegionLeftover{}, &problem.RaftEntries{}, &problem.StaleLock{},
		&problem.MissingValue{}, &problem.GCStalled{}, &problem.StoreAbsent{},
		&problem.OrphanRow{StartTS: 1, SafePoint: 9}} // there are too many of these
	d := Dir{Problems: slices.Concat(harmless, kept), More: map[string]uint64{"orphan-row": 1}}
	if got := d.WithoutHarmless().Problems; !slices.Equal(got, kept) {
		t.Errorf("%v are left, want %v", got, kept)
	}
	if !slices.Equal(d.Problems, slices.Concat(harmless, kept)) {
		t.Error("the directory has lost problems that --json must list")
	}
}
