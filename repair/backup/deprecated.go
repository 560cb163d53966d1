package backup

import (
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
)

// SetSteps replaces the advice by a text in the form of State.Steps.
//
// Deprecated: use Advise, which takes the caption and the command as values.
func (s *State) SetSteps(steps advice.Text) {
	s.Steps, s.Next = steps, steps
	if len(steps) > 1 && steps[1].Command != nil {
		caption, command, rest := strings.TrimSuffix(steps[0].Words, ": "), steps[1:2], steps[2:]
		s.Next = advice.Say("%s; %s%s", command, caption, rest)
	}
}
