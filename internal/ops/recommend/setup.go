package recommend

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/compat"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdmembers"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// Sound stores are not enough for a start: the release, the configuration and the members of PD
// must fit them. This file finds the problems of that setup. No repair of the stores cures them, so
// only the output has them among the other problems.

// setupProblems are the problems of the setup.
type setupProblems struct {
	// ofStores has those of single stores, by directory, and ofCluster the others.
	ofStores  map[string][]problem.Problem
	ofCluster []problem.Problem
	// otherPDs are the given directories of PD that belong to another cluster than the stores.
	otherPDs []string
	// otherStores belong to another cluster than PD and the remaining stores.
	otherStores []*check.CheckResult
	members     pdmembers.Result
	// steps cure the problems of the cluster.
	steps []restart.Step
}

func (s setupProblems) all() []problem.Problem {
	return slices.Concat(append(slices.Collect(maps.Values(s.ofStores)), s.ofCluster)...)
}

// takeSetupProblems moves the problems of the setup out of the result of a store. With --for, they
// are the answer itself, and stay.
func (e *examiner) takeSetupProblems(r *check.CheckResult) {
	if e.isNarrowCheck() {
		return
	}
	if e.setup.ofStores == nil {
		e.setup.ofStores = map[string][]problem.Problem{}
	}
	r.Problems = slices.DeleteFunc(r.Problems, func(p problem.Problem) bool {
		isOfSetup := hasType[*problem.RefusedSetting](p) || hasType[*problem.UnknownFormat](p) ||
			hasType[*problem.DiskFull](p)
		if isOfSetup {
			e.setup.ofStores[r.Dir] = append(e.setup.ofStores[r.Dir], p)
		}
		return isOfSetup
	})
}

// clusterOfAllStores returns the cluster id on which all stores agree; 0 if they do not.
func (c *recommender) clusterOfAllStores() (id uint64) {
	for _, s := range c.Stores {
		if id = cmp.Or(id, s.ClusterID); s.ClusterID != 0 && s.ClusterID != id {
			return 0
		}
	}
	return id
}

// setOtherPDsAside lets check go on without the members that belong to another cluster than all
// stores, and returns the rest. It does so if another given member fits the stores. A deployment
// can also replace a new PD, but only such a one.
func (e *examiner) setOtherPDsAside(members []*check.PDResult) []*check.PDResult {
	id := e.clusterOfAllStores()
	var fitting []string
	for _, m := range members {
		if m.ClusterID == id {
			fitting = append(fitting, m.Dir)
		}
	}
	if id == 0 || e.isNarrowCheck() {
		return members
	}
	return slices.DeleteFunc(members, func(m *check.PDResult) bool {
		var p problem.Problem
		switch {
		case m.ClusterID == id || m.ClusterID == 0:
		case m.IsNew() && (fitting != nil || e.hasDeployment()):
			p = &problem.PDNew{Dir: m.Dir, ClusterID: id, Old: fitting}
		case fitting != nil && !e.hasDeployment():
			p = &problem.ClusterMix{Clusters: []problem.ClusterDirs{{ClusterID: id, Dirs: fitting},
				{ClusterID: m.ClusterID, Dirs: []string{m.Dir}}}}
		}
		if p != nil {
			e.setPDAside(m.Dir, p)
		}
		return p != nil
	})
}

// setPDAside takes a directory of PD out of the suggested commands. In a deployment, its node then
// counts like an empty one.
func (e *examiner) setPDAside(dir string, why problem.Problem) {
	without := func(dirs []string) []string { // the lists belong to the caller
		return slices.DeleteFunc(slices.Clone(dirs), func(d string) bool { return d == dir })
	}
	e.setup.otherPDs = append(e.setup.otherPDs, dir)
	e.setup.ofCluster = append(e.setup.ofCluster, why)
	e.PDDirs = without(e.PDDirs)
	if d := &e.Nodes; d.Cluster != nil {
		ids := d.Cluster.Nodes.Named(dir).IDs()
		d.PDs, d.Gone.Members = without(d.PDs), d.Gone.Members+len(ids)
		d.Gone.Others = slices.Concat(d.Gone.Others, ids)
		d.Gone.Without = slices.Concat(d.Gone.Without, ids)
	}
}

// compareWithDeployment compares PD's members and its version with the deployment.
func (e *examiner) compareWithDeployment() {
	t := e.Nodes.Cluster
	if t == nil || e.isNarrowCheck() {
		return
	}
	if p := t.FindNewerRelease(); p != nil {
		p.OnlyReads = true
		e.setup.ofCluster = append(e.setup.ofCluster, p)
	}
	if !t.IsEntire() || e.pdSummary == nil {
		return
	}
	e.setup.steps = t.InstallSteps()
	e.compareReleases()
	e.setup.members = t.CompareMembers(e.pdSummary, t.Nodes.Named(e.setup.otherPDs...))
	e.setup.ofCluster = append(e.setup.ofCluster, e.setup.members.Problems...)
	e.setup.steps = append(e.setup.steps, t.MemberSteps(e.setup.members)...)
}

// compareReleases finds the stopped stores whose release PD would refuse.
func (e *examiner) compareReleases() {
	t, demanded := e.Nodes.Cluster, e.pdSummary.ClusterVersion
	p := &problem.ClusterVersion{Cluster: demanded}
	var refused deploy.Nodes
	for _, n := range t.Remaining(deploy.TiKV).Without(t.State().Running) {
		v, err := compat.Parse(t.Installed(n).Release)
		if err == nil && demanded != "" && !compat.PDAccepts(demanded, v) {
			refused, p.Release = append(refused, n), v.String()
		}
	}
	if len(refused) > 0 {
		p.Nodes = t.Names(refused)
		e.setup.ofCluster = append(e.setup.ofCluster, p)
		e.setup.steps = append(e.setup.steps, t.Upgrade(refused, "v"+demanded))
	}
}

// describeOtherPDs says with which directories of PD check has gone on; nil if it had no choice.
func (c *recommender) describeOtherPDs() hint.Message {
	if len(c.setup.otherPDs) == 0 || len(c.PDDirs) == 0 {
		return nil
	}
	return hint.Words("the PD of these stores is in " + SomeDirs(c.PDDirs) +
		": never start the one in " + SomeDirs(c.setup.otherPDs))
}

// nextForSetup returns the next step if the stores need no repair, and an error of the setup keeps
// a server down. Otherwise it does not exist.
func (c *recommender) nextForSetup() NextAction {
	sound := c.describeSoundStores() + ", but not all servers can start"
	next := NextAction{Kind: Prepare, Steps: c.setup.steps}
	switch full := c.listFullDirs(); {
	case len(full) > 0:
		return do(Prepare, "then check again", c.stepThatChecksAgain().Run).given(
			hint.Say("%s, because a disk is full: %s; free space, or enlarge the disk. This lists "+
				"the files that you can delete: %s", startNoServer, SomeDirs(full),
				c.command("inspect", hint.Args("--space"), full)))
	case c.hasSetupErrorWithOwnStep():
		next.Reason = hint.Words(sound + ": follow the next step of each error, and check again")
	case len(next.Steps) > 0:
		next = next.given(c.adviseBringingServersBack(), c.adviseReplacement(),
			c.adviseMovedStores(), c.adviseLateStart())
		next.Reason = hint.Words(sound + ". They will after these steps:")
		next.Steps = slices.Concat(next.Steps, c.stepsForLostPods())
	}
	return next
}

// hasSetupErrorWithOwnStep tells whether a server stays down until the operator follows the advice
// of an error, for example in its configuration. resume has no cure for that either.
func (c *recommender) hasSetupErrorWithOwnStep() bool { return len(c.listErrorsWithOwnStep()) > 0 }

func (c *recommender) listErrorsWithOwnStep() (errors []problem.Problem) {
	for _, p := range c.admission.Problems {
		if hasType[*problem.AddressTaken](p) {
			errors = append(errors, p)
		}
	}
	if c.admission.AcceptAnyLabels {
		errors = append(errors, new(problem.StoreLabels))
	}
	return append(errors, slices.DeleteFunc(c.setup.all(),
		func(p problem.Problem) bool { return !isError(p) || c.isCuredBySetupSteps(p) })...)
}

// listFullDirs returns the directories of PD and of the stores that have a full disk.
func (c *recommender) listFullDirs() (dirs []string) {
	for _, d := range c.checkedDirs() {
		if slices.ContainsFunc(slices.Concat(d.Problems, c.setup.ofStores[d.Path]),
			hasType[*problem.DiskFull]) {
			dirs = append(dirs, d.Path)
		}
	}
	return dirs
}

// isCuredBySetupSteps tells whether the advice for a start deals with a problem.
func (c *recommender) isCuredBySetupSteps(p problem.Problem) bool {
	return isOfMovedStore(p) || hasType[*problem.DiskFull](p) ||
		isError(p) && slices.Contains(c.setup.ofCluster, p)
}

func isOfMovedStore(p problem.Problem) bool {
	setting, ok := problem.Facts(p).(*problem.RefusedSetting)
	return ok && setting.IsOfMovedStore()
}

// adviseFor names the flag that judges a release; nil if check has known the release.
func (c *recommender) adviseFor() hint.Message {
	for _, installed := range c.Nodes.Installed() {
		if _, err := compat.Parse(installed.Release); err == nil {
			return nil
		}
	}
	return hint.Words("if the release of TiKV has changed, check again with --for RELEASE")
}
