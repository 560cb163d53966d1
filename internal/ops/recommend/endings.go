package recommend

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
)

// Other commands than check also advise a start. They first get the verdict of a quick check. The
// methods of this file accept nil, which stands for a check that has not come to a verdict.

// AllowsStart tells whether the servers can start as they are.
func (v *Verdict) AllowsStart() bool { return v != nil && v.Next.Kind == Start && !v.Fails }

// NeedsPreparation tells whether sound stores would not serve, because of PD or of a setting.
// It is also true for a copy that must first be isolated.
func (v *Verdict) NeedsPreparation() bool {
	return v != nil && (v.Next.Kind == Prepare || v.needsIsolation)
}

// startNoServer begins the advice against a start.
const startNoServer = "do not start any server yet"

// HasErrors tells whether a directory has an error, or they have one together.
func (v *Verdict) HasErrors() bool { return slices.ContainsFunc(v.Obstacles(), isError) }

// Obstacles returns the problems that speak against a start.
func (v *Verdict) Obstacles() (found []problem.Problem) {
	if v == nil {
		return nil
	}
	for _, d := range v.Dirs {
		found = append(found, d.Problems...)
	}
	return slices.DeleteFunc(append(found, v.Between.Problems...),
		func(p problem.Problem) bool { return !isError(p) && !showsNoQuorum(p) })
}

// CheckFirst sends the operator to check before a start, and names what speaks against that start.
func (v *Verdict) CheckFirst(dirs []string) NextAction {
	next := do(Check, "before you start a server", hint.Say("`check %D`", dirs))
	if v != nil && (v.Next.Kind.isDefinite() || v.needsIsolation) {
		next.Reason, next.ForbidsStart = hint.Words(v.warnAgainstStart()), true
	}
	return next
}

// AfterRefusedStart returns the action of a resume that has printed the screen of its check. It
// repeats the recommended command, unless that declares stores lost: the screen has the condition
// for such a command.
func (v *Verdict) AfterRefusedStart(dirs []string) NextAction {
	switch next := v.Next; {
	case next.Command == nil || next.DeclaresLost:
		return do(Check, "follow the steps above, or print them again",
			hint.Say("`check %D`", dirs))
	case next.Kind == Recover:
		return do(Recover, "repair the stores first", next.Command)
	}
	return v.Next
}

// warnAgainstStart returns the caption of a check that must precede a start.
func (v *Verdict) warnAgainstStart() string {
	var names []string
	if v.needsIsolation {
		names = []string{"the cluster has moved"}
	}
	for _, p := range v.Obstacles() {
		if !slices.Contains(names, p.Name()) {
			names = append(names, p.Name())
		}
	}
	why := cmp.Or(strings.Join(names, ", "), "the cluster is not ready")
	return startNoServer + ", because a quick check reports: " + why +
		". Find out what the cluster needs"
}

// RefuseNothingToDo returns the error of a repair that has found nothing to change, although check
// sends the operator to that repair for an error; nil if it does not. Otherwise the two commands
// would point to each other. givenUp are stores that the repair has left out, and accepted the
// names of the problems that the operator lets stay.
func (v *Verdict) RefuseNothingToDo(command string, givenUp []uint64, accepted []string) error {
	if v.Next.Kind != Recover && v.Next.Kind != RepairStore {
		return nil
	}
	for _, s := range v.Stores {
		for _, p := range s.Problems {
			if isError(p) && isCuredByMend(p) && !slices.Contains(givenUp, s.StoreID) &&
				!slices.Contains(accepted, p.Name()) {
				return &errs.Error{Class: errs.ErrProblems, Op: command, Path: s.Dir,
					Reason: fmt.Sprintf("check reports %s (%s), but this command cannot repair "+
						"that; nothing was written", p.Name(), p.Where()),
					Advice: hint.Say("restore the store from a copy, or declare it lost: "+
						"`recover --failed-stores %d DIR…`, with the other stores", s.StoreID)}
			}
		}
	}
	return nil
}
