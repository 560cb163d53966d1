package recommend

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
)

// Each repair needs a store with data. The usual advice for an empty or a new store is to give up
// the old one, and would leave no region if it were given for all.

// findNoData sets and reports e.noData, if check has looked at a cluster, and has found only empty
// directories and new stores.
func (e *examiner) findNoData() {
	if e.isNarrowCheck() || e.hasUncheckedData() || e.checksOnlySomeNodes() ||
		slices.ContainsFunc(e.Stores, mayHaveData) {
		return
	}
	e.joinPD()
	empty, allChecked := e.countEmptyStores()
	// One new disk is a common case, and says nothing about the stores that were not given.
	isAboutOneStore := empty == 1 && !allChecked && e.Nodes.Cluster == nil
	if empty == 0 || isAboutOneStore {
		return
	}
	e.noData = &problem.NoData{AllChecked: allChecked}
	if !e.compared {
		e.compareDirs()
	}
	for i, p := range e.crossCheck.Problems {
		if hasType[*problem.NewStore](p) {
			e.crossCheck.Problems[i] =
				problem.WithNext([]problem.Problem{p}, problem.Advice(e.noData))[0]
		}
	}
	e.crossCheck.Add(e.noData)
}

// mayHaveData is false for an intact store without a trace of a region. One that has lost its
// region records still has its rows, and the raft states that even a quick check sees.
func mayHaveData(s *check.CheckResult) bool {
	return s.Counts.Regions > 0 || slices.ContainsFunc(s.Problems, func(p problem.Problem) bool {
		return isError(p) || hasType[*problem.OutsideData](p) || hasType[*problem.RegionLeftover](p)
	})
}

// countEmptyStores returns the number of stores that check has found without data, and whether the
// cluster is known to have no others.
func (c *recommender) countEmptyStores() (empty int, areAll bool) {
	if t := c.Nodes.Cluster; t != nil {
		leftOut := t.LeftOut.Of(deploy.TiKV)
		emptyNodes := leftOut.Among(t.States.In(nodestate.Empty))
		unchecked := leftOut.Without(emptyNodes).Without(t.States.In(nodestate.Unused))
		return len(c.StoreDirs) + len(emptyNodes),
			len(unchecked) == 0 && len(t.State().Outside) == 0 && t.HasAllStores()
	}
	if c.pdSummary == nil || c.pdSummary.New {
		return len(c.StoreDirs), false
	}
	known := slices.DeleteFunc(slices.Clone(c.pdSummary.Stores),
		func(s pdstate.Store) bool { return s.TiFlash() || s.State == pdstate.StoreTombstone })
	return len(c.StoreDirs), len(c.StoreDirs) >= len(known)
}

// leavesOutAllStores tells whether a check of an entire deployment has looked at no store.
func (c *recommender) leavesOutAllStores() bool {
	t := c.Nodes.Cluster
	return t != nil && t.IsEntire() && len(c.StoreDirs) == 0 && c.noData == nil
}

// nextWithoutData returns the next step if check has seen no store with data. Otherwise it does
// not exist.
func (c *recommender) nextWithoutData() NextAction {
	switch {
	case c.leavesOutAllStores():
		return do(Check, "check the stores, too. To check only PD, pass pd as the argument "+
			"instead of --without", c.Nodes.Cluster.Command("check"))
	case c.noData == nil:
		return NextAction{}
	}
	var unchecked hint.Message
	if !c.noData.AllChecked {
		unchecked = hint.Words("if the cluster has other stores, check those, too")
	}
	// The errors of this PD need no cure either, because a new cluster needs a new PD.
	return NextAction{Kind: ByHand, Conditions: unchecked, Reason: problem.Advice(c.noData),
		covers: func(problem.Problem) bool { return true }}
}
