package journal

import (
	"bytes"
	"encoding/json"
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/jsonlines"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// plan.json and result.json of a repair with a plan grow with the regions, so their lists follow a
// header (package jsonlines). A file without a header is read entirely.

// Plan decodes the header of plan.json.
func (t *Tx) Plan(v any) error { return t.read("plan.json", jsonlines.ReadHeader, v) }

// PlanWithLists decodes the entire plan.json.
func (t *Tx) PlanWithLists(v any) error { return t.read("plan.json", io.ReadAll, v) }

// Result decodes the header of result.json. Without that file the error is os.ErrNotExist.
func (t *Tx) Result(v any) error { return t.read("result.json", jsonlines.ReadHeader, v) }

// ResultWithLists is Result for the entire file.
func (t *Tx) ResultWithLists(v any) error { return t.read("result.json", io.ReadAll, v) }

func (t *Tx) read(name string, read func(io.Reader) ([]byte, error), v any) error {
	return readPart(t.fs, t.fs.PathJoin(t.journalDir, name), MaxPlanFile, read, v)
}

// MaxPlanFile is the size of the largest plan file, in bytes.
const MaxPlanFile = jsonlines.MaxSize

// readJSON decodes a file of at most limit bytes.
func readJSON(fs fsys.FS, path string, limit int64, v any) error {
	return readPart(fs, path, limit, io.ReadAll, v)
}

// readPart is readJSON for the text that read takes from the file.
func readPart(fs fsys.FS, path string, limit int64, read func(io.Reader) ([]byte, error),
	v any) error {
	f, _, err := fsys.OpenAtMost(fs, path, limit)
	if err != nil {
		return err
	}
	defer f.Close()
	b, err := read(&untilZero{r: f})
	if err != nil {
		return errs.IO("read", path, err)
	}
	return decodeJSON(path, b, v)
}

// untilZero ends after a zero byte, which no JSON has. So a file that damage has enlarged need not
// fit into memory.
type untilZero struct {
	r       io.Reader
	hasSeen bool
}

func (z *untilZero) Read(b []byte) (int, error) {
	if z.hasSeen {
		return 0, io.EOF
	}
	n, err := z.r.Read(b)
	if i := bytes.IndexByte(b[:n], 0); i >= 0 {
		z.hasSeen = true
		return i + 1, nil
	}
	return n, err
}

func decodeJSON(path string, b []byte, v any) error {
	if err := json.Unmarshal(b, v); err != nil {
		return &errs.Error{Class: errs.ErrCorrupt, Op: "read", Path: path, Err: err,
			Advice: hint.Words("restore this file of tikv-repair from a copy, or move the " +
				"saved files back by hand")}
	}
	return nil
}
