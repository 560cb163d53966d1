package rewind_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// Who went too far back and gives the right T next is told to undo first, and is at that T
// afterwards.
func TestLaterTWantsUndo(t *testing.T) {
	const name = "single-levels"
	ts := named(t, name)
	fs := fixtures.Disk(fixtures.Mem(t, name))
	reset(t, fs, dataDir, to(ts[0]))
	// the last one is above every commit
	for _, later := range []mvcc.TS{ts[0] + 1, ts[2], mvcc.FromTime(now, false)} {
		res, err := tryReset(fs, dataDir, to(later))
		if !errors.Is(err, errs.ErrProblems) || res.State != commit.StateRefused ||
			!slices.Equal(problemNames(res.Problems), []string{"rewound-before"}) {
			t.Errorf("reset to %s: %+v, %v", later, res, err)
		}
	}
	if res := reset(t, fs, dataDir, forced(to(ts[2]),
		"rewound-before")); res.State != commit.StateUnchanged {
		t.Errorf("accepted: %+v", res)
	}
	if _, err := undo.Undo(fs, dataDir, undo.Options{}); err != nil {
		t.Fatal(err)
	}
	reset(t, fs, dataDir, to(ts[2]))
	s := open(t, fs, dataDir)
	same(t, "rows", dump(t, s, mvcc.MaxTS), fixtures.ExpectAt(t, name, uint64(ts[2])))
	closing(t, s)
	// An earlier T needs nothing that the rewind has deleted.
	if res := reset(t, fs, dataDir, to(ts[1])); res.State != commit.StateDone {
		t.Errorf("%+v", res)
	}
}

// The same for several stores, whose records are those of apply.
func TestLaterTWantsUndoOnEachStore(t *testing.T) {
	const name = "multi3-lost2"
	ts := named(t, name)
	fs := fixtures.Disk(fixtures.Mem(t, name))
	dirs := []string{"/store0", "/store1", "/store2"}
	together := func(to mvcc.TS) (*repair.ClusterResult, error) {
		o := plan.Options{PlanID: "reset-" + to.String(), ToTS: to, SafePoint: 1, Forced: rowLosses}
		return repair.Cluster(context.Background(), repairs.Local(fs, dirs, scan.Options{}),
			repair.ClusterOptions{Command: "reset", Now: now, Plan: o})
	}
	if _, err := together(ts[0]); err != nil {
		t.Fatal(err)
	}
	res, err := together(ts[2])
	if !errors.Is(err, errs.ErrProblems) || res.State != commit.StateRefused {
		t.Fatalf("%+v, %v", res, err)
	}
	if got := problemNames(res.Loss.Listed); !slices.Equal(got,
		[]string{"rewound-before", "rewound-before", "rewound-before"}) {
		t.Error(got)
	}
	for _, dir := range dirs {
		if _, err := undo.Undo(fs, dir, undo.Options{}); err != nil {
			t.Fatal(err)
		}
	}
	if res, err := together(ts[2]); err != nil || res.State != commit.StateDone {
		t.Errorf("after undo: %+v, %v", res, err)
	}
}
