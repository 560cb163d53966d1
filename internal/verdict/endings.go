package verdict

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/backup"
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

// StartNoServer begins the advice against a start.
const StartNoServer = "do not start any server yet"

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

// FindRefusedSetting returns a setting other than its path with which a store must not start; nil
// if there is none.
func (v *Verdict) FindRefusedSetting() problem.Problem {
	for _, p := range v.Obstacles() {
		if hasType[*problem.RefusedSetting](p) && !isOfMovedStore(p) {
			return p
		}
	}
	return nil
}

// AdviseAfterUndo returns the next step of an undone repair. The stores have their old problems
// back, and resume may have changed PD meanwhile.
func (v *Verdict) AdviseAfterUndo(s *backup.StartAdvice) advice.Text {
	if v.AllowsStart() {
		return s.IfSound
	}
	// undo has not looked at the stores that the repair had declared lost. They may be back.
	isOtherObstacle := func(p problem.Problem) bool { return !isAboutMissing(p) }
	if v != nil && v.omitsNodes && !v.NeedsPreparation() &&
		!slices.ContainsFunc(v.Obstacles(), isOtherObstacle) {
		return advice.Say("%s; if the lost stores are back, start the cluster; if they are still "+
			"lost: `check %D`", s.Discard, s.Dirs)
	}
	return joinAdvice(s.Discard, v.AdviseCheck(s.Dirs))
}

// AdviseCheck sends the operator to check, and names what speaks against a start.
func (v *Verdict) AdviseCheck(dirs []string) advice.Text {
	if v == nil || v.Next.Kind == Other {
		return advice.Say("before you start a server: `check %D`", dirs)
	}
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
	return advice.Say(StartNoServer+", because a quick check reports: %s. Find out what the "+
		"cluster needs: `check %D`", why, dirs)
}
