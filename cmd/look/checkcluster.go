package look

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/backup"
	"github.com/tikv-repair/tikv-repair/repair/report"
)

// This file finds out which stores a repair of the cluster could use, and which it would have to
// give up. It tells these apart:
//   - A usable store was given to check, and belongs to the cluster. It may be damaged.
//   - An unusable directory was given too, but is empty, unreadable, or of another cluster.
//   - A gone node is a server of --tiup or --kube that is silent or empty. check has not read it.
//   - An unseen store is an id that PD or a region lists, and that no usable store has.
//   - The missing stores are the gone and the unseen ones together. The suggested recover names
//     them in --failed-stores.

// Gone are the nodes of a deployment that check goes on without: their host is silent, or their
// directory is empty. They may come back, so only the operator can call them lost.
type Gone struct {
	Stores []MissingStore
	// Others names the gone nodes that are not in Stores: members of PD, clients, and stores that
	// PD has removed. Members is the number of members of PD among them.
	Others  []string
	Members int
	// Without names the Others for the --without of a suggested command. It omits those on the Host
	// of a MissingStore, because naming that host leaves them out already.
	Without []string
	// WithoutAtResume is the same for resume. It also omits the members of PD whose host answers,
	// because resume may need one of them for a new PD.
	WithoutAtResume []string
	// Class decides the exit status. It is nil if no node is gone.
	Class error
}

// The reasons why a node is gone.
const (
	NoData   = "no data"
	NoAnswer = "no answer"
)

// MissingStore is a store of the cluster for which check has no usable directory. The regions know
// a store by its ID, and a deployment by its Node. Only the Address in PD links the two. So without
// PD, either ID is 0 or Node is "".
type MissingStore struct {
	ID      uint64
	Address string
	Node    string // of a deployment
	Host    string // of the node, if it is silent with all its servers
	Why     string // NoData or NoAnswer
}

func (m MissingStore) String() string {
	switch {
	case m.ID == 0:
		return fmt.Sprintf("%s (%s)", m.Node, m.Why)
	case m.Node != "":
		return fmt.Sprintf("store %d (%s, %s)", m.ID, m.Node, m.Why)
	case m.Address != "":
		return fmt.Sprintf("store %d (%s)", m.ID, m.Address)
	}
	return fmt.Sprintf("store %d", m.ID)
}

// unusableDir is a given directory that no repair can use.
type unusableDir struct {
	dir string
	why string // follows the name of the directory: "has no data"
	// empty: it has no data of the cluster, so the right volume may not be mounted.
	empty bool
}

// diagnosis is what check knows of the entire cluster. diagnose sets all fields.
type diagnosis struct {
	// pdSummary is what the given members of PD know; nil if none belongs to the cluster and can be
	// read.
	pdSummary *pdstate.Summary
	pdReport  []*plan.PDReport
	// usable are the stores that a repair would get, and unusable the other directories.
	usable   []checkedStore
	unusable []unusableDir
	// missing are the stores of the cluster that are not among the usable ones.
	missing []MissingStore
	// noQuorum: some keys cannot be served without the missing stores.
	noQuorum bool
	// recovery is the recover that check has rehearsed; nil if it has rehearsed none.
	recovery *recoverRehearsal
	// unfit is set if the planner would change stores that have a quorum.
	unfit *problem.StoresUnfit
}

// diagnose finds the missing stores, and rehearses recover on the others: a dry run that prints
// nothing. It does so even without errors, because stores from different moments each look sound
// alone. It fails only if it is interrupted.
func (a *App) diagnose(ctx context.Context, c *checkRun) error {
	c.missing = slices.Clone(a.Nodes.Gone.Stores)
	sound := len(c.errorsOfStores()) == 0
	if !c.maySuggestRecover(sound) {
		return nil
	}
	a.readClusterOfPD(c)
	repairable := c.classifyStores()
	if !repairable {
		return nil
	}
	c.findMissing()
	c.noQuorum = len(c.missing) > 0 && slices.ContainsFunc(c.crossCheck.Problems, showsNoQuorum)
	if c.hasRunningStore() {
		// A rehearsal needs stopped stores, so guess the command.
		c.recovery = c.guessRecoverCommand()
		return nil
	}
	r := a.findRecoverCommand(ctx, c)
	c.recovery = r
	switch {
	case ctx.Err() != nil:
		return base.Interrupted(ctx)
	case base.IsInterrupted(r.err):
		return r.err
	case !sound || c.noQuorum: // other problems show already that a repair is needed
	case r.planWithoutRewind != nil:
		c.unfit = c.unfitProblem(r.planWithoutRewind, r.rewinds)
	case r.fails():
		c.crossCheck.NotChecked = append(c.crossCheck.NotChecked,
			"whether all regions can elect a leader: "+base.Reason(r.err))
	}
	return nil
}

// maySuggestRecover tells whether recover can be the next step. sound: no store has an error.
func (c *checkRun) maySuggestRecover(sound bool) bool {
	hasUncheckedData := len(c.Failed) > len(c.emptyDirs)
	isNarrowCheck := c.options.Release != "" || c.options.Checksums // --for or --checksums
	switch {
	case c.hasBadSectors, c.lastRepair.Mixed(), hasUncheckedData, c.isPartOfDeployment():
		return false // the operator must deal with that first
	case sound && isNarrowCheck:
		return false
	case sound && c.lastRepair.Next.Suggests("resume"):
		return false // the operator has chosen a repair already
	case slices.ContainsFunc(c.Stores, func(s checkedStore) bool { return s.Tablets }),
		slices.ContainsFunc(c.crossCheck.Problems, hasType[*problem.StoreTwice]):
		return false // recover refuses partitioned-raft-kv, and a store that is given twice
	case c.hasRunningStore():
		deploymentStopsIt := c.deployment.Live != nil
		return deploymentStopsIt && !c.options.Checksums
	}
	return true
}

// isPartOfDeployment tells whether the operator has named only some stores of a deployment.
func (c *checkRun) isPartOfDeployment() bool { return len(c.deployment.Stores) > len(c.storeDirs) }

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

// readClusterOfPD sets c.pdSummary and c.pdReport from the given members of PD. It ignores a PD of
// another cluster: some stores know their cluster id, and none has that of PD. If PD runs, only
// c.pdSummary is set, from its answer over the network.
func (a *App) readClusterOfPD(c *checkRun) {
	if c.deployment.Live.hasRunningPD() {
		c.pdSummary = c.deployment.Live.PD
		return
	}
	if len(c.pdDirs) == 0 {
		return
	}
	pd, err := a.readPD(c.pdDirs)
	if err != nil { // check has reported it
		return
	}
	e := pd.Evidence
	withClusterID := slices.DeleteFunc(slices.Clone(c.Stores),
		func(s checkedStore) bool { return s.ClusterID == 0 })
	isOfPD := func(s checkedStore) bool { return s.ClusterID == e.ClusterID }
	if len(withClusterID) == 0 || slices.ContainsFunc(withClusterID, isOfPD) {
		c.pdSummary, c.pdReport = &e.Summary, []*plan.PDReport{report.FromPD(e, a.Version)}
	}
}

// classifyStores divides the directories into usable and unusable ones. It returns false if no
// store is usable, or if nothing tells which cluster the operator means.
func (c *checkRun) classifyStores() bool {
	for _, dir := range c.emptyDirs {
		c.unusable = append(c.unusable, unusableDir{dir: dir, why: "has no data", empty: true})
	}
	cluster, known := c.findCluster()
	for _, s := range c.Stores {
		isNew := slices.ContainsFunc(c.crossCheck.Problems, func(p problem.Problem) bool {
			n, ok := p.(*problem.NewStore)
			return ok && n.Store == s.StoreID
		})
		switch {
		case isNew || c.deployment.Live.isNewStore(s):
			c.unusable = append(c.unusable,
				unusableDir{dir: s.Dir, why: "has a new store without data", empty: true})
		case s.ClusterID != 0 && s.ClusterID != cluster:
			c.unusable = append(c.unusable, unusableDir{dir: s.Dir, why: "is of another cluster"})
		default:
			c.usable = append(c.usable, s)
		}
	}
	return known && len(c.usable) > 0
}

// findCluster returns the id of the cluster that the operator means. That is the id in PD. Without
// PD, it is the id of more than half of the stores that know theirs.
//
// If no store knows its cluster, nothing is in conflict: the id is 0, and known is true. If the
// directories contradict each other without a majority, known is false.
func (c *checkRun) findCluster() (id uint64, known bool) {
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

// findMissing adds the unseen stores to c.missing.
//
// A usable store that has lost its id needs care, because it is itself one of the unseen ids. If PD
// knows its address, that tells which one, and this id is not missing. Otherwise it could be any of
// them. findMissing then adds only the ids at the addresses of gone nodes, and the rehearsal finds
// the rest.
func (c *checkRun) findMissing() {
	unseen := c.findUnseen()
	for _, s := range c.usable {
		if s.StoreID != 0 {
			continue
		}
		i := slices.IndexFunc(unseen,
			func(m MissingStore) bool { return m.Address != "" && m.Address == s.Address })
		if i < 0 {
			unseen = slices.DeleteFunc(unseen, func(m MissingStore) bool {
				return c.indexOfGoneNode(m) < 0
			})
		} else {
			unseen = slices.Delete(unseen, i, i+1)
		}
	}
	for _, m := range unseen {
		c.addMissing(m)
	}
}

// findUnseen returns the stores that PD or a region lists, and whose id no usable store has.
func (c *checkRun) findUnseen() (unseen []MissingStore) {
	seen := map[uint64]bool{}
	for _, s := range c.usable {
		seen[s.StoreID] = true
	}
	var knownToPD []pdstate.Store
	if c.pdSummary != nil {
		knownToPD = c.pdSummary.Stores
	}
	for _, s := range knownToPD {
		if !seen[s.ID] && !s.TiFlash() && s.State != pdstate.StoreTombstone {
			unseen = append(unseen, MissingStore{ID: s.ID, Address: s.Address})
		}
		seen[s.ID] = true
	}
	for _, p := range c.crossCheck.Problems {
		absent, ok := p.(*problem.StoreAbsent)
		if !ok {
			continue
		}
		for _, id := range absent.Stores {
			if !seen[id] {
				seen[id] = true
				unseen = append(unseen, MissingStore{ID: id})
			}
		}
	}
	return unseen
}

// indexOfGoneNode returns the index in c.missing of the gone node that has the address of store; -1
// if there is none.
func (c *checkRun) indexOfGoneNode(store MissingStore) int {
	return slices.IndexFunc(c.missing,
		func(m MissingStore) bool { return m.Node != "" && m.Address == store.Address })
}

// addMissing adds a store with an id to c.missing. If the list has it as a gone node without an id,
// that entry gets the id. addMissing returns false if the id was in the list already.
func (c *checkRun) addMissing(store MissingStore) bool {
	if slices.ContainsFunc(c.missing, func(m MissingStore) bool { return m.ID == store.ID }) {
		return false
	}
	if i := c.indexOfGoneNode(store); i >= 0 && c.missing[i].ID == 0 {
		c.missing[i].ID = store.ID
	} else {
		c.missing = append(c.missing, store)
	}
	return true
}

// unfitProblem returns a problem for stores that show no error, and still need a repair. Disk
// snapshots from different moments are an example. p is the rehearsed plan without a rewind, and
// rewinds says that check suggests a rewind. The result is nil if p changes no store (Busy is 0),
// and no rewind is needed.
func (c *checkRun) unfitProblem(p *plan.Plan, rewinds bool) *problem.StoresUnfit {
	u := &problem.StoresUnfit{Regions: len(p.Regions), Dirs: c.usableDirs(),
		Repaired: c.lastRepair.Phase == backup.Done &&
			!strings.HasPrefix(c.lastRepair.RepairID, "clean")}
	if rewinds {
		u.Since = p.Consistency.Time
	}
	if p.Busy() == 0 && !rewinds {
		return nil
	}
	return u
}

func (c *checkRun) usableDirs() (dirs []string) {
	for _, s := range c.usable {
		dirs = append(dirs, s.Dir)
	}
	return dirs
}
