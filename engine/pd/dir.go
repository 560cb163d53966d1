// Package pd reads the data directory of a stopped PD server: what it knows of the cluster, and how
// sure that is. It writes nothing.
//
// docs/internals/formats/pd-data.md is the reference. Section numbers in comments refer to it.
package pd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
	"github.com/tikv-repair/tikv-repair/engine/pd/regionmeta"
)

// Parts of a PD data directory (section 1).
const (
	memberDir    = "member"
	hotRegionDir = "hot-region"
	drStateFile  = "DR_STATE"
	joinFile     = "join"
	lockFile     = "LOCK"
)

// StagedMember is the directory in which resume prepares the files that replace member/.
const StagedMember = "member.new"

// isHalfReplaced tells whether resume was killed between its two renames. The directory must not
// pass for an empty one then: a new PD would replace it.
func isHalfReplaced(fs fsys.FS, dir string) bool {
	return isDir(fs, dir, StagedMember) && !isDir(fs, dir, memberDir)
}

func isDir(fs fsys.FS, elem ...string) bool {
	st, err := fs.Stat(fs.PathJoin(elem...))
	return err == nil && st.IsDir()
}

// Is tells whether dir looks like a PD data directory.
func Is(fs fsys.FS, dir string) bool {
	if isDir(fs, dir, memberDir, "snap") || isDir(fs, dir, memberDir, "wal") ||
		isHalfReplaced(fs, dir) {
		return true
	}
	hasCache := isDir(fs, dir, regionmeta.Dir) || isDir(fs, dir, hotRegionDir)
	if hasCache && !isDir(fs, dir, "db") {
		return true // it has lost etcd's files
	}
	return permissionError(fs, dir) != nil && isDir(fs, dir, memberDir)
}

// permissionError returns the error if this user may not look into dir. PD and etcd give their
// directories mode 0700.
func permissionError(fs fsys.FS, dir string) error {
	if _, err := fs.Stat(fs.PathJoin(dir, memberDir, "snap")); errors.Is(err, os.ErrPermission) {
		return err
	}
	return nil
}

// Inside tells whether dir is a part of a PD data directory: member/, member/snap, region-meta.
func Inside(fs fsys.FS, dir string) bool {
	above := filepath.Dir(filepath.Clean(dir))
	return !isDir(fs, dir, "db") && (Is(fs, above) || Is(fs, filepath.Dir(above)))
}

// check returns nil if dir is a PD data directory. Otherwise the error has class ErrNotStore and
// says what dir is instead, or has class ErrIO if dir cannot be read.
func check(fs fsys.FS, dir string) error {
	notPD := func(reason, next string) error {
		return &errs.Error{Class: errs.ErrNotStore, Op: "open PD directory", Path: dir,
			Reason: reason, Advice: hint.Words(next)}
	}
	if isHalfReplaced(fs, dir) {
		return &errs.Error{Class: errs.ErrPartial, Op: "open PD directory", Path: dir,
			Reason: "resume was interrupted while it replaced the files of this member",
			Advice: hint.Words("on its host, finish that: mv " +
				hint.Quote(fs.PathJoin(dir, StagedMember)) + " " +
				hint.Quote(fs.PathJoin(dir, memberDir)))}
	}
	if Is(fs, dir) {
		return nil
	}
	st, err := fs.Stat(dir)
	above := filepath.Dir(filepath.Clean(dir))
	switch {
	case errors.Is(err, os.ErrNotExist):
		return notPD("there is no such directory", "")
	case err != nil:
		return errs.IO("open PD directory", dir, err)
	case !st.IsDir():
		return notPD("this is a file, not a directory", "name PD's data directory (data-dir)")
	case isDir(fs, dir, "db"):
		return notPD("this is a TiKV data directory, not PD's", "name PD's data directory "+
			"(data-dir of pd-server), which has a directory member/ in it")
	case Is(fs, above):
		return notPD("this is a part of a PD data directory", "name "+above+" instead")
	case Is(fs, filepath.Dir(above)):
		return notPD("this is a part of a PD data directory",
			"name "+filepath.Dir(above)+" instead")
	}
	if err := permissionError(fs, dir); err != nil {
		return errs.IO("open PD directory", dir, err)
	}
	if data := engine.DeployedData(fs, dir, "pd"); data != "" {
		return notPD("this is a TiUP deploy directory; the data directory is "+data,
			"name "+hint.Quote(data)+" instead")
	}
	return notPD("there is no member/ with etcd's files in it",
		"name PD's data directory (data-dir of pd-server)")
}

// LockAs locks the files that a running PD locks: those of etcd, and region-meta/LOCK. A writer
// keeps other readers out as well. It creates no file. If PD runs, the error has class ErrInUse,
// and names the process if the kernel shows it.
func LockAs(fs fsys.FS, dir string, mode fsys.LockMode) (*fsys.Held, error) {
	l := new(fsys.Held)
	etcdLocks, err := etcd.Lock(fs, fs.PathJoin(dir, memberDir), mode)
	if err != nil {
		return nil, err
	}
	*l = append(*l, etcdLocks)
	path := fs.PathJoin(dir, regionmeta.Dir, lockFile)
	there, err := fsys.Exists(fs, path)
	// If region-meta is no directory, it has no lock file, and err does not matter.
	if err != nil && isDir(fs, dir, regionmeta.Dir) {
		return nil, errors.Join(err, l.Close())
	}
	if there {
		c, err := fs.LockFile(path, fsys.Flock, mode)
		if lockErr, ok := errors.AsType[*errs.Error](err); ok && lockErr.Class == errs.ErrInUse {
			lockErr.Advice = hint.Words("stop pd-server on this directory, then run the command " +
				"again; if the cluster serves, keep a majority of the PD members running")
		}
		if err != nil {
			return nil, errors.Join(err, l.Close())
		}
		*l = append(*l, c)
	}
	return l, nil
}

// Certainty says how sure it is that a record is part of the cluster's state.
type Certainty string

// The certainties of a record.
const (
	// Certain: a majority of PD's members had it.
	Certain Certainty = "committed"
	// Superseded: it was committed, and later replaced.
	Superseded Certainty = "superseded"
	// Copied: a copy in a file, written without fsync and best effort.
	Copied Certainty = "copy"
	// Absent: there is no such record, which means its default.
	Absent Certainty = "absent"
)

// Source says where a number comes from.
type Source struct {
	Dir       string    `json:"dir"`
	Key       string    `json:"key,omitempty"`
	File      string    `json:"file,omitempty"`
	Revision  int64     `json:"mod_revision,omitempty"`
	Certainty Certainty `json:"certainty"`
}

func (s Source) String() string {
	if s.File != "" {
		return fmt.Sprintf("file %s, a %s", s.File, s.Certainty)
	}
	if s.Certainty == Absent {
		return "no key " + s.Key
	}
	return fmt.Sprintf("%s, revision %d, %s", s.Key, s.Revision, s.Certainty)
}
