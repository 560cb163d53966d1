package recommend

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// This file chooses the next step if check has found errors, but does not advise recover. Either
// the dry run of recover (c.recovery) has failed, or it would change nothing, or there was none.
// A refused recover that would change nothing ends here, too.
//
// Each error has its own advice. NextAction.covers selects the errors whose advice the chosen step
// replaces.

// nextWithoutRecover returns the next step for at least one error.
func (c *recommender) nextWithoutRecover(errors []problem.Problem) NextAction {
	// A running store needs mend.
	if i := slices.IndexFunc(c.Stores, runsWithDamagedFiles); i >= 0 {
		return c.nextForRunningStore(c.Stores[i]).given(c.adviseLookIn()).covering(isCuredByMend)
	}
	// The damage is too much even for recover.
	if r := c.recovery; r != nil && r.Fails() && errs.Unreadable(r.Err) {
		return NextAction{Kind: ByHand, Reason: c.explainFailedRecover()}.given(c.adviseLookIn())
	}
	looksLikeJobForRecover := slices.ContainsFunc(errors, isCuredByRecover)
	// The caller has decided against recover, so a plan that exists is of no help. Say so if a
	// refusal or the kind of the errors points to recover.
	if c.hasRecoverPlan() && (len(c.recovery.Refusals) > 0 || looksLikeJobForRecover) {
		return c.nextIfRecoverChangesNothing()
	}
	if c.hasOnlyPDOfOtherCluster(errors) {
		return do(RestorePD, "ONLY if the PD of these stores is lost, create a new one with these "+
			"steps", c.pdStepsWithoutPD()).covering(isError).given(hint.Words("the stores belong " +
			"to one cluster, and PD to another: pass the directories of one cluster"))
	}
	if c.isSingleStore() {
		return c.nextOfSingleStore(errors)
	}
	if c.checksOnlySomeNodes() && looksLikeJobForRecover { // too few stores to suggest recover
		return do(Check, "check all stores, for the command that repairs them", c.checkOfAll()).
			covering(isCuredByRecover)
	}
	return c.nextFromAdviceOf(errors)
}

// hasOnlyPDOfOtherCluster tells whether the stores agree, and all errors are about PD's cluster id.
func (c *recommender) hasOnlyPDOfOtherCluster(errors []problem.Problem) bool {
	id := c.clusterOfAllStores()
	fits := func(member *check.PDResult) bool { return member.ClusterID == id }
	isOther := func(p problem.Problem) bool { return !hasType[*problem.ClusterMix](p) }
	return id != 0 && !slices.ContainsFunc(c.PD, fits) && !slices.ContainsFunc(errors, isOther)
}

// pdStepsWithoutPD returns the command that prints the steps for a lost PD.
func (c *recommender) pdStepsWithoutPD() hint.Message {
	flags := hint.Args("--pd-steps")
	if c.hasDeployment() {
		flags = append(flags, c.withoutFlag([]string{string(deploy.PD)})...)
	}
	return c.command("inspect", flags, c.StoreDirs)
}

func runsWithDamagedFiles(s *check.CheckResult) bool {
	return s.Running && mendKindOf(s) == needsFileMend
}

// explainFailedRecover is for a dry run that has failed at damaged or missing files.
func (c *recommender) explainFailedRecover() hint.Message {
	if c.lacksClusterID() {
		return hint.Join(c.adviseBringingServersBack(), adviseIDs)
	}
	return hint.Words("recover cannot repair this: " + errs.Reason(c.recovery.Err))
}

// nextOfSingleStore suggests the planned mend or tombstone, or else the errors' own advice.
func (c *recommender) nextOfSingleStore(errors []problem.Problem) NextAction {
	if wider := c.nextIfOthersAreDown(errors); wider.Exists() {
		return wider
	}
	if repair := c.nextStoreRepair(); repair.Exists() {
		return repair
	}
	next := c.nextFromAdviceOf(errors)
	asksAboutOtherRelease := c.Release != "" // would that release of TiKV start?
	if c.Stores[0].HasOtherReplicas() && !asksAboutOtherRelease {
		return next.given(c.adviseIfClusterIsDown())
	}
	return next
}

// nextFromAdviceOf returns the advice that all errors share. If their advice differs, it refers the
// operator to each error.
func (c *recommender) nextFromAdviceOf(errors []problem.Problem) NextAction {
	first := problem.Advice(errors[0])
	hasOtherAdvice := func(p problem.Problem) bool { return !problem.Advice(p).Equal(first) }
	if slices.ContainsFunc(errors, hasOtherAdvice) {
		return do(ByHand, "follow the next step of each error", nil)
	}
	return NextAction{Kind: ByHand, Reason: c.fillInDirs(first, c.dirWithAll(errors)),
		covers: isError}
}

// dirWithAll returns the directory that has all the errors; "" if there is none.
func (c *recommender) dirWithAll(errors []problem.Problem) string {
	for _, d := range slices.Backward(c.checkedDirs()) {
		if errorCount, _ := d.Count(); errorCount >= uint64(len(errors)) {
			return d.Path
		}
	}
	return ""
}

// nextIfRecoverChangesNothing returns the next step if there are errors, but the planned recover
// would change nothing. Two kinds of errors allow a start all the same, and the advice explains
// why. If any other error needs its own step, the advice points to these steps.
func (c *recommender) nextIfRecoverChangesNothing() NextAction {
	why, remaining := c.explainErrorsThatAllowStart()
	if !slices.ContainsFunc(remaining, c.needsOwnStep) {
		// The start replaces the advice of the errors that would normally call for recover.
		return c.nextStart(isCuredByRecover).given(why)
	}
	next := do(ByHand, "recover would change nothing: follow the next step of each error", nil)
	if c.awaitsResume() {
		next = c.nextResume().given(next.Reason)
		next.Kind, next.offersResume = ByHand, true
	}
	return next
}

// explainErrorsThatAllowStart says why the cluster can start despite some errors of the stores. It
// also returns the errors that it has not explained.
func (c *recommender) explainErrorsThatAllowStart() (hint.Message, []problem.Problem) {
	var why hint.Message
	errors := c.errorsOfStores()
	// explain takes the errors of one kind off the list. If there were any, it adds words to why.
	explain := func(isOfKind func(problem.Problem) bool, words string) {
		if slices.ContainsFunc(errors, isOfKind) {
			errors = slices.DeleteFunc(errors, isOfKind)
			why = hint.Join(why, hint.Words(words))
		}
	}
	explain(hasType[*problem.TimestampOrder],
		"recover would leave the records with wrong timestamps, "+
			"and TiKV starts with them. Check these rows when the cluster runs")
	// If stores are missing, the given PD may have been cut off from the cluster, and may not know
	// the last GC safe point. Differences between replicas may then be the work of GC.
	if len(c.missing) > 0 {
		explain(isDifference, "without the missing stores, GC can explain these differences, so "+
			"recover would change nothing")
	}
	return why, errors
}

// nextForRunningStore advises the stop of a damaged store, unless that could cost a quorum.
func (c *recommender) nextForRunningStore(damaged *check.CheckResult) NextAction {
	down := slices.DeleteFunc(slices.Clone(c.StoreDirs), func(dir string) bool {
		return slices.ContainsFunc(c.Stores,
			func(s *check.CheckResult) bool { return s.Running && s.Dir == dir })
	})
	if t := c.Nodes.Cluster; t != nil {
		down = slices.Concat(down, t.UnseenStores().IDs(), c.findStoppedOthers())
	}
	if len(down) > 0 {
		return do(Check, "do not stop "+damaged.Dir+" yet: regions may lose their quorum, because "+
			"TiKV is not known to run on "+SomeDirs(down)+". Once it runs there, check again",
			c.command("check", hint.Args("--checksums"), []string{damaged.Dir}))
	}
	return do(Check, "handle one store at a time, while all others run: stop its TiKV, and check "+
		"it for the command that repairs it", c.command("check", nil, []string{damaged.Dir}))
}
