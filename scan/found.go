package scan

import (
	"crypto/rand"
	"errors"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/found"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Discover is engine.Discover. With Options.Search it also accepts a store whose raft log files
// are all elsewhere.
func Discover(fs base.FS, dir string, o Options) (*engine.Layout, error) {
	l, err := engine.Discover(fs, dir, o.Places())
	if !o.Search || !errors.Is(err, base.ErrCorrupt) {
		return l, err
	}
	o.Overrides.RaftLost, o.Mode = true, base.LockShared // no lock allows writing yet
	without, worse := engine.Discover(fs, dir, o.Places())
	if worse != nil {
		return nil, err
	}
	s := &Store{FS: fs, Layout: without, o: o}
	if worse := s.search(); base.IsInterrupted(worse) || errors.Is(worse, base.ErrUsage) {
		return nil, worse
	}
	if s.FoundRaft() {
		return without, nil
	}
	return nil, err
}

// search looks for missing files, and reads the store through a view in which they are back.
func (s *Store) search() error {
	if !s.o.Search || s.Layout.Tablets || s.Found.View != nil {
		return nil
	}
	o := found.Options{Folders: s.o.LookIn, Families: families, Misfits: s.misfits}
	if s.o.TempDir != "" {
		o.Temp = s.FS.PathJoin(s.o.TempDir, "found-"+rand.Text())
	}
	r, err := found.Search(s.FS, s.Layout, o)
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
func (s *Store) Disk() base.FS {
	if s.Found.View == nil {
		return s.FS
	}
	return s.Found.View.FS
}

// FoundRaft tells whether files of the raft store were found elsewhere.
func (s *Store) FoundRaft() bool {
	return slices.ContainsFunc(s.Found.Files, func(f found.File) bool { return f.Raft })
}

// foundFiles returns a problem for each file that was found elsewhere, and Unlisted.
func (s *Store) foundFiles() (ps []problem.Problem) {
	for _, f := range s.Found.Files {
		ps = append(ps, &problem.FoundFile{Store: s.Ident.StoreID, Dir: s.Layout.Dir, Path: f.Path,
			Kind: string(f.Kind), From: f.From, LookIn: s.o.LookIn})
	}
	for _, p := range s.Unlisted {
		p.Store, ps = s.Ident.StoreID, append(ps, p)
	}
	return ps
}

// tellClosed warns of the places that could not be searched, if the store has damage.
func (s *Store) tellClosed() {
	if len(s.Found.Closed) == 0 || len(s.Damage()) == len(s.foundFiles()) {
		return
	}
	for _, path := range s.Found.Closed {
		s.Layout.Warnings = append(s.Layout.Warnings, path+ClosedWarning)
	}
}

// ClosedWarning follows the path of such a place. It names no store, so that it is printed once.
const ClosedWarning = " cannot be read, and may have missing files: if it belongs to root, run " +
	"the command as root, or log in as root@HOST"

// misfits implements found.Options.Misfits.
func (s *Store) misfits(fs base.FS) (n int, err error) {
	l := *s.Layout
	t := &Store{FS: fs, Layout: &l, o: s.o.PastDamage()}
	t.o.Search, t.o.History, t.o.Memo = false, false, nil
	t.o.NoRegions, t.o.NoRaft, t.o.Strays, t.o.Logs = true, l.NoRaft, false, rocks.LogsWhole
	defer func() { err = errors.Join(err, t.closeParts()) }()
	if err := t.open(); base.Unreadable(err) || errors.Is(err, base.ErrNotStore) {
		return math.MaxInt, nil
	} else if err != nil || t.Raft == nil {
		return 0, err
	}
	logged, err := t.Raft.Regions()
	if len(logged) == 0 { // the raft store is lost, and shows nothing
		return 0, err
	}
	recorded := map[uint64]bool{}
	err = t.EachRegion(func(r Region) error {
		recorded[r.ID] = true
		if r.Live() && r.Apply != nil && !t.fits(r) {
			n++
		}
		return nil
	})
	if base.Unreadable(err) {
		return math.MaxInt, nil
	} else if err != nil {
		return 0, err
	}
	for _, id := range logged {
		// A log that begins with the region can be older than its record: see heal.Remain.
		if first, _, ok, _ := t.Raft.Bounds(id); !recorded[id] && ok &&
			first > raftstate.InitLogIndex+1 {
			n++
		}
	}
	return n, nil
}

// fits tells whether the raft log of a region has all that its apply state names.
func (s *Store) fits(r Region) bool {
	if r.State.State == raftstate.Applying {
		return true
	}
	raft, err := s.RaftStateOf(r.ID)
	if err != nil || raft == nil {
		return err == nil && r.Apply.AppliedIndex <= raftstate.InitLogIndex
	}
	needed := r.Apply.TruncatedState.Index + 1
	first, _, ok, err := s.Raft.Bounds(r.ID)
	return err == nil && r.Apply.CommitIndex <= raft.LastIndex &&
		r.Apply.CommitTerm <= raft.HardState.Term &&
		(raft.LastIndex < needed || ok && first <= needed)
}
