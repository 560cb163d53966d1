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

// Gone are the nodes of a deployment that check goes on without: their host is silent, or their
// directory is empty. They may come back, so only the operator can call them lost.
type Gone struct {
	Stores []MissingStore
	// Others are members of PD, clients, and stores that PD has removed. Members counts the
	// members.
	Others  []string
	Members int
	// Without are the values of --without for the Others that no MissingStore.Host covers.
	Without []string
	// WithoutAtResume lacks the members that answer: resume may need one of them for a new PD.
	WithoutAtResume []string
	// Class decides the exit status. It is nil if no node is gone.
	Class error
}

// The reasons why a node is gone.
const (
	NoData   = "no data"
	NoAnswer = "no answer"
)

// MissingStore is a store of the cluster that check has not seen. Without PD, it has either an id
// or a node.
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
	// pd is what the given members of PD know; nil if none belongs to the cluster and can be read.
	pd       *pdstate.Summary
	pdReport []*plan.PDReport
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
	// In these cases, check does not suggest recover, so it needs no rehearsal.
	switch {
	// Something else comes first: a failing disk, an unfinished repair, a directory with data that
	// could not be checked, or the stores that were not named.
	case c.hasBadSectors, c.state.Mixed(), len(c.Failed) > len(c.empty), c.isPartOfDeployment(),
		// --for and --checksums ask a narrower question.
		sound && (c.options.Release != "" || c.options.Checksums),
		sound && c.state.Next.Suggests("resume"), // the operator has chosen a repair already
		// No rehearsal is possible on these stores.
		slices.ContainsFunc(c.Stores, func(s checkedStore) bool { return s.Tablets }),
		c.hasRunningStore() && (c.nodes.Live == nil || c.options.Checksums),
		slices.ContainsFunc(c.together.Problems, is[*problem.StoreTwice]):
		return nil
	}
	a.readClusterOfPD(c)
	if !c.sortStores() {
		return nil
	}
	c.findMissing()
	c.noQuorum = len(c.missing) > 0 && slices.ContainsFunc(c.together.Problems, showsNoQuorum)
	if c.hasRunningStore() {
		c.recovery = c.foreseeRecovery()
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
	case r.planWithoutT != nil:
		c.unfit = c.unfitProblem(r.planWithoutT, r.rewinds)
	case r.fails():
		c.together.NotChecked = append(c.together.NotChecked,
			"whether all regions can elect a leader: "+base.Reason(r.err))
	}
	return nil
}

// isPartOfDeployment tells whether the operator has named only some stores of a deployment.
func (c *checkRun) isPartOfDeployment() bool { return len(c.nodes.Stores) > len(c.stores) }

func showsNoQuorum(p problem.Problem) bool {
	switch p := p.(type) {
	case *problem.StoreAbsent:
		return p.Leaderless > 0
	case *problem.ClusterGap:
		return p.Unseen
	}
	return false
}

// readClusterOfPD reads the given members of PD, if they know the cluster of a store.
func (a *App) readClusterOfPD(c *checkRun) {
	if c.nodes.Live.hasRunningPD() {
		c.pd = c.nodes.Live.PD
		return
	}
	if len(c.pds) == 0 {
		return
	}
	pd, err := a.readPD(c.pds)
	if err != nil { // check has reported it
		return
	}
	e := pd.Evidence
	named := slices.DeleteFunc(slices.Clone(c.Stores),
		func(s checkedStore) bool { return s.ClusterID == 0 })
	isOfPD := func(s checkedStore) bool { return s.ClusterID == e.ClusterID }
	if len(named) == 0 || slices.ContainsFunc(named, isOfPD) {
		c.pd, c.pdReport = &e.Summary, []*plan.PDReport{report.FromPD(e, a.Version)}
	}
}

// sortStores divides the directories into usable and unusable ones. It returns false if no store is
// usable, or if nothing tells which cluster the operator means.
func (c *checkRun) sortStores() bool {
	for _, dir := range c.empty {
		c.unusable = append(c.unusable, unusableDir{dir: dir, why: "has no data", empty: true})
	}
	cluster, known := c.findCluster()
	for _, s := range c.Stores {
		isNew := slices.ContainsFunc(c.together.Problems, func(p problem.Problem) bool {
			n, ok := p.(*problem.NewStore)
			return ok && n.Store == s.StoreID
		})
		switch {
		case isNew || c.nodes.Live.isNewStore(s):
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

// findCluster returns the cluster of PD, or else that of most stores. The id is 0 if no store
// knows its own. known is false if the stores contradict each other without a majority.
func (c *checkRun) findCluster() (id uint64, known bool) {
	if c.pd != nil {
		return c.pd.ClusterID, true
	}
	stores, named := map[uint64]int{}, 0
	for _, s := range c.Stores {
		if s.ClusterID != 0 {
			stores[s.ClusterID]++
			named++
		}
	}
	// It is the word of one store against that of PD, and a repair would give it to the others.
	if named == 1 && len(c.Stores) > 1 &&
		slices.ContainsFunc(c.allProblems(), is[*problem.ClusterMix]) {
		return 0, false
	}
	for id, n := range stores {
		if 2*n > named {
			return id, true
		}
	}
	return 0, named == 0
}

// findMissing adds the stores that PD or a region lists, and that are not among the usable ones.
// A store without an id may be any of these, unless PD knows its address. Then findMissing adds
// none, and leaves that to the rehearsal.
func (c *checkRun) findMissing() {
	unseen := c.findUnseen()
	for _, s := range c.usable {
		if s.StoreID != 0 {
			continue
		}
		i := slices.IndexFunc(unseen,
			func(m MissingStore) bool { return m.Address != "" && m.Address == s.Address })
		if i < 0 {
			unseen = slices.DeleteFunc(unseen, func(m MissingStore) bool { return c.goneAt(m) < 0 })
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
	for i := 0; c.pd != nil && i < len(c.pd.Stores); i++ {
		s := c.pd.Stores[i]
		if !seen[s.ID] && !s.TiFlash() && s.State != pdstate.StoreTombstone {
			unseen = append(unseen, MissingStore{ID: s.ID, Address: s.Address})
		}
		seen[s.ID] = true
	}
	for _, p := range c.together.Problems {
		absent, ok := p.(*problem.StoreAbsent)
		for i := 0; ok && i < len(absent.Stores); i++ {
			if id := absent.Stores[i]; !seen[id] {
				seen[id] = true
				unseen = append(unseen, MissingStore{ID: id})
			}
		}
	}
	return unseen
}

// goneAt returns the place in c.missing of the node of a deployment that has the address of a
// store; -1 if there is none.
func (c *checkRun) goneAt(store MissingStore) int {
	return slices.IndexFunc(c.missing,
		func(m MissingStore) bool { return m.Node != "" && m.Address == store.Address })
}

// addMissing adds a store with an id. It returns false if that store is known to be missing.
func (c *checkRun) addMissing(store MissingStore) bool {
	if slices.ContainsFunc(c.missing, func(m MissingStore) bool { return m.ID == store.ID }) {
		return false
	}
	if i := c.goneAt(store); i >= 0 && c.missing[i].ID == 0 {
		c.missing[i].ID = store.ID
	} else {
		c.missing = append(c.missing, store)
	}
	return true
}

// unfitProblem returns the problem of stores that look sound, and still need a repair: p, the plan
// without T, changes them, or they need a rewind. Otherwise it returns nil.
func (c *checkRun) unfitProblem(p *plan.Plan, rewinds bool) *problem.StoresUnfit {
	u := &problem.StoresUnfit{Regions: len(p.Regions), Dirs: c.usableDirs(),
		Repaired: c.state.Phase == backup.Done && !strings.HasPrefix(c.state.RepairID, "clean")}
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
