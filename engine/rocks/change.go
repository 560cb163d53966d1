package rocks

import (
	"cmp"
	"math"
	"runtime"
	"slices"
	"sort"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
)

// Change is one edit of a database: the live files to delete, the files to add, and whether the
// added files replace the logs.
type Change struct {
	Delete []Deleted
	Add    []Added
	// FoldLogs says that Add contains all records of the logs. After the edit RocksDB replays no
	// log.
	FoldLogs bool
	// LastSeq is the largest sequence number in use after the edit.
	LastSeq uint64
	// NextNumber is the first free file number.
	NextNumber uint64
}

// Deleted is a live file that the edit removes from its level.
type Deleted struct {
	CF string
	LevelFile
}

// Added is a new table. If Meta has no epoch, the table gets a new one, above all others of its
// family. New epochs follow the order of the largest sequences, because RocksDB before 8 orders L0
// by these.
type Added struct {
	CF    string
	Level int
	Meta  *manifest.FileMeta
}

// Sort orders the files by number, so that a change does not depend on which table was finished
// first.
func (c *Change) Sort() {
	sort.Slice(c.Delete, func(i, j int) bool { return c.Delete[i].Number < c.Delete[j].Number })
	sort.Slice(c.Add, func(i, j int) bool { return c.Add[i].Meta.Number < c.Add[j].Meta.Number })
}

// MetaOf describes a written table for the MANIFEST. A table that replaces old keeps its epoch and
// OldestAncesterTime.
func MetaOf(number uint64, m sst.Meta, old *manifest.FileMeta, now time.Time) *manifest.FileMeta {
	f := &manifest.FileMeta{
		Number: number, Size: m.Size, Smallest: m.Smallest, Largest: m.Largest,
		SmallestSeq: m.SmallestSeq, LargestSeq: m.LargestSeq,
		OldestAncesterTime: uint64(now.Unix()), FileCreationTime: uint64(now.Unix()),
		ChecksumFunc: manifest.ChecksumFuncNone,
	}
	if old != nil {
		f.Epoch, f.OldestAncesterTime = old.Epoch, old.OldestAncesterTime
	}
	return f
}

// FreeNumber returns a file number above every number in the MANIFEST and in the names of the
// database and log directories.
func (db *DB) FreeNumber() (uint64, error) {
	n := max(db.State.NextFile, db.State.Number)
	for _, cf := range db.State.CFs {
		n = max(n, cf.LogNumber)
	}
	for _, dir := range []string{db.Dir, db.WALDir} {
		names, err := db.FS.List(dir)
		if err != nil {
			return 0, errs.IO("list", dir, err)
		}
		for _, name := range names {
			if _, no, ok := manifest.ParseFileName(name); ok {
				n = max(n, no)
			}
		}
	}
	return n + 1, nil
}

// Draft applies a change to a copy of the version. It returns the new state and the records of its
// MANIFEST, which gets the number manifestNumber.
//
// The rules are in docs/internals/formats/rocksdb.md, section 6.5. If the logs are folded, every
// family gets an edit, all in one atomic group. The deletion of tracked WALs is a record of its
// own: RocksDB ignores the files of an edit that also changes WALs.
func (db *DB) Draft(c Change, manifestNumber uint64) (*manifest.State, [][]byte, error) {
	next := max(c.NextNumber, manifestNumber+1, db.State.NextFile)
	// No log has a number above db.Log.MaxLog. The next log of RocksDB will have one.
	logNumber := max(db.Log.MaxLog+1, db.State.MinLogToKeep)
	for _, cf := range db.State.CFs {
		logNumber = max(logNumber, cf.LogNumber)
	}
	next = max(next, logNumber)
	// Sort the new files, oldest first, so that newer records get higher epochs. RocksDB orders L0
	// by these epochs.
	add := slices.Clone(c.Add)
	slices.SortStableFunc(add, func(a, b Added) int {
		return cmp.Compare(a.Meta.LargestSeq, b.Meta.LargestSeq)
	})
	var edits []*manifest.Edit
	for _, m := range db.State.CFs {
		e := &manifest.Edit{CF: m.ID}
		for _, d := range c.Delete {
			if d.CF == m.Name {
				e.DeletedFiles = append(e.DeletedFiles,
					manifest.DeletedFile{Level: d.Level, Number: d.Number})
			}
		}
		newEpoch, withEpochs := epochs(m)
		for _, a := range add {
			if a.CF != m.Name {
				continue
			}
			f := *a.Meta
			if f.Epoch == 0 && withEpochs {
				newEpoch++
				f.Epoch = newEpoch
			}
			e.NewFiles = append(e.NewFiles, manifest.NewFile{Level: a.Level, File: &f})
		}
		if !c.FoldLogs && len(e.DeletedFiles)+len(e.NewFiles) == 0 {
			continue
		}
		if c.FoldLogs {
			// The records of the logs are in tables now, so declare all existing logs obsolete.
			e.LogNumber = new(logNumber)
			if m.ID == 0 {
				e.MinLogNumberToKeep = new(logNumber)
			}
		}
		e.PrevLogNumber = new(uint64(0))
		e.NextFileNumber = new(next)
		e.LastSequence = new(max(c.LastSeq, db.LastSeq))
		edits = append(edits, e)
	}
	var walDeletion uint64
	if c.FoldLogs {
		walDeletion = logNumber
	}
	after := db.State.Clone()
	if err := after.Apply(edits...); err != nil {
		return nil, nil, err
	}
	records, err := manifest.BuildRecords(db.State, edits, walDeletion)
	if err != nil {
		return nil, nil, err
	}
	after.Number = manifestNumber
	return after, append(slices.Clone(db.State.Records), records...), nil
}

// epochs returns the largest epoch of a family and whether all its files have one. If one file has
// no epoch, RocksDB 8.10 derives all epochs from the sequences. A new file must then have none
// either.
func epochs(m *manifest.CF) (largest uint64, all bool) {
	all = true
	for _, l := range m.Levels {
		for _, f := range l {
			largest = max(largest, f.Epoch)
			all = all && f.Epoch != 0
		}
	}
	return largest, all
}

// BehindDamage calls fn with every readable record of the column family in the first damaged
// write-ahead log and in all later logs. Keys and values are valid during the call only.
func (cf *CF) BehindDamage(fn func(k ikey.Key, value []byte)) error {
	in, first := cf.db.replayInput(), uint64(math.MaxUint64)
	for _, p := range cf.db.Log.Problems {
		first = min(first, p.Log)
	}
	in.Salvage, in.MinLogToKeep = true, max(in.MinLogToKeep, first)
	_, err := wal.Replay(cf.db.FS, in, func(r wal.Record) error {
		if r.CF == cf.Meta.ID {
			fn(r.Key, r.Value)
		}
		return nil
	})
	return err
}

// replayInput returns the arguments of wal.Replay for this database: which logs the MANIFEST needs,
// and how much may be read ahead within the memory limit.
func (db *DB) replayInput() wal.ReplayInput {
	in := db.State.ReplayInput(db.WALDir)
	in.Witness, in.ReadAhead = db.witness, runtime.GOMAXPROCS(0)-1
	if db.spill.Limit > 0 {
		in.ReadAhead = min(in.ReadAhead, int(db.spill.Limit/wal.DecoderMemory))
	}
	return in
}
