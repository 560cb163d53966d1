package resume

import (
	"context"
	"fmt"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/repair/backup"
)

// Store ids repeat from cluster to cluster. So the steps of one cluster would destroy stores of
// another one, and these functions keep them apart.

// defaultStateFile is the default name of the state file.
func defaultStateFile(cluster uint64) string { return fmt.Sprintf("resume-%d.json", cluster) }

// checkStateCluster refuses unless the state file of an unfinished run, and the stores, belong to
// the cluster with the id pdCluster. It fills in the cluster id of a state that lacks it.
func (r *run) checkStateCluster(ctx context.Context, in restart.Input, p *backup.Outline,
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
		return &base.Error{Class: base.ErrPlanMismatch, Op: "resume", Path: r.State,
			Reason: "this file does not name its cluster",
			Advice: advice.Say("give the plan or the data directories of its first run. Or, if "+
				"you are sure that it is for cluster %d, rename it to %s", pdCluster,
				defaultStateFile(pdCluster))}
	}
	return r.otherClusterError(pdCluster, r.State, r.saved.ClusterID)
}

// findStateCluster returns the cluster of the state file; 0: unknown. A file of 0.2.0 names only
// its plan. The stores have that plan in their backups, also while TiKV runs.
func (r *run) findStateCluster(ctx context.Context, p *backup.Outline, pdCluster uint64) uint64 {
	switch {
	case r.saved.ClusterID != 0:
		return r.saved.ClusterID
	case p != nil && p.PlanID == r.saved.PlanID:
		return p.ClusterID
	}
	for i := range r.dirs.Stores {
		// Idle stores have no backup.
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
			return 0, r.checkCluster(context.WithoutCancel(ctx))
		}})
}

func (r *run) otherClusterError(pdCluster uint64, what string, cluster uint64) error {
	return &base.Error{Class: base.ErrPlanMismatch, Op: "resume", Path: r.pd.URL(),
		Reason: fmt.Sprintf("this is the PD of cluster %d, and %s is for cluster %d", pdCluster,
			what, cluster),
		Advice: advice.Say("give the URL of the other PD with `--pd-url`. Each cluster needs " +
			"its own `--state`")}
}
