package agent

import (
	"bufio"
	"cmp"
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

// ReadPlan reads a plan file, or the plan.json that apply left in a store's backup. It refuses a
// plan that was edited.
func ReadPlan(fs fsys.FS, path string) (*plan.Plan, error) {
	st, err := fs.Stat(path)
	if err != nil {
		return nil, errs.IO("open", path, err)
	}
	defer progress.Begin(fs, "reading "+path).Reads(st.Size()).End()
	b, err := fsys.ReadJSONText(fs, path, limitOfPlan(fs, path, st.Size()))
	if err != nil {
		return nil, err
	}
	p, err := decodePlan(b)
	if err != nil {
		next := "make the plan again"
		var newer *plan.NewerError
		if errors.As(err, &newer) {
			next = "use tikv-repair " + newer.Tool + ", which made the plan"
		}
		return nil, &errs.Error{Class: errs.ErrPlanMismatch, Op: "read plan", Path: path,
			Err: fsys.WithLine(b, err), Advice: hint.Words(next)}
	}
	return withRows(fs, fs.PathDir(path), p, func(v any) error {
		return errs.IO("read", path, json.Unmarshal(b, v))
	})
}

// limitOfPlan returns the most that ReadPlan reads of a file with a size. Only a file that begins
// as the tool writes it may be very large: ReadPlan need not decode its text into a second copy.
func limitOfPlan(fs fsys.FS, path string, size int64) int64 {
	const ofOtherFile = 1 << 30
	if size <= ofOtherFile {
		return ofOtherFile
	}
	f, err := fs.Open(path)
	if err != nil {
		return ofOtherFile
	}
	defer f.Close()
	head := make([]byte, 2)
	if fsys.ReadFullAt(f, path, head, 0) != nil || string(head) != `{"` {
		return ofOtherFile
	}
	return journal.MaxPlanFile
}

// decodePlan decodes a plan file, or the plan inside the plan.json of a backup.
func decodePlan(b []byte) (*plan.Plan, error) {
	var inBackup backupRecord
	if json.Unmarshal(b, &inBackup) == nil && inBackup.Cluster != nil {
		return inBackup.decodeClusterPlan()
	}
	return plan.DecodePlan(b)
}

// WritePlan writes a plan file completely or not at all. See fsys.WriteOutput.
func WritePlan(fs fsys.FS, path string, p *plan.Plan) error {
	if err := collect.MayReplace(fs, path, collect.PlanFile); err != nil {
		return err
	}
	defer progress.Begin(fs, "writing "+path).End()
	return fsys.WriteOutput(fs, fs, path, func(w io.Writer) error {
		b := bufio.NewWriterSize(w, 1<<20)
		writeErr := p.Write(LimitPlanFile(b))
		flushErr := b.Flush()
		return errs.IO("write", path, cmp.Or(writeErr, flushErr))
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

// errNoPlan means that a command has needed no plan, or that its release has stored none.
var errNoPlan = errors.New("the repair has no plan")

// PlanOf returns the plan in the backup of a repair. The error for a damaged one is ErrCorrupt.
// It needs no master key, so the plan may lack its rows.
func PlanOf(tx *journal.Tx) (*plan.Plan, error) {
	var r backupRecord
	if err := tx.Plan(&r); err != nil {
		return nil, err
	}
	return r.clusterPlan(tx)
}

// clusterPlan is PlanOf for a record that was read from tx.
func (r *backupRecord) clusterPlan(tx *journal.Tx) (*plan.Plan, error) {
	if r.Cluster == nil {
		return nil, errNoPlan
	}
	p, err := r.decodeClusterPlan()
	if err != nil && !errors.As(err, new(*plan.NewerError)) {
		err = &errs.Error{Class: errs.ErrCorrupt, Op: "read plan", Path: tx.Backup(), Err: err,
			Advice: hint.Say("`status DIR…`")}
	}
	return p, err
}
