package commit

import (
	"encoding/json"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// MaxResultFile is the size of the largest file with results, in bytes.
const MaxResultFile = 1 << 30

// ReadJSON reads a JSON file that this tool has written. kind names the file in errors.
func ReadJSON(fs fsys.FS, path, kind string, v any) error {
	b, err := fsys.ReadJSONText(fs, path, MaxResultFile)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(b, v); err != nil {
		return NotOurs(path, kind, fsys.WithLine(b, err))
	}
	return nil
}

// NotOurs is the error for a file that this tool has not written.
func NotOurs(path, kind string, err error) error {
	return &errs.Error{Class: errs.ErrPlanMismatch, Op: "read " + kind, Path: path, Err: err,
		Advice: hint.Words("pass an unchanged file that tikv-repair has written")}
}

// WriteJSON writes a JSON file for people and for ReadJSON.
func WriteJSON(fs fsys.FS, path string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return fsys.WriteOutputBytes(fs, path, append(b, '\n'))
}
