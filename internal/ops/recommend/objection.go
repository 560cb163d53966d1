package recommend

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// No command starts a server, or advises a start, against the verdict of check. This file says what
// speaks against a start by resume, which cures some errors of PD by itself.

// Objection says why the servers must not start. Its zero value lets them start.
type Objection struct {
	// Names are the problems that the operator must cure, or accept.
	Names []string
	// OfEntireCluster are more such names. They count only if the checked stores are all that the
	// cluster has, and nobody has repaired it. For example, other stores may complete a quorum.
	OfEntireCluster []string
}

// findObjection returns what speaks against a start. next is the step that check recommends.
func (c *recommender) findObjection(next NextAction) (o Objection) {
	add := func(names *[]string, p problem.Problem) {
		if !slices.Contains(*names, p.Name()) && !c.hasRepairAccepted(p) {
			*names = append(*names, p.Name())
		}
	}
	if c.hasSplitPD() {
		add(&o.Names, new(problem.PDHistories))
	}
	if len(c.listFullDirs()) > 0 {
		add(&o.Names, new(problem.DiskFull))
	}
	if next.Kind == Start || next.Kind == Resume || next.Kind == Serving {
		return o
	}
	for _, p := range c.listErrorsWithOwnStep() {
		add(&o.Names, p)
	}
	for _, p := range c.admission.Problems {
		if isError(p) && !hasType[*problem.PDRecovering](p) { // resume deletes that marker
			add(&o.Names, p)
		}
	}
	// A finished repair has left the errors that another one would not cure.
	if c.awaitsResume() && c.hasRecoverPlan() && !c.needsRecover() {
		return o
	}
	errors := slices.DeleteFunc(c.errorsOfStores(), isAboutMissing)
	for _, p := range errors {
		add(&o.Names, p)
	}
	unfit := new(problem.StoresUnfit)
	isUnproven := c.joined && !c.awaitsResume() && !c.hasRecoverPlan()
	switch {
	case c.hasUncheckedData(), c.needsRecover() && c.LastRepair.AwaitsRecover():
		add(&o.Names, unfit)
	case c.noQuorum:
		add(&o.OfEntireCluster, new(problem.StoreAbsent))
	case c.needsRecover() && c.recovery.rewinds() && !c.LastRepair.HasClusterRepair:
		add(&o.Names, unfit) // other errors must not hide this
	case len(errors) == 0 && (c.needsRecover() || isUnproven):
		add(&o.OfEntireCluster, unfit)
	}
	return o
}

// hasRepairAccepted tells whether --force has accepted a problem since TiKV last ran.
func (c *recommender) hasRepairAccepted(p problem.Problem) bool {
	last := c.LastRepair
	return last.Phase == undo.Done && last.LossSummary != nil &&
		slices.Contains(last.LossSummary.Accepted, p.Name())
}
