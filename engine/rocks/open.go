package rocks

import (
	"cmp"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/rebuild"
)

// This file opens a RocksDB directory for reading, in two steps. It first loads the version: the
// live SSTs (tables) and their levels. It then replays the write-ahead logs. A version is "rebuilt"
// if it is inferred from the tables themselves, without a MANIFEST.

// Options of Open.
type Options struct {
	// WALDir is where the *.log files are; empty means the database directory.
	WALDir string
	// State replaces the version that CURRENT and the MANIFEST describe. It is for an edited
	// version that is staged and not yet published.
	State *manifest.State
	// Spill names a directory for temporary SSTs. If the log records of a family take more than
	// half of Spill.Limit, they are "spilled": moved there. Without a directory all records stay in
	// memory.
	Spill Spill
	// Budget is the memory for the blocks of all threads that read SSTs. It may be nil.
	Budget *fsys.Budget
	// Stop is called regularly while the logs are replayed; its error ends the replay. It may be
	// nil.
	Stop func() error
	// HeadProps names the table properties from which the function Bound computes the bounds of an
	// SST, without reading its records. For TiKV, these are the lowest and the highest timestamp.
	// CF.Heads returns the bounds of all SSTs.
	//
	// The function gets the stored values in the order of HeadProps, nil for an absent one. It must
	// not keep the values, and is called from several goroutines.
	HeadProps []string
	Bound     func(values [][]byte) Bound
	// TablePath gives the path of a staged table. Nil or "" means the usual path.
	TablePath func(number uint64) string
	// SkipDamage makes iterators continue after damaged blocks and tables. DB.Gaps lists them.
	SkipDamage bool
	// OnDamage gets each error with which a read meets a damaged SST of the database, even if the
	// reader goes on. It may be nil. Several goroutines may call it.
	OnDamage func(error)
	// Logs is the policy for damaged write-ahead logs: stop at the damage, or read on after it.
	Logs LogUse
	// Logged promises that the database never writes with the write-ahead log disabled. Open then
	// also looks for missing logs that the MANIFEST does not track, for example by a jump in the
	// sequence numbers.
	Logged bool
	// Manifest says from where Open may take the version:
	//   - ManifestNeeded: only from the MANIFEST that CURRENT names. Damage is an error.
	//   - ManifestMended: after damage, also from the newest intact MANIFEST, or else by a rebuild.
	//     DB.Mended then holds the damage that Open has worked around.
	//   - ManifestIgnored: only by a rebuild.
	Manifest ManifestUse
	// Rebuild describes the column families, mainly for a rebuild. DB.Rebuilt is the report of that
	// rebuild; nil if there was none.
	Rebuild rebuild.Options
	// Repairs returns the files that repairs have replaced. It is only called without a usable
	// MANIFEST, and may be nil.
	Repairs func() ([]manifest.Replaced, error)

	// Before is an earlier view of the same directory, or nil. The new view reuses its bounds of
	// SSTs, and does not notice if one of these was damaged since.
	Before *DB

	// joinedPaths is set only by Join, which shows several databases as one. Its table n is the
	// file joinedPaths[n-1].
	joinedPaths []string
}

// Open loads the version from CURRENT and the MANIFEST and replays the logs into memory, as
// DB::Open does with point-in-time recovery. It writes only to the spill directory. Errors are of
// class ErrCorrupt, ErrUnsupported or ErrIO.
//
// Damaged logs are no error: see DB.Log, the report of the replay, and DB.Salvaged. A caller that
// writes must refuse damaged logs, unless the operator accepts them.
func Open(fs fsys.FS, dir string, o Options) (*DB, error) {
	db := &DB{FS: fs, Dir: dir, WALDir: o.WALDir, State: o.State, spill: o.Spill,
		headProps: o.HeadProps, bound: o.Bound, stagedPath: o.TablePath,
		joinedPaths: o.joinedPaths, Budget: o.Budget,
		// These families ingest no SSTs, so the logs may still have all records of a lost table.
		walOnlyCFs: o.Rebuild.Written, familyOf: o.Rebuild.Family}
	if o.Before != nil {
		db.earlierHeads = o.Before.heads()
	}
	if db.State == nil {
		var err error
		if db.State, db.Rebuilt, db.Mended, err = loadVersion(fs, dir, o); err != nil {
			return nil, err
		}
	}
	db.WALDir = cmp.Or(db.WALDir, dir)
	db.initTableCache(o)
	if err := db.loadFamilies(o); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	// A torn end is normal, but is also what a truncated MANIFEST most often has.
	if o.State == nil && (o.Manifest == ManifestMended || db.State.TornTail) {
		return db.reopenIfManifestEndLost(o)
	}
	return db, nil
}

func (db *DB) initTableCache(o Options) {
	const maxIdle = 256 // SST readers that stay open without a user
	db.tables = newTableCache(db.FS, maxIdle, db.pathToRead)
	db.tables.clip = db.joinedPaths != nil // Join shows only a key range of each database
	db.setDamageOptions(o.SkipDamage, o.OnDamage)
}

// loadFamilies creates the column families of db.State, and fills them from the write-ahead logs.
// Lost and torn tables become gaps.
func (db *DB) loadFamilies(o Options) error {
	db.createFamilies()
	if err := db.findLost(); err != nil {
		return err
	}
	if o.Logged && db.Rebuilt == nil {
		names, err := db.FS.List(db.Dir)
		if err != nil {
			return errs.IO("list", db.Dir, err)
		}
		db.witness = db.State.Witness(names) // the evidence of which logs must exist
	}
	if err := db.loadLogs(o); err != nil {
		return err
	}
	db.LastSeq = max(db.State.LastSeq, db.Log.LastSequence)
	db.addGapsOfLostTables()
	db.addGapsOfTornTables()
	return nil
}

func (db *DB) createFamilies() {
	db.cfs = map[string]*CF{}
	for _, meta := range db.State.CFs {
		db.cfs[meta.Name] = &CF{db: db, Meta: meta}
	}
}

// loadLogs gives the families their records of the write-ahead logs, and sets db.Log.
func (db *DB) loadLogs(o Options) (err error) {
	byID := map[uint32]*CF{}
	for _, cf := range db.cfs {
		byID[cf.Meta.ID] = cf
	}
	if db.Log, err = db.replayAsAsked(byID, o); err != nil {
		return err
	}
	for _, cf := range byID {
		if err := db.finishLog(cf); err != nil {
			return err
		}
	}
	return nil
}

// reopenIfManifestEndLost returns db, unless its readable MANIFEST has lost its last records. Only
// the replayed logs can show that. It then closes db, and opens a version that is rebuilt from the
// tables, if o allows that. db is also closed after an error.
func (db *DB) reopenIfManifestEndLost(o Options) (*DB, error) {
	damage, err := db.detectLostManifestEnd()
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	if damage == nil {
		return db, nil
	}
	if err := db.Close(); err != nil || o.Manifest != ManifestMended {
		return nil, cmp.Or(err, damage)
	}
	o.Manifest = ManifestIgnored
	rebuilt, err := Open(db.FS, db.Dir, o)
	if err != nil {
		return nil, err
	}
	rebuilt.Mended = damage
	return rebuilt, nil
}
