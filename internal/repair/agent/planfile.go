package agent

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
)

// LimitPlanFile returns a writer that fails above journal.MaxPlanFile.
func LimitPlanFile(w io.Writer) io.Writer {
	return &limitedWriter{w: w, left: journal.MaxPlanFile}
}

type limitedWriter struct {
	w    io.Writer
	left int64
}

func (l *limitedWriter) Write(b []byte) (int, error) {
	if l.left -= int64(len(b)); l.left < 0 {
		return 0, fmt.Errorf("the plan has more than %d GiB; to save the rows without a repair, "+
			"use the command dump", journal.MaxPlanFile>>30)
	}
	return l.w.Write(b)
}

// ReadPlan reads a plan file, or the plan.json that apply left in the undo files of a store. It
// refuses a plan that was edited.
func ReadPlan(fs fsys.FS, path string) (*plan.Plan, error) {
	p, err := ReadOutlineWithRows(fs, path)
	if err != nil {
		return nil, err
	}
	return p.WithPart(plan.AllStores)
}

// ReadOutlineWithRows is ReadPlan for the outline: see plan.DecodeOutline.
func ReadOutlineWithRows(fs fsys.FS, path string) (*plan.Plan, error) {
	p, f, err := readOutline(fs, path)
	if err != nil {
		return nil, err
	}
	return f.withRows(fs, fs.PathDir(path), p)
}

// ReadOutline needs no master key, so the parts of its outline may lack their rows.
func ReadOutline(fs fsys.FS, path string) (*plan.Plan, error) {
	p, _, err := readOutline(fs, path)
	return p, err
}

// readOutline also returns the other content of a plan.json among undo files; a plan file has none.
func readOutline(fs fsys.FS, path string) (p *plan.Plan, f *undoPlanFile, _ error) {
	st, err := fs.Stat(path)
	if err != nil {
		return nil, nil, errs.IO("open", path, err)
	}
	defer progress.Begin(fs, "reading "+path).Reads(st.Size()).End()
	b, err := readPlanText(fs, path)
	if err != nil {
		return nil, nil, err
	}
	if f = new(undoPlanFile); json.Unmarshal(b, f) == nil && f.Cluster != nil {
		p, err = f.decodeOutline()
	} else if p, err = plan.DecodeOutline(b); err == nil && p.ExcerptOf != "" {
		err = errors.New("this is only the header of a plan")
	}
	if err != nil {
		next := "make the plan again"
		if newer, ok := errors.AsType[*plan.NewerError](err); ok {
			next = "use tikv-repair " + newer.Tool + ", which made the plan"
		}
		return nil, nil, &errs.Error{Class: errs.ErrPlanMismatch, Op: "read plan", Path: path,
			Err: fsys.WithLine(b, err), Advice: hint.Words(next)}
	}
	return p, f, nil
}

// readPlanText returns the content of a file. It packs a plan in lines while it reads, so that the
// text need not fit into memory. Only a file that begins as the tool writes it may be very large.
func readPlanText(fs fsys.FS, path string) ([]byte, error) {
	const ofOtherFile = 1 << 30
	if fsys.IsStream(fs, path) {
		return fsys.ReadJSONText(fs, path, ofOtherFile)
	}
	f, _, err := fsys.OpenAtMost(fs, path, journal.MaxPlanFile)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	in := bufio.NewReader(f)
	switch start, _ := in.Peek(len(plan.FileStart)); { // after an error, ReadJSONText reports it
	case string(start) == plan.FileStart:
		return plan.Pack(func(w io.Writer) error {
			_, err := io.Copy(w, in)
			return errs.IO("read", path, err)
		})
	case bytes.HasPrefix(start, []byte(`{"`)):
		return fsys.ReadJSONText(fs, path, journal.MaxPlanFile)
	}
	return fsys.ReadJSONText(fs, path, ofOtherFile)
}

// WritePlan writes a plan file completely or not at all. See fsys.WriteOutput.
func WritePlan(fs fsys.FS, path string, p *plan.Plan) error {
	if err := collect.MayReplace(fs, path, collect.PlanFile); err != nil {
		return err
	}
	defer progress.Begin(fs, "writing "+path).End()
	return fsys.WriteOutput(fs, fs, path, func(w io.Writer) error {
		return errs.IO("write", path, p.Write(LimitPlanFile(w)))
	})
}

// instead returns the next step for a plan that this version cannot carry out.
func instead(p *plan.Plan) hint.Message {
	var again hint.Message
	switch {
	case !OneCommand(p.PlanID):
		again = hint.Say("`collect DIR -o FILE` on each store, and plan again with all reports")
	case p.ToTS == 0:
		again = hint.Say("`recover --pd PD-DIR DIR…`")
	default:
		again = hint.Say("`reset --to-ts %s --pd PD-DIR DIR…`", p.ToTS)
	}
	return hint.Say("`undo DIR`, on each store that the plan has fenced; then %s", again)
}

// OneCommand tells whether `recover` or `reset` made the plan for several directories. It is false
// for a plan by `plan`. In the first release, recover had the name "drop-peers".
func OneCommand(planID string) bool {
	return slices.ContainsFunc([]string{"recover-", "reset-", "drop-peers-"},
		func(command string) bool { return strings.HasPrefix(planID, command) })
}
