// Package recommend decides what the operator of some stopped directories should do next. Facts go
// in; a Verdict with one NextAction comes out. The package reads no file, and prints nothing.
//
//	facts.go      the input
//	action.go     the output
//	examine.go    the examiner, which finds out all that the rules read
//	cluster.go    which stores a repair can use, and which are missing
//	nodata.go     the verdict if no store has data, or none was checked
//	recovery.go   the flags of recover; unusable.go: bad stores; store.go: a single store
//	setup.go      what keeps sound stores from starting; admission.go: what PD refuses
//	foreign.go    the stores of another cluster
//	crashloop.go  an unfinished move of a raft log, and a large backlog
//	service.go    Pending pods, and a missing TiDB
//	moved.go      the step for a cluster that has moved, or is a copy
//	unlocated.go  both ways, if check cannot tell that
//	unrepaired.go the stores that have lost a finished repair
//	next.go       the order of the rules for the next step
//	online.go     PD's online recovery, if that is the smaller step
//	objection.go  what keeps resume from starting the servers
//	loss.go       the loss summary above that step
//	summary.go    the last line
//	repaired.go   the next action of status and undo
//	afterrun.go   that of recover and resume, and of each run that leaves servers stopped
//
// No repair of stopped stores is advised without a silent dry run.
package recommend

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/plan/admission"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// Verdict is the result of Decide.
type Verdict struct {
	// Stores are those of the Facts, with their final problems: a dry run can correct these.
	Stores []*check.CheckResult
	Dirs   []Dir
	// Between has the problems that no directory shows alone. Compared is false if the directories
	// were not compared with each other.
	Between    check.Together
	Compared   bool
	NotChecked []string

	Grade   Grade
	Summary string // the result in one sentence
	// Fails: the command must not end with the exit status 0.
	Fails bool
	Next  NextAction
	Loss  Loss
	// Objection says what speaks against a start.
	Objection Objection
	// Ways are parts of Next.
	Ways Ways
	// Rereads are the steps after a repair with --quick that this check has done.
	Rereads []restart.RereadCommand

	// FillInDirs replaces placeholders such as DIR in the advice of a problem. dir has the
	// problem, and is "" for one between several directories.
	FillInDirs func(next hint.Message, dir string) hint.Message

	needsIsolation bool
	// doubt says why the cluster may be a copy. It is empty if check has nothing to say of that.
	doubt relocation.Doubt
	// omitsNodes: the run has left stores of a deployment out.
	omitsNodes bool
}

// Grade says how bad a Verdict is.
type Grade int

// The grades.
const (
	Sound Grade = iota
	Doubtful
	Broken
)

// recommender has the facts, and all that an examiner has found out about them. Its methods are the
// rules, and only read: so their order cannot change their answers.
type recommender struct {
	Facts
	findStoppedOthers func() []string // see Planner
	// joined is IsCluster, from before any directory of PD was set aside.
	joined bool

	// unrepaired is nil unless a store has lost a finished repair.
	unrepaired *problem.StoresUnfit

	// From the comparison of the directories:
	compared   bool
	crossCheck check.Together // the problems between them
	setup      setupProblems
	admission  admission.Result
	noData     *problem.NoData // nil if a store has data, or may have

	// From the dry runs. A run plans at most one of recover, mend and tombstone.
	diagnosis // the missing stores, and the planned recover
	mending   *mendCommand
	deletion  *tombstoneCommand
}

// Decide returns the verdict on some facts, and does not change them. It fails only if a dry run
// is interrupted.
func Decide(f Facts, p Planner) (*Verdict, error) {
	e := newExaminer(f, p)
	if err := e.examine(); err != nil {
		return nil, err
	}
	c := &e.recommender
	if c.HasBadSectors { // a failing disk must be copied first, which the caller says
		return c.verdict(NextAction{}), nil
	}
	next := c.next()
	// A survey reads the raft logs, so it waits until recover is known to be the next step.
	if next.Kind == Recover {
		c = e.withSurvey()
		next = c.nextRecovery()
	}
	return c.verdict(next), nil
}

// verdict returns the verdict that ends with an action.
func (c *recommender) verdict(next NextAction) *Verdict {
	shown := c.withAllProblems()
	v := &Verdict{Stores: shown.Stores, Compared: c.compared, FillInDirs: c.fillInDirs, Next: next,
		needsIsolation: c.needsIsolation()}
	if t := c.Nodes.Cluster; t != nil {
		v.omitsNodes = len(t.LeftOut.Of(deploy.TiKV)) > 0
	}
	v.Loss, v.Objection = c.findLoss(v.Next), c.findObjection(v.Next)
	v.Next.ForbidsStart = len(v.Objection.Names) > 0
	switch {
	case !v.Next.Exists():
	case c.isUnlocated():
		v.Ways, v.doubt = c.findWays(v.Next), c.Location.Doubt
		v.Next = v.Next.given(c.stateDoubt(v.Ways))
	default:
		for _, warning := range slices.Backward(c.Location.Warnings()) {
			v.Next = v.Next.given(hint.Words(warning))
		}
	}
	// Without a quorum, each way back to service leads through resume.
	v.Next.offersResume = v.Next.offersResume || c.noQuorum
	v.Dirs, v.Between, v.NotChecked = shown.checkedDirs(), shown.crossCheck, shown.notChecked()
	v.Grade, v.Summary = shown.sumUp(v.Next)
	// A silent or empty node fails the check, even if all others are sound. A lost quorum does so
	// only with a deployment: without one, the operator may have given only some directories.
	v.Fails = v.Grade == Broken || c.Nodes.Gone.Class != nil ||
		c.noQuorum && c.hasDeployment() && !c.Nodes.Excluded
	if v.Grade != Broken {
		v.Rereads = c.listRereads()
	}
	return v
}

// withAllProblems returns a copy for the output. It also has the problems of the setup, of PD's
// admission and of the service. No repair cures these, so the rules do not count them as errors.
func (c *recommender) withAllProblems() *recommender {
	all := *c
	all.Stores, all.crossCheck = cloneResults(c.Stores), c.crossCheck.Clone()
	for _, s := range all.Stores {
		s.Problems = append(s.Problems, c.setup.ofStores[s.Dir]...)
		problem.Sort(s.Problems)
	}
	all.crossCheck.Add(slices.Concat(c.setup.ofCluster, c.admission.Problems,
		c.listServiceProblems())...)
	if l := c.Nodes.Live; l != nil && l.ShortfallErr != nil && l.Shortfall.Regions == 0 {
		all.crossCheck.NotChecked = append(all.crossCheck.NotChecked,
			"whether replicas are missing")
	}
	return &all
}
