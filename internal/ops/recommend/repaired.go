package recommend

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/internal/ops"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// This file decides the next action after a repair, or in the middle of one. status and undo end
// with it, and other commands refuse with it.

// Repair has the facts for that decision. Only State is required.
type Repair struct {
	undo.State
	// Cluster is nil without a deployment.
	Cluster *ops.Cluster
	// Undone is the verdict of a quick check of AllDirs, if MayStart; nil if none was made.
	Undone *Verdict
	// UnfinishedResume is the command line of a resume that has begun, if Resuming.
	UnfinishedResume hint.Message
}

// AfterRepair returns the next action for the journals of a repair alone.
func AfterRepair(s undo.State) NextAction { return Repair{State: s}.Next() }

// RefuseMixed returns the error of a command that cannot run in the middle of a repair.
func RefuseMixed(command string, s undo.State) error {
	return &errs.Error{Class: errs.ErrPlanMismatch, Op: command,
		Reason: s.String() + "; nothing was changed", Advice: AfterRepair(s).Text()}
}

// AfterMismatch returns the advice for the entire cluster, if one store has refused with err
// because of a mixed repair.
func AfterMismatch(s undo.State, err error) hint.Message {
	if errors.Is(err, errs.ErrOtherRepair) {
		return AfterRepair(s).Text()
	}
	// The repair cannot be finished. It must be undone before the store's advice can help.
	return errs.Advice(err).Including(s.Undo)
}

// Next returns the next action. It never says that TiKV can start while a panic_mark_file exists.
func (r Repair) Next() NextAction {
	switch {
	case len(r.Busy) > 0:
		return do(r.kindIfMixed(), "wait until the other tikv-repair process has exited, and then "+
			"read the state again", r.command("status"))
	case r.Mixed():
		return r.nextIfMixed()
	case r.Resuming && r.Cluster.IsHolding():
		return do(Resume, "until resume has finished, servers may be stopped, and PD may not "+
			"replace lost replicas. Finish it", r.Cluster.Command("resume"))
	case r.Resuming:
		return do(Resume, "until resume has finished, PD may not replace lost replicas, and "+
			"clients may be stopped. Finish it", r.UnfinishedResume)
	case r.Cluster.AwaitsEndOfHold() && !r.AwaitsResume() && !r.AwaitsRecover():
		return r.nextDuringHold()
	case r.Stopped:
		return do(Check, "all stores are stopped. Find out whether they can start",
			r.command("check"))
	// On Kubernetes, a repair begins with a hold. Without one, no repair has begun on the unreached
	// stores either.
	case r.Cluster.Capabilities().HoldsServers && r.Phase == undo.Untouched && r.NotReached != nil:
		return do(Check, findNeed, r.Cluster.Command("check"))
	case len(r.Marked) > 0:
		return do(Check, "TiKV does not start while "+engine.PanicMark+" exists. Read its log, "+
			"and look for damage", hint.Say("`check %D`", r.Marked))
	case r.HasUnreadDir:
		return do(Check, "make all directories readable, and then read the state again",
			r.command("status"))
	}
	return r.nextOfPhase()
}

const (
	findNeed = "find out whether a repair is needed"
	revert   = "revert the repair"
)

func (r Repair) kindIfMixed() Kind {
	if r.Mixed() {
		return FinishRepair
	}
	return Check
}

// nextIfMixed says to finish the repair if a command can do that, and otherwise to undo it.
func (r Repair) nextIfMixed() NextAction {
	undoAll := do(FinishRepair, revert, r.Undo)
	switch isUnfinished := r.Phase == undo.Unfinished; {
	case r.LostJournal != "":
		return do(FinishRepair, "restore "+r.LostJournal+" from a copy, or move the saved files "+
			"back by hand", nil)
	case r.Rejected != "": // the result has failed a check, and would fail it again
		return undoAll.or(hint.Say("after that, find out what is wrong: %s", r.command("check")))
	case isUnfinished && r.Finish != nil:
		return do(FinishRepair, "finish the repair", r.Finish).or(r.offerUndo())
	case isUnfinished && r.IsOfOneStore:
		return undoAll.or(hint.Say("or finish it: repeat the interrupted %s with the same "+
			"arguments", r.Command))
	case r.HasUnknownPlaces:
		return undoAll.or(hint.Words(r.describeOthersToUndo()))
	}
	return undoAll
}

// nextDuringHold leads to resume, because the stores do not know that their servers wait for it.
func (r Repair) nextDuringHold() NextAction {
	start := do(Resume, "the servers are stopped. Start them", r.Cluster.Command("resume"))
	switch {
	case r.Phase == undo.Done && r.Discarded:
		return start
	case r.Phase == undo.Done:
		return start.or(hint.Say("to revert the repair instead: %s", r.Undo))
	case r.Phase == undo.Undone:
		return do(Resume, "the servers are stopped, so you can try another repair. Or start them "+
			"as they are", start.Command)
	}
	next := do(Check, "a repair has stopped the servers, and has changed no store. Find out what "+
		"is wrong", r.Cluster.Command("check"))
	if scope := r.Cluster.State().Scope; !scope.IsEntire {
		next.Command = hint.Say("`check %D`", scope.Nodes.Dirs())
	}
	next.offersResume = true
	return next.or(hint.Say("to start them as they are: %s", start.Command))
}

// nextOfPhase returns the action if no repair, undo or resume is under way.
func (r Repair) nextOfPhase() NextAction {
	switch {
	case r.Phase == undo.Done:
		return r.nextIfDone()
	case r.MayStart():
		return r.nextIfUndone()
	case r.Phase == undo.Undone && r.HasUnknownPlaces: // no command can name the other stores
		return do(FinishRepair, r.describeOthersToUndo(), nil).
			or(hint.Say("after that: %s", r.discardCommand()))
	case r.Phase == undo.Undone:
		return do(FinishRepair, r.describeOthersToUndo(), r.Undo)
	case r.Phase == undo.InService && r.LossSummary.ForbidsTiDB():
		return do(ByHand, "export the rows. TiDB must never start on this cluster", nil)
	case r.Phase == undo.InService:
		return do(CloseRepair, "undo is no longer possible, because TiKV has run. When you have "+
			"checked your data, "+r.describeDiscard(), r.discardCommand())
	// No data has changed. A repair may still have left a journal or undo files.
	case r.HasOpenJournal:
		return do(CloseRepair, "close the repair, which stopped before its first change", r.Undo)
	case r.RepairID != "":
		return do(CloseRepair, "delete the remaining undo files", r.discardCommand())
	}
	return do(Check, findNeed, r.command("check"))
}

// nextIfDone says how to get from a finished repair back to service.
func (r Repair) nextIfDone() NextAction {
	next := do(Check, "find out whether you can "+r.describeStart(), r.command("check"))
	switch {
	case r.AwaitsRecover():
		return do(Recover, "do not start TiKV yet. Repair all stores together, with the "+
			"directories of PD and of every surviving store", r.RecoverCommand()).or(r.offerUndo())
	case r.AwaitsResume() && (r.Cluster != nil || r.Location.HasMoved()):
		next = do(Resume, "do not start any server yourself. Bring the cluster back to service",
			resumeAfter(r.State))
	case r.AwaitsResume():
		next = do(Resume, "do not start TiKV yet: resume tells you when. Start PD first",
			resumeAfter(r.State))
	}
	next = next.or(r.offerUndo())
	if r.LossSummary.ForbidsTiDB() {
		return next
	}
	return next.or(hint.Say("when the cluster runs and you have checked your data, %s: %s",
		r.describeDiscard(), r.discardCommand()))
}

// nextIfUndone follows the quick check, because the stores have their old problems back, and resume
// may have changed PD meanwhile.
func (r Repair) nextIfUndone() NextAction {
	v := r.Undone
	next := v.CheckFirst(r.AllDirs())
	switch {
	case v == nil:
	case v.AllowsStart():
		next = do(Start, r.describeStart()+" as usual", nil).given(describeDoubt(v.doubt))
	// undo has not looked at the stores that the repair had declared lost. They may be back.
	case v.omitsNodes && !v.NeedsPreparation() && len(slices.DeleteFunc(v.Obstacles(),
		isAboutMissing)) == 0:
		next = do(Check, "if the lost stores are back, start the cluster", nil).
			or(hint.Say("if they are still lost: %s", next.Command))
	}
	return next.or(hint.Say("optional: to free disk space, delete the undo files: %s",
		r.discardCommand()))
}

// offerUndo returns nil if undo would refuse.
func (r Repair) offerUndo() hint.Message {
	if !r.CanUndo {
		return nil
	}
	return hint.Say("to revert the repair instead, until TiKV starts: %s", r.Undo)
}

func (r Repair) describeDiscard() string {
	if r.Discarded {
		return "close the repair"
	}
	return "delete the undo files"
}

func (r Repair) describeStart() string {
	if len(r.StoreDirs) == 0 {
		return "start PD"
	}
	return "start TiKV"
}

func (r Repair) describeOthersToUndo() string {
	return fmt.Sprintf("before you start any store, %s must be undone on %s, too", r.RepairID,
		r.Missing())
}

func (r Repair) command(name string) hint.Message {
	return hint.Say("`"+name+" %D`", slices.Concat(r.StoreDirs, r.GivenPDDirs))
}

func (r Repair) discardCommand() hint.Message {
	return hint.Say("`discard --plan-id %s %D`", r.RepairID,
		slices.Concat(r.StoreDirs, r.GivenPDDirs))
}

// resumeAfter also names PD's directories if resume has to isolate them.
func resumeAfter(s undo.State) hint.Message {
	var members []hint.Arg
	if s.Location.HasMoved() {
		members = hint.Args("%D", s.PDDirs)
		if members == nil {
			members = hint.Args("PD-DIR…")
		}
	}
	return hint.Say("`resume %s %s %D`", relocation.URLFlag(s.PDURL), members, s.StoreDirs)
}
