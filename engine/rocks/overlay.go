package rocks

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// Overlay adds records and entire tables to the view as the newest ones, with new sequences, as if
// they were the last entries of the write-ahead logs. Read the view only after Close, and do not
// use an overlay while iterators are open. The records become durable with an edit that folds the
// logs (Change.FoldLogs).
//
// Each family keeps such records in its Log, a list of chunks. A chunk is a run of records in
// memory, an ingested table, or a "spilled" run: one that was moved to a temporary SST to save
// memory.
type Overlay struct {
	db *DB
	// seq is the last sequence number given out. Close makes it the database's LastSeq.
	seq uint64
	// unsorted has the families that Add has added records to. Close sorts them.
	unsorted map[*CF]bool
}

// NewOverlay starts an overlay. The caller must close it.
func (db *DB) NewOverlay() *Overlay {
	return &Overlay{db: db, seq: db.LastSeq,
		unsorted: map[*CF]bool{}}
}

func (o *Overlay) family(name string) (*CF, error) {
	f := o.db.cfs[name]
	if f == nil {
		return nil, fmt.Errorf("the store has no column family %q", name)
	}
	return f, nil
}

// Add adds one record. For ikey.KindRangeDelete user is the start and value the end (exclusive).
// Records that do not fit into memory go to the spill directory.
func (o *Overlay) Add(cf string, kind ikey.Kind, user, value []byte) error {
	f, err := o.family(cf)
	if err != nil {
		return err
	}
	o.seq++
	f.log.mem.Add(ikey.Key{User: user, Seq: o.seq, Kind: kind}, value)
	o.unsorted[f] = true
	return o.spillIfFull(f)
}

// spillIfFull spills the current run of a family if it takes more than half of Spill.Limit. Without
// a spill directory it does nothing.
func (o *Overlay) spillIfFull(f *CF) error {
	if o.db.spill.Dir == "" || f.log.mem.Used() <= o.db.spill.Limit/2 {
		return nil
	}
	return o.db.spillLog(f)
}

// Close sorts the added records, so that the view can be read again. It returns their number; an
// ingested table counts as one.
func (o *Overlay) Close() uint64 {
	for f := range o.unsorted {
		f.log.mem.Sort()
	}
	n := o.seq - o.db.LastSeq
	o.db.LastSeq, o.db.overlaid = o.seq, o.db.overlaid+n
	return n
}

// Overlaid is the number of records that overlays have added.
func (db *DB) Overlaid() uint64 { return db.overlaid }

// firstIngested is the number of the first ingested table in the view. No table of a database has
// such a high number. The edit that adds the table to the MANIFEST gives it its final number.
const firstIngested = 1 << 62

// External is a table outside the database that was written for ingestion and whose checksums are
// verified.
type External struct {
	Path            string
	Records, Ranges int64 // point records, range tombstones

	cf           string
	meta         manifest.FileMeta // without number and sequence
	dels         []ikey.RangeDel   // the range tombstones
	hasStoredSeq bool              // an earlier ingest has written a sequence into the file
}

// Within tells whether all records and range tombstones of the table lie in [lower, upper).
func (x *External) Within(lower, upper []byte) bool {
	if bytes.Compare(x.meta.Smallest.User, lower) < 0 {
		return false
	}
	largest := x.meta.Largest
	if ikey.Pack(largest.Seq, largest.Kind) == ikey.RangeDelSentinel {
		return bytes.Compare(largest.User, upper) <= 0 // the end of a tombstone is exclusive, too
	}
	return bytes.Compare(largest.User, upper) < 0
}

// Ingested is an external table in an overlay. Meta describes it as the MANIFEST will, except for
// the number.
type Ingested struct {
	Path string
	Meta manifest.FileMeta
	// Used: an interrupted ingest has written a sequence into the file. RocksDB does not open the
	// file with another sequence, so its records must be written to a new table.
	Used bool
}

// External opens a table for Overlay.Ingest and verifies all its checksums, once for each path.
// RocksDB ingests a table without reading it, so the table must be sound. The error is of class
// ErrUnsupported if RocksDB would refuse the table.
func (db *DB) External(cf, path string) (*External, error) {
	db.externalMu.Lock()
	defer db.externalMu.Unlock()
	if x := db.external[path]; x != nil && x.cf == cf {
		return x, nil
	}
	r, err := sst.Open(db.FS, path, sst.ReaderOptions{CF: cf, LargestSeq: ikey.MaxSeq})
	if err != nil {
		return nil, err
	}
	x := &External{Path: path, cf: cf}
	readErr := x.read(r)
	if err := errors.Join(readErr, r.Close()); err != nil {
		return nil, err
	}
	if db.external == nil {
		db.external = map[string]*External{}
	}
	db.external[path] = x
	return x, nil
}

// read verifies the table and fills in x.
func (x *External) read(r *sst.Reader) (err error) {
	seq, global := r.GlobalSeq()
	if !global {
		return errs.Unsupportedf(x.Path, "the SST was not made to be ingested")
	}
	x.hasStoredSeq = seq != 0
	if err := r.VerifyChecksums(); err != nil {
		return err
	}
	if x.dels, err = r.RangeDels(); err != nil {
		return err
	}
	x.Ranges = int64(len(x.dels))
	x.Records = int64(r.Props().NumEntries) - x.Ranges
	x.meta.Size = uint64(r.Size())
	x.meta.Smallest, x.meta.Largest, err = r.Bounds()
	return err
}

// Ingest adds an entire table as the newest one, as RocksDB's IngestExternalFile does: all its
// records get the next sequence. If older records in memory are in the key range of the table, they
// become a chunk of their own. The edit then writes them to an older table.
//
// Source: tikv/rocksdb 8.10.tikv db/external_sst_file_ingestion_job.cc.
func (o *Overlay) Ingest(x *External) error {
	f, err := o.family(x.cf)
	if err != nil {
		return err
	}
	if f.log.mem.holds(span(&x.meta)) {
		if err := o.closeRun(f); err != nil {
			return err
		}
	}
	o.seq++
	in := &Ingested{Path: x.Path, Meta: x.meta, Used: x.hasStoredSeq}
	m := &in.Meta
	m.Number = firstIngested + uint64(len(o.db.ingested))
	m.SmallestSeq, m.LargestSeq = o.seq, o.seq
	for _, k := range []*ikey.Key{&m.Smallest, &m.Largest} {
		if k.Seq != ikey.MaxSeq { // the end of a tombstone keeps MaxSeq
			k.Seq = o.seq
		}
	}
	c := &LogChunk{cf: f, ingested: in, records: int(x.Records)}
	for _, d := range x.dels {
		d.Seq = o.seq
		c.ranges = append(c.ranges, d)
	}
	o.db.ingested = append(o.db.ingested, x.Path)
	f.log.closed = append(f.log.closed, c)
	return nil
}

// Level returns the level on which the edit places an ingested table, by the rule of RocksDB. It is
// the last level that the family uses, if no file there overlaps the table and no older record of
// its key range lies above. Otherwise it is L0.
// The rule matters: a store that stopped during an import can have hundreds of such tables, and
// TiKV throttles writes if L0 is full.
func (c *LogChunk) Level() (int, error) {
	lower, upper := span(&c.ingested.Meta)
	levels := &c.cf.Meta.Levels
	last := len(levels) - 1
	for last > 0 && len(levels[last]) == 0 {
		last--
	}
	// The earlier chunks of the log have older records, and count as lying above.
	for _, o := range c.cf.log.closed {
		if o == c {
			break
		}
		if found, err := o.holds(lower, upper); found || err != nil {
			return 0, err
		}
	}
	// On the last level, an overlap of the boundaries is a conflict. Above it, only a record is.
	for l, files := range levels[:last+1] {
		for _, f := range files {
			if !overlaps(f, lower, upper) {
				continue
			}
			if l == last {
				return 0, nil
			}
			if found, err := c.cf.Holds(f, lower, upper); found || err != nil {
				return 0, err
			}
		}
	}
	return last, nil
}

// span returns a range of user keys that covers the entire table; upper is exclusive.
func span(f *manifest.FileMeta) (lower, upper []byte) {
	return f.Smallest.User, append(bytes.Clone(f.Largest.User), 0)
}

// holds tells whether the chunk may have records or range tombstones in [lower, upper).
func (c *LogChunk) holds(lower, upper []byte) (bool, error) {
	switch {
	case c.mem != nil:
		return c.mem.holds(lower, upper), nil
	case c.ingested != nil:
		return overlaps(&c.ingested.Meta, lower, upper), nil
	}
	return tableHolds(c.r, c.ranges, lower, upper)
}

// LogHolds tells whether the logs may have records or range tombstones in [lower, upper).
func (cf *CF) LogHolds(lower, upper []byte) (bool, error) {
	for _, c := range cf.Log().Chunks() {
		if found, err := c.holds(lower, upper); found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// Holds tells whether a live file has records or range tombstones in [lower, upper).
func (cf *CF) Holds(f *manifest.FileMeta, lower, upper []byte) (bool, error) {
	if !overlaps(f, lower, upper) {
		return false, nil
	}
	r, done, err := cf.Table(f)
	if err != nil {
		return false, err
	}
	dels, err := TableRangeDels(r, f)
	if err != nil {
		return false, errors.Join(err, done())
	}
	found, err := tableHolds(r, dels, lower, upper)
	return found, errors.Join(err, done())
}

func tableHolds(r *sst.Reader, dels []ikey.RangeDel, lower, upper []byte) (bool, error) {
	for _, d := range dels {
		if bytes.Compare(d.Start, upper) < 0 && bytes.Compare(d.End, lower) > 0 {
			return true, nil
		}
	}
	it := r.NewIterRange(lower, upper)
	found := it.First()
	return found, errors.Join(it.Err(), it.Close())
}

// closeRun ends the current run of a family, which becomes a chunk of its own. If all the family's
// runs in memory take more than a quarter of Spill.Limit, it spills this run.
func (o *Overlay) closeRun(f *CF) error {
	m := f.log.mem
	used := m.Used()
	for _, c := range f.log.closed {
		if c.mem != nil {
			used += c.mem.Used()
		}
	}
	if o.db.spill.Dir != "" && m.Len() > 0 && used > o.db.spill.Limit/4 {
		return o.db.spillLog(f)
	}
	m.Sort()
	f.log.closed = append(f.log.closed, &LogChunk{mem: m, records: m.Len()})
	f.log.mem = &Run{}
	return nil
}
