package scan

import (
	"crypto/rand"
	"errors"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/lostfiles"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file implements Options.Search. Package lostfiles looks in other directories for files that
// a store lacks. The store is then read through a file system that shows these files at their
// proper paths. The search moves no file.

// Discover is engine.Discover. With Options.Search it also accepts a store whose raft log files
// are all elsewhere.
func Discover(fs fsys.FS, dir string, o Options) (*engine.Layout, error) {
	l, err := engine.Discover(fs, dir, o.Places())
	if !o.Search || !errors.Is(err, errs.ErrCorrupt) {
		return l, err
	}
	// The layout is damaged, perhaps only because the raft files are missing. Detect it again with
	// RaftLost, which accepts that, and search for the files. If they are not found, the first
	// error stays. The store is not locked yet, so search as a reader (LockShared), which writes
	// nothing into the data directory.
	o.Overrides.RaftLost, o.Mode = true, fsys.LockShared
	withoutRaft, retryErr := engine.Discover(fs, dir, o.Places())
	if retryErr != nil {
		return nil, err
	}
	s := &Store{FS: fs, Layout: withoutRaft, options: o}
	searchErr := s.searchMissingFiles()
	if errs.IsInterrupted(searchErr) || errors.Is(searchErr, errs.ErrUsage) {
		return nil, searchErr
	}
	if s.FoundRaft() {
		return withoutRaft, nil
	}
	return nil, err
}

// searchMissingFiles looks for missing files, and reads the store through a view in which they are
// back.
func (s *Store) searchMissingFiles() error {
	// Found.View is set if the search has already run.
	if !s.options.Search || s.Layout.Tablets || s.Found.View != nil {
		return nil
	}
	o := lostfiles.Options{Folders: s.options.LookIn, Families: families,
		Misfits: s.countMismatchedRegions}
	if s.options.TempDir != "" {
		o.Temp = s.FS.PathJoin(s.options.TempDir, "found-"+rand.Text())
	}
	r, err := lostfiles.Search(s.FS, s.Layout, o)
	if err != nil {
		return err
	}
	s.Found = *r
	if len(r.Files) > 0 {
		s.FS = r.View
	}
	return nil
}

// Disk returns FS without the files that were found elsewhere.
func (s *Store) Disk() fsys.FS {
	if s.Found.View == nil {
		return s.FS
	}
	return s.Found.View.FS
}

// FoundRaft tells whether files of the raft store were found elsewhere.
func (s *Store) FoundRaft() bool {
	return slices.ContainsFunc(s.Found.Files, func(f lostfiles.File) bool { return f.Raft })
}

// fileSearchProblems returns a problem for each file that was found elsewhere, and the problems of
// s.Unlisted.
func (s *Store) fileSearchProblems() (ps []problem.Problem) {
	for _, f := range s.Found.Files {
		ps = append(ps, &problem.FoundFile{Store: s.Ident.StoreID, Dir: s.Layout.Dir, Path: f.Path,
			Kind: string(f.Kind), From: f.From, LookIn: s.options.LookIn})
	}
	for _, p := range s.Unlisted {
		p.Store = s.Ident.StoreID
		ps = append(ps, p)
	}
	return ps
}

// warnOfUnreadableDirs warns of the places that the search could not read (Found.Closed). They
// matter only if a file may still be missing. So it warns only if the store has more damage than
// fileSearchProblems lists.
func (s *Store) warnOfUnreadableDirs() {
	if len(s.Found.Closed) == 0 || len(s.Damage()) == len(s.fileSearchProblems()) {
		return
	}
	for _, path := range s.Found.Closed {
		s.Layout.Warnings = append(s.Layout.Warnings, path+ClosedWarning)
	}
}

// ClosedWarning follows the path of a directory that could not be searched. It names no store, so
// that it is printed once.
const ClosedWarning = " cannot be read, and may have missing files: if it belongs to root, run " +
	"the command as root, or log in as root@HOST"

// countMismatchedRegions opens the store on trial through fs. It counts the regions on which the
// key-value database and the raft store contradict each other. That is how lostfiles.Search
// recognises a log of another store or time. An unreadable store counts as math.MaxInt.
func (s *Store) countMismatchedRegions(fs fsys.FS) (n int, err error) {
	l := *s.Layout
	trial := &Store{FS: fs, Layout: &l, options: s.options.PastDamage()}
	// The trial reads past damage, also in the write-ahead logs (LogsIntact). It must not start
	// another search, or share cached state with s.
	trial.options.Logs = rocks.LogsIntact
	trial.options.Search = false
	trial.options.Memo = nil
	trial.options.History = false
	trial.options.Strays = false
	trial.options.NoRegions = true
	trial.options.NoRaft = l.NoRaft
	defer func() { err = errors.Join(err, trial.closeParts()) }()
	err = trial.open()
	if errs.Unreadable(err) || errors.Is(err, errs.ErrNotStore) {
		return math.MaxInt, nil
	}
	if err != nil || trial.Raft == nil {
		return 0, err
	}
	logged, err := trial.Raft.Regions()
	if len(logged) == 0 { // the raft store is lost, and shows nothing
		return 0, err
	}
	// First count the regions whose log does not fit, and then the logs without a region record.
	recorded := map[uint64]bool{}
	err = trial.EachRegion(func(r Region) error {
		recorded[r.ID] = true
		if r.Live() && r.Apply != nil && !trial.logFitsApplyState(r) {
			n++
		}
		return nil
	})
	if errs.Unreadable(err) {
		return math.MaxInt, nil
	} else if err != nil {
		return 0, err
	}
	for _, id := range logged {
		// A log that still has the first entry of its region is no contradiction. The region may be
		// so new that its record was in the lost end of the database: see salvage.Remain.
		first, _, hasEntries, _ := trial.Raft.Bounds(id)
		truncated := hasEntries && first > raftstate.InitLogIndex+1
		if truncated && !recorded[id] {
			n++
		}
	}
	return n, nil
}

// logFitsApplyState tells whether the raft log of a region has the entries and the term that its
// apply state refers to.
func (s *Store) logFitsApplyState(r Region) bool {
	// While a snapshot is applied, the log need not fit.
	if r.State.State == raftstate.Applying {
		return true
	}
	raft, err := s.RaftStateOf(r.ID)
	if err != nil {
		return false
	}
	if raft == nil {
		// Only a replica that has applied no entry yet may lack its raft state.
		return r.Apply.AppliedIndex <= raftstate.InitLogIndex
	}
	// Unless the log is empty, it must have the first entry after the truncated index.
	needed := r.Apply.TruncatedState.Index + 1
	first, _, ok, err := s.Raft.Bounds(r.ID)
	if err != nil {
		return false
	}
	isEmpty := raft.LastIndex < needed
	hasNeeded := ok && first <= needed
	reachesCommit := r.Apply.CommitIndex <= raft.LastIndex &&
		r.Apply.CommitTerm <= raft.HardState.Term
	return reachesCommit && (isEmpty || hasNeeded)
}
