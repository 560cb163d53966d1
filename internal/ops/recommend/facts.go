package recommend

import (
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/ops"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// This file has the input of Decide.

// Request is what the operator has asked for.
type Request struct {
	GivenDirs         []string
	StoreDirs, PDDirs []string // GivenDirs, divided by kind
	Nodes             Nodes    // empty without --tiup and --kube
	// These are the flags --quick, --checksums, --look-in and --for.
	Quick, Checksums, HasLookIn bool
	Release                     string
	// IsBeforeStart: the check is about the start of the stopped stores, and not about those that
	// run already. Resumed is then the repair that they must have; zero if their journals tell.
	IsBeforeStart bool
	Resumed       resume.Repair
	// IsLarge: the old rows of a store take long to read, and ReadTime estimates that for all
	// stores. Both are zero unless the operator has asked for a check of all data of a cluster.
	IsLarge  bool
	ReadTime time.Duration
	// StoppedEarly: check has set Quick by itself, because it KnowsEnough.
	StoppedEarly bool
	// FlagsSharedWith returns the flags of this run that another command has, too.
	FlagsSharedWith func(command string) []hint.Arg
}

// Nodes are the directories of --tiup or --kube, without those that are left out.
type Nodes struct {
	Stores, PDs []string
	// IDs has the name of each store in the deployment, by its directory.
	IDs map[string]string
	// Gone describes the silent or empty nodes that check goes on without.
	Gone Gone
	// Excluded: --without names a store.
	Excluded bool
	// TiFlashNodes is the number of TiFlash's nodes.
	TiFlashNodes int
	// Live tells the command check which servers are running. It is nil if none can run.
	Live *Live

	// Cluster is the deployment itself.
	Cluster *ops.Cluster
}

// Installed returns what the deployment starts on each store, by directory; nil without one.
func (n Nodes) Installed() map[string]deploy.Installation {
	if n.Cluster == nil {
		return nil
	}
	all := map[string]deploy.Installation{}
	for _, store := range n.Cluster.ArgNodes.Of(deploy.TiKV) {
		all[store.Data.String()] = n.Cluster.Installed(store)
	}
	return all
}

// Facts are the results of reading the directories of a Request.
type Facts struct {
	Request
	// Stores and PD have the result of each directory alone.
	Stores []*check.CheckResult
	PD     []*check.PDResult
	// Failed are the directories that could not be checked, and EmptyDirs those among them that
	// have no data.
	Failed, EmptyDirs []string
	HasBadSectors     bool // on the disk of any store
	Location          relocation.Status
	LastRepair        undo.State
	// Replicas is the comparison of the replicas. It is empty unless ComparesReplicas.
	Replicas check.Together
	// DescribeRelaxed says which replicas a PD has not got back since a loss of stores.
	DescribeRelaxed func(*pdstate.ClusterState) string
}

// Planner makes dry runs that print nothing, with the code of the repairs.
type Planner interface {
	// Examine opens and examines some stores, as recover does before it plans. Plan plans one
	// choice on the stores of the last Examine, and has its error if that has failed.
	Examine(RecoverArgs) repair.Found
	Plan(failedStores []uint64, flags choice.RecoverFlags) choice.DryRun
	// Survey plans recover from the reports alone, also while stores run. It returns nil if that
	// fails.
	Survey(RecoverArgs) *plan.Plan
	// Mend and Tombstone are for the only store of a Request.
	Mend(how plan.Mend, raftLost bool) choice.DryRun
	Tombstone(regions []uint64) choice.DryRun
	// FindStoppedOthers names the other stores of the deployment that do not run.
	FindStoppedOthers() []string
}

// RecoverArgs are the arguments of recover that all choices share.
type RecoverArgs struct {
	Dirs               []string
	PD                 *describe.PDEvidence // nil: the command has no --pd, or PD runs
	FailedStores       []uint64
	Quick, RaftLost    bool
	StoreID, ClusterID uint64
}

// IsCluster tells whether the directories are judged as a cluster, and not as one store alone.
func (r Request) IsCluster() bool {
	switch {
	case len(r.StoreDirs) > 1:
		return true
	case r.Release != "": // --for only asks whether that release of TiKV would open this store
		return false
	case len(r.PDDirs) > 0:
		return true
	// The deployment has no other server.
	case len(r.Nodes.Stores) == 1 && len(r.Nodes.PDs) == 0:
		return true
	case r.Nodes.Live != nil: // PD may run, or other nodes may be gone
		return r.Nodes.Live.PDRuns || r.Nodes.Gone.Class != nil
	}
	return false
}

// hasDeployment tells whether the stores come from --tiup or --kube.
func (r Request) hasDeployment() bool { return r.Nodes.Stores != nil }

// checksOnlySomeNodes tells whether the operator has named only some stores of a deployment.
func (r Request) checksOnlySomeNodes() bool { return len(r.Nodes.Stores) > len(r.StoreDirs) }

// isNarrowCheck tells whether the run only verifies checksums, or only asks whether another release
// of TiKV would start.
func (r Request) isNarrowCheck() bool { return r.Checksums || r.Release != "" }

// ComparesReplicas tells whether Decide needs Facts.Replicas. Running stores were read at different
// moments, so their differences mean nothing.
func (f *Facts) ComparesReplicas() bool {
	return f.IsCluster() && !f.Checksums && !f.HasRunningStore()
}

// hasUncheckedData tells whether a directory could not be checked, and is not just empty.
func (f *Facts) hasUncheckedData() bool { return len(f.Failed) > len(f.EmptyDirs) }

// awaitsResume tells whether the last repair is done, and the cluster waits for the command resume.
func (f *Facts) awaitsResume() bool { return f.LastRepair.AwaitsResume() }

// isSingleStore tells whether check got one directory, and has read a store there.
func (f *Facts) isSingleStore() bool { return len(f.GivenDirs) == 1 && len(f.Stores) == 1 }

// HasRunningStore tells whether TiKV runs on a store.
func (f *Facts) HasRunningStore() bool {
	return slices.ContainsFunc(f.Stores, func(s *check.CheckResult) bool { return s.Running })
}
