package rocks

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// Log has the records that one column family has in write-ahead logs and overlays. They are in
// chunks, the oldest first: for a key that is in two chunks, the later chunk has the newer records.
//
// The last chunk is in memory and takes new records. The others were closed because the logs may be
// larger than the memory, or because a table was ingested. To "spill" a chunk is to move it
// into a temporary SST, see Spill.
type Log struct {
	// closed are the chunks that take no more records, the oldest first.
	closed []*LogChunk
	// mem is the last chunk. The replay and overlays add their records to it.
	mem *Run
}

// branch returns a log with the same records, whose new records do not reach l. The caller must
// not change l while the branch is in use.
func (l *Log) branch() Log {
	closed := slices.Clip(l.closed) // so that append copies the list
	if !l.mem.Empty() {
		closed = append(closed, &LogChunk{mem: l.mem, records: l.mem.Len()})
	}
	return Log{closed: closed, mem: &Run{}}
}

// closeSpilled closes the temporary SSTs of a log, from one chunk on.
func (l *Log) closeSpilled(from int) (err error) {
	for _, c := range l.closed[min(from, len(l.closed)):] {
		if c.r != nil {
			err = errors.Join(err, c.r.Close())
		}
	}
	return err
}

// LogChunk is one part of a Log, which a flush would write as one table: records in memory, a table
// in the spill directory, or an ingested table.
type LogChunk struct {
	mem *Run

	r       *sst.Reader // table in the spill directory
	records int
	lastSeq uint64          // of the point records of a spilled table
	ranges  []ikey.RangeDel // of a spilled or an ingested table

	cf       *CF
	ingested *Ingested
}

// Log returns the records that the write-ahead logs and overlays hold for this family.
func (cf *CF) Log() *Log { return &cf.log }

// Chunks lists the parts, the oldest first. There is always at least one.
func (l *Log) Chunks() []*LogChunk {
	return append(append([]*LogChunk(nil), l.closed...), &LogChunk{mem: l.mem})
}

// Empty tells whether the log has neither records nor range tombstones.
func (l *Log) Empty() bool { return len(l.closed) == 0 && l.mem.Empty() }

// Len is the number of point records.
func (l *Log) Len() int {
	n := l.mem.Len()
	for _, c := range l.closed {
		n += c.records
	}
	return n
}

// Bytes is about the size of the records.
func (l *Log) Bytes() int64 {
	n := l.mem.Bytes()
	for _, c := range l.closed {
		n += c.Bytes()
	}
	return n
}

// RangeDels are the range tombstones.
func (l *Log) RangeDels() []ikey.RangeDel {
	if len(l.closed) == 0 {
		return l.mem.ranges
	}
	var out []ikey.RangeDel
	for _, c := range l.Chunks() {
		out = append(out, c.RangeDels()...)
	}
	return out
}

// Iter walks the point records in key order.
func (l *Log) Iter() ikey.Iter {
	if len(l.closed) == 0 {
		return l.mem.Iter()
	}
	var its []ikey.Iter
	for _, c := range l.Chunks() {
		its = append(its, c.Iter())
	}
	return Merge(its...)
}

// Iter walks the chunk's point records in key order.
func (c *LogChunk) Iter() ikey.Iter {
	switch {
	case c.mem != nil:
		return c.mem.Iter()
	case c.ingested != nil:
		return &ingestedIter{cf: c.cf, f: &c.ingested.Meta}
	}
	return c.r.NewIter()
}

// Ingested is the ingested table of the chunk, nil if the chunk is of another kind.
func (c *LogChunk) Ingested() *Ingested { return c.ingested }

// IsSpilled tells whether the chunk is in a temporary SST. Such a chunk never changes.
func (c *LogChunk) IsSpilled() bool { return c.r != nil }

// MayHaveAfter is false if the chunk is known to have no point record after a sequence number.
func (c *LogChunk) MayHaveAfter(seq uint64) bool { return !c.IsSpilled() || c.lastSeq > seq }

// isOutside tells whether the chunk is known to have no point record with a user key of [lower,
// upper); nil bounds are open.
func (c *LogChunk) isOutside(lower, upper []byte) bool {
	return c.ingested != nil && !overlaps(&c.ingested.Meta, lower, upper)
}

// RangeDels are the chunk's range tombstones.
func (c *LogChunk) RangeDels() []ikey.RangeDel {
	if c.mem != nil {
		return c.mem.ranges
	}
	return c.ranges
}

// Bytes is about the size of the chunk's records.
func (c *LogChunk) Bytes() int64 {
	switch {
	case c.mem != nil:
		return c.mem.Bytes()
	case c.ingested != nil:
		return int64(c.ingested.Meta.Size)
	}
	return c.r.Size()
}

// Spill is the place for records that do not fit into memory. Its files are temporary: nobody needs
// them after the program has ended.
type Spill struct {
	// Dir is created when it is first needed. It must hold nothing else: the files that an earlier
	// run left there are deleted.
	Dir string
	// Temp is the directory for temporary files if Dir lies in it, else "". It need not exist or be
	// usable until the first file is written: only this process knows Dir then.
	Temp string
	// Limit is the number of bytes that one holder of records may keep in memory.
	Limit int64
}

const spillBlock = 32 << 10

// moveToFile writes the run as a table into the spill directory and empties the run. Of several
// records with the same internal key it writes one.
func (s Spill) moveToFile(fs fsys.FS, name string, run *Run) (path string, err error) {
	if s.Temp != "" {
		defer func() { err = s.explainTempDirError(err) }()
		exists, err := fsys.Exists(fs, s.Temp)
		if err != nil {
			return "", err
		}
		if !exists {
			return "", errs.IO("find", s.Temp, os.ErrNotExist)
		}
	}
	if err := fs.MkdirAll(s.Dir, 0o700); err != nil {
		return "", errs.IO("create directory", s.Dir, err)
	}
	path = fs.PathJoin(s.Dir, name+fsys.SpillSuffix)
	f, err := fs.Create(path, fsys.DiskWriteCategory)
	if err != nil {
		return "", errs.IO("create", path, err)
	}
	f = fsys.WriteDirect(f)
	writeErr := writeRun(sst.NewWriter(f, sst.WriterOptions{BlockSize: spillBlock}), run)
	if err := errors.Join(writeErr, f.Close()); err != nil {
		return "", errs.IO("write", path, err)
	}
	run.reset()
	return path, nil
}

// writeRun sorts the run, adds each internal key to w once, and finishes the table.
func writeRun(w *sst.Writer, run *Run) error {
	run.Sort()
	it := run.Iter()
	var last ikey.Key
	for ok := it.First(); ok; ok = it.Next() {
		k := it.Key()
		if last.User == nil || ikey.Compare(last, k) != 0 {
			if err := w.Add(k, it.Value()); err != nil {
				return err
			}
		}
		last = k
	}
	_, err := w.Finish()
	return err
}

// explainTempDirError makes clear that a file operation failed in the directory for temporary
// files, not in the store.
func (s Spill) explainTempDirError(err error) error {
	if !errors.Is(err, errs.ErrIO) {
		return err
	}
	return &errs.Error{Class: errs.ErrIO, Op: "write records that exceed --memory",
		Path: s.Temp, Err: err,
		Advice: hint.Words("set TMPDIR to a directory with free space, or raise --memory")}
}

// spillLog moves the log records of a family from memory into a file.
func (db *DB) spillLog(cf *CF) error {
	if cf.log.mem.Len() == 0 {
		return nil
	}
	// The range tombstones move to the new chunk, but stay in memory.
	c := &LogChunk{records: cf.log.mem.Len(), ranges: cf.log.mem.ranges}
	cf.log.mem.ranges = nil
	for _, r := range cf.log.mem.recs {
		c.lastSeq = max(c.lastSeq, r.seq)
	}
	name := fmt.Sprintf("log-%d-%06d", cf.Meta.ID, len(cf.log.closed))
	path, err := db.spill.moveToFile(db.FS, name, cf.log.mem)
	if err != nil {
		return err
	}
	// A pass reads all spilled tables at the same time.
	if c.r, err = sst.Open(db.FS, path, sst.ReaderOptions{CF: cf.Meta.Name,
		LargestSeq: ikey.MaxSeq, ReadAhead: 2 * spillBlock}); err != nil {
		return err
	}
	cf.log.closed = append(cf.log.closed, c)
	return nil
}

// finishLog sorts the log records of a family after the replay, so that they can be read. If some
// records were spilled to disk, it spills the rest too, and frees their memory.
func (db *DB) finishLog(cf *CF) error {
	if len(cf.log.closed) > 0 {
		if err := db.spillLog(cf); err != nil {
			return err
		}
		cf.log.mem = &Run{ranges: cf.log.mem.ranges}
	}
	cf.log.mem.Sort()
	return nil
}

// clear deletes the spill directory.
func (s Spill) clear(fs fsys.FS) error {
	if s.Dir == "" {
		return nil
	}
	exists, err := fsys.Exists(fs, s.Dir)
	if err != nil && s.Temp != "" {
		return nil // no file was written into a temporary directory that cannot be read
	}
	if err != nil {
		return err
	}
	if !exists {
		return nil
	}
	return errs.IO("remove", s.Dir, fs.RemoveAll(s.Dir))
}
