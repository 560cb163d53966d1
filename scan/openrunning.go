package scan

import (
	"errors"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
)

// Running lets Open read a store while TiKV runs on it. Disk is the file system without decryption,
// and Over adds decryption and the tool's other layers to a file system.
type Running struct {
	Disk fsys.FS
	Over func(fsys.FS) fsys.FS
	Now  func() time.Time
}

// maxSnapshots is how often openRunning reads a store that seems damaged. While TiKV writes, a log
// can end in the middle of a record, and raft-engine reuses old files. Real damage is in every
// snapshot of the files.
const maxSnapshots = 5

// openRunning opens a store as it is now. It takes no lock of TiKV, and writes nothing.
func openRunning(fs fsys.FS, l *engine.Layout, o Options) (*Store, error) {
	raft := []string{l.RaftDir}
	for _, dir := range []string{l.RaftWALDir, l.SpillDir} {
		if dir != "" {
			raft = append(raft, dir)
		}
	}
	dirs := append([]string{l.Dir, l.KVWALDir}, raft...)
	if l.TitanDir != "" {
		dirs = append(dirs, l.TitanDir)
	}
	frozen := fsys.NewFrozen(o.Running.Disk, dirs, raft)
	s, err := openWithRetries(fs, frozen, l.Dir, o)
	if err != nil {
		return nil, errors.Join(err, frozen.Close())
	}
	s.frozen = frozen
	return s, nil
}

// openWithRetries takes snapshots of the files until one is intact. TiKV changes the files
// meanwhile, so a snapshot can look damaged although the store is not.
func openWithRetries(fs fsys.FS, frozen *fsys.Frozen, dir string, o Options) (*Store, error) {
	for range maxSnapshots - 1 {
		s, err := openFrozen(fs, frozen, dir, o)
		if errs.Unreadable(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if s.isIntact() {
			return s, nil
		}
		if err := s.Close(); err != nil && !errs.Unreadable(err) {
			return nil, err
		}
	}
	// The last snapshot is used even with damage, if it opens.
	s, err := openFrozen(fs, frozen, dir, o)
	if err != nil {
		return nil, withStopAdvice(dir, err)
	}
	return s, nil
}

// withStopAdvice adds the next step to an error about damaged files of a running store.
func withStopAdvice(dir string, err error) error {
	if !errors.Is(err, errs.ErrCorrupt) {
		return err
	}
	return &errs.Error{Class: errs.ErrCorrupt, Op: "read the running store", Path: dir,
		Err:    err,
		Advice: hint.Say("only while all other stores run, stop TiKV, and then: `check %D`", dir)}
}

// openFrozen takes a new snapshot of the files of a running store, and opens the store from it.
func openFrozen(fs fsys.FS, frozen *fsys.Frozen, dir string, o Options) (*Store, error) {
	ph := progress.Begin(fs, "opening the files of the running store").Items(0, "files")
	err := frozen.Take(func() error { return ph.Did(1) })
	ph.End()
	if err != nil {
		return nil, err
	}
	asOf := o.Running.Now()
	over := o.Running.Over(frozen)
	l, err := engine.Discover(over, dir, o.Places())
	if err != nil {
		return nil, err
	}
	// TiKV may be writing to the end of the MANIFEST. So do not work around damage in that file.
	// Let it be an error, after which openRunning takes another snapshot.
	if o.Manifest == rocks.ManifestMended {
		o.Manifest = rocks.ManifestNeeded
	}
	s := &Store{FS: over, Layout: l, options: o, AsOf: asOf}
	if err := s.open(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// isIntact tells whether a snapshot of a running store has no damage, and no region whose log
// begins after its first unapplied entry.
func (s *Store) isIntact() bool {
	if len(s.Damage()) > 0 {
		return false
	}
	if s.Raft == nil || s.Layout.Tablets {
		return true
	}
	err := s.EachRegion(func(r Region) error {
		if !r.Live() || r.Apply == nil {
			return nil
		}
		first, _, ok, err := s.Raft.Bounds(r.ID)
		if ok && first > r.Apply.AppliedIndex+1 {
			return errs.ErrCorrupt
		}
		return err
	})
	return err == nil
}
