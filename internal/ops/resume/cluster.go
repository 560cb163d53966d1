package resume

import (
	"context"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// resume saves its steps in a state file (path r.State, content r.saved), so that a later run can
// continue them. The steps name stores by id, and ids repeat from cluster to cluster. Sent to the
// wrong PD, "remove store 4" would remove a healthy store of another cluster. So this file checks
// that PD, the stores and the state file have the same cluster id.

// checkStateCluster refuses unless the state file of an unfinished run, and the stores, belong to
// the cluster with the id pdCluster.
func (r *run) checkStateCluster(in restart.Input, pdCluster uint64) error {
	for _, s := range in.Stores {
		if s.ClusterID != pdCluster {
			return r.otherClusterError(pdCluster, s.Dir, s.ClusterID)
		}
	}
	switch r.saved.ClusterID {
	case pdCluster:
		return nil
	case 0: // unknown
		return &errs.Error{Class: errs.ErrPlanMismatch, Op: "resume", Path: r.foundIn,
			Reason: "this file does not name its cluster",
			Advice: hint.Say("pass the plan or the data directories of its first run. Or, if "+
				"you are sure that it is for cluster %d, rename it to %s", pdCluster,
				olderStateFile(pdCluster))}
	}
	return r.otherClusterError(pdCluster, r.foundIn, r.saved.ClusterID)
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
