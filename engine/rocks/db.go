// Package rocks reads a stopped RocksDB directory of TiKV without RocksDB. It merges MANIFEST,
// write-ahead logs and SSTs into one view per column family. RocksDB's own rules decide which
// records are visible.
//
// selfcheck.go decides which SSTs count as damaged. change.go drafts an edit of the MANIFEST.
package rocks

import (
	"bytes"
	"errors"
	"fmt"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/rebuild"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
)

// Options of Open.
type Options struct {
	// WALDir is where the *.log files are; empty means the database directory.
	WALDir string
	// MaxIdleTables bounds the SST readers kept open without a user; 0 means 256.
	MaxIdleTables int
	// State replaces the version that CURRENT and the MANIFEST describe. It is for an edited
	// version that is staged and not yet published.
	State *manifest.State
	// Spill names a directory for temporary SSTs. If the log records of a family take more than
	// half of Spill.Limit, they are "spilled": moved there. Without a directory all records stay in
	// memory.
	Spill Spill
	// Stop is called regularly while the logs are replayed; its error ends the replay. It may be
	// nil.
	Stop func() error
	// HeadProps are the names of the table properties that Heads reads.
	// Bound makes a Bound of their values: as stored, in the order of the names, nil for a property
	// that the table does not have. The values are valid during the call only. Bound is called from
	// several goroutines.
	HeadProps []string
	Bound     func(values [][]byte) Bound
	// TablePath gives the path of a staged table. Nil or "" means the usual path.
	TablePath func(number uint64) string
	// SkipDamage makes iterators continue after damaged blocks and tables. DB.Gaps lists them.
	SkipDamage bool
	// Logs says which records of damaged write-ahead logs the view has.
	Logs LogUse
	// Logged promises that the database writes all records through the write-ahead logs. Open then
	// also looks for missing logs that the MANIFEST does not track, for example by a jump in the
	// sequence numbers.
	Logged bool
	// Manifest says what happens if CURRENT or the MANIFEST is damaged. Rebuild is for a version
	// that is made from the tables.
	Manifest ManifestUse
	Rebuild  rebuild.Options
	// Repairs returns the files that repairs have replaced. It is only called without a usable
	// MANIFEST, and may be nil.
	Repairs func() ([]manifest.Replaced, error)

	// Before is an earlier view of the same directory, or nil. The directory must have been locked
	// since. What that view has read of the ends of tables is not read again.
	Before *DB

	// joinedPaths is set only by Join. Table number n of its view is the file joinedPaths[n-1].
	joinedPaths []string
}

// DB is a read view of a stopped database. Several goroutines may use iterators and methods of
// different column families at the same time.
//
// Invariant: every sequence in the view <= LastSeq <= ikey.MaxSeq.
type DB struct {
	FS          base.FS
	Dir, WALDir string
	State       *manifest.State
	// Log is the report of the replay of the write-ahead logs.
	Log *wal.Report
	// Salvaged is set if the view has every readable record of the write-ahead logs, also those
	// after damage. That happens with LogsWhole, and as the fallback for logs that RocksDB would
	// refuse or that cannot end at the damage.
	Salvaged bool
	// Mended is the damage in CURRENT or the MANIFEST that made Open take the version from another
	// source; nil if there is none. Rebuilt is not nil if the version was made from the tables.
	Mended  error
	Rebuilt *rebuild.Report
	// Unnamed counts the tables that are not live, if the end of the MANIFEST is torn. The lost end
	// may have named them.
	Unnamed int
	// LastSeq is the largest sequence number in use, logs included.
	LastSeq uint64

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
	// joinedPaths has the path of table n at index n-1. It is nil unless Join made the view.
	joinedPaths []string
	// legacy has the tables that exist only as .ldb, LevelDB's name. findLost sets it.
	legacy map[uint64]bool
	// earlierHeads has the table properties that Options.Before has read, by family.
	earlierHeads map[string]*Heads
	cfs          map[string]*CF
	tables       *tableCache
	// overlaid counts the records that overlays have added. Overlay.Close raises it.
	overlaid uint64
	// ingested has the paths that Overlay.Ingest has added. Index i is table firstIngested+i.
	ingested []string
	// external caches the results of External by path. externalMu guards it.
	external   map[string]*External
	externalMu sync.Mutex
	// gaps grows whenever a reader skips damage.
	gaps gaps
}

// CF is one column family of a DB.
type CF struct {
	db   *DB
	Meta *manifest.CF
	// log has the records that are in no live table: Open adds those of the write-ahead logs, and
	// overlays add theirs.
	log  Log
	lost []LostTable // live tables that were missing when the database was opened

	// file number to []ikey.RangeDel, for the files whose range tombstones have been read
	rangeDels sync.Map

	headsMu sync.Mutex
	// heads is nil until Heads or FindDamage has read the properties of all live tables.
	heads atomic.Pointer[Heads]
}

// Open rebuilds the version from CURRENT and the MANIFEST and replays the logs into memory, as
// DB::Open does with point-in-time recovery. It writes only to the spill directory. Errors are of
// class ErrCorrupt, ErrUnsupported or ErrIO.
//
// Damaged logs are no error: see DB.Log and DB.Salvaged. A caller that writes must refuse damaged
// logs, unless the operator accepts them.
func Open(fs base.FS, dir string, o Options) (*DB, error) {
	db := &DB{FS: fs, Dir: dir, WALDir: o.WALDir, State: o.State, spill: o.Spill,
		headProps: o.HeadProps, bound: o.Bound, stagedPath: o.TablePath,
		walOnlyCFs: o.Rebuild.Written, joinedPaths: o.joinedPaths,
		cfs: map[string]*CF{}}
	if o.Before != nil {
		db.earlierHeads = o.Before.heads()
	}
	if db.State == nil {
		var err error
		if db.State, db.Rebuilt, db.Mended, err = loadVersion(fs, dir, o); err != nil {
			return nil, err
		}
	}
	st := db.State
	if db.WALDir == "" {
		db.WALDir = dir
	}
	if o.MaxIdleTables == 0 {
		o.MaxIdleTables = 256
	}
	// A table number names a file that an overlay has ingested, a staged file, or a usual table.
	db.tables = newTableCache(fs, o.MaxIdleTables, func(n uint64) string {
		if n >= firstIngested {
			return db.ingested[n-firstIngested]
		}
		if db.stagedPath != nil {
			if p := db.stagedPath(n); p != "" {
				return p
			}
		}
		return db.TablePath(n)
	})
	db.tables.clip = db.joinedPaths != nil // Join cuts each table to the range of its piece
	if o.SkipDamage {
		db.tables.skip = db.gapRecorder
	}
	byID := map[uint32]*CF{}
	for _, m := range st.CFs {
		cf := &CF{db: db, Meta: m}
		byID[m.ID], db.cfs[m.Name] = cf, cf
	}
	if err := db.findLost(); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	if o.Logged && db.Rebuilt == nil {
		names, err := fs.List(dir)
		if err != nil {
			return nil, errors.Join(base.IO("list", dir, err), db.Close())
		}
		db.witness = st.Witness(names)
	}
	rep, err := db.replayAsAsked(byID, o)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	db.Log, db.LastSeq = rep, max(st.LastSeq, rep.LastSequence)
	db.addGapsOfLostTables()
	db.addGapsOfTornTables()
	for _, cf := range byID {
		if err := db.finishLog(cf); err != nil {
			return nil, errors.Join(err, db.Close())
		}
	}
	// Only the replayed logs can show that a readable MANIFEST has lost its last records. Then open
	// again, with a version that is rebuilt from the tables.
	if o.Manifest != ManifestMended || o.State != nil {
		return db, nil
	}
	damage, err := db.detectLostManifestEnd()
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	if damage == nil {
		return db, nil
	}
	if err := db.Close(); err != nil {
		return nil, err
	}
	o.Manifest = ManifestIgnored
	rebuilt, err := Open(fs, dir, o)
	if err != nil {
		return nil, err
	}
	rebuilt.Mended = damage
	return rebuilt, nil
}

// replayAsAsked replays the logs as o.Logs asks, and sets db.Salvaged. With LogsWhole it salvages
// at once: it takes every readable record, also after damage. Otherwise it follows RocksDB's rules
// first, and may then replay a second time.
func (db *DB) replayAsAsked(cfs map[uint32]*CF, o Options) (*wal.Report, error) {
	db.Salvaged = o.Logs == LogsWhole
	first, err := db.replay(cfs, o.Stop, db.Salvaged, nil)
	if err != nil {
		return nil, err
	}
	if db.Salvaged {
		return first, nil
	}
	// If RocksDB would refuse the logs, salvage them. The exception is LogsCut, which asks for the
	// state before the damage. That state exists (CanEnd) if no family has flushed later records.
	endsAtDamage := o.Logs == LogsCut && first.CanEnd()
	if first.Refused() && !endsAtDamage {
		db.Salvaged = true
		return db.replay(cfs, o.Stop, db.Salvaged, nil)
	}
	hole := first.Hole()
	if o.Logs != LogsCut || hole == nil {
		return first, nil
	}
	// A hole is a place where records are missing, and after which the replay has continued. The
	// view then has apply states that are newer than the rows. So replay again, up to the hole. If
	// a family has tables from after the hole (Ahead), salvage instead.
	in := db.replayInput()
	db.Salvaged = len(in.Ahead(hole.Log)) > 0
	second, err := db.replay(cfs, o.Stop, db.Salvaged, hole)
	if err != nil {
		return nil, err
	}
	second.Problems = first.Problems // the first replay has read past the hole
	return second, nil
}

// replay reads the write-ahead logs into the column families. It first removes the records of an
// earlier replay. With salvage it reads every readable record. Otherwise it follows RocksDB's
// rules, and stops at end if that is not nil.
func (db *DB) replay(cfs map[uint32]*CF, stop func() error, salvage bool, end *wal.Problem) (
	*wal.Report, error) {
	if err := db.clearLogs(); err != nil {
		return nil, err
	}
	records := 0
	in := db.replayInput()
	in.Salvage = salvage
	if !salvage {
		in.End = end
	}
	return wal.Replay(db.FS, in, func(r wal.Record) error {
		const stopEvery = 4096
		records++
		if records%stopEvery == 0 && stop != nil {
			if err := stop(); err != nil {
				return err
			}
		}
		cf := cfs[r.CF]
		if cf == nil {
			return nil
		}
		cf.log.mem.Add(r.Key, r.Value)
		if db.spill.Dir != "" && cf.log.mem.Used() > db.spill.Limit/2 {
			return db.spillLog(cf)
		}
		return nil
	})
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
		for _, c := range cf.log.closed {
			if c.r != nil {
				err = errors.Join(err, c.r.Close())
			}
		}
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
