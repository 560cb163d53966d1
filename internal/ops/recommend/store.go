package recommend

import (
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/plan"
)

// This file finds the next step of check for a single store. check makes a silent dry run of a
// repair before it suggests that repair.

// mendKind is the kind of mend that the errors of one store need.
type mendKind int

const (
	needsNoMend     mendKind = iota
	needsRecordMend          // mend --key all
	needsFileMend
)

// mendKindOf returns the kind of mend that the errors of a store need. needsRecordMend means that
// the files are intact, but single records are broken. needsFileMend covers all other work of mend,
// such as damaged files or a missing raft directory. If both apply, needsFileMend wins.
func mendKindOf(r *check.CheckResult) mendKind {
	n := needsNoMend
	for _, p := range r.Problems {
		// needsKeyFlag means that mend solves p only with --key.
		switch mendSolves, needsKeyFlag := problem.ByMend(p); {
		// A warning needs no repair, and mend refuses a store of partitioned-raft-kv.
		case !isError(p) || r.Tablets:
		case needsKeyFlag && mendSolves:
			n = max(n, needsRecordMend)
		case mendSolves || isRaftMissing(p):
			n = needsFileMend
		}
	}
	return n
}

// isRaftMissing tells whether a problem is a missing raft directory, which --raft-lost accepts.
func isRaftMissing(p problem.Problem) bool {
	part, ok := problem.Facts(p).(*problem.UnreadablePart)
	return ok && part.NoRaftDir
}

// diagnoseStore chooses a repair for the only store of a check, and plans it. The first choice
// is mend. If mend solves no error, a store that is the entire cluster gets recover. Any other
// store gets tombstone for the regions that keep TiKV from starting. diagnoseStore fails only if it
// is interrupted.
func (e *examiner) diagnoseStore() (err error) {
	s := e.Stores[0]
	switch {
	// Plan nothing if there is no error, or if another step comes first: to copy a failing
	// disk, to finish a repair, or to stop TiKV.
	case e.HasBadSectors || e.LastRepair.Mixed() || s.Running || len(e.errors()) == 0:
	case e.findUnsupported() != nil || e.hasUncheckedData():
	case mendKindOf(s) != needsNoMend:
		e.mending, err = e.findMendCommand()
		if err != nil || e.adoptUnsupported(e.mending.Err) {
			return err
		}
		e.dropGarbage(e.mending.Plan)
		if len(e.errors()) == 0 {
			e.mending = nil
		}
	case !s.HasOtherReplicas() && !e.checksOnlySomeNodes(): // the store is the entire cluster
		err = e.diagnose() // plans recover
	case len(findStuckRegions(e.errors())) > 0:
		regions := findStuckRegions(e.errors())
		e.deletion = &tombstoneCommand{regions, e.planner.Tombstone(regions)}
		if errs.IsInterrupted(e.deletion.Err) {
			return e.deletion.Err
		}
	}
	return err
}

// nextIfOthersAreDown sends the operator to the check of the entire deployment, if the repair of
// the only store needs other stores that do not run. They may have the same errors, and the same
// advice on each node would delete every replica. Otherwise the result does not exist.
func (c *recommender) nextIfOthersAreDown(errors []problem.Problem) NextAction {
	m := c.mending
	needsOthers := c.deletion != nil || slices.ContainsFunc(errors, isCuredByTombstone) ||
		m != nil && (m.Others == plan.OthersIntact || len(m.Refusals) > 0)
	if !needsOthers || !c.hasDeployment() || !c.Stores[0].HasOtherReplicas() {
		return NextAction{}
	}
	down := c.findStoppedOthers()
	if len(down) == 0 {
		return NextAction{}
	}
	return do(Check, "TiKV does not run on "+SomeDirs(down)+" either, so do not repair this store "+
		"alone. Check all stores, for the command that repairs them", c.checkOfAll()).
		covering(func(p problem.Problem) bool {
			return isCuredByRecover(p) || isCuredByTombstone(p)
		})
}

// isCuredByTombstone tells whether the deletion of a replica is a cure for a problem.
func isCuredByTombstone(p problem.Problem) bool {
	if start, ok := problem.Facts(p).(*problem.RegionStart); ok {
		return len(start.Others) > 0
	}
	return isBadLog(p) || hasType[*problem.RegionOverlap](p) ||
		hasType[*problem.SnapshotFiles](p) || hasType[*problem.OrphanRegion](p)
}

// nextStoreRepair suggests the mend or the tombstone that diagnoseStore has planned,
// unless the dry run has failed. A refusal is no failure: it names problems that the operator
// must settle, and becomes a part of the advice. The result does not exist without a
// suggestion.
func (c *recommender) nextStoreRepair() NextAction {
	mending, deletion := c.mending, c.deletion
	switch {
	case mending != nil && !mending.Fails():
		return c.nextMend(mending).covering(isCuredByMend)
	case deletion != nil && !deletion.Fails():
		tombstone := c.command("tombstone", listFlagArgs("--regions", FormatIDs(deletion.regions)),
			c.StoreDirs)
		return do(RepairStore, "if the other stores run", tombstone).covering(stopsStart).
			given(c.adviseIfClusterIsDown(), adviseRefusals(deletion.DryRun))
	}
	return NextAction{}
}

// nextMend returns the planned mend command, after the conditions under which it is safe. check
// has seen only one store, so the operator must verify them. --other-replicas=whole may delete
// damaged replicas, and so needs sound other stores. --raft-lost needs a raft directory that is
// really lost.
func (c *recommender) nextMend(m *mendCommand) NextAction {
	var flags []hint.Arg
	var conditions hint.Message
	recoverMayHelp := len(m.Refusals) > 0 && c.Stores[0].HasOtherReplicas()
	if m.Others == plan.OthersIntact || recoverMayHelp {
		conditions = c.adviseIfClusterIsDown()
	}
	instruction := "repair the store, then check again"
	if m.Records {
		flags = append(flags, hint.Args("--key all")...)
	}
	if m.Others == plan.OthersIntact {
		flags = append(flags, hint.Args("--other-replicas=whole")...)
		instruction = "if the other stores run without errors, " + instruction
	}
	if m.raftLost {
		flags = append(flags, hint.Args("--raft-lost")...)
		conditions = hint.Join(hint.Words(
			"if the raft directory still exists, mount it, or specify it with --raft-dir, and "+
				"check again. Continue ONLY if it is permanently lost"), conditions)
	}
	return do(RepairStore, instruction+". "+reassurance, c.command("mend", flags, c.StoreDirs)).
		given(c.adviseLookIn(), conditions, adviseRefusals(m.DryRun))
}

// adviseIfClusterIsDown says, after the check of a single store, what to do if the other stores do
// not run.
func (c *recommender) adviseIfClusterIsDown() hint.Message {
	// With --tiup or --kube, the other stores are known.
	if c.hasDeployment() {
		return hint.Say("if the entire cluster is down, check all its stores: %s", c.checkOfAll())
	}
	down := hint.Words("if the entire cluster is down, add the directories of PD and of all " +
		"other stores, and check again")
	if c.lacksClusterID() && c.looksUnused() {
		return hint.Join(down, hint.Words("this store has neither an identity nor a region, so no "+
			"command repairs it. Without other stores, restore a backup"))
	}
	if c.lacksClusterID() {
		return hint.Join(down, adviseIDs)
	}
	// The last store of a cluster may lag. The flag costs nothing if it does not.
	flags := hint.Args("--to-ts consistent")
	if slices.ContainsFunc(c.errors(), isRaftMissing) {
		flags = append(flags, hint.Args("--raft-lost")...)
	}
	return hint.Say("%s; ONLY if all other stores are permanently lost, "+
		"rebuild the cluster from this store. recover asks for their ids: %s", down,
		c.command("recover", flags, c.StoreDirs))
}

// looksUnused tells whether the repairs take the only store for one that was never bootstrapped.
func (c *recommender) looksUnused() bool {
	return c.Stores[0].Counts.Regions == 0 &&
		(c.mending == nil || errors.Is(c.mending.Err, errs.ErrNotStore))
}

// adviseIDs is the advice if no directory knows the id of the cluster.
var adviseIDs = hint.Say("none of these directories has the store id and the cluster id; if no " +
	"other directory survives, find the ids in TiKV's log, and pass --store-id and " +
	"--cluster-id to recover")

// checkOfAll returns the check of all nodes of a deployment.
func (c *recommender) checkOfAll() hint.Message {
	return c.command("check", nil, slices.Concat(c.Nodes.PDs, c.Nodes.Stores))
}

// adviseSoundStore says what can stop a store in which check has found no error.
func (c *recommender) adviseSoundStore() hint.Message {
	s := c.Stores[0]
	next := hint.Words("if TiKV dies without a message, look at its memory limit (OOMKilled, " +
		"status 137), its configuration, and its limit of open files")
	switch {
	case s.Counts.Regions == 0:
		return hint.Join(hint.Words("this store has no region. If TiKV dies with \"duplicated "+
			"store address\", add the directories of PD and of all other stores, and check again"),
			next)
	case s.HasOtherReplicas():
		return hint.Join(c.adviseIfClusterIsDown(), next,
			hint.Words("a single store cannot show whether its raft log was truncated. If TiKV "+
				"panics with \"to_commit\", see docs/errors.md"))
	}
	return next
}

// findStuckRegions returns the regions that keep TiKV from starting, and that have other replicas.
func findStuckRegions(errors []problem.Problem) (regions []uint64) {
	for _, p := range errors {
		if start, ok := problem.Facts(p).(*problem.RegionStart); ok && len(start.Others) > 0 {
			regions = append(regions, start.Region)
		} else if file, ok := problem.Facts(p).(*problem.IngestFile); ok && len(file.Others) > 0 {
			regions = append(regions, file.Region)
		} else if isBadLog(p) {
			regions = append(regions, problem.Facts(p).(*problem.RaftEntries).Region)
		}
	}
	slices.Sort(regions)
	return slices.Compact(regions)
}

// mendCommand is a command line of mend, and its dry run.
type mendCommand struct {
	plan.Mend
	raftLost bool // --raft-lost
	choice.DryRun
}

// findMendCommand finds the flags with which mend repairs the only store of a check. If mend needs
// to know the state of the other replicas, it assumes that they are intact. It fails only if it is
// interrupted.
func (e *examiner) findMendCommand() (*mendCommand, error) {
	// If no file is damaged, but single records are broken, mend needs --key all (Mend.Records).
	kind := mendKindOf(e.Stores[0])
	m := &mendCommand{Mend: plan.Mend{Records: kind == needsRecordMend},
		raftLost: lacksRaftDir(e.Stores[0])}
	m.DryRun = e.planner.Mend(m.Mend, m.raftLost)
	// If the dry run takes too long, assume that a store with other replicas needs them.
	needsOthers := m.IsOutcomeUnknown() && e.Stores[0].HasOtherReplicas() ||
		slices.ContainsFunc(m.Refusals,
			func(p problem.Record) bool { return p.Name == new(problem.OtherReplicas).Name() })
	if needsOthers && !errs.IsInterrupted(m.Err) {
		m.Others = plan.OthersIntact
		m.DryRun = e.planner.Mend(m.Mend, m.raftLost)
	}
	if errs.IsInterrupted(m.Err) {
		return nil, m.Err
	}
	return m, nil
}

// tombstoneCommand is a command line of tombstone, and its dry run.
type tombstoneCommand struct {
	regions []uint64
	choice.DryRun
}
