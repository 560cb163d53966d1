package restart

import "github.com/tikv-repair/tikv-repair/core/hint"

// addSaveRows adds the step that writes the deleted-rows file, if the rewind has not.
func (s *stepBuilder) addSaveRows() {
	r := s.input.Repair
	if r == nil || !r.OwesRows {
		return
	}
	step := Step{Kind: KindAfter, SavesRows: true, What: "Save the deleted rows",
		Why: "only the undo files have them. Do it soon: GC deletes the previous version of " +
			"each row that applications overwrite",
		Run: hint.Say("`deleted-rows -o %s %D`", r.DeletedRows, s.input.Backups)}
	if len(s.input.Backups) == 0 { // the directories are unknown, so print a placeholder
		step.Run = hint.Say("`deleted-rows -o %s DIR…`", r.DeletedRows)
	}
	step.Commands = []string{step.Run.String()}
	s.add(step)
}
