// Package steps reads the stopped directories of TiKV and PD, and the undo files of their repairs,
// for package restart. That package computes how the cluster gets back to service.
package steps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/summarize"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Dirs are the directories of the remaining PD members and stores, in any order. At least one is
// needed, and all must belong to one cluster. Each answers the questions of Attach.
type Dirs struct {
	Stores []rpc.Client
	// Tablets accepts stores of partitioned-raft-kv.
	Tablets bool
	// Location is the result of Locate.
	Location relocation.Status
	// Loss is the LossSummary of the cluster's undo.State; it may be nil.
	Loss *loss.Summary
	// URL is the address that a deployment gives PD; "" without one.
	URL string
	// FS is that of this machine, and Temp a directory that the caller deletes.
	FS   fsys.FS
	Temp string
}

// Restart is the result of ForPD.
type Restart struct {
	Route   restart.PDRoute    `json:"route"`
	Numbers []restart.PDNumber `json:"numbers"`
	Steps   []restart.Step     `json:"steps"`
}

// ForPD returns the steps until a stopped cluster serves again. It changes no directory.
func (d Dirs) ForPD(ctx context.Context) (*Restart, error) {
	in, _, err := d.Read(ctx)
	if err != nil {
		return nil, err
	}
	return &Restart{Route: in.Route(), Numbers: in.Numbers(), Steps: restart.Steps(in)}, nil
}

// Read returns the input for restart.Steps, and the outline of the last repair: its plan without
// the long lists. The outline is nil if there was no repair, or if TiKV has run since.
//
// Commands such as mend and tombstone edit a single store. If only such edits were made, Read sets
// Input.Edited. The outline then has only the id of an edit and that of the cluster.
func (d Dirs) Read(ctx context.Context) (restart.Input, *plan.Plan, error) {
	in := restart.Input{Stores: []restart.KeptStore{}, Location: d.Location, URL: d.URL}
	all, dirs := make([]facts, len(d.Stores)), d.names()
	err := rpc.Each(ctx, d.Stores, rpc.InTurn,
		func(ctx context.Context, i int, s rpc.Client) (err error) {
			all[i], err = readFacts.Of(ctx, s, d.Tablets)
			return err
		})
	if err != nil {
		return in, nil, err
	}
	// All directories must be of one cluster. from is the directory that was checked last.
	cluster, from := uint64(0), ""
	checkCluster := func(id uint64, dir, moreAdvice string) error {
		if from != "" && id != cluster {
			return &errs.Error{Class: errs.ErrUsage, Op: "compute the steps for PD", Path: dir,
				Reason: fmt.Sprintf("it belongs to cluster %d, %s to cluster %d", id,
					from, cluster),
				Advice: hint.Words("specify directories of one cluster" + moreAdvice)}
		}
		cluster, from = id, dir
		return nil
	}
	var pds []rpc.Client
	// last is the answer of the store whose repair began last. The stores may name different
	// repairs, because a store that a plan did not change may have no undo files.
	var last facts
	var editID string
	for i, f := range all {
		if f.Store == nil { // a directory of PD
			pds = append(pds, d.Stores[i])
			continue
		}
		if err := checkCluster(f.Store.ClusterID, dirs[i], ""); err != nil {
			return in, nil, err
		}
		f.Store.Dir, f.Store.Destroyed = dirs[i], f.Destroyed
		in.Stores = append(in.Stores, *f.Store)
		if f.PlanID != "" && f.Started >= last.Started {
			last = f
		}
		editID = max(editID, f.EditID)
		in.MayLose = in.MayLose || f.MayLose
	}
	repaired, err := d.readIntactOutline(ctx, last.PlanID, all)
	if err != nil {
		return in, nil, err
	}
	if len(pds) > 0 {
		p, err := readPD(ctx, pds)
		if err != nil {
			return in, nil, err
		}
		// A PD that was never bootstrapped (New) belongs to no cluster yet.
		if !p.New && p.ClusterID != 0 {
			const lost = "; if the PD of these stores is lost, pass no PD directory"
			if err := checkCluster(p.ClusterID, pds[0].Dir(), lost); err != nil {
				return in, nil, err
			}
		}
		for _, s := range in.Stores {
			err := scan.RefuseIfTiFlash(s.Dir, s.StoreID, pdstate.TiFlashIDs(p.Stores))
			if err != nil {
				return in, nil, err
			}
		}
		in.PD = p
	}
	in.UndoDirs = dirsWithUndoFiles(last.RepairDirs, in.Stores, dirs)
	in.RewoundStores = slices.DeleteFunc(slices.Clone(in.UndoDirs), func(dir string) bool {
		return slices.ContainsFunc(pds, func(pd rpc.Client) bool { return pd.Dir() == dir })
	})
	switch {
	case repaired != nil:
		in = plan.Repaired(in, repaired)
		in.Loss = cmp.Or(d.Loss, summarize.Plan(repaired))
	case editID != "":
		in.Edited, in.Loss = true, d.Loss
		repaired = &plan.Plan{PlanID: editID, ClusterID: cluster}
	default: // TiKV has run since the last repair
		in.Loss = d.Loss.Permanent()
	}
	if in.Schema == nil {
		in.Schema, err = d.readSchema(ctx, all)
	}
	return in, repaired, err
}

func (d Dirs) names() (dirs []string) {
	for _, s := range d.Stores {
		dirs = append(dirs, s.Dir())
	}
	return dirs
}

// readIntactOutline reads a plan from the first undo files in which it is intact. It returns nil
// for an empty id.
func (d Dirs) readIntactOutline(ctx context.Context, id string, all []facts) (o *plan.Plan,
	err error) {
	if id == "" {
		return nil, nil
	}
	for i, f := range all {
		if f.PlanID != id {
			continue
		}
		if o, err = d.Outline(ctx, i, id); !errors.Is(err, errs.ErrPlanMismatch) {
			return o, err
		}
	}
	return nil, &errs.Error{Class: errs.ErrPlanMismatch, Op: "compute the steps for PD",
		Reason: "no undo file is a readable plan of the repair " + id, Err: err,
		Advice: hint.Say("do not start TiKV. Revert the repair with `undo --plan-id %s %D`, "+
			"and run it again", id, d.names())}
}

// dirsWithUndoFiles returns the directories that have the undo files of a repair. It prefers the
// list that the repair has recorded. If a given store is not in that list, the paths may have
// changed, so it returns the given directories, dirs.
func dirsWithUndoFiles(recorded []string, stores []restart.KeptStore, dirs []string) []string {
	for _, s := range stores {
		if !slices.Contains(recorded, s.Dir) {
			return dirs
		}
	}
	return recorded
}

// readPD reads the members of PD. A lost member whose database is unreadable adds only its faults.
func readPD(ctx context.Context, dirs []rpc.Client) (*pdstate.ClusterState, error) {
	var members []*pd.MemberState
	var lost []pdstate.Fault
	for _, dir := range dirs {
		k, err := describe.AskPDMember(ctx, dir)
		switch faults := pd.FaultsOf(err); {
		case err == nil:
			members = append(members, k)
		case pdstate.Lost(faults):
			lost = append(lost, faults...)
		default:
			return nil, err
		}
	}
	if len(members) == 0 {
		return &pdstate.ClusterState{Dead: true, Faults: lost}, nil
	}
	_, e, err := pd.Join(members)
	if err != nil {
		return nil, err
	}
	e.Faults = append(e.Faults, lost...)
	return &e.ClusterState, nil
}
