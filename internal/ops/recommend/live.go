package recommend

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Live describes a cluster whose supervisor is at work during a check: Kubernetes, or systemd with
// active units. So check meets servers that run, and others that crash and restart again and again.
// For any other cluster, the Live is nil; all methods accept that.
type Live struct {
	// Running are the directories of the servers that run, and have not just crashed.
	Running []string
	// PDRuns: members of PD run, so check does not get their directories.
	PDRuns bool
	// PD is the state that the running PD has sent over the network; nil if it has not answered.
	PD *pdstate.ClusterState
	// Regions are those of that PD, unless RegionsErr is set. They were read before the stores, so
	// that the leader of each has at least its epoch.
	Regions    []raftstate.Region
	Led        map[uint64]bool // by id: PD knows a leader
	RegionsErr error
	// Shortfall counts the regions that are missing replicas, unless ShortfallErr is set.
	Shortfall    pdclient.Shortfall
	ShortfallErr error
	// Pending are the pods with data that get no node.
	Pending []*problem.PendingPod
	// StartSQL is set if PD serves, and no TiDB does.
	StartSQL []restart.Step
	// Holds: servers stay stopped until resume.
	Holds bool
	// Outside names the parts of the cluster that the deployment can neither reach nor stop.
	Outside []string
}

func (l *Live) hasRunningPD() bool { return l != nil && l.PDRuns }

// isNewStore tells whether a sound store has no region, and the running PD does not know it.
func (l *Live) isNewStore(s *check.CheckResult) bool {
	return l != nil && l.PD != nil && s.Counts.Regions == 0 &&
		!slices.ContainsFunc(s.Problems, isError) && len(l.PD.Unknown([]uint64{s.StoreID})) > 0
}

// adviseStop warns that the suggested command stops all servers, after a prompt. It returns nil if
// no server runs.
func (l *Live) adviseStop() hint.Message {
	if l == nil || len(l.Running) == 0 {
		return nil
	}
	return hint.Words("the command asks for confirmation, and then stops the entire cluster")
}

// adviseOutside returns the advice for a cluster that has parts in l.Outside; nil if it has none.
// The servers of these parts look missing, but may be sound. So check prints this advice instead of
// a repair that would give them up.
func (l *Live) adviseOutside() hint.Message {
	if l == nil || len(l.Outside) == 0 {
		return nil
	}
	return hint.Join(hint.Words("check has not seen these parts of the cluster, so their "+
		"servers may be healthy: "+strings.Join(l.Outside, ", ")),
		hint.Words("for the command that repairs one store, check its pod"),
		hint.Words(`to repair the cluster, see "Several TidbClusters" in docs/runbooks/kubernetes.md`))
}

// thenEndHold returns an action that ends with the command which lets held servers start.
func (c *recommender) thenEndHold(next NextAction) NextAction {
	if c.Nodes.Live == nil || !c.Nodes.Live.Holds {
		return next
	}
	next.offersResume = true
	return next.then(stayStopped, c.resumeCommand())
}
