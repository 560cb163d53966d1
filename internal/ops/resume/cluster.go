package resume

import (
	"context"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// resume saves its steps in a state file (path r.State, content r.saved), so that a later run can
// continue them. The steps name stores by id, and ids repeat from cluster to cluster. Sent to the
// wrong PD, "remove store 4" would remove a healthy store of another cluster. So this file checks
// that PD, the stores and the state file have the same cluster id.

// defaultStateFile is the default name of the state file.
func defaultStateFile(cluster uint64) string { return fmt.Sprintf("resume-%d.json", cluster) }

// checkStateCluster refuses unless the state file of an unfinished run, and the stores, belong to
// the cluster with the id pdCluster. It fills in the cluster id of a state that lacks it.
// p is the outline of the repair plan; nil if there is none.
func (r *run) checkStateCluster(ctx context.Context, in restart.Input, p *undo.Outline,
	pdCluster uint64) error {
	for _, s := range in.Stores {
		if s.ClusterID != pdCluster {
			return r.otherClusterError(pdCluster, s.Dir, s.ClusterID)
		}
	}
	r.saved.ClusterID = r.findStateCluster(ctx, p, pdCluster)
	switch r.saved.ClusterID {
	case pdCluster:
		return nil
	case 0: // unknown
		return &errs.Error{Class: errs.ErrPlanMismatch, Op: "resume", Path: r.State,
			Reason: "this file does not name its cluster",
			Advice: hint.Say("pass the plan or the data directories of its first run. Or, if "+
				"you are sure that it is for cluster %d, rename it to %s", pdCluster,
				defaultStateFile(pdCluster))}
	}
	return r.otherClusterError(pdCluster, r.State, r.saved.ClusterID)
}

// findStateCluster returns the cluster id of the state file; 0: unknown.
//
// tikv-repair 0.2.0 saved only the id of the plan. The cluster id then comes from that plan: either
// p, or the copy in the backup of a store, which is readable while TiKV runs. The last resort is
// the name of the state file, by which the operator can confirm the cluster.
func (r *run) findStateCluster(ctx context.Context, p *undo.Outline, pdCluster uint64) uint64 {
	switch {
	case r.saved.ClusterID != 0:
		return r.saved.ClusterID
	case p != nil && p.PlanID == r.saved.PlanID:
		return p.ClusterID
	}
	for i := range r.dirs.Stores {
		// After an error, try the next store: one that the plan has not changed may have no backup.
		if p, err := r.dirs.Outline(ctx, i, r.saved.PlanID); err == nil {
			return p.ClusterID
		}
	}
	if r.fs.PathBase(r.State) == defaultStateFile(pdCluster) {
		return pdCluster
	}
	return 0
}

// checkCluster refuses if the URL no longer leads to the cluster of the state file.
func (r *run) checkCluster(ctx context.Context) error {
	id, err := r.pd.ClusterID(ctx)
	if err == nil && id != r.saved.ClusterID {
		return r.otherClusterError(id, r.State, r.saved.ClusterID)
	}
	return err
}

// awaitSameCluster is checkCluster for a PD that may be restarting. After Ctrl-C it still tries
// once, so that a finished step is recorded.
func (r *run) awaitSameCluster(ctx context.Context) error {
	return r.wait(ctx,
		waitCondition{what: "waiting for PD", check: func(context.Context) (int, error) {
			const nothingLeft = 0 // ends the wait, unless there is an error
			return nothingLeft, r.checkCluster(context.WithoutCancel(ctx))
		}})
}

func (r *run) otherClusterError(pdCluster uint64, what string, cluster uint64) error {
	return &errs.Error{Class: errs.ErrPlanMismatch, Op: "resume", Path: r.pd.URL(),
		Reason: fmt.Sprintf("this is the PD of cluster %d, and %s is for cluster %d", pdCluster,
			what, cluster),
		Advice: hint.Say("pass the URL of the other PD with `--pd-url`. Each cluster needs its " +
			"own `--state`")}
}
