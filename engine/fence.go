package engine

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"syscall"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// PanicMark is the file that keeps TiKV from starting as long as it exists (tikv/tikv master
// components/tikv_util/src/lib.rs panic_mark_file_path). TiKV writes it, empty, when it finds its
// data corrupted.
const PanicMark = "panic_mark_file"

// fenceLine starts the line of the file that holds the plan's id.
const fenceLine = "tikv-repair plan: "

// fenceTemp is the name under which the fence is written before it is renamed. TiKV ignores this
// file.
const fenceTemp = PanicMark + ".tikv-repair.tmp"

// undoRoot is the directory of all undo files in a data directory.
const undoRoot = "tikv-repair"

// Fence is the content of an existing panic_mark_file.
type Fence struct {
	PlanID string // of our plan; "" when the file is not ours
	Ours   bool
	Raw    []byte // the file's content
}

// ReadFence reads the panic_mark_file of a data directory. It returns (nil, nil) if there is none.
func ReadFence(fs fsys.FS, dir string) (*Fence, error) {
	name := fs.PathJoin(dir, PanicMark)
	if ok, err := fsys.Exists(fs, name); errors.Is(err, syscall.ENOTDIR) {
		// dir is no directory. checkStore has the better message for that.
		const acceptTablets = true
		return nil, cmp.Or(checkStore(fs, dir, acceptTablets), err)
	} else if err != nil || !ok {
		return nil, err
	}
	b, err := fsys.ReadFile(fs, name, fsys.SmallFile)
	if err != nil {
		return nil, err
	}
	f := parseFence(b)
	if len(b) > 0 && len(bytes.Trim(b, "\x00")) == 0 {
		f.PlanID = guessZeroedFencePlan(fs, dir, len(b))
		f.Ours = f.PlanID != ""
	}
	return &f, nil
}

// editOrder has the fields of a journal by which journal.List sorts.
type editOrder struct {
	Sequence int
	Started  string
}

func (o editOrder) isAfter(p editOrder) bool {
	return cmp.Or(cmp.Compare(o.Sequence, p.Sequence), cmp.Compare(o.Started, p.Started)) > 0
}

// guessZeroedFencePlan returns the plan id for a panic_mark_file that has only NUL bytes; "" if no
// repair has undo files. A copy of a failing disk has zeros for unreadable blocks. TiKV's own file
// is empty, so such a file was a fence.
//
// It prefers the repairs whose fence has this size. Among equals it takes the newest, because no
// repair begins while the store has the fence of another.
func guessZeroedFencePlan(fs fsys.FS, dir string, size int) (id string) {
	root := fs.PathJoin(dir, undoRoot)
	names, err := fs.List(root)
	if err != nil {
		return ""
	}
	bestFits, bestOrder := false, editOrder{}
	for _, name := range names {
		var j struct {
			Dir string
			editOrder
		}
		b, err := fsys.ReadFile(fs, fs.PathJoin(root, name, "journal.json"), fsys.LargeFile)
		if err != nil || json.Unmarshal(b, &j) != nil || checkPlanID(name) != nil {
			continue
		}
		fits := len(fenceText(j.Dir, name)) == size
		fitsBetter := fits && !bestFits
		equalButNewer := fits == bestFits && j.isAfter(bestOrder)
		if id == "" || fitsBetter || equalButNewer {
			id, bestFits, bestOrder = name, fits, j.editOrder
		}
	}
	return id
}

// parseFence finds the line with the plan id. The file is not ours if it has no such line, several,
// or an id that we would not have written.
//
//	any text
//	tikv-repair plan: <plan id>\n
//	any text
func parseFence(b []byte) Fence {
	f := Fence{Raw: b}
	for line := range bytes.Lines(b) {
		id, ok := strings.CutPrefix(string(line), fenceLine)
		if !ok {
			continue
		}
		id, complete := strings.CutSuffix(id, "\n")
		if !complete || f.Ours || checkPlanID(id) != nil {
			return Fence{Raw: b}
		}
		f.PlanID, f.Ours = id, true
	}
	return f
}

// TakeOverMark writes the fence of a plan durably. It replaces any panic_mark_file, so the caller
// must have saved that file. It does so by rename: there is a panic_mark_file at every moment, and
// after a power failure a rerun never takes an incomplete fence for TiKV's own file.
func TakeOverMark(fs fsys.FS, dir, planID string) error {
	if err := checkPlanID(planID); err != nil {
		return err
	}
	tmp := fs.PathJoin(dir, fenceTemp)
	like := fsys.ModelDir(fs, dir)
	if err := fsys.WriteFileSync(fs, tmp, fenceText(dir, planID), like); err != nil {
		return err
	}
	if err := errs.IO("rename", tmp, fs.Rename(tmp, fs.PathJoin(dir, PanicMark))); err != nil {
		return err
	}
	return fsys.SyncDir(fs, dir)
}

// RemoveFence removes the fence of a plan durably. If there is no panic_mark_file, that is no
// error. If the file belongs to another plan or to TiKV, it remains and the error has class
// ErrPlanMismatch.
func RemoveFence(fs fsys.FS, dir, planID string) error {
	if err := checkPlanID(planID); err != nil {
		return err
	}
	there, err := ReadFence(fs, dir)
	if err != nil {
		return err
	}
	if there != nil {
		name := fs.PathJoin(dir, PanicMark)
		if there.PlanID != planID {
			return fenceMismatchError(name, there, planID)
		}
		if err := errs.IO("remove", name, fs.Remove(name)); err != nil {
			return err
		}
	}
	return fsys.SyncDir(fs, dir)
}

func fenceMismatchError(name string, there *Fence, planID string) error {
	e := &errs.Error{Class: errs.ErrPlanMismatch, Op: "fence", Path: name}
	if there.Ours {
		e.Reason = fmt.Sprintf("the store has the fence of plan %s, this is plan %s", there.PlanID,
			planID)
		e.Advice = hint.Words("finish, release or undo plan " + there.PlanID + " first")
	} else {
		e.Reason = "the file is not tikv-repair's: TiKV writes it when it finds its data corrupted"
		e.Advice = hint.Words("find the reason in TiKV's log first")
	}
	return e
}

func checkPlanID(id string) error {
	ok := id != "" && len(id) <= 128
	for _, c := range []byte(id) {
		digit := c >= '0' && c <= '9'
		letter := (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z')
		if !digit && !letter && c != '-' && c != '_' && c != '.' {
			ok = false
		}
	}
	if !ok {
		return &errs.Error{Class: errs.ErrUsage, Op: "fence",
			Reason: fmt.Sprintf("%q is not a plan id", id)}
	}
	return nil
}

func fenceText(dir, planID string) []byte {
	return fmt.Appendf(
		nil,
		`This store is being repaired. TiKV does not start while this file exists: do not delete it by hand.
%s%s
To see what was done and what is left to do, type:
  %s
`,
		fenceLine,
		planID,
		// Quote keeps only the line breaks at the end of a path. None may start a line here.
		hint.Say("`status %D`", strings.TrimRight(dir, "\n")),
	)
}

// FreeSpace returns the number of bytes that can still be written to the file system of dir.
func FreeSpace(fs fsys.FS, dir string) (uint64, error) {
	u, err := fs.GetDiskUsage(dir)
	if err != nil {
		return 0, errs.IO("get free space of", dir, err)
	}
	return u.AvailBytes, nil
}
