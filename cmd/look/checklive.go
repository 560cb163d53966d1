package look

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair"
)

// Live describes a cluster on Kubernetes at the time of a check. There, only a repair stops the
// servers. So check meets servers that run, and others that crash and restart again and again. For
// any other cluster, the Live is nil; all methods accept that.
type Live struct {
	// Running are the directories of the servers that run, and have not just crashed.
	Running []string
	// PDRuns: members of PD run, so check does not get their directories. PD is their answer over
	// the network; nil if there is none.
	PDRuns bool
	PD     *pdstate.Summary
	// Holds: servers stay stopped until resume.
	Holds bool
	// Outside names the parts of the cluster that the deployment can neither reach nor stop.
	Outside []string
	// Curl replaces the word curl in a suggested request to PD. HasMoved tells whether a peer URL
	// belongs to another deployment, as after a restore into another namespace.
	Curl     string
	HasMoved func(peerURL string) bool
}

func (l *Live) hasRunningPD() bool { return l != nil && l.PDRuns }

// hasMoved tells whether HasMoved is true for a peer URL in the data of PD.
func (l *Live) hasMoved(pd *pdstate.Summary) bool {
	return l != nil && pd != nil && slices.ContainsFunc(pd.Newest.PeerURLs, l.HasMoved)
}

// isNewStore tells whether a sound store has no region, and the running PD does not know it.
func (l *Live) isNewStore(s checkedStore) bool {
	return l != nil && l.PD != nil && s.Counts.Regions == 0 &&
		!slices.ContainsFunc(s.Problems, isError) && len(l.PD.Unknown([]uint64{s.StoreID})) > 0
}

var unknownSafePoint = new(problem.UnknownSafePoint).Name()

// standInForPD adjusts the options of a rehearsal, the silent dry run of a repair, while PD runs.
// The real command will stop PD and read its files, but the rehearsal cannot. So it accepts an
// unknown GC safe point, and takes the stores of TiFlash from PD's answer over the network.
func (l *Live) standInForPD(o *plan.Options) {
	if !l.hasRunningPD() {
		return
	}
	o.Forced = []string{unknownSafePoint}
	if l.PD != nil {
		o.TiFlashStores = pdstate.TiFlashIDs(l.PD.Stores)
	}
}

// adviseStop says that a command for the entire cluster ends its service; nil if nothing runs.
func (l *Live) adviseStop() advice.Text {
	if l == nil || len(l.Running) == 0 {
		return nil
	}
	return advice.Words("the command asks, and then stops the whole cluster")
}

// adviseOutside returns the advice for a cluster that has parts in l.Outside; nil if it has none.
// The servers of these parts look missing, but may be sound. So check prints this advice instead of
// a repair that would give them up.
func (l *Live) adviseOutside() advice.Text {
	if l == nil || len(l.Outside) == 0 {
		return nil
	}
	return joinAdvice(advice.Words("check has not seen these parts of the cluster, so their servers may "+
		"be sound: "+strings.Join(l.Outside, ", ")),
		advice.Words("for the command that repairs one store, check its pod"),
		advice.Words(`to repair the cluster, see "Several TidbClusters" in docs/runbooks/kubernetes.md`))
}

// adviseEndOfHold returns the command that lets held servers start; nil if none are held.
func (c *checkRun) adviseEndOfHold() advice.Text {
	if c.deployment.Live == nil || !c.deployment.Live.Holds {
		return nil
	}
	return advice.Say("the servers stay stopped until you type: %s", c.resumeCommand())
}

// retryBetweenCrashes calls read. If a supervisor restarts TiKV, each start holds the lock of the
// store until it crashes. So read is then repeated for a while, as long as it finds the store in
// use.
func retryBetweenCrashes(ctx context.Context, restarts bool, read func() error) error {
	const pause, attempts = 500 * time.Millisecond, 40
	err := read()
	for i := 1; restarts && i < attempts; i++ {
		if !errors.Is(err, base.ErrInUse) || errors.Is(err, base.ErrOtherRun) {
			break
		}
		select {
		case <-ctx.Done():
			return base.Interrupted(ctx)
		case <-time.After(pause):
		}
		err = read()
	}
	return err
}

func (c *checkRun) hasRunningStore() bool {
	return slices.ContainsFunc(c.Stores, func(s checkedStore) bool { return s.Running })
}

// guessRecoverCommand guesses which recover command to suggest while stores run. Normally check
// finds the flags by a rehearsal, but that needs stopped stores. The result has repair.ErrTooLong,
// so that it is treated like a rehearsal that did not finish. It always has a rewind, which costs
// nothing if none is needed.
func (c *checkRun) guessRecoverCommand() *recoverRehearsal {
	return &recoverRehearsal{rewinds: true,
		raftLost:  slices.ContainsFunc(c.errors(), isRaftMissing),
		rehearsal: rehearsal{err: repair.ErrTooLong}}
}

// nextWhileRunning returns the next step if TiKV runs on some stores. The cluster may still serve,
// and recover would stop it. So nextWhileRunning prefers milder steps, such as the repair of one
// store.
//
// Its text is nil if it has no such step, for example if no store runs, or if regions have no
// quorum. The caller then tries its other rules.
//
// The second field of a nextStep, such as isAboutMissing, selects the problems that the step deals
// with. These need no advice of their own.
func (c *checkRun) nextWhileRunning() nextStep {
	if !c.hasRunningStore() || c.options.Checksums || c.noQuorum {
		return nextStep{}
	}
	// c.recovery is nil if check has not considered a repair of the entire cluster. If the operator
	// has named only some stores, and these have no error, suggest a check of all.
	if c.recovery == nil {
		if len(c.errors()) > 0 || !c.isPartOfDeployment() {
			return nextStep{}
		}
		return nextStep{text: advice.Say("if the cluster does not serve, check all its stores: %s; "+
			"to read the files of a running store: %s", c.checkOfAll(),
			c.command("check", literal("--checksums"), c.storeDirs))}
	}
	var damaged, down []string // the stores with errors; the sound ones on which no TiKV runs
	for _, s := range c.usable {
		if slices.ContainsFunc(s.Problems, isError) {
			damaged = append(damaged, s.Dir)
		} else if !s.Running {
			down = append(down, s.Dir)
		}
	}
	switch {
	case len(damaged) == 1 && len(down)+len(c.missing) == 0 && !c.hasLostPDQuorum():
		return nextStep{advice.Say("the other stores run, so this one can be repaired alone. For "+
			"the command: %s", c.command("check", nil, damaged)), isCuredByRecover}
	case len(damaged) > 0:
		// A damaged store together with any other fault needs recover.
		return nextStep{}
	case c.hasLostPDQuorum():
		return nextStep{c.adviseRevival(), isAboutMissing}
	}
	// No usable store is damaged, and all regions have a quorum.
	next := joinAdvice(c.describeMissing(), c.adviseReplacement())
	if len(down) == 0 && c.deployment.Live.PD != nil && !c.deployment.Live.Holds {
		return nextStep{joinAdvice(advice.Say("nothing to repair: PD and a quorum of each region run; "+
			"check --checksums and compare also read the files of running stores"), next), isAboutMissing}
	}
	if len(down) > 0 && !c.deployment.Live.Holds {
		next = joinAdvice(next, advice.Words("TiKV does not run on "+SomeDirs(down)+
			". Search docs/errors.md for the last lines of its log"))
	}
	// A store is down, PD has not answered, or servers are held. check cannot tell whether the
	// cluster serves. Stores from snapshots of different moments also look like this: none has an
	// error, and only some start. So the operator must decide.
	next = joinAdvice(next, advice.Say("if the cluster serves, it needs no repair; ONLY if it does not, "+
		"or if its volumes come from snapshots, stop and repair it. That may delete the last "+
		"seconds: %s", c.recoverCommand(c.missing)))
	return nextStep{joinAdvice(next, c.adviseEndOfHold()), isAboutMissing}
}
