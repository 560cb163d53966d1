package nodestate

import (
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// Facts is all that is known of the nodes of a cluster. Decide also works while some are missing:
// a run first learns which nodes it need not contact.
type Facts struct {
	// Nodes are all servers of the deployment.
	Nodes deploy.Nodes
	// Forgotten are nodes that the last repair has given up, and that are no longer among Nodes.
	Forgotten deploy.Nodes
	// OutsideHold are the nodes that the repair in progress leaves out.
	OutsideHold deploy.Nodes

	Operator Operator
	Last     LastRepair
	// PD is zero if PD cannot tell, or was not asked.
	PD pdstate.ClusterState
	// KeptPD is the same from only the members that the last repair has kept. Lost members that are
	// back may have formed a second PD.
	KeptPD pdstate.ClusterState
	// Seen has the nodes that the run has tried to reach.
	Seen map[deploy.Node]Sight
}

// Operator is what the command line says of the nodes.
type Operator struct {
	// EntireCluster: the command has no arguments. Otherwise Named are the nodes among them.
	EntireCluster bool
	Named         deploy.Nodes
	// Without are the nodes of --without.
	Without deploy.Nodes
	// FailedStores are the stores that --failed-stores names by node or by host. FailedHosts are
	// these hosts, and FailedIDs are the store ids in that flag.
	FailedStores deploy.Nodes
	FailedHosts  []string
	FailedIDs    []uint64
}

// LastRepair is the newest repair of the cluster, and how far it binds the present command.
type LastRepair struct {
	steps.LastRepair
	// Discarded: the stores have no undo files of it, so only a note on the control host knows it.
	Discarded bool
	// Started: TiKV is known to have run on a repaired store, so undo is impossible.
	Started bool
	// BindsIfUndone is set for the commands about its undo files. They leave out the nodes that
	// took no part in it, although these no longer count as lost.
	BindsIfUndone bool
	// BindsIfReturned keeps lost members of PD and lost clients out, even if they answer again.
	BindsIfReturned bool
}

// LostAt returns the nodes that a repair has taken for lost. A repair knows them in three forms: by
// node id from the deployment, and by store address or member name from PD's data.
func LostAt(last steps.LastRepair, nodes deploy.Nodes) deploy.Nodes {
	return nodes.Where(func(n deploy.Node) bool {
		isLostStore := n.Role == deploy.TiKV && slices.ContainsFunc(last.LostStores, n.HasAddress)
		isLostMember := n.Role == deploy.PD && slices.Contains(last.LostMembers, n.Name)
		return slices.Contains(last.LostNodes, n.ID()) || isLostStore || isLostMember
	})
}

// Sight is the result of a look at one node.
type Sight struct {
	// Err says why the node cannot be asked; nil if it can.
	Err error `json:"-"`
	// HasAnswered: the node has answered in this run, even if its link has broken since.
	HasAnswered bool `json:"-"`
	// Empty: the directory has no data of TiKV or PD.
	Empty bool
	// HasJoinFile: a member of PD has begun to join.
	HasJoinFile bool
	// BeforeRevivals names the directories in which revivals of PD have kept the old files.
	BeforeRevivals []string
	// Obstacle says why the look has failed, if that is no damage. A missing key is an example.
	Obstacle string

	// The fields below are set only if the look has opened the store.

	// Runs: TiKV has locked the store.
	Runs bool
	// Store and Cluster are its ids; 0: unknown.
	Store, Cluster uint64
	// HasReplicas: it has region records, which may be damaged.
	HasReplicas bool
}

// IsRetired tells whether resume has emptied the directory of a member, which has yet to join PD
// again. Its disk is mounted, because the old files are there.
func (s Sight) IsRetired() bool { return s.Empty && len(s.BeforeRevivals) > 0 }

// State returns the state of a node of which nothing else is known.
func (s Sight) State() State {
	switch {
	case s.Empty || errors.Is(s.Err, deploy.ErrNoVolume):
		return Empty
	case s.Err == nil:
		return Usable
	case s.HasAnswered || transport.Refused(s.Err):
		return Blocked
	case errors.Is(s.Err, deploy.ErrNoMount):
		return Unmountable
	case transport.Unreachable(s.Err):
		return Silent
	}
	return Blocked
}
