// Package mends mends one store, for tests.
package mends

import (
	"context"
	"fmt"
	"time"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/pddirs"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// Options are the flags of mend.
type Options struct {
	Others             plan.OtherReplicas
	Stores             []string
	PD                 string
	StoreID, ClusterID uint64
	RaftLost, DryRun   bool
	Threads            int // 0: two
}

// Run does what the command mend does.
func Run(ctx context.Context, fs fsys.FS, dir string, o Options) (*agent.Result, error) {
	before, _ := journal.List(fs, dir) // only for the id: the repair reports the error
	to := repair.ClusterOptions{DryRun: o.DryRun, Threads: o.Threads,
		Now: time.Unix(1_800_000_000, 0), RaftLost: o.RaftLost, StoreID: o.StoreID,
		ClusterID: o.ClusterID, Plan: plan.Options{PlanID: fmt.Sprintf("mend-%06d", len(before))}}
	if o.Threads == 0 {
		to.Threads = 2
	}
	if o.Others == plan.OthersIntact && len(o.Stores) == 0 { // the operator vouches for the rows
		to.Plan.Forced = []string{new(problem.RowsNotCompared).Name()}
	}
	if o.PD != "" {
		e, err := pddirs.Read(fs, []string{o.PD})
		if err != nil {
			return nil, err
		}
		to.PD = []*report.PDReport{collect.FromPD(e.Evidence, "")}
	}
	stores := repairs.Local(fs, append([]string{dir}, o.Stores...), scan.Options{})
	return repair.Mend(ctx, stores[0], stores[1:], plan.Mend{Others: o.Others}, to)
}
