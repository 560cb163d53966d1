package rocks

import (
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// Spool collects new records of one family, one for each key. To save memory, the caller watches
// Used and calls Flush, which moves the records into a temporary SST. Spools.Each reads all records
// back.
type Spool struct {
	fs   fsys.FS
	temp Spill
	name string
	// files are the paths that Flush has written, in key order.
	files []string
	mem   Run // has the keys above those of the files

	// records and bytes count everything that Add got, flushed or not.
	records int
	bytes   int64
}

// NewSpool returns a spool whose file names begin with name. If s has no directory, all records
// stay in memory.
func NewSpool(fs fsys.FS, s Spill, name string) *Spool {
	return &Spool{fs: fs, temp: s, name: name}
}

// Add copies a record. A key may come twice only with the same record.
func (s *Spool) Add(k ikey.Key, value []byte) {
	before := s.mem.Used()
	s.mem.Add(k, value)
	s.records, s.bytes = s.records+1, s.bytes+s.mem.Used()-before
}

// Used is the memory that the records take now.
func (s *Spool) Used() int64 { return s.mem.Used() }

// Flush writes the records in memory into a file. Keys that are added later must be above them.
func (s *Spool) Flush() error {
	if s.temp.Dir == "" || s.mem.Len() == 0 {
		return nil
	}
	path, err := s.temp.moveToFile(s.fs, fmt.Sprintf("%s-%06d", s.name, len(s.files)), &s.mem)
	if err != nil {
		return err
	}
	s.files, s.mem = append(s.files, path), Run{}
	return nil
}

// Spools are spools of ascending key ranges.
type Spools []*Spool

// Size returns the number of records, and the memory that all of them would take.
func (ss Spools) Size() (records int, bytes int64) {
	for _, s := range ss {
		records, bytes = records+s.records, bytes+s.bytes
	}
	return records, bytes
}

// Split returns parts of at most so many records. A spool with more is a part of its own.
func (ss Spools) Split(records int) (parts []Spools) {
	n := 0 // records in the last part
	for _, s := range ss {
		if s.records == 0 {
			continue
		}
		if parts == nil || n+s.records > records {
			parts, n = append(parts, nil), 0
		}
		n += s.records
		parts[len(parts)-1] = append(parts[len(parts)-1], s)
	}
	return parts
}

// Each calls fn for the records in key order, once for each key. They get the sequence number seq.
func (ss Spools) Each(seq uint64, fn func(ikey.Key, []byte) error) error {
	walk := func(it ikey.Iter) (err error) {
		it = Newest(it)
		for ok := it.First(); ok && err == nil; ok = it.Next() {
			k := it.Key()
			k.Seq = seq
			err = fn(k, it.Value())
		}
		return errors.Join(err, it.Err(), it.Close())
	}
	for _, s := range ss {
		for _, path := range s.files {
			r, err := sst.Open(s.fs, path, sst.ReaderOptions{LargestSeq: ikey.MaxSeq})
			if err != nil {
				return err
			}
			walkErr := walk(r.NewIter())
			if err := errors.Join(walkErr, r.Close()); err != nil {
				return err
			}
		}
		s.mem.Sort()
		if err := walk(s.mem.Iter()); err != nil {
			return err
		}
	}
	return nil
}
