package recommend

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// Kind says what a NextAction asks of the operator.
type Kind string

// The kinds of actions. Only an action that does not exist has none.
const (
	// Start: the servers can start as usual. Serving: they run, and need nothing.
	Start   Kind = "start"
	Serving Kind = "serving"
	// Prepare: PD, the deployment or the configuration needs a change first.
	Prepare Kind = "prepare"
	// Resume and Recover are the commands of these names. RepairStore is mend or tombstone.
	Resume      Kind = "resume"
	Recover     Kind = "recover"
	RepairStore Kind = "repair-store"
	// RecoverOnline is PD's online recovery. The Choices of its NextAction are the fallback.
	RecoverOnline Kind = "recover-online"
	// FinishRepair: an earlier repair must be finished, or undone.
	FinishRepair Kind = "finish-repair"
	// CloseRepair: only the undo files of a repair are left.
	CloseRepair Kind = "close-repair"

	// The other kinds leave open what the cluster needs.

	// Check: check or status must tell more, for example with other directories.
	Check Kind = "check"
	// ByHand: the operator follows the advice of the errors, or the manual.
	ByHand Kind = "by-hand"
	// RestorePD: if members of PD are lost, their steps come first.
	RestorePD Kind = "restore-pd"
	// RecoverUntried is a recover that has had no dry run. The operator decides on it.
	RecoverUntried Kind = "recover-untried"
)

// isDefinite tells whether an action says what the cluster needs.
func (k Kind) isDefinite() bool {
	return !slices.Contains([]Kind{"", Check, ByHand, RestorePD, RecoverUntried}, k)
}

// NextAction is the one thing that the operator should do next. Its messages are for people: code
// decides by Kind and by the other typed fields.
type NextAction struct {
	Kind Kind
	// Conditions are what the operator must know or verify first.
	Conditions hint.Message
	// Reason says what to do, and why. It is the caption of Command, or of Steps.
	Reason hint.Message
	// Command is nil if the action needs no command of this tool.
	Command hint.Message
	// Steps have commands of other programs.
	Steps []restart.Step
	// Alternatives are the other ways, and what comes later.
	Alternatives hint.Message
	// Details are for --verbose: the other ways in full.
	Details hint.Message
	// Choices are the ways to run recover. The advised one is the last.
	Choices []choice.JSON

	// DeclaresLost: Command gives up stores, so it must not be shown without its Conditions.
	DeclaresLost bool
	// ExplainsGone: the Conditions say why nodes of the deployment have not answered.
	ExplainsGone bool
	// ForbidsStart: no server may start before the action is done.
	ForbidsStart bool

	// offersResume is set if an action of another kind also leads to resume.
	offersResume bool
	covers       func(problem.Problem) bool
}

// do returns an action. command may be nil.
func do(kind Kind, reason string, command hint.Message) NextAction {
	return NextAction{Kind: kind, Reason: hint.Words(reason), Command: command}
}

// given returns the action with more conditions before its own. It skips those that are nil.
func (a NextAction) given(conditions ...hint.Message) NextAction {
	a.Conditions = hint.Join(hint.Join(conditions...), a.Conditions)
	return a
}

// or returns the action with more alternatives. It skips those that are nil.
func (a NextAction) or(alternatives ...hint.Message) NextAction {
	a.Alternatives = hint.Join(a.Alternatives, hint.Join(alternatives...))
	return a
}

// then returns the action with another reason and command. Its own become the last condition.
func (a NextAction) then(reason string, command hint.Message) NextAction {
	a.Conditions, a.Reason, a.Command = a.Instruction(), hint.Words(reason), command
	return a
}

// covering returns the action as the cure of some problems.
func (a NextAction) covering(covers func(problem.Problem) bool) NextAction {
	a.covers = covers
	return a
}

// Covers tells whether the action deals with a problem, which then needs no advice of its own.
func (a NextAction) Covers(p problem.Problem) bool { return a.covers != nil && a.covers(p) }

// Exists is false if there is no advice.
func (a NextAction) Exists() bool { return a.Conditions != nil || a.Reason != nil }

// LeadsToService tells whether the action ends with servers that run, and start after a reboot.
func (a NextAction) LeadsToService() bool {
	return slices.Contains([]Kind{Resume, Recover, RecoverOnline, RecoverUntried}, a.Kind) ||
		a.offersResume || restart.LeadToService(a.Steps)
}

// Instruction returns the conditions, the reason and the command as one message.
func (a NextAction) Instruction() hint.Message {
	if a.Command == nil {
		return hint.Join(a.Conditions, a.Reason)
	}
	return hint.Join(a.Conditions, hint.Say("%s: %s", a.Reason, a.Command))
}

// Text returns all of the action but its Steps, and Details, for an error.
func (a NextAction) Text() hint.Message { return hint.Join(a.Instruction(), a.Alternatives) }

// InFull is Text with the Details, for a page.
func (a NextAction) InFull() hint.Message { return hint.Join(a.Details, a.Instruction()) }

// CommandFirst is Text for programs, which take the command from the beginning.
func (a NextAction) CommandFirst() hint.Message {
	return hint.Join(a.Command, a.Conditions, a.Reason, a.Alternatives)
}
