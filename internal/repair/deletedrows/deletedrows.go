package deletedrows

import (
	"cmp"
	"math"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// None is the value of --deleted-rows that asks for no file.
const None = "none"

// Options say where the file may be. The zero value saves none.
type Options struct {
	FS fsys.FS
	// File is the value of --deleted-rows: an absolute path, None, or "" for the default.
	File string
	// Dirs are the directories for the default file, the preferred one first.
	Dirs []string
	// Flag is the one that names the file; "" is --deleted-rows.
	Flag string
}

// IsDemanded tells whether the operator has named a file. The command fails without it.
func (o Options) IsDemanded() bool { return o.File != "" && o.File != None }

// FileStatus says where the deleted rows are, or why they are not saved.
type FileStatus struct {
	// File is "" if NotSaved is set. Saved is false until the file is complete.
	File     string `json:"file,omitempty"`
	Saved    bool   `json:"saved"`
	NotSaved Reason `json:"not_saved,omitempty"`
	// Error explains Failed, Missing and Damaged.
	Error string `json:"error,omitempty"`
	// Estimate is that of a file that is yet to be written, and else zero.
	Estimate Estimate `json:"-"`
}

// Reason says why there is no file.
type Reason string

// The reasons.
const (
	Declined  Reason = "declined"
	ByPlan    Reason = "plan-file"
	Encrypted Reason = "encrypted"
	TooLarge  Reason = "too-large"
	Failed    Reason = "failed"
	// Continued: an earlier run has begun the rewind without a file.
	Continued Reason = "continued"
	// Missing: the file of an earlier run is on another machine.
	Missing Reason = "missing"
	// Damaged: the versions cannot be listed.
	Damaged Reason = "damaged"
)

// Failure returns the status of a file that could not be made.
func Failure(err error) *FileStatus { return &FileStatus{NotSaved: Failed, Error: err.Error()} }

// MaySave tells whether a rewind writes the file at once, at least if it deletes few rows.
func (o Options) MaySave(isEncrypted bool) bool {
	return o.IsDemanded() || o.FS != nil && o.File == "" && !isEncrypted
}

// FindObstacle returns the status for a rewind that writes no file; nil if it must write one.
func (o Options) FindObstacle(c *Count, isEncrypted bool) *FileStatus {
	switch {
	case o.File == None:
		return &FileStatus{NotSaved: Declined}
	case o.FS == nil:
		return &FileStatus{NotSaved: ByPlan}
	case o.IsDemanded():
		return nil
	case c.Damage != nil:
		return &FileStatus{NotSaved: Damaged, Error: c.Damage.Error()}
	case isEncrypted: // the file is not
		return &FileStatus{NotSaved: Encrypted}
	case c.Txns == nil || c.IsScattered:
		return &FileStatus{NotSaved: TooLarge}
	}
	return nil
}

// Recall returns the status for a rewind that an earlier run has begun. f is the file of that run,
// if it has one. It fails if the operator names another file: the plan cannot change any more.
func (o Options) Recall(f plan.RowsFile, t mvcc.TS) (*FileStatus, error) {
	saved := f.Path
	if o.IsDemanded() && o.File != saved {
		return nil, &errs.Error{Class: errs.ErrUsage, Op: "save the deleted rows in", Path: o.File,
			Reason: "an earlier run has begun this rewind, with " + cmp.Or(saved, "no file"),
			Advice: hint.Words("omit --deleted-rows; the command deleted-rows saves them later")}
	}
	if saved == "" {
		return &FileStatus{NotSaved: Continued}, nil
	}
	if o.FS != nil {
		if o.checkDir(o.FS.PathDir(saved)) != nil {
			return &FileStatus{NotSaved: Missing,
				Error: "the first run has chosen " + saved + ", which is not on this machine"}, nil
		}
		if Examine(o.FS, f, t, math.MaxInt64) != "" { // it may be of another rewind
			return &FileStatus{File: saved}, nil
		}
	}
	return &FileStatus{File: saved, Saved: true}, nil
}

// FinishEarlier completes the saving of a file by an earlier run, which may have been killed right
// after the file got its name.
func (o Options) FinishEarlier(path string) error {
	if o.FS == nil {
		return nil
	}
	fsys.RemoveAbandoned(o.FS, o.FS.PathDir(path))
	return fsys.SyncDir(o.FS, o.FS.PathDir(path))
}

// Why words NotSaved.
func (r *FileStatus) Why() string {
	switch r.NotSaved {
	case Declined:
		return "the command has --deleted-rows none"
	case ByPlan:
		return "apply writes no file"
	case Encrypted:
		return "the stores are encrypted, and the file would not be"
	case TooLarge:
		return "the rewind deletes more than " + humanize.Number(MaxListed) +
			" records, or changes files of more than " + humanize.Bytes(rewrite.MaxSmallFileBytes)
	case Continued:
		return "the first run of this repair wrote no file"
	}
	return r.Error
}

// IsLater tells whether the operator should get the file from the command deleted-rows.
func (r *FileStatus) IsLater() bool {
	return r.NotSaved != "" && r.NotSaved != Declined && r.NotSaved != Damaged
}
