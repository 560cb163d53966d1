package recommend

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
)

// A reused disk can still have the store of an earlier cluster. If PD and another store agree on
// the cluster, check sets such a store aside.

// setOtherStoresAside returns the stores of PD's cluster. If PD and the stores do not show which
// cluster is meant, it returns all stores.
func (e *examiner) setOtherStoresAside() []*check.CheckResult {
	id := e.clusterOfPD()
	isOther := func(s *check.CheckResult) bool { return s.ClusterID != id && s.ClusterID != 0 }
	fits := func(s *check.CheckResult) bool { return s.ClusterID == id }
	if id == 0 || !slices.ContainsFunc(e.Stores, fits) {
		return e.Stores
	}
	for _, s := range e.Stores {
		if isOther(s) {
			e.setup.otherStores = append(e.setup.otherStores, s)
		}
	}
	return slices.DeleteFunc(slices.Clone(e.Stores), isOther)
}

// clusterOfPD returns the cluster id on which all members of PD agree; 0 if they do not.
func (c *recommender) clusterOfPD() uint64 {
	ids := map[uint64]bool{}
	if live := c.Nodes.Live; live.hasRunningPD() && live.PD != nil {
		ids[live.PD.ClusterID] = true
	}
	for _, member := range c.PD {
		ids[member.ClusterID] = true
	}
	delete(ids, 0)
	if len(ids) != 1 {
		return 0
	}
	return slices.Collect(maps.Keys(ids))[0]
}

// nextWithoutOtherStores names the stores that were set aside, and checks again without them.
func (c *recommender) nextWithoutOtherStores() NextAction {
	var names []string
	var conditions hint.Message
	for _, s := range c.setup.otherStores {
		name := s.Dir
		if c.hasDeployment() {
			name = c.Nodes.IDs[s.Dir]
		}
		names = append(names, name)
		conditions = hint.Join(conditions, hint.Words(fmt.Sprintf("%s has a store of cluster %d, "+
			"but PD and the other stores have cluster %d", name, s.ClusterID, c.clusterOfPD())))
	}
	again := c.command("check", nil, slices.DeleteFunc(slices.Clone(c.GivenDirs),
		func(dir string) bool { return slices.Contains(names, dir) }))
	if c.hasDeployment() {
		again = c.command("check", c.withoutFlag(names), slices.Concat(c.Nodes.PDs, c.Nodes.Stores))
	}
	return do(Check, "otherwise keep that store stopped, and check the cluster without it", again).
		given(conditions, hint.Words("if a wrong disk is mounted there, mount the right one")).
		covering(func(problem.Problem) bool { return true })
}
