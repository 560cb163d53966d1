package restart

import (
	"github.com/tikv-repair/tikv-repair/advice"
)

// discardBackups adds the last step after a repair: the operator deletes the backups.
func (s *stepBuilder) discardBackups() {
	if s.in.Repair == nil && !s.in.Edited {
		return
	}
	var id []string
	if s.in.PlanID != "" {
		id = []string{"--plan-id", s.in.PlanID}
	}
	step := Step{Kind: KindAfter, Discards: true,
		What: "When you have checked your data, delete the backups",
		Why:  "they pin the old SSTs, so TiKV cannot free their space. TiKV and PD may run",
		Run:  advice.Say("`discard %s %D`", id, s.in.Backups)}
	if len(s.in.Backups) == 0 {
		step.What += ", on each repaired store"
		step.Run = advice.Say("`discard %s DIR`", id)
	}
	step.Commands = []string{step.Run.String()}
	s.add(step)
}
