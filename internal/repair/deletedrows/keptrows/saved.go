package keptrows

import (
	"encoding/json"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
)

// savedName is a file among the undo files. It lists the deleted-rows files that were made of them,
// as paths of the control host. So discard learns of them on any machine.
const savedName = "rows-saved.json"

type savedNote struct {
	Files []string `json:"files"`
}

// ListSaved returns the files of NoteSaved. If the note cannot be read, there are none.
func ListSaved(fs fsys.FS, tx *journal.Tx) []string {
	var note savedNote
	content, err := fsys.ReadFile(fs, fs.PathJoin(tx.Backup(), savedName), fsys.SmallFile)
	if err != nil || json.Unmarshal(content, &note) != nil {
		return nil
	}
	return note.Files
}

// NoteSaved records durably that a file has the rows of the undo files of tx.
func NoteSaved(fs fsys.FS, tx *journal.Tx, file string) error {
	files := ListSaved(fs, tx)
	if slices.Contains(files, file) {
		return nil
	}
	content, _ := json.Marshal(savedNote{append(files, file)}) // it has only strings
	return fsys.ReplaceFile(fs, fs.PathJoin(tx.Backup(), savedName), ".tmp", content, tx.Backup())
}
