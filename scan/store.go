// Package scan reads a stopped TiKV store: it joins the key-value database, the raft store and
// Titan into one read view, and runs the passes over it. It writes nothing.
//
// The "view" of a store is the set of records that its readers see: those of the SSTs and the
// write-ahead logs, and those that a rocks.Overlay has added on top without changing these files.
// A "database key" is a key as RocksDB has it; data keys begin with 'z'.
//
// cursor.go reads the records of each key for compare, the loss check and the sums; logoverlay.go
// adds unapplied entries, and tests/sums pins the bytes of the sums. lostlog.go notices a missing
// write-ahead log, collected.go and destroyed.go find what GC has deleted, and openrunning.go opens
// a running store.
package scan

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/lostfiles"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/titan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The column families of TiKV's key-value database (tikv/tikv
// components/engine_traits/src/cf_defs.rs).
const (
	CFDefault = "default"
	CFLock    = "lock"
	CFWrite   = "write"
	CFRaft    = "raft"
)

// Options of Open.
type Options struct {
	Overrides engine.Overrides
	// Mode of the file locks: shared for readers, exclusive for writers.
	Mode fsys.LockMode
	// Memory is how many bytes the records of the write-ahead logs may take. The other records go
	// to the directory of Store.Spill. If there is none, or Memory is 0, there is no limit.
	Memory int64
	// Budget is shared with the other stores of the process. If it is nil, the store has its own.
	// See NewBudget.
	Budget *fsys.Budget
	// Threads is how many threads may read the raft logs; 0 means 1.
	Threads int
	// TempDir is a directory that only this process uses. It is created when it is needed. Each
	// store that is open for reading has its own subdirectory. Empty: readers keep everything in
	// memory.
	TempDir string
	// Running makes readers accept a store on which TiKV runs. If it is nil, they refuse it.
	Running *Running
	// Stop is called repeatedly while the store is opened. If it returns an error, opening ends
	// with that error. Nil: opening cannot be stopped.
	Stop func() error
	// NoRaft leaves the raft store closed: Raft stays nil.
	NoRaft bool
	// NoRegions leaves Store.Regions empty. EachRegion then reads the regions from disk.
	// ReadLogs then copies no entry, so short logs are read region by region.
	NoRegions bool
	// SkipDamage makes readers continue after damaged blocks and SSTs. Damage then lists the
	// keys that could not be read.
	SkipDamage bool
	// OnDamage gets each error with which a read meets a damaged SST, blob file or raft log file.
	// Many readers go on without the record, so only this tells that none has met damage. It may
	// be nil. Several goroutines may call it.
	OnDamage func(error)
	// Strays makes readers find rows whose region records are lost. Regions then has a region
	// without an id for each range of such rows.
	Strays bool
	// Search lets readers see the data that mend and recover would bring back. These are missing
	// files that lie in the usual places or in the folders LookIn, and the records of
	// Store.Unlisted.
	Search bool
	LookIn []string
	// History keeps the positions of compacted log entries, for a repair that may need them.
	History bool
	// Memo passes what one Open has read on to the next Open of the same store. It may be nil.
	Memo *Memo
	// Held may have the store open already, for a reader. It may be nil.
	Held *Held
	// Sums gets the sums of the replicas from each pass over all rows. It may be nil.
	Sums *Sums
	// StoreID and ClusterID are the identity of a store that has lost it, if both are set.
	StoreID, ClusterID uint64
	// Logs and Manifest say how to treat the write-ahead logs and the MANIFEST of the key-value
	// database. See rocks.Options.
	Logs     rocks.LogUse
	Manifest rocks.ManifestUse
	// Tablets opens a store of partitioned-raft-kv, which has one RocksDB (tablet) for each region,
	// and sets Store.DB. Readers pass replay.Tablets. If it is nil, such a store is refused,
	// because no command can change it.
	Tablets func(*Store, rocks.Options) error
}

// Places returns the overrides for engine.Discover.
func (o *Options) Places() engine.Overrides {
	p := o.Overrides
	p.Tablets = o.Tablets != nil
	return p
}

// IgnoreManifest makes Open ignore the MANIFEST, and rebuild the list of live files from all SSTs.
func (o *Options) IgnoreManifest() { o.Manifest = rocks.ManifestIgnored }

// PastDamage returns options with which readers continue after damage, and without a MANIFEST.
// Store.Damage then lists the damage.
func (o Options) PastDamage() Options {
	o.SkipDamage, o.Manifest = true, rocks.ManifestMended
	return o
}

// Store is one opened data directory. Several goroutines may read from it at the same time, but not
// from the raft store or from Titan's file handles.
type Store struct {
	FS     fsys.FS
	Layout *engine.Layout
	DB     *rocks.DB
	// Tablets are the databases that DB joins; none if the store has a single one.
	Tablets []*rocks.DB
	Titan   *titan.Store // nil when the store has no Titan directory
	// TitanMended is the damage in Titan's MANIFEST that SkipDamage has passed over.
	TitanMended error
	Raft        raftlog.Store
	RaftDB      *rocks.DB // nil when raft-engine keeps the logs
	// RaftReport describes raft-engine's files and their damage; nil for a raft RocksDB.
	RaftReport *raftlog.Report
	Ident      raftstate.StoreIdent
	// IdentLost: the record of Ident cannot be read. If another file has the ids, or a repair finds
	// them, Ident is filled.
	IdentLost bool
	// Regions are all region states of the raft column family, by id. Restored are those whose
	// records a repair has added to the view.
	Regions    []Region
	Restored   []uint64
	Superseded map[uint64][]byte // stored region states that a repair has replaced in the view
	Healed     bool              // a repair has accounted for lost SSTs: they count as empty

	// UnknownRecords are set by a repair that has searched all rows. It treats them as damage, but
	// only in its view: the planner decides whether it may write that.
	UnknownRecords []replicastate.UnknownRecords

	// Found has the missing files that were found elsewhere. FS shows them in their places.
	Found lostfiles.Result
	// Unlisted are the SSTs outside of the MANIFEST that have the only copy of records.
	Unlisted []*problem.UnlistedSST
	// unlistedRead is set by FindUnlisted, so that it searches only once.
	unlistedRead bool

	// Passed is the part of the reading by check that holds for this view; see Held.
	Passed Pass
	// held is set if Close gives the store back.
	held *Held

	// rowCheck remembers which rows a pass over all rows has left in doubt. It is nil until that
	// pass calls Checked.
	rowCheck *rowCheck
	// inSavepoint is true from Savepoint until its rollback.
	inSavepoint bool
	// lookups is nil before RememberLookups.
	lookups *lookups

	// boundsMu guards two caches by column family. TimeBounds fills bounds, and newestInLog fills
	// newestLogged. Reopen empties both.
	boundsMu     sync.Mutex
	bounds       map[string]*TimeBounds
	newestLogged map[string]newestLogged

	// intactLogs has the results of ReadLogs. It is nil until Raft is opened.
	intactLogs *intactLogs
	// txnChunks has the spilled chunks of the default column family that have no bare key.
	txnChunks sync.Map

	entryDamageMu sync.Mutex
	// entryDamage has the unreadable raft log entries that readers have passed to Met.
	entryDamage []*problem.RaftLogDamage
	// lacksDroppedLog is set if raft-engine drops parts of files, and a replica misses records.
	lacksDroppedLog bool
	// addedDamage has the problems that were passed to Lacks. Damage includes them.
	addedDamage []problem.Problem

	// AsOf is when a running store was read. It is zero if TiKV does not run on the store.
	AsOf time.Time

	// dbBefore and raftBefore are set only during Reopen. They are the closed databases, whose
	// state the new ones can reuse.
	dbBefore   *rocks.DB
	raftBefore *intactLogs
	locks      *fsys.Held
	frozen     *fsys.Frozen // the files of a running store
	options    Options
	// temp names the store's subdirectory of Options.TempDir. Spill sets it on first use.
	temp string
}

// Open detects the layout of dir, locks the store and opens all its parts. If TiKV runs on it, see
// Options.Running. The caller must call Close.
func Open(fs fsys.FS, dir string, o Options) (*Store, error) {
	l, err := Discover(fs, dir, o)
	if err != nil {
		return nil, err
	}
	if h := o.Held; h.mayLend(l, o) {
		return h.store.finishOpening(dir, h.lend(fs, l, o))
	}
	if o.Mode == fsys.LockExclusive {
		if err := o.Held.Release(); err != nil {
			return nil, err
		}
	}
	locks, err := l.Lock(fs, o.Mode)
	// A fence means that a repair is at work, and not TiKV.
	if errors.Is(err, errs.ErrInUse) && o.Running != nil && !l.HasPanicMark {
		return openRunning(fs, l, o)
	}
	if err != nil {
		return nil, err
	}
	s := &Store{FS: fs, Layout: l, locks: locks, options: o}
	return s.finishOpening(dir, s.open())
}

// finishOpening returns the result of Open. err is that of opening the parts.
func (s *Store) finishOpening(dir string, err error) (*Store, error) {
	if err != nil {
		s.Close()
		return nil, withMendAdvice(dir, err)
	}
	if err := s.RefuseTiFlash(); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// withMendAdvice adds the next step to an error about damaged files.
func withMendAdvice(dir string, err error) error {
	if !errors.Is(err, errs.ErrCorrupt) || errs.Advice(err) != nil {
		return err
	}
	return &errs.Error{Class: errs.ErrMendable, Op: "open store", Path: dir, Err: err,
		Advice: hint.Say("if there is a copy of the file, restore it; otherwise: `mend %D`", dir)}
}

// open opens all parts of a store whose FS, Layout and options are set. After an error, the caller
// must close the parts that did open.
func (s *Store) open() error {
	err := s.searchMissingFiles()
	if err != nil {
		return err
	}
	defer s.warnOfUnreadableDirs()
	o := rocks.Options{WALDir: s.Layout.KVWALDir, Spill: s.Spill(), HeadProps: boundProps,
		Bound: boundOf, Stop: s.options.Stop, SkipDamage: s.options.SkipDamage,
		OnDamage: s.options.OnDamage, Logs: s.options.Logs,
		Manifest: s.options.Manifest, Rebuild: RebuildOptions(families),
		Before: s.dbBefore}
	if err = s.openDB(o); err != nil {
		return err
	}
	return s.openRest()
}

// openRest takes the steps of open that follow the key-value database.
func (s *Store) openRest() error {
	if err := s.checkFamilies(); err != nil {
		return err
	}
	if err := s.weighUnsyncedData(); err != nil {
		return err
	}
	if err := s.findRemovedSSTs(); err != nil {
		return err
	}
	if err := s.openTitan(); err != nil {
		return err
	}
	if err := s.loadIdent(); err != nil {
		return err
	}
	s.warnOfUnknownAPI()
	if err := s.loadRegions(); err != nil {
		return err
	}
	if err := s.openRaft(); err != nil {
		return err
	}
	if err := s.weighRaftLeftovers(); err != nil {
		return err
	}
	// Look for losses that RocksDB's own files may not show: the newest write-ahead log was
	// emptied, or a file is missing.
	newestLogErr := s.checkNewestLog()
	lostFilesErr := s.findLostFiles()
	if err := cmp.Or(newestLogErr, lostFilesErr); err != nil {
		return err
	}
	if s.DB.State.TornTail { // the torn record may be a lost one, which added an ingested SST
		if err := s.FindUnlisted(); err != nil {
			return err
		}
	}
	// Sums caches the checksums of replicas until their rows change. Track changes from here on.
	if s.options.Sums != nil {
		s.trackSums()
	}
	s.takePass()
	return s.recoverLostIdent()
}

// openDB opens the key-value database, or all tablets.
func (s *Store) openDB(o rocks.Options) (err error) {
	o.Budget = cmp.Or(s.options.Budget, NewBudget(s.options.Memory))
	if !s.Layout.Tablets {
		o.Logged, o.Rebuild.InfoLog = true, s.Layout.InfoLog
		o.Repairs = func() ([]manifest.Replaced, error) {
			return journal.Replaced(s.FS,
				s.Layout.Dir)
		}
		s.DB, err = rocks.Open(s.FS, s.Layout.KVDir, o)
		return err
	}
	if err = s.openRaft(); err == nil {
		err = s.options.Tablets(s, o)
	}
	if err != nil && s.DB != nil {
		err = errors.Join(err, s.DB.Close())
		s.DB = nil
	}
	return err
}

// OpenLocked opens a store that the caller has locked. Close does not release these locks.
func OpenLocked(fs fsys.FS, l *engine.Layout, o Options) (*Store, error) {
	s := &Store{FS: fs, Layout: l, options: o}
	if err := s.open(); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// Strict makes the next Reopen fail at damage, instead of reading past it or searching for missing
// files. Call it when the damage has been mended.
func (s *Store) Strict() {
	s.options.SkipDamage, s.options.Logs, s.options.Manifest = false, rocks.LogsReplayed,
		rocks.ManifestNeeded
	s.options.Overrides.RaftLost, s.options.Search = false, false
	s.FS, s.Found = s.Disk(), lostfiles.Result{}
}

// FailAtDamage ends SkipDamage at once, for a store in which no damage was found.
func (s *Store) FailAtDamage() (err error) {
	s.Strict()
	for _, db := range s.Databases() {
		err = errors.Join(err, db.FailAtDamage())
	}
	if s.Titan != nil {
		s.Titan.ReadDamaged = false
	}
	return err
}

// Reopen reads the store again after an edit. It keeps the file locks the entire time. replaced
// are the numbers of the SSTs that the edit has removed. They only help to keep cached sums.
func (s *Store) Reopen(replaced ...uint64) error {
	moved := s.hashBeforeEdit(replaced)
	if err := s.closeParts(); err != nil {
		return err
	}
	s.dbBefore = s.DB
	s.raftBefore = s.intactLogs
	defer func() { s.dbBefore, s.raftBefore = nil, nil }()
	s.DB, s.Raft, s.RaftDB, s.Titan = nil, nil, nil, nil
	// Expect as many regions as before. Growing step by step would take twice their memory.
	s.Regions = slices.Grow([]Region(nil), len(s.Regions))
	s.bounds, s.newestLogged, s.entryDamage, s.Superseded = nil, nil, nil, nil
	s.Tablets, s.addedDamage, s.Restored, s.IdentLost = nil, nil, nil, false
	s.Unlisted, s.unlistedRead, s.rowCheck, s.lookups = nil, false, nil, nil
	s.txnChunks.Clear()
	if err := s.open(); err != nil {
		return err
	}
	s.forgetChanged(moved, s.dbBefore)
	return nil
}

// Close closes all parts and then releases the file locks, unless the store is Held.
func (s *Store) Close() error {
	if s.held != nil {
		s.held.isLent = false
		return nil
	}
	err := s.closeParts()
	if s.locks != nil {
		err = errors.Join(err, s.locks.Close())
	}
	if s.frozen != nil {
		err = errors.Join(err, s.frozen.Close())
	}
	return err
}

func (s *Store) closeParts() error {
	var errs []error
	add := func(err error) {
		if err != nil {
			errs = append(errs, err)
		}
	}
	if s.Raft != nil {
		add(s.Raft.Close())
	}
	if s.RaftDB != nil {
		add(s.RaftDB.Close())
	}
	if s.Titan != nil {
		add(s.Titan.Close())
	}
	if s.DB != nil {
		add(s.DB.Close())
	}
	for _, db := range s.Tablets {
		add(db.Close())
	}
	return errors.Join(errs...)
}

// Value returns the value of a visible record. If value is a blob index, Value reads the blob from
// Titan.
func (s *Store) Value(cf string, kind ikey.Kind, user, value []byte) ([]byte, error) {
	if kind != ikey.KindBlobIndex {
		return value, nil
	}
	if s.Titan == nil {
		dir := s.FS.PathJoin(s.Layout.KVDir, "titandb")
		return nil, &errs.Error{Class: errs.ErrCorrupt, Op: "read value", Path: dir,
			CF: cf, Key: user,
			Reason: "rows have their values in Titan's blob files, and there are none",
			Advice: hint.Say("if they are elsewhere: `--titan-dir=DIR`; if they are lost: "+
				"mkdir -p %s, and then: `mend %D`", hint.Quote(dir), s.Layout.Dir)}
	}
	return s.Titan.Get(value, user)
}

// HasRawV2 reports whether the store may hold API V2 raw entries.
func (s *Store) HasRawV2() bool { return s.Ident.APIVersion == raftstate.APIV2 }

// MayBeEncrypted is false if the store certainly has no dictionary of encrypted files or of keys.
func (s *Store) MayBeEncrypted() bool {
	for _, name := range []string{crypt.FileDict, crypt.KeyDict} {
		if there, err := fsys.Exists(s.FS, s.FS.PathJoin(s.Layout.Dir, name)); there || err != nil {
			return true
		}
	}
	return false
}
