package look

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair"
)

// This file chooses the advice with which check ends. It uses these results of the run:
//   - c.recovery is the rehearsal of recover, a silent dry run; nil if there was none. Its plan is
//     nil if it has ended before it had one.
// - c.lastRepair describes the last repair. If c.lastRepair.Next suggests resume, that repair is
// done, and the cluster waits for its start. c.State points to c.lastRepair if that repair is
// mixed, and is
//     nil otherwise.
//   - c.usable are the given stores that a repair can use, and c.unusable the other directories,
//     such as empty ones. c.missing are the stores of the cluster without a usable directory.
//   - c.noQuorum says that some keys cannot be served without the missing stores.
//
// In advice.Say, backquotes enclose a command, and %D stands for directories.

// nextStep is the one piece of advice with which check ends. checkRun.next chooses it from the
// problems, and from the rehearsals: silent dry runs of the repairs that might help.
type nextStep struct {
	// text is nil if check has no advice.
	text advice.Text
	// cures tells whether the step deals with a problem, which then needs no step of its own. It
	// may be nil.
	cures func(problem.Problem) bool
}

// allProblems returns the problems of all directories.
func (c *checkRun) allProblems() (all []problem.Problem) {
	for _, dir := range c.checkedDirs() {
		all = append(all, dir.problems...)
	}
	return append(all, c.crossCheck.Problems...)
}

func (c *checkRun) errors() []problem.Problem {
	return slices.DeleteFunc(c.allProblems(), func(p problem.Problem) bool { return !isError(p) })
}

// errorsOfStores leaves out the errors that only PD has.
func (c *checkRun) errorsOfStores() []problem.Problem {
	return slices.DeleteFunc(c.errors(), func(p problem.Problem) bool {
		return hasType[*problem.PDStart](p) || hasType[*problem.PDNew](p) ||
			hasType[*problem.PDIDs](p)
	})
}

// advisePDRepair returns the advice for the errors of PD; nil if there is none. PD comes before the
// stores, because their repair reads PD.
func (c *checkRun) advisePDRepair() advice.Text {
	errors := c.errors()
	// PDIDs says that PD would give out ids that the stores use. If resume will follow, that needs
	// no advice, because resume raises the ids.
	if c.needsRecover() || c.lastRepair.Next.Suggests("resume") {
		errors = slices.DeleteFunc(errors, hasType[*problem.PDIDs])
	}
	next := PDNext(errors, c.givenDirs)
	planned := c.recovery != nil && c.recovery.plan != nil
	if next != nil && planned && !c.needsRecover() && len(c.errorsOfStores()) == 0 {
		return joinAdvice(advice.Words("the stores need no repair, but PD does"), next)
	}
	return next
}

// next returns what to do about all directories. The first rule that has an answer wins: an
// unfinished repair, unseen parts of the cluster, PD, running stores, recover, a start without a
// repair, and at last the advice of the errors themselves.
func (c *checkRun) next() nextStep {
	all, errors := c.allProblems(), c.errors()
	switch {
	case c.State != nil: // a mixed repair, which also explains why the stores differ
		return nextStep{c.State.Next, func(problem.Problem) bool { return true }}
	// A directory could not be checked, and is not just empty. Suggest nothing: a repair of the
	// other stores would take it for lost.
	case len(c.Failed) > len(c.emptyDirs):
		return nextStep{}
	case len(errors) == 0 && slices.ContainsFunc(all, hasType[*problem.Fenced]):
		return nextStep{advice.Say("`status %D`", c.storeDirs), hasType[*problem.Fenced]}
	}
	// The cluster may have parts that check has not seen, such as another TidbCluster. Their
	// servers look missing, but may be sound. So suggest no repair that would give them up.
	if next := c.deployment.Live.adviseOutside(); next != nil && !c.isPartOfDeployment() {
		return nextStep{joinAdvice(next, c.adviseEndOfHold()), isCuredByRecover}
	}
	if next := c.advisePDRepair(); next != nil {
		return nextStep{next, func(p problem.Problem) bool {
			// The step cures a member that cannot start only if it contains that member's command.
			return hasType[*problem.PDStart](p) && strings.Contains(next.String(), problem.Next(p))
		}}
	}
	if next := c.nextWhileRunning(); next.text != nil {
		return next
	}
	if c.needsRecover() {
		return nextStep{c.adviseRecover(), isCuredByRecover}
	}
	if !slices.ContainsFunc(c.errorsOfStores(), c.needsOwnStep) {
		if start := c.adviseStart(); start != nil {
			return nextStep{start, isAboutMissing}
		}
	}
	if len(errors) == 0 {
		return nextStep{}
	}
	return c.nextWithoutRecover(errors)
}

// nextWithoutRecover returns the next step for errors that recover does not repair.
func (c *checkRun) nextWithoutRecover(errors []problem.Problem) nextStep {
	// TiKV runs on a store with damaged files. It must stop before check can rehearse a mend.
	for _, s := range c.Stores {
		if s.Running && mendKindOf(s.CheckResult) == needsFileMend {
			return nextStep{joinAdvice(c.adviseCopy(),
				advice.Say("take one store at a time: stop its "+
					"TiKV, and check it for the command that repairs it: %s",
					c.command("check", nil, []string{s.Dir}))), isCuredByMend}
		}
	}
	// The rehearsal of recover has failed at damaged or missing files.
	if r := c.recovery; r != nil && r.fails() && base.Unreadable(r.err) {
		why := advice.Words("recover cannot repair this: " + base.Reason(r.err))
		if c.lacksClusterID() {
			why = joinAdvice(c.adviseBringingBack(), adviseIDs)
		}
		return nextStep{text: joinAdvice(c.adviseCopy(), why)}
	}
	// The rehearsal has made a plan, but needsRecover has found no reason to run it.
	planned := c.recovery != nil && c.recovery.plan != nil
	if planned && (len(c.recovery.refusals) > 0 || slices.ContainsFunc(errors, isCuredByRecover)) {
		return c.nextIfRecoverChangesNothing()
	}
	// A single store may need mend or tombstone. Several stores that are only a part of their
	// deployment are not enough to suggest recover.
	singleStore := len(c.givenDirs) == 1 && len(c.Stores) == 1
	if singleStore {
		if next := c.nextOfStore(); next.text != nil {
			return next
		}
	} else if c.isPartOfDeployment() && slices.ContainsFunc(errors, isCuredByRecover) {
		return nextStep{advice.Say("check all stores, for the command that repairs them: %s",
			c.checkOfAll()), isCuredByRecover}
	}
	// Fall back on the advice of the errors. If all have the same, print it once. For one store of
	// a larger cluster, first say what to do if all stores are down, except with --for (Release).
	var ifClusterDown advice.Text
	if singleStore && c.Stores[0].HasOtherReplicas() && c.options.Release == "" {
		ifClusterDown = c.adviseClusterDown()
	}
	first := problem.Advice(errors[0])
	if slices.ContainsFunc(errors, func(p problem.Problem) bool {
		return problem.Next(p) != first.String()
	}) {
		return nextStep{text: joinAdvice(ifClusterDown,
			advice.Words("follow the next step of each error"))}
	}
	dir := "" // the directory that has all errors, if there is one
	for _, d := range c.checkedDirs() {
		if errorCount, _ := d.count(); errorCount >= uint64(len(errors)) {
			dir = d.dir
		}
	}
	return nextStep{joinAdvice(ifClusterDown, c.fillInDirs(first, dir)), isError}
}

// fillInDirs replaces placeholders such as DIR in next, the advice of a problem. dir is the
// directory that has the problem. It is "" for a problem between several directories.
func (c *checkRun) fillInDirs(next advice.Text, dir string) advice.Text {
	if dir != "" {
		next = next.In(dir)
	}
	if c.recovery != nil { // otherwise check may have seen only a part of the cluster
		next = next.InCluster(c.usableDirs(), c.pdDirs)
	}
	return next
}

// nextIfRecoverChangesNothing returns the next step if there are errors, but the rehearsed recover
// would change nothing. Two kinds of errors allow a start all the same, and the advice explains
// why. If any other error needs its own step, the advice points to these steps.
func (c *checkRun) nextIfRecoverChangesNothing() nextStep {
	var why advice.Text
	errors := c.errorsOfStores()
	// explain takes the errors of one kind off the list. If there were any, it adds words to why.
	explain := func(isOfKind func(problem.Problem) bool, words string) {
		if slices.ContainsFunc(errors, isOfKind) {
			errors = slices.DeleteFunc(errors, isOfKind)
			why = joinAdvice(why, advice.Words(words))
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
	if !slices.ContainsFunc(errors, c.needsOwnStep) {
		return nextStep{joinAdvice(why, c.adviseStart()), isCuredByRecover}
	}
	next := advice.Words("recover would change nothing: follow the next step of each error")
	if c.lastRepair.Next.Suggests("resume") {
		next = joinAdvice(next, c.adviseResume())
	}
	return nextStep{text: next}
}

// needsOwnStep tells whether the operator must deal with the error p before the cluster starts.
//
// That is nearly always so. The exception is an error that comes from an unusable directory, such
// as a new, empty store: the cluster can start without that directory. check assumes this if all of
// these hold:
//   - There is an unusable directory, and no usable store has an error of its own.
//   - p does not say that the directories belong to different clusters (ClusterMix).
//   - The rehearsal of recover has made a plan for the usable stores.
func (c *checkRun) needsOwnStep(p problem.Problem) bool {
	usableHasError := slices.ContainsFunc(c.usable, func(s checkedStore) bool {
		return slices.ContainsFunc(s.Problems, isError)
	})
	planned := c.recovery != nil && c.recovery.plan != nil
	comesFromUnusable := len(c.unusable) > 0 && !usableHasError &&
		!hasType[*problem.ClusterMix](p) && planned
	return !comesFromUnusable
}

// needsRecover tells whether check ends with recover.
func (c *checkRun) needsRecover() bool {
	r := c.recovery
	switch {
	case r == nil:
		return false
	case errors.Is(r.err, repair.ErrTooLong):
		// The rehearsal has taken too long, so decide by the problems that check has found.
		// planWithoutRewind is one more hint. It is set only if the rehearsal went on after its
		// first plan, because of a sign of damage or because that plan calls for a repair.
		return c.noQuorum || r.planWithoutRewind != nil ||
			slices.ContainsFunc(c.errorsOfStores(), isCuredByRecover)
	case r.fails():
		return false
	case r.changesStores(), c.lastRepair.Next.Suggests("recover"):
		return true
	case r.isRefusedEarly():
		// Without a complete plan, the changes are unknown. So the problems of check decide.
		return c.noQuorum || len(c.errorsOfStores()) > 0
	}
	return false
}

// command returns a command line with those flags of check that the command has, too.
func (c *checkRun) command(name string, flags []advice.Arg, dirs []string) advice.Text {
	args := slices.Concat(literal(name), flags, c.typedFor(name))
	for _, dir := range dirs {
		args = append(args, advice.Arg{Text: dir, Kind: advice.Dir})
	}
	return advice.Text{{Command: args}}
}

// The predicates below serve as nextStep.cures: they tell which problems a suggested command deals
// with.

func isCuredByMend(p problem.Problem) bool {
	mend, _ := problem.ByMend(p)
	return mend || isRaftMissing(p) || stopsStart(p)
}

// stopsStart tells whether a problem is a region record or a raft log on which TiKV would fail.
func stopsStart(p problem.Problem) bool {
	return hasType[*problem.RegionStart](p) || hasType[*problem.ClusterStart](p) || isBadLog(p)
}

func isCuredByRecover(p problem.Problem) bool {
	return isCuredByMend(p) || isAboutMissing(p) || isDifference(p) ||
		hasType[*problem.StaleLock](p) || hasType[*problem.StoresUnfit](p) ||
		hasType[*problem.LogConflict](p) || hasType[*problem.PDIDs](p)
}

func isDifference(p problem.Problem) bool {
	return hasType[*problem.OddReplica](p) || hasType[*problem.NoMajority](p)
}

// isAboutMissing tells whether a problem only says that stores are missing. These are keys that a
// store which was not given may hold, peers on such a store, and a new store without data.
func isAboutMissing(p problem.Problem) bool {
	gap, ok := p.(*problem.ClusterGap)
	mayBeOnUnseenStore := ok && gap.Unseen
	return mayBeOnUnseenStore || hasType[*problem.StoreAbsent](p) || hasType[*problem.NewStore](p)
}

// isBadLog tells whether a problem is a damaged log entry of a region that has other replicas.
// Compacted entries do not count: they were applied, and then truncated on purpose.
func isBadLog(p problem.Problem) bool {
	e, ok := problem.Facts(p).(*problem.RaftEntries)
	return ok && !e.Compacted && len(e.Others) > 0
}

// joinAdvice joins texts, so that each gets a line. It skips those that are nil.
func joinAdvice(texts ...advice.Text) (all advice.Text) {
	for _, t := range texts {
		if len(all) > 0 && len(t) > 0 {
			all = append(all, advice.Part{Words: advice.Or})
		}
		all = append(all, t...)
	}
	return all
}

// literal returns fixed words of a command line as its arguments.
func literal(words ...string) (args []advice.Arg) {
	for _, word := range words {
		args = append(args, advice.Arg{Text: word})
	}
	return args
}

// listFlagArgs returns a flag with a list of values; nil if there are none.
func listFlagArgs(flag string, values []string) []advice.Arg {
	if len(values) == 0 {
		return nil
	}
	return []advice.Arg{{Text: flag}, {Text: strings.Join(values, ","), Kind: advice.Value}}
}

// formatIDs returns ids in their order, each once.
func formatIDs(ids []uint64) (out []string) {
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		out = append(out, fmt.Sprint(id))
	}
	return out
}
