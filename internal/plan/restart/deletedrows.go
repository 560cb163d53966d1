package restart

import (
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Rewind is a rewind whose deleted-rows file is missing.
type Rewind struct {
	RepairID string  `json:"repair_id"`
	T        mvcc.TS `json:"to_ts"`
	// File is the name that the steps give the file; its path, when resume has written it.
	File string `json:"deleted_rows_file,omitempty"`
}

// Is tells whether two values describe the same rewind.
func (r Rewind) Is(other Rewind) bool { return r.RepairID == other.RepairID }

// SaveStep returns the step that writes the file from the undo files of some stores.
func (r Rewind) SaveStep(stores []string) Step {
	step := Step{Kind: KindSaveRows, SavesRows: true, Rewind: &r, What: "Save the deleted rows",
		Why: "only the undo files have them",
		Run: hint.Say("`deleted-rows %D`", stores),
		Warnings: []string{"the file is not encrypted, so resume writes none for encrypted " +
			"stores"}}
	if len(stores) == 0 { // the directories are unknown, so print a placeholder
		step.Run = hint.Say("`deleted-rows DIR…`")
	}
	step.Commands = []string{step.Run.String()}
	return step
}

// addSaveRows adds the step that writes the file, if the rewind has not.
func (s *stepBuilder) addSaveRows() {
	if r := s.input.Repair; r != nil && r.Unsaved != nil {
		s.add(r.Unsaved.SaveStep(s.input.RewoundStores))
	}
}
