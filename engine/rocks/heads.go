package rocks

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// The head of a table is a summary that needs no data block: the properties in Options.HeadProps,
// and whether the table has range tombstones. Despite the name, it is stored at the end of the
// file. This file reads and caches the heads of all live tables, and finds the tables that are
// lost.

const (
	// manyUnknown: if more tables than this have unknown range tombstones, the heads of all tables
	// are read instead.
	manyUnknown = 64
	headBatch   = 64
	// headReaders is the number of heads that are read at the same time, and of the file
	// descriptors for them. It is high because reading mostly waits for the disk.
	headReaders = 32
)

// Bound is the caller's summary of one table's properties, made by Options.Bound. This package only
// stores it. For TiKV, Min and Max bound the table's timestamps, and Trust says whether they can be
// relied on.
type Bound struct {
	Min, Max uint64
	Trust    bool
	// Created is when the table was written, in seconds since 1970; 0 if the table does not say it.
	Created uint64
	Rows    uint64
}

// Heads has the properties that were read from the ends of all live tables of a family.
type Heads struct {
	// bounds has an entry for each table whose head was read, by file number.
	bounds map[uint64]Bound
	// dels are the files with range tombstones, and the lost files, which may have some.
	dels []*manifest.FileMeta
	// Lost are the tables that are missing or whose end is unreadable.
	Lost []LostTable
}

// LostTable is a live table that cannot be opened.
type LostTable struct {
	LevelFile
	Err error
}

// Of returns the bound of a file, by number. It is zero for a file that is not live.
func (h *Heads) Of(number uint64) Bound { return h.bounds[number] }

// Seen tells whether Heads, or the view in Options.Before, has read the end of this file. The file
// then exists and has the size that the MANIFEST says.
func (cf *CF) Seen(f LevelFile) bool {
	if cf == nil {
		return false
	}
	if h := cf.heads.Load(); h != nil {
		_, ok := h.bounds[f.Number]
		return ok
	}
	_, ok := cf.earlierHeads().bounds[f.Number]
	return ok && !slices.ContainsFunc(cf.lost, func(l LostTable) bool {
		return l.Number == f.Number
	})
}

// result returns h and the error of the first lost table.
func (h *Heads) result() (*Heads, error) {
	if len(h.Lost) > 0 {
		return h, h.Lost[0].Err
	}
	return h, nil
}

// findLost lists the database directory, and adds the live SSTs that are missing to CF.lost. One
// listing costs less than opening every SST. A staged SST is not missing: it has a temporary name.
//
// findLost also sets db.legacy, the SSTs that exist only with LevelDB's extension .ldb.
func (db *DB) findLost() error {
	if db.joinedPaths != nil {
		return nil // each database of a joined view was checked when it was opened
	}
	names, err := db.FS.List(db.Dir)
	if err != nil {
		return errs.IO("list", db.Dir, err)
	}
	there := make(map[uint64]bool, len(names)) // true: exists as .sst; false: only as .ldb
	for _, name := range names {
		if kind, n, ok := manifest.ParseFileName(name); ok && kind == manifest.FileTable {
			there[n] = there[n] || strings.HasSuffix(name, ".sst")
		}
	}
	for n, usual := range there {
		if !usual {
			if db.legacy == nil {
				db.legacy = map[uint64]bool{}
			}
			db.legacy[n] = true
		}
	}
	for name, cf := range db.cfs {
		for _, f := range cf.Files() {
			_, exists := there[f.Number]
			if !exists && (db.stagedPath == nil || db.stagedPath(f.Number) == "") {
				cf.lost = append(cf.lost, LostTable{f, sst.Gone(db.usualPath(f.Number), name)})
			}
		}
	}
	return nil
}

// Lost returns the live tables that are known to be lost. If Heads was called, that is its result;
// otherwise the tables that were missing when the database was opened.
func (cf *CF) Lost() []LostTable {
	if h := cf.heads.Load(); h != nil {
		return h.Lost
	}
	return cf.lost
}

// Heads reads the ends of all live tables of the family once, in parallel. If tables are lost, it
// returns the heads of the others and an error that errs.Unreadable accepts.
func (cf *CF) Heads() (*Heads, error) {
	cf.headsMu.Lock()
	defer cf.headsMu.Unlock()
	if h := cf.heads.Load(); h != nil {
		return h.result()
	}
	files := cf.Files()
	bounds := make([]Bound, len(files))
	dels := make([]bool, len(files))
	lost := make([]error, len(files))
	ph := progress.Begin(cf.db.FS, "reading the properties of family "+
		cf.Meta.Name).Items(len(files), "SSTs")
	defer ph.End()
	// Do not read a table that an earlier view of the directory has read.
	known := cf.earlierHeads()
	readHead := func(in *headsReader, i int) error {
		if b, ok := known.bounds[files[i].Number]; ok {
			bounds[i], dels[i] = b, known.hasDels(files[i].Number)
			return nil
		}
		head, err := in.read(files[i].FileMeta)
		if errs.Unreadable(err) {
			lost[i] = err
			return ph.Did(1)
		}
		if err != nil {
			return err
		}
		if err := ph.Did(1); err != nil {
			return err
		}
		dels[i] = head.RangeDels
		if cf.db.bound != nil {
			bounds[i] = cf.db.bound(head.Values)
		}
		return nil
	}
	// Each goroutine claims headBatch files at a time.
	var next atomic.Int64
	g, _ := fsys.NewGroup(context.Background())
	for range min(headReaders, (len(files)+headBatch-1)/headBatch) {
		g.Go(func() error {
			in := newHeadsReader(cf)
			for {
				end := next.Add(headBatch)
				for i := int(end - headBatch); i < min(int(end), len(files)); i++ {
					if err := readHead(in, i); err != nil {
						next.Store(int64(len(files))) // stops the other goroutines
						return err
					}
				}
				if int(end) >= len(files) {
					return nil
				}
			}
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	h := &Heads{bounds: make(map[uint64]Bound, len(files))}
	for i, f := range files {
		h.add(f, bounds[i], dels[i], lost[i])
	}
	cf.heads.Store(h)
	return h.result()
}

// add records the head of one table. lost is the error if the table cannot be opened.
func (h *Heads) add(f LevelFile, b Bound, dels bool, lost error) {
	if lost != nil {
		h.Lost = append(h.Lost, LostTable{f, lost})
	} else {
		h.bounds[f.Number] = b
	}
	if dels || lost != nil {
		h.dels = append(h.dels, f.FileMeta)
	}
}

// hasDels tells whether a table has range tombstones. Almost none has.
func (h *Heads) hasDels(number uint64) bool {
	return slices.ContainsFunc(h.dels, func(f *manifest.FileMeta) bool {
		return f.Number == number
	})
}

// earlierHeads returns the heads that were read when the same directory was opened before
// (Options.Before). It never returns nil.
func (cf *CF) earlierHeads() *Heads {
	if h := cf.db.earlierHeads[cf.Meta.Name]; h != nil {
		return h
	}
	return &Heads{}
}

// heads returns the heads that were read so far, by the name of the column family.
func (db *DB) heads() map[string]*Heads {
	out := map[string]*Heads{}
	for name, cf := range db.cfs {
		if h := cf.heads.Load(); h != nil {
			out[name] = h
		}
	}
	return out
}

// headOf returns the Bound of an open table, and whether it may have range tombstones.
func (db *DB) headOf(r *sst.Reader) (b Bound, dels bool) {
	if db.bound != nil {
		values := make([][]byte, len(db.headProps))
		for i, name := range db.headProps {
			if v, ok := r.Props().All[name]; ok {
				values[i] = []byte(v)
			}
		}
		b = db.bound(values)
	}
	ds, err := r.RangeDels()
	return b, err != nil || len(ds) > 0
}

// headsReader reads heads one after the other.
type headsReader struct {
	cf  *CF
	in  *sst.HeadReader
	dir string // with the separator
}

func newHeadsReader(cf *CF) *headsReader {
	db := cf.db
	// Join a dummy name and cut it off again. That saves a PathJoin for each table.
	dir, _ := strings.CutSuffix(db.FS.PathJoin(db.Dir, "x"), "x")
	return &headsReader{cf: cf, in: sst.NewHeadReader(db.FS, db.headProps), dir: dir}
}

func (r *headsReader) read(f *manifest.FileMeta) (*sst.Head, error) {
	db := r.cf.db
	o := sst.ReaderOptions{CF: r.cf.Meta.Name, Size: int64(f.Size), LargestSeq: f.LargestSeq}
	path := r.dir + manifest.TableName(f.Number)
	// That path is wrong for a staged SST, and in a view that joins several databases.
	if db.stagedPath != nil || db.joinedPaths != nil {
		path = db.usualPath(f.Number)
	}
	h, err := r.in.Read(path, o)
	if errors.Is(err, os.ErrNotExist) {
		// The file has the legacy name or is missing. tables.path finds out which.
		h, err = r.in.Read(db.tables.path(f.Number), o)
	}
	return h, err
}
