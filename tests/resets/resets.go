// Package resets rewinds one store, for tests.
package resets

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// Options of Run.
type Options struct {
	rewrite.Options
	SafePoint *mvcc.TS // nil: unknown
	Force     map[string]bool
	DryRun    bool
	Quick     bool
	Ask       bool // somebody confirms the preview
	Preview   func(*agent.Result)
	Say       func(format string, args ...any)
}

// Run rewinds one store: as reset does with Quick, and else as recover does.
func Run(ctx context.Context, fs fsys.FS, dir string, so scan.Options,
	o Options) (*agent.Rewind, error) {
	before, err := journal.List(fs, dir)
	if err != nil { // the command does not look for this id
		return nil, commit.Stopped(fs, dir, "reset", false, err)
	}
	// The same run on the same store has the same id.
	po := plan.Options{PlanID: fmt.Sprintf("reset-%s-%06d", o.T, len(before)), ToTS: o.T,
		Forced: slices.Sorted(maps.Keys(o.Force))}
	if o.SafePoint != nil {
		po.SafePoint, po.GCNeverRan = *o.SafePoint, *o.SafePoint == 0
	}
	to := repair.ClusterOptions{Command: "reset", Plan: po, DryRun: o.DryRun, Quick: o.Quick,
		Threads: o.Threads, Memory: o.Memory, Now: o.Now, Say: o.Say}
	to.Show = func(s *repair.Overview) {
		if o.Preview != nil && len(s.Stores) > 0 {
			o.Preview(s.Stores[0])
		}
	}
	if o.Ask {
		to.Confirm = func(*repair.Overview) (bool, error) { return true, nil }
	}
	res, err := repair.Cluster(ctx, repairs.Local(fs, []string{dir}, so), to)
	if res == nil {
		return nil, err
	}
	return (*agent.Rewind)(res.Totals), err
}

// WithoutRows lets discard delete the undo files of Run, which saves no rows.
var WithoutRows = map[string]bool{"rows-not-saved": true}
