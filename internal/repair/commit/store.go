package commit

import (
	"io"
	"path"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// WontStart returns the regions that TiKV would not start now. TiKV treats an unreadable log entry
// as missing, and so does WontStart. A violation that only older releases refuse does not count:
// the release that wrote the store accepts it.
func WontStart(s *scan.Store) (out []uint64, err error) {
	// The regions may be checked in parallel. then.Do runs the appends one by one, in order.
	err = s.InOrder(len(s.Regions), func(i int, then fsys.Then) error {
		r := &s.Regions[i]
		if !r.Live() {
			return nil
		}
		stops, err := failsStartCheck(s, r)
		unreadable := errs.Unreadable(err)
		if err != nil && !unreadable {
			return err
		}
		if stops || unreadable {
			then.Do(func() { out = append(out, r.ID) })
		}
		return nil
	})
	return out, err
}

// failsStartCheck tells whether a region violates a start rule. It ignores the rules that only
// older releases of TiKV enforce.
func failsStartCheck(s *scan.Store, r *scan.Region) (bool, error) {
	raft, err := s.RaftStateOf(r.ID)
	if err != nil {
		return false, err
	}
	violations, err := s.StartCheck(*r, raft)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(violations, func(v raftstate.Violation) bool {
		return v.Consequence != raftstate.StopsOldLines
	}), nil
}

// Notes prints the warnings about an opened store with say. None is a reason to refuse a repair.
// The warning that the store has moved is printed with sayExpected instead, because each restore
// causes it.
func Notes(s *scan.Store, say, sayExpected func(string, ...any)) {
	for _, w := range s.Layout.Warnings {
		if w == s.Layout.MovedWarning() {
			sayExpected("warning: %s", w)
		} else {
			say("warning: %s", w)
		}
	}
}

// CheckSSTs checks the SSTs of the published store. It reads the SSTs that the repair tx has
// written. The others only have to be there with their sizes: damage in them is older than the
// repair. tx is nil if the undo files of the repair are gone.
func CheckSSTs(s *scan.Store, tx *journal.Tx) []rocks.Violation {
	written := map[string]bool{}
	if tx != nil {
		for _, c := range tx.J.Created {
			written[path.Base(c)] = true
		}
	}
	ours := func(_ string, f rocks.LevelFile) bool { return written[manifest.TableName(f.Number)] }
	others := func(cf string, f rocks.LevelFile) bool { return !ours(cf, f) }
	return s.DB.SelfCheckWith(rocks.SelfCheckOptions{Deep: ours, Skip: others})
}

// LockStore finds the parts of a store and locks it against TiKV and other repairs.
func LockStore(fs fsys.FS, dir string, ov engine.Overrides, mode fsys.LockMode) (*engine.Layout,
	*fsys.Held, error) {
	l, err := engine.Discover(fs, dir, ov)
	if err != nil {
		return nil, nil, err
	}
	locks, err := l.Lock(fs, mode)
	return l, locks, err
}

// SaveSSTs chooses the files that the undo of the region r needs, and appends their paths to list.
// It writes nothing. It returns the number of SSTs that overlap the region.
//
// With Titan, it also adds all blob files, because only Titan knows which of them contain values of
// the region. The undo files keep hard links, which take no space while the files exist.
func SaveSSTs(s *scan.Store, r scan.Region, list *[]string) (ssts int) {
	add := func(p string) {
		if slices.Contains(*list, p) {
			return
		}
		// The operator may have accepted that a file is missing.
		if there, err := fsys.Exists(s.FS, p); there || err != nil {
			*list = append(*list, p)
		}
	}
	lower, upper := r.Bounds()
	for _, name := range []string{scan.CFDefault, scan.CFLock, scan.CFWrite} {
		for _, f := range s.DB.CF(name).Touching(lower, upper) {
			ssts++
			add(s.DB.TablePath(f.Number))
		}
	}
	if t := s.Titan; t != nil {
		for _, f := range t.Manifest().Sorted() {
			add(t.Path(f.Number))
		}
	}
	return ssts
}

// Unfinished returns the repair that has fenced the store; nil without a fence.
func Unfinished(fs fsys.FS, dir string) (*journal.Tx, error) {
	f, err := engine.ReadFence(fs, dir)
	if err != nil || f == nil || !f.Ours {
		return nil, err
	}
	return journal.Open(fs, dir, f.PlanID)
}

// LockDir locks the directory of a store or of a PD. The layout of a PD is nil.
func LockDir(fs fsys.FS, dir string, ov engine.Overrides, mode fsys.LockMode) (*engine.Layout,
	io.Closer, error) {
	if !pd.Is(fs, dir) {
		return LockStore(fs, dir, ov, mode)
	}
	locks, err := pd.LockAs(fs, dir, mode)
	return nil, locks, err
}
