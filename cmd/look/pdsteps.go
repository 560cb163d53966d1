package look

import (
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/restart"
	"github.com/tikv-repair/tikv-repair/restart/steps"
)

// pdSteps prints the steps to a running cluster.
func (a *App) pdSteps(dirs []string) error {
	if err := a.OneStore(dirs); err != nil {
		return err
	}
	s, err := steps.ForPD(a.FS, dirs, a.ReadOptions())
	if err != nil {
		return err
	}
	return a.Output(s, pdStepsText(s))
}

func pdStepsText(s *steps.Restart) string {
	var t console.Table
	for _, n := range s.Numbers {
		value := n.Value
		if n.Time != "" {
			value += " = " + n.Time
		}
		t.Add(n.Name, value, n.Source)
	}
	return t.String() + "\n" + RestartText(s.Steps)
}

// ShortText prints the steps after a repair, with resume. repaired are its arguments that name the
// repair.
func ShortText(in restart.Input, repaired ...string) string {
	return RestartText(restart.Short(in, repaired...)) +
		"\nTo type every step yourself: tikv-repair inspect --pd-steps PD-DIR… DIR…\n"
}

// RestartText prints the steps after a repair, or before a restart.
func RestartText(steps []restart.Step) string {
	var b strings.Builder
	for i, p := range steps {
		if i > 0 {
			b.WriteByte('\n')
		}
		fmt.Fprintf(&b, "%d. %s\n", i+1, p.What)
		if p.Why != "" {
			fmt.Fprintf(&b, "   why: %s\n", p.Why)
		}
		for _, c := range p.Commands {
			fmt.Fprintf(&b, "   $ %s\n", c)
		}
		if p.Done != "" {
			fmt.Fprintf(&b, "   done when: %s\n", p.Done)
		}
		for _, w := range p.Warnings {
			fmt.Fprintf(&b, "   careful: %s\n", w)
		}
		if p.Later != "" {
			fmt.Fprintf(&b, "   later: %s: %s\n", p.Later, p.LaterCommand)
		}
	}
	return b.String()
}
