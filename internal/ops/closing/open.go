package closing

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// This file finds out which of the steps that resume has printed are still open. PD and the
// topology show the end of some. Nothing shows that of the others, such as a new full backup. Such
// an unseen step counts as open until discard, which is the last step of a repair.

// IsUnseen tells whether no look can show the end of a step from FindOpen.
func IsUnseen(s restart.Step) bool {
	isSeen := len(s.Nodes)+len(s.Relaxed)+len(s.Tasks) > 0 || s.Reread != nil ||
		s.SafePoint != "" || s.Kind == restart.KindComplete
	return !isSeen
}

// needsNoNote tells whether status finds by itself that a step is open.
func needsNoNote(s restart.Step) bool {
	return s.Discards || s.SavesRows || s.RunsResume || s.Kind == restart.KindStartClients ||
		s.Kind == restart.KindComplete || s.Reread != nil
}

// Deployment is the cluster of --tiup or --kube, as it is now.
type Deployment interface {
	// AskPD returns the state of the running PD.
	AskPD(ctx context.Context) (*pdstate.ClusterState, error)
	// FindShortfall asks the same PD for the regions that are missing replicas.
	FindShortfall(ctx context.Context, pd *pdstate.ClusterState) (pdclient.Shortfall, error)
	// FindUnreplaced returns the step that forgets those of some lost nodes that the deployment
	// still has in their old form. The step is zero if there are none.
	FindUnreplaced(ids []string, pd *pdstate.ClusterState) restart.Step
}

// Open is what a cluster still needs after resume.
type Open struct {
	Steps []restart.Step
	// Replicas is a sentence about the replicas; "" if one of Steps waits for them.
	Replicas string
}

// allReplicas is how status says that the cluster is safe again.
const allReplicas = "All regions have their replicas"

// FindOpen returns the steps of a note that are still open. d and nodes are nil without a
// deployment. With one, n may be zero: FindOpen then only looks at the replicas. If PD does not
// answer, it returns the unseen steps with the error.
//
// Once all other steps are done, it keeps only the unseen ones in the note, so that no later change
// looks like an open step.
func (ns Notes) FindOpen(ctx context.Context, n Note, d Deployment, nodes deploy.Nodes) (Open,
	error) {
	noted := len(n.Steps)
	n.Steps = ns.dropDiscarded(n)
	unseen := slices.DeleteFunc(slices.Clone(n.Steps),
		func(s restart.Step) bool { return !IsUnseen(s) })
	pd, findShortfall, err := ns.askPD(ctx, n, d)
	if err != nil {
		if len(unseen) == len(n.Steps) {
			err = nil // no step depends on PD
		}
		return Open{Steps: unseen}, err
	}
	if n.File != "" && pd.ClusterID != n.ClusterID {
		return Open{}, nil
	}
	open := Open{Steps: n.listOpen(pd, d, nodes)}
	short, err := findShortfall(ctx, pd)
	switch relaxed := ns.DescribeRelaxed(pd); {
	case short.Regions > 0 || slices.ContainsFunc(open.Steps, raisesVoters):
		open.Steps = append(open.Steps, awaitReplicas(short))
	case err != nil:
		open.Replicas = "PD has not said whether replicas are missing."
		return open, nil
	case relaxed != "":
		open.Replicas = "The cluster may not survive the next loss: " + relaxed + "."
	default:
		open.Replicas = fmt.Sprintf("%s (max-replicas is %d).", allReplicas, pd.MaxReplicas)
	}
	sawAll := d != nil || n.Deployment == ""
	if sawAll && len(open.Steps) == len(unseen) && len(unseen) < noted {
		n.Steps = unseen
		_ = ns.write(n) // the next look tries again
	}
	return open, nil
}

// dropDiscarded returns the steps of a note, without the unseen ones if discard has closed them.
func (ns Notes) dropDiscarded(n Note) []restart.Step {
	if slices.Contains(ns.Undiscarded, n.RepairID) {
		return n.Steps
	}
	return slices.DeleteFunc(slices.Clone(n.Steps), IsUnseen)
}

// awaitReplicas returns the step that stays open until all replicas are back.
func awaitReplicas(short pdclient.Shortfall) restart.Step {
	return restart.Step{Kind: restart.KindComplete,
		What: "Wait until PD has added the missing replicas. It needs enough stores for them",
		Done: fmt.Sprintf("status says %q. The cluster is then safe again", allReplicas),
		Warnings: []string{"the cluster may not survive the next loss: " +
			cmp.Or(short.String(), "PD still asks for too few replicas")}}
}

// listOpen returns the steps of n without those that PD and the nodes show to be done.
func (n Note) listOpen(pd *pdstate.ClusterState, d Deployment,
	nodes deploy.Nodes) (open []restart.Step) {
	for _, s := range Order(n.Steps, nil) {
		switch {
		case IsUnseen(s):
			open = append(open, s)
			continue
		case s.Kind == restart.KindRestore:
			s = s.OpenIn(pd)
		case len(s.Tasks) > 0 || s.SafePoint != "":
			if left, isOpen := s.WithPausedTasks(pd); isOpen {
				open = append(open, left)
			}
			continue
		case d == nil:
			continue
		case s.Kind == restart.KindForget:
			s = d.FindUnreplaced(s.Nodes, pd)
			nodes = nodes.Without(nodes.Named(s.Nodes...))
		default:
			missing := n.listMissing(nodes)
			if missing == "" {
				continue
			}
			s.Warnings = []string{"the cluster has " + missing +
				". If you have added nodes, take them out of the file"}
		}
		if len(s.Commands) > 0 {
			open = append(open, s)
		}
	}
	return open
}

// listMissing names the roles that have fewer nodes than before; "" if there are none.
func (n Note) listMissing(nodes deploy.Nodes) string {
	var missing []string
	now := countRoles(nodes)
	for role, before := range n.Counts {
		if now[role] < before {
			missing = append(missing, fmt.Sprintf("%d of %d %s", now[role], before, role))
		}
	}
	slices.Sort(missing)
	return strings.Join(missing, ", ")
}

// askPD returns the state of PD, and the function that asks the same PD for its missing replicas.
func (ns Notes) askPD(ctx context.Context, n Note, d Deployment) (*pdstate.ClusterState,
	func(context.Context, *pdstate.ClusterState) (pdclient.Shortfall, error), error) {
	if d != nil {
		pd, err := d.AskPD(ctx)
		return pd, d.FindShortfall, err
	}
	client, err := pdclient.New(ns.FS,
		pdclient.Options{URL: n.URL, CACert: n.CACert, Cert: n.Cert, Key: n.Key})
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	pd, err := client.State(ctx)
	return pd, client.FindShortfall, err
}
