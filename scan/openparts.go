package scan

import (
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/titan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// PartTitan is the PartError.Part of Titan's blob files.
const PartTitan = "Titan"

// PartError says why a part of a store does not open.
type PartError struct {
	Part    string
	Without string // tells the operator what cannot be checked without the part
	Err     error
}

// OpenParts opens as much of a damaged store as it can. A store has three parts: the key-value
// database, Titan and the raft store. A part that does not open stays nil in the Store, and gets a
// PartError. A lost MANIFEST is replaced in memory, as mend would replace it on disk. The regions
// are not read. The caller must call Close.
//
// An error does not mean damage: another process uses the store, or the directory for temporary
// files cannot be used.
func OpenParts(fs fsys.FS, l *engine.Layout, o Options) (*Store, []PartError, error) {
	if h := o.Held; h.mayLend(l, o) && h.hasViewFor(o) { // a full check follows a quick one
		h.isLent, h.store.Regions = true, nil
		return h.store, nil, nil
	}
	if err := o.Held.Release(); err != nil {
		return nil, nil, err
	}
	locks, err := l.Lock(fs, o.Mode)
	if err != nil {
		return nil, nil, err
	}
	o.Manifest = rocks.ManifestMended
	s := &Store{FS: fs, Layout: l, locks: locks, options: o}
	// If missing files are found elsewhere, the parts open as if these files were back in place.
	if err := s.searchMissingFiles(); err != nil {
		return nil, nil, errors.Join(err, s.Close())
	}
	defer s.warnOfUnreadableDirs()
	var failed []PartError
	for _, part := range []struct {
		name, without string
		open          func() error
	}{
		{"key-value database", "the key-value database: regions, data", s.openData},
		{PartTitan, "values in Titan blob files", s.openTitan},
		{"raft store", "raft logs and start rules: the raft store cannot be read", s.openRaft},
	} {
		err := part.open()
		if s.isTempDirError(err) {
			return nil, nil, errors.Join(err, s.Close())
		}
		if err != nil {
			failed = append(failed, PartError{part.name, part.without, err})
		}
	}
	if o.Sums != nil && s.DB != nil && s.checkFamilies() == nil {
		s.trackSums() // its border decides how a pass computes the sums
	}
	// Look for signs of missing files that RocksDB's own files do not show.
	if err := errors.Join(s.weighRaftLeftovers(), s.findLostFiles()); err != nil {
		return nil, nil, errors.Join(err, s.Close())
	}
	return s, failed, nil
}

// openData opens the key-value database. It reads the identity if it can, so that problems can name
// the store. A bad identity is no error here.
func (s *Store) openData() error {
	err := s.openDB(rocks.Options{WALDir: s.Layout.KVWALDir, Spill: s.Spill(),
		HeadProps: boundProps, Bound: boundOf,
		Manifest: s.options.Manifest, Rebuild: RebuildOptions(families)})
	if err != nil {
		return err
	}
	if err := s.weighUnsyncedData(); err != nil {
		return err
	}
	// Look for SSTs that ldb unsafe_remove_sst_file has taken out of the MANIFEST.
	if err := s.findRemovedSSTs(); err != nil {
		return err
	}
	if v, _, ok, err := s.DB.CF(CFDefault).Get(raftstate.StoreIdentKey()); err == nil && ok {
		if id, err := raftstate.ParseStoreIdent(v); err == nil {
			s.Ident = id
		}
	}
	return nil
}

// openTitan opens Titan, if the store has it. With SkipDamage, it salvages the blob files of a
// damaged MANIFEST, and keeps the damage in TitanMended.
func (s *Store) openTitan() (err error) {
	if s.Layout.TitanDir == "" {
		return nil
	}
	s.Titan, err = titan.Open(s.FS, s.Layout.TitanDir)
	if s.options.SkipDamage {
		err = s.salvageTitanIfNeeded(err)
	}
	if s.Titan != nil {
		s.Titan.ReadDamaged, s.Titan.OnDamage = s.options.SkipDamage, s.options.OnDamage
	}
	return err
}

// salvageTitanIfNeeded replaces s.Titan by the salvaged blob files, if titan.Open has found no
// usable MANIFEST. openErr is the error of that call. It is returned unless it means damage.
func (s *Store) salvageTitanIfNeeded(openErr error) (err error) {
	stopped := s.AsOf.IsZero() // AsOf is the time at which a running store is read
	switch {
	case errs.Unreadable(openErr):
		s.TitanMended = openErr
	case openErr != nil:
		return openErr
	case s.Titan == nil:
		s.TitanMended = nil // the directory is empty
	case s.Titan.Unnamed > 0 && stopped:
		// The MANIFEST lacks blob files, so its end may be lost. That holds only for a stopped
		// store: a running Titan writes each file before it names the file.
		s.TitanMended = errs.Corruptf(s.Titan.Manifest().Path, 0, "it does not name all blob files")
	default:
		return nil
	}
	s.Titan, err = titan.Salvage(s.FS, s.Layout.TitanDir)
	return err
}

// isTempDirError reports whether an error is about the directory for temporary files. Such an error
// is no damage of the store.
func (s *Store) isTempDirError(err error) bool {
	e, ok := errors.AsType[*errs.Error](err)
	temp := s.Spill().Temp
	return ok && temp != "" && e.Path == temp
}
