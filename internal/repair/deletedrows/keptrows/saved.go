package keptrows

import (
	"encoding/json"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
)

// noteName is the file with the Note, among the undo files.
const noteName = "rows-saved.json"

// Note has the facts about the deleted rows that are newer than the plan of their rewind.
type Note struct {
	// Files are those that the command deleted-rows has written.
	Files []plan.RowsFile `json:"written,omitempty"`
	// IsDeclined: the run that has changed the store had --deleted-rows none.
	IsDeclined bool `json:"declined,omitempty"`
}

// ReadNote returns the note of the rewind tx. If that cannot be read, it is empty.
func ReadNote(fs fsys.FS, tx *journal.Tx) Note {
	var stored storedNote
	content, err := fsys.ReadFile(fs, fs.PathJoin(tx.UndoDir(), noteName), fsys.SmallFile)
	if err != nil || json.Unmarshal(content, &stored) != nil {
		return Note{}
	}
	return stored.upgrade()
}

// AddToNote adds to the note of the rewind tx, durably.
func AddToNote(fs fsys.FS, tx *journal.Tx, more Note) error {
	n := ReadNote(fs, tx)
	n.IsDeclined = n.IsDeclined || more.IsDeclined
	for _, f := range more.Files {
		if !slices.Contains(n.Files, f) {
			n.Files = append(n.Files, f)
		}
	}
	content, _ := json.Marshal(n) // it has only strings, numbers and booleans
	return fsys.ReplaceFile(fs, fs.PathJoin(tx.UndoDir(), noteName), ".tmp", content, tx.UndoDir())
}
