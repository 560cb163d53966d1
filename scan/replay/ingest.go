package replay

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

const beyondRegion = "the file that it ingests reaches beyond the region"

// openImportSST opens and verifies the file of an ingest command. If the file cannot be used,
// reason says why. lost is true if the file is missing or damaged. It is false if this tool only
// does not support the format.
func openImportSST(s *scan.Store, m *raftstate.SST, find importFinder) (x *rocks.External,
	reason string, lost bool, err error) {
	path, absent := find(m)
	if absent != "" {
		return nil, absent, true, nil
	}
	x, err = s.DB.External(m.CF, path)
	damaged := errors.Is(err, errs.ErrCorrupt)
	if damaged || errors.Is(err, errs.ErrUnsupported) {
		return nil, fmt.Sprintf("the file that it ingests cannot be used: %v", err), damaged, nil
	}
	return x, "", false, err
}

// importFinder finds the file that an ingest command names. If there is none, absent is the reason.
type importFinder func(m *raftstate.SST) (path, absent string)

// findImportFile finds the file of an ingest command in import/.
func findImportFile(s *scan.Store, m *raftstate.SST) (path, absent string) {
	names, err := s.FS.List(s.Layout.ImportDir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", err.Error()
	}
	for _, name := range names {
		if n, ok := raftstate.ParseImportName(name); ok && n.Holds(m) {
			return s.FS.PathJoin(s.Layout.ImportDir, name), ""
		}
	}
	return "", fmt.Sprintf("it ingests a file that is not in import/ (%s_…_%s….sst)",
		raftstate.UUIDText(m.UUID), m.CF)
}

// ImportTime returns when the file of an ingest command was written; zero if it is not in import/.
func ImportTime(s *scan.Store, m *raftstate.SST) time.Time {
	if path, absent := findImportFile(s, m); absent == "" {
		if info, err := s.FS.Stat(path); err == nil {
			return info.ModTime()
		}
	}
	return time.Time{}
}

// Blocked returns the reason why this tool cannot execute a write command with the files of this
// store alone; "" if it can. stops is true if the reason is a missing or damaged file to ingest.
// Then TiKV cannot execute the command, either.
//
// The caller sets applied if this store has already applied the command. An ingest is then always
// blocked, because its file has moved into the database. The keys of other requests are then not
// checked, because the range of the region may have changed since.
func Blocked(s *scan.Store, r scan.Region, cmd raftstate.Command, applied bool) (reason string,
	stops bool, err error) {
	lower, upper := r.Bounds()
	region := r.State.Region
	// The keys can be checked only if the command is for the present range of the region.
	canCheckKeys := !applied && cmd.Header.Epoch.Version == region.Epoch.Version
	for _, q := range cmd.Requests {
		switch {
		case q.Op == raftstate.OpIngest && applied:
			return "the file that it ingests is in the database already", false, nil
		case q.Op == raftstate.OpIngest:
			// The epoch of a region only grows. A file with an older epoch is a no-op. A file with
			// a newer epoch may fit when TiKV reaches the command.
			if q.SST == nil || q.SST.Epoch.ConfVer < region.Epoch.ConfVer ||
				q.SST.Epoch.Version < region.Epoch.Version {
				continue
			}
			x, reason, lost, err := openImportSST(s, q.SST,
				func(m *raftstate.SST) (string, string) { return findImportFile(s, m) })
			if x != nil && q.SST.Epoch == region.Epoch && !x.Within(lower, upper) {
				reason = beyondRegion
			}
			if reason != "" || err != nil {
				return reason, lost, err
			}
		case q.Op == raftstate.OpOther:
			return "request " + q.Name, false, nil
		case canCheckKeys:
			if _, reason := recordOf(q, lower, upper); reason != "" {
				return reason, false, nil
			}
		}
	}
	return "", false, nil
}
