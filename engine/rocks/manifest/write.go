package manifest

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// BuildRecords returns the MANIFEST records of edits, one edit per column family, in a form that
// RocksDB 6.4, 6.29 and 8.10 accept. More than one edit becomes an atomic group. s and the edits
// are not changed.
//
// If a WAL is tracked and walDeletion is not 0, one more record deletes the tracked WALs below
// walDeletion. It is a record of its own because RocksDB ignores the files of an edit that also
// changes WALs.
//
// The result is an error if the records would be unreadable, would lower a counter, or would leave
// a number in use above the next file number.
func BuildRecords(s *State, edits []*Edit, walDeletion uint64) ([][]byte, error) {
	next := s.Clone()
	var records [][]byte
	seen := map[uint32]bool{}
	for i, e := range edits {
		if err := checkNew(e); err != nil {
			return nil, err
		}
		if seen[e.CF] {
			return nil, fmt.Errorf("two edits for column family %d in one group", e.CF)
		}
		seen[e.CF] = true
		if err := next.Apply(e); err != nil {
			return nil, err
		}
		grouped := *e
		grouped.AtomicRemaining = nil
		if len(edits) > 1 {
			grouped.AtomicRemaining = new(uint32(len(edits) - 1 - i))
		}
		records = append(records, grouped.Encode())
	}
	if walDeletion != 0 && len(s.WALs) > 0 {
		e := &Edit{WALDeletion: &walDeletion}
		if err := next.Apply(e); err != nil {
			return nil, err
		}
		records = append(records, e.Encode())
	}
	return records, checkCounters(s, next)
}

// checkNew returns an error if an edit has parts that this tool must not write.
func checkNew(e *Edit) error {
	switch {
	case e.AddCF != nil || e.DropCF || e.Comparator != nil || e.DBID != nil ||
		e.MaxColumnFamily != nil || len(e.CompactCursors) > 0:
		return fmt.Errorf("edit for column family %d changes more than files and counters", e.CF)
	case len(e.WALAdditions) > 0 || e.WALDeletion != nil:
		return fmt.Errorf("edit for column family %d changes WALs: RocksDB would ignore its files",
			e.CF)
	}
	for _, n := range e.NewFiles {
		f := n.File
		malformedID := len(f.UniqueID) != 0 && len(f.UniqueID) != uniqueIDSize
		switch {
		case n.Level < 0 || n.Level >= NumLevels:
			return fmt.Errorf("file %d on level %d", f.Number, n.Level)
		case malformedID:
			return fmt.Errorf("file %d with a malformed unique id", f.Number)
		case f.SmallestSeq > f.LargestSeq:
			return fmt.Errorf("file %d with sequences %d..%d", f.Number, f.SmallestSeq,
				f.LargestSeq)
		}
	}
	return nil
}

// checkCounters returns an error if a counter of s is below that of old, or below a number in use.
func checkCounters(old, s *State) error {
	if s.NextFile < old.NextFile || s.LastSeq < old.LastSeq {
		return fmt.Errorf("next file number or last sequence would go back: %d to %d, %d to %d",
			old.NextFile, s.NextFile, old.LastSeq, s.LastSeq)
	}
	if s.MinLogToKeep > s.NextFile {
		return fmt.Errorf("min log number to keep %d is above the next file number %d",
			s.MinLogToKeep, s.NextFile)
	}
	for _, cf := range s.CFs {
		if cf.LogNumber > s.NextFile {
			return fmt.Errorf("log number %d of column family %s is above the next file number %d",
				cf.LogNumber, cf.Name, s.NextFile)
		}
		for n, p := range cf.files {
			if n > s.NextFile {
				return fmt.Errorf("file %d of column family %s is above the next file number %d: "+
					"the engine would delete it", n, cf.Name, s.NextFile)
			}
			if p.file.LargestSeq > s.LastSeq {
				return fmt.Errorf("file %d of column family %s has sequence %d above the last "+
					"sequence %d", n, cf.Name, p.file.LargestSeq, s.LastSeq)
			}
		}
	}
	return nil
}

// Write writes a MANIFEST of records to path and syncs it. It copies the attributes of the file
// like, unless like is empty. The directory entry is not durable yet: call fsys.SyncDir.
func Write(fs fsys.FS, path string, records [][]byte, like string) error {
	f, err := fs.Create(path, fsys.DiskWriteCategory)
	if err != nil {
		return errs.IO("create", path, err)
	}
	if err := WriteTo(f, path, records); err != nil {
		return err
	}
	if like == "" {
		return nil
	}
	return fs.CopyAttrs(path, like)
}

// WriteTo writes a MANIFEST of records to the new file f, syncs it and closes it. path is for
// errors.
//
// The framing of a record depends on its offset, so all records are framed again. pebble's
// record.Writer writes only the legacy form, which every RocksDB reads.
func WriteTo(f vfs.File, path string, records [][]byte) (err error) {
	defer func() {
		if e := f.Close(); err == nil {
			err = errs.IO("close", path, e)
		}
	}()
	w := record.NewWriter(f)
	for _, r := range records {
		rec, err := w.Next()
		if err != nil {
			return errs.IO("write", path, err)
		}
		if _, err := rec.Write(r); err != nil {
			return errs.IO("write", path, err)
		}
	}
	if err := w.Close(); err != nil {
		return errs.IO("write", path, err)
	}
	return errs.IO("sync", path, f.Sync())
}
