package recommend

import (
	"errors"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// This file has the actions with which the commands that write end.

// AfterRecover returns the way to service for the stores that a run has repaired. t is nil without
// a deployment. repaired are the arguments by which resume finds the repair.
func AfterRecover(in restart.Input, t *ops.Cluster, repaired []string) NextAction {
	if t != nil {
		in.URL = t.FirstMember().Advertised
	}
	if t == nil || !t.HasAllStores() {
		return NextAction{Kind: Resume, Steps: restart.Short(in, repaired...),
			Details: hint.Say("To do the steps of resume by hand: " +
				"`inspect --pd-steps PD-DIR… DIR…`")}
	}
	// Here resume does most steps itself, and BeforeStart must list only those for the operator. So
	// adjust the input in three ways. First, the repair has already moved PD's region cache,
	// region-meta, aside. in.PD is copied, because it belongs to the caller.
	if in.PD != nil {
		in.PD = new(*in.PD)
		in.PD.HasMeta = false
	}
	// Second, resume reads the directories of PD, even if the repair has not, and cleans the
	// stores.
	in.PDUnseen, in.Launches = false, true
	// Third, resume does a revival itself. It chooses the member later, so any name will do here.
	if in.Revival() != nil {
		in.ReviveAt = "one member"
	}
	what := "stops the clients, and starts PD, TiKV and TiDB"
	if len(t.Remaining(deploy.TiDB)) == 0 {
		what = "starts PD and TiKV"
	} else if in.Loss.ForbidsTiDB() || in.Repair != nil && !in.Repair.Counters.Holds() {
		// If TiDB's counters may be behind the data, people start TiDB, and raise them.
		what = "stops the clients, and starts PD and TiKV"
	}
	if in.Location.HasMoved() {
		what = "first isolates it. It then " + what
	}
	steps := append(in.Warning(), restart.BeforeStart(in)...)
	return NextAction{Kind: Resume, Steps: append(steps, restart.Step{
		What: "Bring the cluster back. This " + what + " through " + t.Tool,
		Run:  hint.Say("`resume %D`", t.Remaining(deploy.TiKV).Dirs())})}
}

// MayStartAfter tells whether a run that has ended with err may offer to start the cluster as it
// is, although stores may be missing. quickCheck may return nil.
func MayStartAfter(t *ops.Cluster, err error, quickCheck func() *Verdict) bool {
	isRefused := t.HasBegunRepair() || errors.Is(err, errs.ErrDeclined) || resume.FoundNoRepair(err)
	switch {
	case err != nil && !isRefused:
		return false
	case t.IsCheck():
		return true
	}
	v := quickCheck()
	return v == nil || !v.NeedsPreparation() && len(v.Objection.Names) == 0
}

// ForStoppedServers says how the servers of a deployment start again, after a run whose result does
// not say so. units are its StepsForDisabledUnits.
func ForStoppedServers(t *ops.Cluster, units []restart.Step, hasFailed bool) NextAction {
	switch {
	case t.LeavesServersHeld():
		return do(Resume, stayStopped, t.Command("resume"))
	case len(units) == 0:
		return NextAction{}
	case len(units) > 1 || units[0].Kind != restart.KindStart:
		return NextAction{Kind: Prepare, Steps: units}
	case hasFailed && !t.IsCheck(): // the start fits into the last line of the error
		return do(Start, "the servers are stopped and disabled. To start the cluster as it "+
			"is:\n    "+strings.Join(units[0].Commands, " && "), nil)
	}
	return NextAction{Kind: Start, Steps: units}
}

const stayStopped = "the servers stay stopped until you type"
