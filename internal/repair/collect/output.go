package collect

import (
	"bytes"
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// FileKind is a kind of file that -o writes.
type FileKind string

// The kinds of files.
const (
	ReportFile FileKind = "report"
	PlanFile   FileKind = "plan"
	ResultFile FileKind = "result"
)

// MayReplace refuses to write a file of one kind over a report or a plan, which later steps need.
func MayReplace(fs fsys.FS, path string, with FileKind) error {
	if st, err := fs.Stat(path); err != nil || !st.Mode().IsRegular() {
		return nil // fsys.WriteOutput decides
	}
	f, err := fs.Open(path)
	if err != nil {
		return errs.IO("open", path, err)
	}
	defer f.Close()
	head, err := io.ReadAll(io.LimitReader(f, 256))
	if err != nil {
		return errs.IO("read", path, err)
	}
	old := with
	switch {
	case bytes.HasPrefix(head, []byte(zstdMagic)):
		old = ReportFile
	case bytes.HasPrefix(head, []byte(`{"format":`)) && bytes.Contains(head, []byte(`"plan_id":`)):
		old = PlanFile
	}
	if old == with {
		return nil
	}
	return &errs.Error{Class: errs.ErrUsage, Op: "write the " + string(with), Path: path,
		Reason: "this file is a " + string(old),
		Advice: hint.Say("specify another file with `-o`")}
}
