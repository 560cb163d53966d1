// Package closing has the steps that follow resume: the deployment forgets its lost nodes, PD
// gets its old rules back, and new nodes join. They can take days, so the package also finds out
// which of them are still open.
package closing

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// Order returns the steps in the order in which the operator can paste them. ofNodes are those of
// the deployment, which end with the scale-in and the scale-out.
//
// Only steps for which the applications wait come before the scale-in: until then, a lost PD that
// returns can take over a store. The scale-out may wait for hardware, and starts new clients, so
// it follows the other steps. Directly before it, PD gets its number of replicas back, so that it
// copies the regions to the new stores. The scale-in does not depend on that number.
func Order(steps, ofNodes []restart.Step) []restart.Step {
	urgent := 0
	for i, s := range steps {
		if s.Kind == restart.KindCounters || s.Kind == restart.KindJob {
			urgent = i + 1
		}
	}
	rank := func(s restart.Step) int {
		switch {
		case raisesVoters(s):
			return 1
		case s.Kind == restart.KindScaleOut:
			return 2
		case s.Kind == restart.KindRestore, s.Kind == restart.KindComplete:
			return 3
		case s.Discards:
			return 4
		}
		return 0
	}
	all := slices.Insert(slices.Clone(steps), urgent, ofNodes...)
	slices.SortStableFunc(all, func(a, b restart.Step) int { return cmp.Compare(rank(a), rank(b)) })
	// Without a scale-out, as on Kubernetes, the step that forgets the lost nodes adds the stores.
	forget := slices.IndexFunc(all,
		func(s restart.Step) bool { return s.Kind == restart.KindForget })
	forgetAdds := forget >= 0 && !restart.Has(all, restart.KindScaleOut)
	for i, s := range all {
		if !raisesVoters(s) {
			continue
		}
		all[i] = describeRaise(s)
		if forgetAdds {
			s = all[i]
			copy(all[forget+1:], all[forget:i])
			all[forget] = s
			forget++
		}
	}
	return all
}

// raisesVoters tells whether a step restores rules that ask for fewer voters than before the loss.
func raisesVoters(s restart.Step) bool {
	return s.Kind == restart.KindRestore && slices.ContainsFunc(s.Relaxed,
		func(r restart.Relaxation) bool { return !r.KeepsVoters && !r.Majority })
}

// describeRaise words such a step for its place.
func describeRaise(s restart.Step) restart.Step {
	rules := "max-replicas"
	if s.Relaxed[0].MaxReplicas == 0 {
		rules = "the placement rules"
		const refused = `if PD answers "can not match any store": docs/runbooks/replicas.md`
		if !slices.Contains(s.Warnings, refused) {
			s.Warnings = append(slices.Clip(s.Warnings), refused)
		}
	}
	s.What = "Directly before you add stores, restore " + rules + ". Otherwise PD moves the " +
		"surviving replicas to the new stores"
	return s
}

// PrefixStatus puts the command status before each line that can delete or start a lost disk.
// status fails if such a disk is back. spell adds the flags that reach the hosts to a command.
func PrefixStatus(steps []restart.Step, status hint.Message,
	spell hint.Speller) (all []restart.Step) {
	all = []restart.Step{}
	for _, s := range steps {
		if s.Run != nil {
			s.Run = spell(s.Run)
		}
		if s.Kind == restart.KindForget || s.Kind == restart.KindScaleOut {
			prefix := spell(status).String() + " && "
			s.Commands = []string{prefix + strings.Join(s.Commands, " && ")}
		}
		all = append(all, s)
		if s.Kind == restart.KindForget {
			spell = omitWithout(spell)
			all = append(all, restart.Step{Run: spell(status),
				What: "If a lost host ever answers again, run status at once. It also lists " +
					"open steps, and says when all replicas are back"})
		}
	}
	return all
}

// omitWithout returns a speller that leaves out --without, which fails for a forgotten node.
func omitWithout(spell hint.Speller) hint.Speller {
	return func(t hint.Message) hint.Message {
		return spell(t).MapCommands(
			func(c hint.Command) hint.Command { return c.Without("without") })
	}
}
