package clean

import (
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/inspect/diskusage"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// SpaceOptions of Space.
type SpaceOptions struct {
	Open    scan.Options
	DryRun  bool
	Preview func(*SpaceResult)
	Confirm func() (bool, error)
}

// SpaceResult is the preview and the result of Space.
type SpaceResult struct {
	State  string              `json:"state"` // unchanged, dry-run or done
	Stores []*diskusage.Report `json:"stores"`
	Bytes  int64               `json:"bytes"` // of all files that are deleted
}

// Locate implements rpc.Located.
func (r *SpaceResult) Locate(h rpc.Host) {
	for _, s := range r.Stores {
		s.Locate(h)
	}
}

// Spell replaces the next steps.
func (r *SpaceResult) Spell(spell hint.Speller) { diskusage.Reports(r.Stores).Spell(spell) }

// Space deletes the files that diskusage.Find lists, for good. It needs no free space, so it works
// on a full disk. It locks all stores before it deletes the first file.
//
//	crash in between: some files are left; a rerun deletes them.
func Space(fs fsys.FS, dirs []string, o SpaceOptions) (*SpaceResult, error) {
	res := &SpaceResult{State: commit.StateUnchanged}
	for i, dir := range dirs {
		if pd.Is(fs, dir) || slices.Contains(dirs[:i], dir) {
			return nil, &errs.Error{Class: errs.ErrUsage, Op: "clean --space", Path: dir,
				Reason: "the directory is specified twice, or belongs to PD",
				Advice: hint.Words("pass each data directory of TiKV once")}
		}
		l, locks, err := commit.LockStore(fs, dir, o.Open.Overrides, fsys.LockToWrite(o.DryRun))
		if err != nil {
			return nil, err
		}
		defer locks.Close()
		r, err := diskusage.Find(fs, l, diskusage.Options{Open: o.Open})
		if err != nil {
			return nil, err
		}
		res.Stores = append(res.Stores, r)
		res.Bytes += r.Bytes
		if len(r.Groups) > 0 {
			res.State = commit.StateDryRun
		}
	}
	if o.Preview != nil {
		o.Preview(res)
	}
	if o.DryRun || res.State == commit.StateUnchanged {
		return res, nil
	}
	if err := commit.Ask("clean --space", strings.Join(dirs, ", "), o.Confirm); err != nil {
		return nil, err
	}
	fs = fsys.Intact(fs) // refuses all changes once the disk has failed
	for _, r := range res.Stores {
		for _, g := range r.Groups {
			if err := deleteGroup(fs, g); err != nil {
				return res, err
			}
		}
	}
	res.State = commit.StateDone
	return res, nil
}

func deleteGroup(fs fsys.FS, g *diskusage.Group) error {
	for _, f := range g.Files {
		if err := fs.Remove(f.Path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return &errs.Error{Class: errs.ErrIO, Op: "delete", Path: f.Path, Err: err,
				Advice: hint.Words("look for the cause in the kernel's log and permissions, " +
					"then run the same command again")}
		}
	}
	return fsys.SyncDir(fs, g.Dir)
}

// FindSpace lists the files of a store that can be deleted. It writes nothing. With
// o.Open.Running, TiKV may run on the store.
func FindSpace(fs fsys.FS, dir string, o diskusage.Options) (*diskusage.Report, error) {
	l, locks, err := commit.LockStore(fs, dir, o.Open.Overrides, fsys.LockShared)
	// A fence means that a repair is at work, and not TiKV.
	if errors.Is(err, errs.ErrInUse) && !errors.Is(err, errs.ErrOtherRun) &&
		o.Open.Running != nil && l != nil && !l.HasPanicMark {
		o.IsRunning = true
		return diskusage.Find(fs, l, o)
	}
	if err != nil {
		return nil, err
	}
	defer locks.Close()
	return diskusage.Find(fs, l, o)
}
