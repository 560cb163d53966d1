package manifest

import (
	"cmp"
	"errors"
	"io"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
)

// This file is for a database whose CURRENT or MANIFEST may be damaged. State.Complete detects a
// MANIFEST that has lost its end. LoadNewest looks for a usable MANIFEST without the help of
// CURRENT. ReadHistory collects all records that are still readable, for example to rebuild a
// MANIFEST.

// History sums up the readable records of all MANIFESTs in a directory. The keys of its maps are
// the numbers of SSTs, or the ids of column families.
type History struct {
	Files map[uint64]Filed // that were live at some time
	Gone  map[uint64]bool  // files that a record deletes: a compaction has replaced them
	// Removed are the SSTs that ldb unsafe_remove_sst_file has taken out of the MANIFEST.
	Removed map[uint64]bool
	CFs     map[uint32]string
	Logs    map[uint32]uint64 // LogNumber by column family
	DBID    string
	Number  uint64 // of the newest MANIFEST; 0 without any
}

// Filed is a file with its column family.
type Filed struct {
	CF uint32
	*FileMeta
}

// ReadHistory reads all MANIFESTs of a directory as far as possible. Damaged records are skipped.
func ReadHistory(fs fsys.FS, dir string) (*History, error) {
	numbers, err := listManifests(fs, dir)
	if err != nil {
		return nil, err
	}
	h := &History{Files: map[uint64]Filed{}, Gone: map[uint64]bool{}, CFs: map[uint32]string{},
		Logs: map[uint32]uint64{}, Removed: map[uint64]bool{}}
	for _, n := range numbers {
		h.Number = n
		if err := h.read(fs, fs.PathJoin(dir, ManifestName(n))); err != nil {
			return nil, err
		}
	}
	return h, nil
}

// read adds the decodable edits of one MANIFEST. A MANIFEST begins with a snapshot, whose edits
// have no NextFileNumber. The first edit after it shows whether ldb has removed an SST.
func (h *History) read(fs fsys.FS, path string) error {
	f, err := fs.Open(path)
	if err != nil {
		return errs.IO("open", path, err)
	}
	defer f.Close()
	rd := wal.NewReader(f, path, 0)
	for snapshot := true; ; {
		payload, _, err := rd.Next()
		var d *wal.Damage
		switch {
		case err == io.EOF:
			return nil
		case errors.As(err, &d):
			continue
		case err != nil:
			return err
		}
		e, err := decodeEdit(slices.Clone(payload))
		if err != nil {
			continue
		}
		h.add(e)
		if snapshot && e.NextFileNumber != nil {
			snapshot = false
			if isUnsafeRemove(e) {
				h.Removed[e.DeletedFiles[0].Number] = true
			}
		}
	}
}

func (h *History) add(e *Edit) {
	if e.AddCF != nil {
		h.CFs[e.CF] = *e.AddCF
	}
	if e.DBID != nil {
		h.DBID = *e.DBID
	}
	if e.LogNumber != nil {
		h.Logs[e.CF] = max(h.Logs[e.CF], *e.LogNumber)
	}
	for _, d := range e.DeletedFiles {
		h.Gone[d.Number] = true
	}
	for _, n := range e.NewFiles { // a file that changes its level is deleted and added
		delete(h.Gone, n.File.Number)
		h.Files[n.File.Number] = Filed{e.CF, n.File}
	}
}

// listManifests returns the numbers of all MANIFESTs of a directory, the oldest first.
func listManifests(fs fsys.FS, dir string) ([]uint64, error) {
	names, err := fs.List(dir)
	if err != nil {
		return nil, errs.IO("list", dir, err)
	}
	var out []uint64
	for _, name := range names {
		if kind, n, ok := ParseFileName(name); ok && kind == FileManifest {
			out = append(out, n)
		}
	}
	slices.Sort(out)
	return out, nil
}

// LoadNewest rebuilds the state from the newest intact MANIFEST whose tables all exist, whatever
// CURRENT says. If it has to pass over a newer MANIFEST, the older one counts only if no table was
// made after its last record. The state is nil if no MANIFEST counts.
func LoadNewest(fs fsys.FS, dir string, families []string) (*State, error) {
	numbers, err := listManifests(fs, dir)
	if err != nil {
		return nil, err
	}
	for i, n := range slices.Backward(numbers) {
		isNewest := i == len(numbers)-1
		s, err := loadAndCheck(fs, dir, n, families, isNewest)
		if err == nil {
			return s, nil
		}
		if !errs.Unreadable(err) {
			return nil, err
		}
	}
	return nil, nil
}

// loadAndCheck loads MANIFEST n, and returns an error if it breaks a rule of LoadNewest.
func loadAndCheck(fs fsys.FS, dir string, n uint64, families []string, isNewest bool) (*State,
	error) {
	s, err := LoadFile(fs, fs.PathJoin(dir, ManifestName(n)), n)
	if err != nil {
		return nil, err
	}
	endErr := s.Complete(fs, dir, families)
	tablesErr := s.checkTablesExist(fs, dir)
	if err := cmp.Or(endErr, tablesErr); err != nil {
		return nil, err
	}
	if isNewest {
		return s, nil
	}
	return s, s.checkNotOutdated(fs, dir)
}

// checkNotOutdated returns an error if a table is newer than the last record.
func (s *State) checkNotOutdated(fs fsys.FS, dir string) error {
	last, err := s.Unnamed(fs, dir)
	if err != nil {
		return err
	}
	if last >= s.NextFile {
		return errs.Corruptf(s.Path, 0, "it is older than table %d", last)
	}
	return nil
}

// checkTablesExist returns an error if a table does not exist.
func (s *State) checkTablesExist(fs fsys.FS, dir string) error {
	there, err := listTables(fs, dir)
	if err != nil {
		return err
	}
	for _, cf := range s.CFs {
		for _, n := range slices.Sorted(maps.Keys(cf.files)) {
			if !there[n] {
				return errs.Corruptf(s.Path, 0, "it names SST %d, which is missing", n)
			}
		}
	}
	return nil
}

// Complete returns an error if the MANIFEST has lost its last records. There are three signs:
//   - It lacks one of the column families in families.
//   - A live SST is missing, and an SST on disk is not live: a compaction's record seems lost.
//   - Its last record is torn, and an SST on disk is not live: that record may have added the SST.
//
// An SST that is not live proves nothing by itself: an unfinished flush or compaction leaves one.
func (s *State) Complete(fs fsys.FS, dir string, families []string) error {
	return s.complete(fs, dir, families, s.TornTail)
}

// CompleteAsCurrent is Complete without the last sign, for the MANIFEST that CURRENT names. A full
// disk or a power cut tears the record of a flush, and the write-ahead log then still has its rows.
func (s *State) CompleteAsCurrent(fs fsys.FS, dir string, families []string) error {
	return s.complete(fs, dir, families, false)
}

func (s *State) complete(fs fsys.FS, dir string, families []string, isTorn bool) error {
	for _, name := range families {
		if s.CF(name) == nil {
			return errs.Corruptf(s.Path, 0, "it has no column family %q: its end is lost", name)
		}
	}
	var damage error // counts only if a table on disk is not live
	switch err := s.checkTablesExist(fs, dir); {
	case errs.Unreadable(err):
		damage = err
	case err != nil:
		return err
	case isTorn:
		damage = errs.Corruptf(s.Path, 0,
			"it ends in the middle of a record, and tables are not named")
	default:
		return nil
	}
	unnamed, err := s.Unnamed(fs, dir)
	if err != nil {
		return err
	}
	if unnamed == 0 {
		return nil
	}
	return damage
}

// Unnamed returns the highest number of a table that exists and is not live; 0 if there is none.
func (s *State) Unnamed(fs fsys.FS, dir string) (last uint64, err error) {
	all, err := s.Unlisted(fs, dir)
	if err != nil {
		return 0, err
	}
	if len(all) == 0 {
		return 0, nil
	}
	return slices.Max(all), nil
}

// Unlisted returns the numbers of the tables that exist and are not live.
func (s *State) Unlisted(fs fsys.FS, dir string) (out []uint64, err error) {
	there, err := listTables(fs, dir)
	if err != nil {
		return nil, err
	}
	for n := range there {
		if _, _, _, live := s.File(n); !live {
			out = append(out, n)
		}
	}
	return out, nil
}

// listTables returns the numbers of all tables in a directory.
func listTables(fs fsys.FS, dir string) (map[uint64]bool, error) {
	names, err := fs.List(dir)
	if err != nil {
		return nil, errs.IO("list", dir, err)
	}
	there := map[uint64]bool{}
	for _, name := range names {
		if kind, n, ok := ParseFileName(name); ok && kind == FileTable {
			there[n] = true
		}
	}
	return there, nil
}
