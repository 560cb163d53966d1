package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Mend repairs one store. It runs the same driver as a repair of the cluster, but the plan may
// write only the driver's first store. The others are only read. Each of them is a data directory,
// or a file with reports from collect.
//
// The result is nil after an error, unless the error is a refusal.
func Mend(ctx context.Context, store rpc.Client, others []rpc.Client, m plan.Mend,
	o ClusterOptions) (*agent.Result, error) {
	m.Alone, m.Compares = len(others) == 0, o.Others != nil
	o.Command, o.Plan.Mend = agent.CommandMend, &m
	if !m.Alone {
		o.reportFiles = &report.Input{}
	}
	for _, p := range o.PD {
		o.ClusterID = cmp.Or(p.ClusterID, o.ClusterID)
	}
	m.ClusterID = o.ClusterID
	stores := []rpc.Client{store}
	for _, s := range others {
		// If s is a report file, this reads its lines into o.reportFiles. A directory sends nothing
		// here, and goes to the driver.
		isFile, err := agent.ReportFile.To(ctx, s, rpc.Empty{},
			&report.LineWriter{Add: o.reportFiles.Add})
		if err != nil {
			return nil, err
		}
		if !isFile {
			stores = append(stores, s)
		}
	}
	all, err := Cluster(ctx, stores, o)
	if early, ok := errors.AsType[*endOfMend](err); ok {
		if early.err != nil && o.Show != nil {
			o.Show(&Overview{Stores: []*agent.Result{early.result}})
		}
		return early.result, early.err
	}
	return onlyResult(all, err)
}

// endOfMend is an error that carries a result from the driver to Mend, if there will be no plan.
// Either an interrupted mend has just been finished, or the store has no identity.
type endOfMend struct {
	result *agent.Result
	err    error // nil if the mend is done
}

func (*endOfMend) Error() string { return "mend needs no plan" }

// lostIdentityRefusal returns the error that ends a mend whose store id cannot be found.
func (d *driver) lostIdentityRefusal() error {
	s := d.stores[0]
	p := []problem.Problem{
		&problem.LostIdentity{Dir: s.Dir(), Candidates: s.Possible, Cluster: d.options.ClusterID}}
	return &endOfMend{err: commit.Refusal(d.options.Command, s.Dir(), p, nil),
		result: &agent.Result{Command: d.options.Command, StoreID: d.options.StoreID,
			ClusterID: d.options.ClusterID,
			State:     commit.StateRefused, Lines: []agent.RegionResult{},
			Problems: problem.Describe(p)}}
}

// isReadOnly tells whether the command is mend, and s is a store that it must not write.
func (d *driver) isReadOnly(s rpc.Client) bool {
	return d.options.Plan.Mend != nil && s != rpc.Client(d.stores[0])
}

// setMendedStore tells the planner which store it may write. All reports must be of its cluster.
func (d *driver) setMendedStore(in *report.Input) error {
	m, own := d.options.Plan.Mend, d.stores[0]
	// Only the stores that were given as directories count as stopped. A store with a report file
	// may have changed since its report.
	m.Store, m.Stopped = own.StoreID, nil
	for _, s := range d.stores[1:] {
		m.Stopped = append(m.Stopped, s.StoreID)
	}
	ownReports := 0 // a second one means that the mended store was also given as another store
	for _, s := range in.Stores {
		if s.StoreID == own.StoreID {
			ownReports++
		}
		if ownReports > 1 || s.ClusterID != own.ClusterID {
			return &errs.Error{Class: errs.ErrUsage, Op: d.options.Command, Path: s.DataDir,
				Reason: fmt.Sprintf("this is store %d of cluster %d, and not another store of "+
					"cluster %d", s.StoreID, s.ClusterID, own.ClusterID),
				Advice: hint.Words(
					"pass the directories or reports of the other stores to --other-store")}
		}
	}
	for _, p := range d.options.PD {
		err := scan.RefuseIfTiFlash(own.Dir(), m.Store, pdstate.TiFlashIDs(p.Stores))
		if err != nil {
			return err
		}
	}
	return nil
}
