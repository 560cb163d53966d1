package pd

import (
	"errors"
	"regexp"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
	"github.com/tikv-repair/tikv-repair/engine/pd/regionmeta"
)

// A fault is damage in the directory of a PD member. Its Cure names the remedy, and Starts is set
// if PD starts in spite of the fault.

// FaultsOf returns the faults of a directory whose database Read could not read; nil for any other
// error.
func FaultsOf(err error) []pdstate.Fault {
	if e, ok := errors.AsType[*unreadableError](err); ok {
		return e.faults
	}
	return nil
}

// unreadableError is the cause of an error of Read if the database cannot be read.
type unreadableError struct {
	error
	faults []pdstate.Fault
}

func (e *unreadableError) Unwrap() error { return e.error }

// findStartFaults returns the damage that PD would meet at its start, each with its cure. It checks
// all that PD opens (tikv/pd release-8.5 server/server.go startEtcd and startServer,
// server/join/join.go).
func findStartFaults(fs fsys.FS, dir string, start *etcd.Start) ([]pdstate.Fault, error) {
	// The simulated start of etcd has three outcomes:
	//   - The start fails, but works without the files in Spare. The cure is to move them away.
	//   - The start fails in any case. The member is lost, and must be replaced.
	//   - The start works. Passed is damage that etcd gets past by itself, so its cure is "".
	var out []pdstate.Fault
	switch {
	case len(start.Spare) > 0:
		out = append(out, newMoveFault(start.Fails, start.Spare...))
	case start.Fails != nil: // other faults of this member do not matter
		f := newFault(start.Fails, pdstate.CureReplace)
		f.Dir = dir
		return []pdstate.Fault{f}, nil
	default:
		for _, err := range start.Passed {
			const noCure = ""
			f := newFault(err, noCure)
			f.Starts = true
			out = append(out, f)
		}
	}
	if len(start.Alarms) > 0 {
		out = append(out, pdstate.Fault{Path: fs.PathJoin(dir, memberDir), Cure: pdstate.CureDisarm,
			Alarms: start.Alarms, Reason: "etcd has raised the alarm NOSPACE: its database has " +
				"reached quota-backend-bytes"})
	}
	caches, err := DamagedCaches(fs, dir)
	if err != nil {
		return nil, err
	}
	join, err := joinFault(fs, dir)
	if err != nil {
		return nil, err
	}
	out = append(out, caches...)
	out = append(out, join...)
	for i := range out {
		out[i].Dir = dir
	}
	return out, nil
}

// newFault describes an error of class ErrCorrupt.
func newFault(err error, cure pdstate.Cure) pdstate.Fault {
	var e *errs.Error
	errors.As(err, &e)
	return pdstate.Fault{Path: e.Path, Reason: e.Path + ": " + errs.Reason(err), Cure: cure}
}

// newMoveFault describes an error whose cure is to move paths away.
func newMoveFault(err error, paths ...string) pdstate.Fault {
	f := newFault(err, pdstate.CureMove)
	f.Spare = paths
	return f
}

// DamagedCaches returns a fault for each damaged LevelDB of PD. PD can do without both: it fills
// region-meta from heartbeats, and hot-region is only a history for people.
func DamagedCaches(fs fsys.FS, dir string) ([]pdstate.Fault, error) {
	var out []pdstate.Fault
	for _, name := range []string{regionmeta.Dir, hotRegionDir} {
		path := fs.PathJoin(dir, name)
		starts, err := regionmeta.Simulate(fs, path)
		if errors.Is(err, errs.ErrCorrupt) {
			// The command clean sets a damaged directory aside. If the path is no directory, the
			// cure is to move it away.
			f := newFault(err, pdstate.CureClean)
			if !isDir(fs, path) {
				f = newMoveFault(err, path)
			}
			f.Dir, f.Path, f.Starts = dir, path, starts
			out = append(out, f)
		} else if err != nil {
			return nil, err
		}
	}
	return out, nil
}

// memberList is the content of the file join: NAME=URL,NAME=URL. It may be empty.
var memberList = regexp.MustCompile(`^([^=,]*=(https?|unixs?)://[^,\s]+:\d+(,|$))*$`)

// joinFault returns a fault if the file join exists, and is no list of members. PD reads this file
// if it is started with --join. A member needs the list only for its first start, so the cure is to
// move the file away.
func joinFault(fs fsys.FS, dir string) ([]pdstate.Fault, error) {
	path := fs.PathJoin(dir, joinFile)
	if there, err := fsys.Exists(fs, path); err != nil || !there {
		return nil, err
	}
	b, err := fsys.ReadFile(fs, path, fsys.SmallFile)
	if err != nil {
		return nil, err
	}
	if memberList.MatchString(strings.TrimSpace(string(b))) {
		return nil, nil
	}
	return []pdstate.Fault{newMoveFault(errs.Corruptf(path, 0, "this is no list of members"),
		path)}, nil
}
