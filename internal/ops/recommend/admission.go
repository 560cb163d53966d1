package recommend

import (
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/plan/admission"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// PD can refuse sound stores. This file gives package admission its facts, and turns its result
// into steps. They change only PD, so they cost no commit. They end with another check: the need
// for a repair depends on what PD knows.

// checkAdmission sets e.admission. It needs the result of diagnose.
func (e *examiner) checkAdmission() {
	if e.pdSummary == nil || e.pdSummary.New || len(e.usable) == 0 || e.isNarrowCheck() {
		return
	}
	f := admission.Facts{PD: e.pdSummary, AllGiven: len(e.missing) == 0,
		AwaitsResume: e.awaitsResume()}
	// The logs of running stores are not read, and a missing store may have the leader.
	f.Current = !e.hasDamagedStore() && (f.AllGiven || !e.HasRunningStore()) &&
		!slices.ContainsFunc(e.crossCheck.Problems, showsNoQuorum)
	switch live := e.Nodes.Live; {
	case e.pdEvidence != nil:
		f.Regions, f.KnowsRegions = e.pdEvidence.Regions, true
	case live.RegionsErr == nil:
		f.Regions, f.KnowsRegions = live.Regions, true
		if e.HasRunningStore() {
			f.Served = live.Led
		}
	default:
		e.crossCheck.NotChecked = append(e.crossCheck.NotChecked,
			"the regions of PD: "+errs.Reason(live.RegionsErr))
	}
	for _, result := range e.Stores {
		s := result.Admission()
		for _, n := range e.nodesAt(s.Dir) {
			s.Address = n.Advertised
		}
		switch {
		case s.ID == 0 || e.isNewStore(result): // both have problems of their own
		case s.ClusterID == e.pdSummary.ClusterID:
			f.Stores = append(f.Stores, s)
		default:
			f.Foreign = append(f.Foreign, s)
		}
	}
	e.admission = admission.Check(f)
	if older := e.admission.Older; older != nil {
		older.Until = e.pdSummary.Window.Value
		if e.hasRecoverPlan() && e.recovery.StaysWrong() != nil {
			older.Newest = e.recovery.StaysWrong().Newest
		}
	}
}

// findStoresOlderThanGC reports stores that only TiDB's GC shows to be older than PD, because no
// region has changed since. TiDB commits each safe point to mysql.tidb before it tells PD, and it
// commits its lease every minute. PD's disk is often the later one in a copy, so copies are exempt.
func (e *examiner) findStoresOlderThanGC() {
	if e.pdEvidence == nil || !e.hasRecoverPlan() || e.needsRecover() || e.needsIsolation() ||
		e.admission.Older != nil || len(e.missing)+len(e.errorsOfStores()) > 0 {
		return
	}
	p, safePoint := e.recovery.Plan, e.pdEvidence.SafePoint.TS
	hasTiDB := p.AfterRepair != nil && p.AfterRepair.Schema != nil
	if v := p.Verdict(); hasTiDB && v != nil && v.Newest != 0 &&
		safePoint.Time().Sub(v.Newest.Time()) > 2*time.Minute {
		e.crossCheck.Add(&problem.StoresBehindPD{SafePoint: safePoint, Newest: v.Newest,
			Until: e.pdSummary.Window.Value})
	}
}

// nodesAt returns the nodes that have some directories; none without a deployment.
func (c *recommender) nodesAt(dirs ...string) deploy.Nodes {
	if c.Nodes.Cluster == nil {
		return nil
	}
	return c.Nodes.Cluster.Nodes.Where(
		func(n deploy.Node) bool { return slices.Contains(dirs, n.Data.String()) })
}

// canPDStart tells whether PD can be started for some requests. Without a deployment, members that
// were not given count as sound, unless a majority of the stores is missing, too.
func (c *recommender) canPDStart() bool {
	return !c.hasLostPDQuorum() && !c.hasSplitPD() && !(c.noQuorum && c.lacksMajorityOfPDDirs()) &&
		!slices.ContainsFunc(c.errors(), hasType[*problem.PDStart])
}

// nextForAdmission returns the steps after which PD accepts the stores. It does not exist if
// there are none, or if another step has to come first.
func (c *recommender) nextForAdmission() NextAction {
	a := c.admission
	// A repair sets the regions of PD aside, and resume deletes the marker.
	isCuredByRepair := len(a.Forget)+len(a.Unmoved) == 0 && !a.AcceptAnyLabels
	if len(a.Problems) == 0 || c.needsRecover() && (isCuredByRepair || !c.canPDStart()) {
		return NextAction{}
	}
	if c.needsIsolation() && len(a.Unmoved) == 0 { // PD must not start before that
		return NextAction{}
	}
	steps, later := c.stepsWhilePDRuns()
	if len(steps) > 0 && c.canPDStart() {
		steps = c.withRunOfPD(steps)
	} else {
		steps = nil
	}
	why := "PD would prevent TiKV from serving. These steps change only PD, and keep all commits:"
	switch {
	case len(a.Unmoved) > 0:
		why = "all these stores are of one cluster, whose restore has stopped. " +
			"If BR cannot continue:"
	case a.Older != nil:
		why = "if newer TiKV disks exist, check those. ONLY if none do, continue without the " +
			"missing commits:"
		steps = append(steps, c.stepThatCleansPD())
	}
	if len(steps) == 0 {
		return NextAction{}
	}
	steps = append(steps, c.stepThatChecksAgain())
	return NextAction{Kind: Prepare, Reason: hint.Words(why), Steps: append(steps, later...),
		covers: c.isCuredByAdmission}
}

func (c *recommender) stepThatChecksAgain() restart.Step {
	again := c.command("check", nil, c.GivenDirs)
	if c.hasDeployment() {
		again = c.checkOfAll()
	}
	return restart.Step{What: "Check again, and follow its advice", Run: again}
}

// isCuredByAdmission tells whether nextForAdmission deals with a problem, or its next check will.
func (c *recommender) isCuredByAdmission(p problem.Problem) bool {
	if taken, ok := p.(*problem.AddressTaken); ok {
		return slices.Contains(c.admission.Forget, taken.Holder)
	}
	return isCuredByRecover(p) || isError(p) && slices.Contains(c.admission.Problems, p) ||
		hasType[*problem.ClusterMix](p) && len(c.admission.Unmoved) > 0
}

// stepsWhilePDRuns returns the steps that need a running PD, and those for a cluster that serves.
func (c *recommender) stepsWhilePDRuns() (steps, later []restart.Step) {
	a := c.admission
	if len(a.Unmoved) > 0 {
		var dirs []string
		for _, s := range a.Unmoved {
			dirs = append(dirs, s.Dir)
		}
		start := c.stepThatStarts("Start TiKV on "+strings.Join(dirs, ", "), c.nodesAt(dirs...))
		start.Why, start.Done = "under the marker, it takes the cluster id of PD", "TiKV listens"
		return []restart.Step{start, c.stepThatHalts("these stores", c.nodesAt(dirs...))}, nil
	}
	in := restart.Input{Live: c.pdSummary, MayLose: a.Older != nil, Location: c.Location}
	change := restart.Admission{Forget: a.Forget, DeleteMarker: a.DeleteMarker,
		AcceptAnyLabels: a.AcceptAnyLabels}
	if t := c.Nodes.Cluster; t != nil {
		in.URL, in.Tools = t.FirstMember().Advertised, t.FindTools()
		in.EmptyTiFlash = t.EmptyTiFlash(t.ClientsToStart(deploy.TiFlash))
		change.Curl = t.Curl(t.FirstMember())
	}
	steps, later = change.Steps(in)
	if a.DeleteMarker && c.HasRunningStore() { // TiKV reads the marker only at its start
		steps = append(steps, c.stepThatHalts("TiKV", c.nodesAt(c.StoreDirs...)))
	}
	return steps, later
}

// withRunOfPD puts the start and the stop of PD around some steps. PD reads its records of stores
// only when it starts.
func (c *recommender) withRunOfPD(steps []restart.Step) []restart.Step {
	members := c.nodesAt(c.Nodes.PDs...).Without(c.setup.members.Rejoin)
	if !c.Nodes.Live.hasRunningPD() {
		steps = slices.Insert(steps, 0, c.stepThatStarts("Start only PD", members))
	}
	return append(steps, c.stepThatHalts("PD", members))
}

func (c *recommender) stepThatStarts(what string, nodes deploy.Nodes) restart.Step {
	t := c.Nodes.Cluster
	if t == nil || t.Capabilities().StartsServers && !t.IsHolding() {
		return restart.Step{What: what}
	}
	return t.StartByHand(what, t.Start(nodes))
}

func (c *recommender) stepThatHalts(name string, nodes deploy.Nodes) restart.Step {
	step := restart.Step{What: "Stop " + name}
	if t := c.Nodes.Cluster; t != nil {
		step.Commands = t.Halt(nodes)
		if t.Capabilities().StartsServers {
			step.What = "Restart " + name
		}
	}
	return step
}

// stepThatCleansPD sets region-meta aside, from which PD would load the newer regions.
func (c *recommender) stepThatCleansPD() restart.Step {
	step := restart.Step{What: "While PD is stopped, clear its region cache",
		Why: "PD rebuilds the cache from the heartbeats of the stores",
		Run: c.command("clean", nil, c.PDDirs)}
	if c.hasDeployment() {
		step.Run = c.command("clean", c.withoutFlag(c.Nodes.Gone.Without), c.Nodes.PDs)
	} else if lost := c.pdSummary.Lost; len(lost) > 0 {
		step.Warnings = []string{"do the same on " + strings.Join(lost, ", ")}
	}
	return step
}

// nextWithoutRemoved returns the start of a cluster that still has stores which PD has removed for
// good. tiup would wait for them in vain, and start no TiDB. It does not exist without any.
func (c *recommender) nextWithoutRemoved() NextAction {
	names, t := c.admission.Removed, c.Nodes.Cluster
	var steps []restart.Step
	if t != nil {
		scaledIn := t.States.In(nodestate.Unused).
			Where(func(n deploy.Node) bool { return n.Offline })
		removed := append(c.nodesAt(names...), scaledIn...)
		if len(removed) == 0 {
			return NextAction{}
		}
		names, steps = removed.IDs(), t.StepsWithout(removed)
	}
	if len(names) == 0 {
		return NextAction{}
	}
	return NextAction{Kind: Start, Steps: steps, Conditions: c.describeMissing(),
		Reason: c.sayNothingToRepair(", but PD refuses " + strings.Join(names, ", ") +
			": start only the other servers")}
}
