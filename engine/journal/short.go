package journal

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// plan.json and result.json grow with the number of regions, but status, undo and discard need only
// a few of their facts. So each of the two files can have a short form beside it.
//
// A short form is only a cache. Its first line is a checksum of the rest, and of the size and time
// of the entire file. If the short form is missing or damaged, or if the entire file has changed,
// readers take the entire file.

// shortSuffix ends the name of a short form, after the name of the entire file.
const shortSuffix = ".short"

// WithShort is a plan or a result, together with its short form. Short must encode to the same JSON
// as Entire, apart from the values that it leaves out.
type WithShort struct{ Entire, Short any }

// Short returns a copy of t whose Plan and Result read the short forms, if these exist.
func (t *Tx) Short() *Tx {
	short := *t
	short.prefersShort = true
	return &short
}

// writeWithShort lets write store v at path. If v is a WithShort, it also stores the short form.
func writeWithShort(fs fsys.FS, path string, v any, write func(fsys.FS, string, any) error) error {
	both, hasShort := v.(WithShort)
	if !hasShort {
		return write(fs, path, v)
	}
	text, err := json.Marshal(both.Short)
	if err != nil {
		return fmt.Errorf("encode %s: %w", path+shortSuffix, err)
	}
	if err := write(fs, path, both.Entire); err != nil {
		return err
	}
	sum, err := sumOfShort(fs, path, text)
	if err != nil {
		return err
	}
	return fsys.WriteFileSync(fs, path+shortSuffix, fmt.Appendf(nil, "%s\n%s", sum, text), private)
}

// sumOfShort returns the checksum of text as the short form of the file at path.
func sumOfShort(fs fsys.FS, path string, text []byte) (string, error) {
	st, err := fs.Stat(path)
	if err != nil {
		return "", errs.IO("stat", path, err)
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %d %s", st.Size(), st.ModTime().UnixNano(), text))
	return fmt.Sprintf("%x", sum), nil
}

// readRecorded decodes the plan or the result of t.
func (t *Tx) readRecorded(name string, v any) error {
	path := t.fs.PathJoin(t.backup, name)
	if t.prefersShort {
		// After an error here, the checksum does not match.
		content, _ := fsys.ReadFile(t.fs, path+shortSuffix, fsys.MediumFile)
		stored, text, _ := bytes.Cut(content, []byte("\n"))
		if sum, err := sumOfShort(t.fs, path, text); err == nil && sum == string(stored) {
			return decodeJSON(path+shortSuffix, text, v)
		}
	}
	return readJSON(t.fs, path, MaxPlanFile, v)
}
