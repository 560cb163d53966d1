package restart

import "github.com/tikv-repair/tikv-repair/core/hint"

// addDiscard adds the last step of a restart: the operator deletes the undo files of the repair.
// There is such a step only if a plan was applied (Repair), or if mend or a command for single
// regions has changed a store (Edited).
func (s *stepBuilder) addDiscard() {
	if s.input.Repair == nil && !s.input.Edited {
		return
	}
	var planIDFlag []string
	if s.input.PlanID != "" {
		planIDFlag = []string{"--plan-id", s.input.PlanID}
	}
	step := Step{Kind: KindAfter, Discards: true,
		What: "When you have checked your data, delete the undo files",
		Why:  "they pin the old SSTs, so TiKV cannot free their space. TiKV and PD may run",
		Run:  hint.Say("`discard %s %D`", planIDFlag, s.input.UndoDirs)}
	if len(s.input.UndoDirs) == 0 { // the directories are unknown, so print a placeholder
		step.What += ", on each repaired store"
		step.Run = hint.Say("`discard %s DIR`", planIDFlag)
	}
	step.Commands = []string{step.Run.String()}
	s.add(step)
}
