// Package rocks reads a stopped RocksDB directory of TiKV without RocksDB. It merges MANIFEST,
// write-ahead logs and SSTs into one view per column family. RocksDB's own rules decide which
// records are visible.
//
// open.go builds the view. selfcheck.go decides which SSTs count as damaged. change.go drafts an
// edit of the MANIFEST.
package rocks

import (
	"bytes"
	"errors"
	"fmt"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/rebuild"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
)

// DB is a read view of a stopped database. Several goroutines may use iterators and methods of
// different column families at the same time.
//
// Invariant: every sequence in the view <= LastSeq <= ikey.MaxSeq.
type DB struct {
	FS          fsys.FS
	Dir, WALDir string
	State       *manifest.State
	// Log is the report of the replay of the write-ahead logs.
	Log *wal.Report
	// Salvaged is set if the view has every readable record of the write-ahead logs, also those
	// after damage. Options.Logs can ask for that. It is also the fallback if a replay cannot stop
	// at the damage, for example because a family has already flushed later records.
	Salvaged bool
	// Mended is the damage in CURRENT or the MANIFEST that made Open take the version from another
	// source; nil if there is none. Rebuilt is not nil if the version was made from the tables.
	Mended  error
	Rebuilt *rebuild.Report
	// LastSeq is the largest sequence number in use, logs included.
	LastSeq uint64
	// Budget is Options.Budget.
	Budget *fsys.Budget

	// witness lets the replay notice a missing log that the MANIFEST does not track. Open sets it
	// with Options.Logged, unless the version is rebuilt.
	witness *wal.Witness
	// spill, headProps and bound are copied from Options.
	spill     Spill
	headProps []string
	bound     func([][]byte) Bound
	// stagedPath gives the path of a staged table, "" for others; it may be nil
	stagedPath func(number uint64) string
	// walOnlyCFs are the families into which no table is ingested (rebuild.Options.Written).
	walOnlyCFs []string
	// familyOf is rebuild.Options.Family; it may be nil.
	familyOf func(user, value []byte) string
	// joinedPaths has the path of table n at index n-1. It is nil unless the view combines several
	// databases (join.go).
	joinedPaths []string
	// legacy has the tables that exist only as .ldb, LevelDB's name. findLost sets it.
	legacy map[uint64]bool
	// earlierHeads has the summaries of SSTs that Options.Before has read, by family.
	earlierHeads map[string]*Heads
	cfs          map[string]*CF
	tables       *tableCache
	// overlaid counts the records that overlays have added. Overlay.Close raises it.
	overlaid uint64
	// ingested has the paths that Overlay.Ingest has added. Index i is table firstIngested+i.
	ingested []string
	// external caches, by path, the SSTs outside the database that External has verified.
	// externalMu guards it.
	external   map[string]*External
	externalMu sync.Mutex
	// gaps grows whenever a reader skips damage.
	gaps gaps
}

// CF is one column family of a DB.
type CF struct {
	db   *DB
	Meta *manifest.CF
	// log stands in for the memtables. Open adds the records of the write-ahead logs, and
	// overlays add theirs.
	log  Log
	lost []LostTable // live tables that were missing when the database was opened

	// file number to []ikey.RangeDel, for the files whose range tombstones have been read
	rangeDels sync.Map
	// file number to the int64 of sst.Reader.LargestBlock, for the files that have been measured
	largestBlocks sync.Map

	headsMu sync.Mutex
	// heads has a summary of the properties of each live table. It is nil until Heads or FindDamage
	// has read them.
	heads atomic.Pointer[Heads]
}

// pathToRead returns the file of table n: one that an overlay has ingested, a staged file, or a
// usual table.
func (db *DB) pathToRead(n uint64) string {
	if n >= firstIngested {
		return db.ingested[n-firstIngested]
	}
	if db.stagedPath != nil {
		if p := db.stagedPath(n); p != "" {
			return p
		}
	}
	return db.TablePath(n)
}

// usualPath is the staged path of a table, or its .sst name. It does not look for the legacy name.
func (db *DB) usualPath(n uint64) string {
	if db.joinedPaths != nil {
		return db.joinedPaths[n-1]
	}
	if db.stagedPath != nil {
		if p := db.stagedPath(n); p != "" {
			return p
		}
	}
	return db.FS.PathJoin(db.Dir, manifest.TableName(n))
}

// TablePath is the path where RocksDB looks for SST number n: the .sst name, or the legacy .ldb
// name if only that file exists.
func (db *DB) TablePath(n uint64) string {
	if db.joinedPaths != nil {
		return db.joinedPaths[n-1]
	}
	if db.legacy[n] {
		return db.FS.PathJoin(db.Dir, legacyTableName(n))
	}
	return db.FS.PathJoin(db.Dir, manifest.TableName(n))
}

// legacyTableName is LevelDB's name of a table, which RocksDB still reads.
func legacyTableName(n uint64) string { return fmt.Sprintf("%06d.ldb", n) }

// Close closes the open tables and deletes the spilled files.
func (db *DB) Close() error { return errors.Join(db.tables.close(), db.clearLogs()) }

func (db *DB) clearLogs() (err error) {
	for _, cf := range db.cfs {
		err = errors.Join(err, cf.log.closeSpilled(0))
		cf.log = Log{mem: &Run{}}
	}
	return errors.Join(err, db.spill.clear(progress.Unrefused(db.FS)))
}

// CF returns a column family by name, nil if the store has none of that name.
func (db *DB) CF(name string) *CF { return db.cfs[name] }

// Names lists the column families by id.
func (db *DB) Names() []string {
	var out []string
	for _, m := range db.State.CFs {
		out = append(out, m.Name)
	}
	return out
}

// Files lists the live files of the family, level by level, as manifest.CF.Levels orders them.
func (cf *CF) Files() []LevelFile {
	var out []LevelFile
	for l, fs := range cf.Meta.Levels {
		for _, f := range fs {
			out = append(out, LevelFile{Level: l, FileMeta: f})
		}
	}
	return out
}

// Touching lists the live files that may have user keys in [lower, upper), in the order of Files.
func (cf *CF) Touching(lower, upper []byte) []LevelFile {
	var out []LevelFile
	for l, fs := range cf.Meta.Levels {
		i := 0
		if l > 0 { // the files are sorted and disjoint
			i = sort.Search(len(fs), func(i int) bool {
				return bytes.Compare(fs[i].Largest.User, lower) >= 0
			})
		}
		for ; i < len(fs) && (l == 0 || bytes.Compare(fs[i].Smallest.User, upper) < 0); i++ {
			if overlaps(fs[i], lower, upper) {
				out = append(out, LevelFile{Level: l, FileMeta: fs[i]})
			}
		}
	}
	return out
}

// LevelFile is a live file and its level.
type LevelFile struct {
	Level int
	*manifest.FileMeta
}

// Table opens a live file. Call done when you no longer use the reader.
func (cf *CF) Table(f *manifest.FileMeta) (r *sst.Reader, done func() error, err error) {
	t, err := cf.db.tables.acquire(cf.Meta.Name, f)
	if err != nil {
		return nil, nil, err
	}
	return t.r, func() error { return cf.db.tables.release(t) }, nil
}

func (cf *CF) openTable(f *manifest.FileMeta) (*tableIter, error) {
	t, err := cf.db.tables.acquire(cf.Meta.Name, f)
	if err != nil {
		return nil, err
	}
	return &tableIter{Iter: t.r.NewIter(), c: cf.db.tables, t: t}, nil
}

// overlaps tells whether a file may hold user keys of [lower, upper); a nil bound is open. The
// exclusive end of a range tombstone counts as inside: the caller then reads a file in vain, which
// is harmless.
func overlaps(f *manifest.FileMeta, lower, upper []byte) bool {
	return (upper == nil || bytes.Compare(f.Smallest.User, upper) < 0) &&
		(lower == nil || bytes.Compare(f.Largest.User, lower) >= 0)
}
