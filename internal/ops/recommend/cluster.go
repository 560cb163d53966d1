package recommend

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// This file diagnoses the cluster for check. It selects the given stores that a repair can use,
// finds out which stores are missing, and makes a silent dry run of recover. check later chooses
// its advice from this diagnosis.

// diagnosis is what check knows of the entire cluster. diagnose sets all fields.
type diagnosis struct {
	// pdSummary is what the given members of PD know; nil if none belongs to the cluster and can be
	// read.
	pdSummary *pdstate.ClusterState
	// pdEvidence is the same in full; nil if PD runs.
	pdEvidence *describe.PDEvidence
	// usable are the given stores that a repair would get, even if they are damaged. unusable are
	// the other directories: empty, unreadable, or of another cluster.
	usable   []*check.CheckResult
	unusable []unusableDir
	// missing are the stores of the cluster that are not among the usable ones.
	missing []MissingStore
	// noQuorum: some keys cannot be served without the missing stores.
	noQuorum bool
	// recovery is the recover that check has planned; nil if it has planned none.
	recovery *recovery
	// unfit is set if the planner would change stores that have a quorum.
	unfit *problem.StoresUnfit
}

// unusableCause says why no repair can use a directory. It is printed after the directory's name.
type unusableCause string

const (
	hasNoData        unusableCause = "has no data"
	hasNewStore      unusableCause = "has a new store without data"
	isOfOtherCluster unusableCause = "belongs to another cluster"
	cannotBeRead     unusableCause = "cannot be read"
)

// unusableDir is a given directory that no repair can use.
type unusableDir struct {
	dir string
	why unusableCause
	// empty: it has no data of the cluster, so the right volume may not be mounted.
	empty bool
}

// diagnose finds the missing stores, and plans recover on the others. It does so even without
// errors, because stores from different moments each look sound alone. It fails only if it is
// interrupted.
func (e *examiner) diagnose() error {
	e.missing = slices.Clone(e.Nodes.Gone.Stores)
	if !e.maySuggestRecover(len(e.errorsOfStores()) == 0) {
		return nil
	}
	e.joinPD()
	clusterID, isClusterKnown := e.findCluster()
	e.classifyStores(clusterID)
	if !isClusterKnown || len(e.usable) == 0 {
		return nil
	}
	e.findMissing()
	e.noQuorum = len(e.missing) > 0 && slices.ContainsFunc(e.crossCheck.Problems, showsNoQuorum)
	if e.HasRunningStore() {
		// A dry run needs stopped stores, so guess the command.
		e.recovery = e.guessRecoverCommand()
		return nil
	}
	e.recovery = e.findRecoverCommand()
	if errs.IsInterrupted(e.recovery.Err) {
		return e.recovery.Err
	}
	if adopted := e.adoptUnsupported(e.recovery.Err); adopted {
		return nil
	}
	e.dropGarbage(e.recovery.planWithoutRewind)
	// Errors and a lost quorum show already that a repair is needed.
	if len(e.errorsOfStores()) == 0 && !e.noQuorum {
		e.noteHiddenNeedForRepair()
	}
	e.notePDSchema()
	return nil
}

// dropGarbage takes the missing values out of the problems of a store, if a plan has
// found them all in dropped tables. p may be nil.
func (e *examiner) dropGarbage(p *plan.Plan) {
	for _, s := range e.Stores {
		if p != nil && p.Store(s.StoreID) != nil && p.Store(s.StoreID).HalfDestroyed {
			s.DropLostValues()
		}
	}
}

// noteHiddenNeedForRepair is for stores that have a quorum and no error. If the planned recover
// would change or rewind them all the same, they do not fit together. Disk snapshots from different
// moments are an example.
func (e *examiner) noteHiddenNeedForRepair() {
	switch r := e.recovery; {
	case r.planWithoutRewind != nil:
		e.unfit = e.unfitProblem(r.planWithoutRewind, r.rewinds())
	case r.Fails():
		e.crossCheck.NotChecked = append(e.crossCheck.NotChecked,
			"whether all regions can elect a leader: "+errs.Reason(r.Err))
	}
}

// notePDSchema reports it if the dry run has found that PD does not fit TiDB's schema. That needs
// no word if resume will follow, which corrects PD.
func (e *examiner) notePDSchema() {
	if !e.hasRecoverPlan() || e.needsRecover() || e.awaitsResume() {
		return
	}
	for _, p := range e.recovery.Plan.Problems {
		if p.Name == new(problem.PDSchema).Name() {
			const noStore = 0
			e.crossCheck.Add(p.At(noStore))
		}
	}
}

// unfitProblem describes the repair that the stores need. It returns nil if p changes no store, and
// check suggests no rewind.
func (c *recommender) unfitProblem(p *plan.Plan, rewinds bool) *problem.StoresUnfit {
	changesStores := p.Busy() > 0
	if !changesStores && !rewinds {
		return nil
	}
	unfit := &problem.StoresUnfit{Regions: len(p.Regions), Dirs: c.usableDirs(),
		Repaired: c.LastRepair.Phase == undo.Done && c.LastRepair.Command != clean.Command}
	if rewinds {
		unfit.Since, unfit.Partial = p.Consistency.Time, c.countPartialTxns()
		unfit.Kept = c.LastRepair.HasClusterRepair
	}
	return unfit
}

// countPartialTxns returns how many transactions are known to be partially committed.
func (c *recommender) countPartialTxns() int {
	if r := c.recovery; r != nil && r.planWithoutRewind != nil {
		if v := r.planWithoutRewind.Verdict(); v != nil {
			return int(v.PartialCount)
		}
	}
	if past := c.LastRepair.LossSummary; past != nil && c.awaitsResume() {
		return past.PartialTxns
	}
	return 0
}

// maySuggestRecover tells whether recover can be the next step. sound: no store has an error.
func (c *recommender) maySuggestRecover(sound bool) bool {
	switch {
	case c.HasBadSectors, c.LastRepair.Mixed(), c.hasUncheckedData(), c.checksOnlySomeNodes():
		return false // the operator must deal with that first
	case c.findUnsupported() != nil, sound && c.isNarrowCheck():
		return false
	case sound && c.awaitsResume(), c.unrepaired != nil:
		return false // the operator has chosen a repair already
	case slices.ContainsFunc(c.Stores, func(s *check.CheckResult) bool { return s.Tablets }),
		slices.ContainsFunc(c.crossCheck.Problems, hasType[*problem.StoreTwice]):
		return false // recover refuses partitioned-raft-kv, and a store that is given twice
	case c.HasRunningStore():
		deploymentStopsIt := c.Nodes.Live != nil
		return deploymentStopsIt && !c.Checksums
	}
	return true
}

// showsNoQuorum tells whether a problem shows keys that the given stores cannot serve alone. Either
// a region has no majority of its voters on them (Leaderless). Or none of them has a region for
// some keys, and a store that was not given may have it (Unseen).
func showsNoQuorum(p problem.Problem) bool {
	switch p := p.(type) {
	case *problem.StoreAbsent:
		return p.Leaderless > 0
	case *problem.ClusterGap:
		return p.Unseen
	}
	return false
}

// joinPD sets e.pdSummary and e.pdEvidence from the given members of PD. It ignores a PD of
// another cluster: some stores know their cluster id, and none has that of PD. If PD runs, only
// e.pdSummary is set, from its answer over the network.
func (e *examiner) joinPD() {
	if e.Nodes.Live.hasRunningPD() {
		e.pdSummary = e.Nodes.Live.PD
		return
	}
	members := slices.DeleteFunc(slices.Clone(e.PD),
		func(m *check.PDResult) bool { return !slices.Contains(e.PDDirs, m.Dir) })
	pd := check.JoinMembers(members)
	if pd == nil || len(members) < len(e.PDDirs) { // check has reported the cause
		return
	}
	withClusterID := slices.DeleteFunc(slices.Clone(e.Stores),
		func(s *check.CheckResult) bool { return s.ClusterID == 0 })
	isOfPD := func(s *check.CheckResult) bool { return s.ClusterID == pd.ClusterID }
	if len(withClusterID) == 0 || slices.ContainsFunc(withClusterID, isOfPD) {
		e.pdSummary, e.pdEvidence = &pd.ClusterState, pd
	}
}

// classifyStores divides the directories into usable and unusable ones.
func (e *examiner) classifyStores(clusterID uint64) {
	for _, dir := range e.EmptyDirs {
		e.unusable = append(e.unusable, unusableDir{dir: dir, why: hasNoData, empty: true})
	}
	for _, s := range e.Stores {
		switch {
		case e.isNewStore(s):
			e.unusable = append(e.unusable,
				unusableDir{dir: s.Dir, why: hasNewStore, empty: true})
		case s.ClusterID != 0 && s.ClusterID != clusterID:
			e.unusable = append(e.unusable, unusableDir{dir: s.Dir, why: isOfOtherCluster})
		default:
			e.usable = append(e.usable, s)
		}
	}
}

// isNewStore tells whether the other directories, or the running PD, show s to be a new store
// without data.
func (c *recommender) isNewStore(s *check.CheckResult) bool {
	callsItNew := func(p problem.Problem) bool {
		newStore, ok := p.(*problem.NewStore)
		return ok && newStore.Store == s.StoreID
	}
	return slices.ContainsFunc(c.crossCheck.Problems, callsItNew) || c.Nodes.Live.isNewStore(s)
}

// findCluster returns the id of the cluster that the operator means. That is the id in PD. Without
// PD, it is the id of more than half of the stores that know theirs.
//
// If no store knows its cluster, nothing is in conflict: the id is 0, and known is true. If the
// directories contradict each other without a majority, known is false.
func (c *recommender) findCluster() (id uint64, known bool) {
	if c.pdSummary != nil {
		return c.pdSummary.ClusterID, true
	}
	stores, withClusterID := map[uint64]int{}, 0
	for _, s := range c.Stores {
		if s.ClusterID != 0 {
			stores[s.ClusterID]++
			withClusterID++
		}
	}
	// Only one of several stores knows its cluster, and PD has another id (ClusterMix). Do not
	// trust that store: a repair would write its cluster id into the other stores.
	if withClusterID == 1 && len(c.Stores) > 1 &&
		slices.ContainsFunc(c.allProblems(), hasType[*problem.ClusterMix]) {
		return 0, false
	}
	for id, n := range stores {
		if 2*n > withClusterID {
			return id, true
		}
	}
	return 0, withClusterID == 0
}

func (c *recommender) usableDirs() (dirs []string) {
	for _, s := range c.usable {
		dirs = append(dirs, s.Dir)
	}
	return dirs
}
