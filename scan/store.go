// Package scan reads a stopped TiKV store: it joins the key-value database, the raft store and
// Titan into one read view, and runs the passes over it. It writes nothing.
//
// cursor.go reads the records of each key for compare, the guard and the sums; logoverlay.go adds
// unapplied entries, and tests/sums pins the bytes of the sums. lostlog.go notices a missing
// write-ahead log, collected.go and destroyed.go find what GC has deleted, and openrunning.go opens
// a running store.
//
// The package is a part of the program tikv-repair, and its names may change with each release. The
// names that the example uses stay, so that other programs can read rows.
package scan

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/engine/found"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/infolog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/titan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan/kvtables"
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
	Mode base.LockMode
	// Memory is how many bytes the records of the write-ahead logs may take. The other records go
	// to SpillDir or TempDir. If there is no such directory, or Memory is 0, there is no limit.
	Memory int64
	// Threads is how many threads may read the raft logs; 0 means 1.
	Threads int
	// SpillDir is the directory for records that do not fit into Memory. Empty: a writer uses a
	// directory inside the data directory. A reader must not write there and uses TempDir.
	SpillDir string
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
	NoRegions bool
	// SkipDamage makes readers continue behind damaged blocks and tables. Damage then lists the
	// keys that could not be read.
	SkipDamage bool
	// Strays makes readers find rows whose region records are lost. Regions then has a region
	// without an id for each range of such rows.
	Strays bool
	// Search makes the view have what mend and recover bring back: missing files that lie in the
	// usual places or in the folders LookIn, and the records of Store.Unlisted.
	Search bool
	LookIn []string
	// History keeps the positions of compacted log entries, for a repair that may need them.
	History bool
	// Memo passes what one Open has read on to the next Open of the same store. With it, the store
	// also keeps some raft log entries in memory. It may be nil.
	Memo *Memo
	// Sums gets the sums of the replicas from each pass over all rows. It may be nil.
	Sums *Sums
	// Pass gets the result of check's pass over all rows, or has it already. It may be nil.
	Pass *Pass
	// StoreID and ClusterID are the identity of a store that has lost it, if both are set.
	StoreID, ClusterID uint64
	// Logs and Manifest are those of rocks.Options, for the key-value database.
	Logs     rocks.LogUse
	Manifest rocks.ManifestUse
	// Tablets sets DB for a store of partitioned-raft-kv: replay.Tablets. If it is nil, such a
	// store is refused, because no command can change it.
	Tablets func(*Store, rocks.Options) error
}

// ErrTablets is the reason why a store is refused if Options.Tablets is nil.
var ErrTablets = engine.ErrTablets

// Places returns the overrides for engine.Discover.
func (o *Options) Places() engine.Overrides {
	p := o.Overrides
	p.Tablets = o.Tablets != nil
	return p
}

// IgnoreManifest makes the version of the database from all its tables.
func (o *Options) IgnoreManifest() { o.Manifest = rocks.ManifestIgnored }

// PastDamage makes readers continue behind damage, and without a MANIFEST. See Store.Damage.
func (o Options) PastDamage() Options {
	o.SkipDamage, o.Manifest = true, rocks.ManifestMended
	return o
}

// Store is one opened data directory. Several goroutines may read from it at the same time, but not
// from the raft store or from Titan's file handles.
type Store struct {
	FS     base.FS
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

	// Found has the missing files that were found elsewhere. FS shows them in their places.
	Found found.Result
	// Unlisted are the SSTs outside of the MANIFEST that have the only copy of records.
	Unlisted     []*problem.UnlistedSST
	unlistedRead bool

	checked *checked // nil: no pass has read all rows
	saved   bool     // see Savepoint

	boundsMu sync.Mutex
	bounds   map[string]*TimeBounds
	logged   map[string]newestLogged

	entryDamageMu sync.Mutex
	entryDamage   []*problem.RaftLogDamage // found while the raft log was read
	lacks         []problem.Problem        // see Lacks

	// AsOf is when a running store was read. It is zero if TiKV does not run on the store.
	AsOf time.Time

	before     *rocks.DB       // only during Reopen
	raftBefore *raftlog.Engine // likewise
	locks      *engine.Locks
	frozen     *base.Frozen // the files of a running store
	o          Options
	temp       string // name of its part of o.TempDir
}

// Region has the records of the key-value database about one region. Raw is the region state as it
// is stored: an edit changes these bytes and does not encode State again.
type Region struct {
	ID    uint64
	State raftstate.RegionLocalState
	Raw   []byte
	Apply *raftstate.RaftApplyState // nil when the record is missing
	// ApplyErr says why an existing apply state cannot be read; Apply is nil then.
	ApplyErr error
}

// Live reports whether the region owns data on this store: it has a range and is not a tombstone.
func (r Region) Live() bool {
	return r.State.State != raftstate.Tombstone && r.State.Region.Initialized()
}

// Bounds returns the region's range as database keys; upper is exclusive. The range of the last
// region ends at 'z'+1.
func (r Region) Bounds() (lower, upper []byte) {
	lower = append([]byte{'z'}, r.State.Region.StartKey...)
	if len(r.State.Region.EndKey) == 0 {
		return lower, []byte{'z' + 1}
	}
	return lower, append([]byte{'z'}, r.State.Region.EndKey...)
}

// Open detects the layout of dir, locks the store and opens all its parts. If TiKV runs on it, see
// Options.Running. The caller must call Close.
func Open(fs base.FS, dir string, o Options) (*Store, error) {
	l, err := Discover(fs, dir, o)
	if err != nil {
		return nil, err
	}
	locks, err := l.Lock(fs, o.Mode)
	// A fence means that a repair is at work, and not TiKV.
	if errors.Is(err, base.ErrInUse) && o.Running != nil && !l.HasPanicMark {
		return openRunning(fs, l, o)
	}
	if err != nil {
		return nil, err
	}
	s := &Store{FS: fs, Layout: l, locks: locks, o: o}
	if err := s.open(); err != nil {
		s.Close()
		return nil, mendable(dir, err)
	}
	if err := s.RefuseTiFlash(); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// mendable adds the next step to an error about damaged files.
func mendable(dir string, err error) error {
	if !errors.Is(err, base.ErrCorrupt) || base.Next(err) != "" {
		return err
	}
	return &base.Error{Class: base.ErrCorrupt, Op: "open store", Path: dir, Err: err,
		Advice: advice.Say("if there is a copy of the file, restore it; otherwise: `mend %D`", dir)}
}

func (s *Store) open() error {
	err := s.search()
	if err != nil {
		return err
	}
	defer s.tellClosed()
	o := rocks.Options{WALDir: s.Layout.KVWALDir, Spill: s.Spill(), HeadProps: boundProps,
		Bound: boundOf, Stop: s.o.Stop, SkipDamage: s.o.SkipDamage, Logs: s.o.Logs,
		Manifest: s.o.Manifest, Rebuild: kvtables.Options(families), Before: s.before}
	if err = s.openDB(o); err != nil {
		return err
	}
	if err := s.hasFamilies(); err != nil {
		return err
	}
	if err := s.findRemoved(); err != nil {
		return err
	}
	if err := s.openTitan(); err != nil {
		return err
	}
	if err := s.loadIdent(); err != nil {
		return err
	}
	if err := s.loadRegions(); err != nil {
		return err
	}
	if err := s.openRaft(); err != nil {
		return err
	}
	if err := cmp.Or(s.checkNewestLog(), s.findLostLog()); err != nil {
		return err
	}
	if s.o.Sums != nil {
		s.o.Sums.seen = s.changes()
		s.takePassedSums()
	}
	return s.recallIdent()
}

// openDB opens the key-value database, or all tablets.
func (s *Store) openDB(o rocks.Options) (err error) {
	if !s.Layout.Tablets {
		o.Logged, o.Rebuild.InfoLog = true, infolog.Place(s.Layout.InfoLog)
		o.Repairs = func() ([]manifest.Replaced, error) { return edit.Replaced(s.FS, s.Layout.Dir) }
		s.DB, err = rocks.Open(s.FS, s.Layout.KVDir, o)
		return err
	}
	if err = s.openRaft(); err == nil {
		err = s.o.Tablets(s, o)
	}
	if err != nil && s.DB != nil {
		err = errors.Join(err, s.DB.Close())
		s.DB = nil
	}
	return err
}

func (s *Store) loadRegions() error {
	if s.o.NoRegions {
		return nil
	}
	defer progress.Begin(s.FS, "reading the region records").End()
	err := s.readRegions(func(r Region) error {
		s.Regions = append(s.Regions, r)
		return nil
	})
	s.Regions = slices.Clip(s.Regions)
	if err == nil {
		err = s.addStrays()
	}
	return err
}

// ReadRegions fills Regions anew, also if the store was opened with NoRegions.
func (s *Store) ReadRegions() error {
	s.o.NoRegions, s.Regions = false, nil
	return s.loadRegions()
}

// EachRegion calls fn for all regions, by id. If the store was opened with NoRegions, each call
// reads the regions again, because there can be too many for the memory.
func (s *Store) EachRegion(fn func(Region) error) error {
	if s.o.NoRegions {
		return s.readRegions(fn)
	}
	for _, r := range s.Regions {
		if err := fn(r); err != nil {
			return err
		}
	}
	return nil
}

// readRegions reads the region and apply states of the raft column family. It returns errors of fn
// unchanged.
func (s *Store) readRegions(fn func(Region) error) error {
	lower, upper := raftstate.RegionStateRange()
	v, err := s.DB.CF(CFRaft).NewStream(lower, upper, nil)
	if err != nil {
		return err
	}
	defer v.Close()
	applies, err := s.DB.CF(CFRaft).NewStream(raftstate.ApplyStateKey(0), lower, nil)
	if err != nil {
		return err
	}
	defer applies.Close()
	for ok := v.First(); ok; ok = v.Next() {
		kind, id, _, ok := raftstate.ParseLocalKey(v.User())
		if !ok || kind != raftstate.KeyRegionState {
			continue
		}
		r := Region{ID: id}
		if r.State, err = raftstate.ParseRegionLocalState(v.Value()); err != nil ||
			s.o.SkipDamage && r.State.Region.ID != id {
			err = UndecodableState(v.User(), v.Value())
			if err = s.badRegionState(id, err); err != nil {
				return err
			}
			continue
		}
		r.Raw = r.State.Raw // the same bytes: there can be very many regions
		r.Apply, r.ApplyErr = s.applyState(applies, id)
		if r.ApplyErr != nil && !base.Unreadable(r.ApplyErr) {
			return r.ApplyErr
		}
		if err := fn(r); err != nil {
			return err
		}
	}
	return v.Err()
}

// applyState reads the apply state of a region; nil if there is none.
func (s *Store) applyState(in *rocks.Stream, region uint64) (*raftstate.RaftApplyState, error) {
	key := raftstate.ApplyStateKey(region)
	if !in.Jump(key) || !bytes.Equal(in.User(), key) {
		return nil, cmp.Or(in.Err(), s.DB.CF(CFRaft).GapAt(key))
	}
	a, err := raftstate.ParseRaftApplyState(in.Value())
	if err != nil {
		return nil, &base.Error{Class: base.ErrCorrupt, Op: "read apply state",
			Path: s.Layout.KVDir,
			CF:   CFRaft, Region: region, Err: err}
	}
	return &a, nil
}

// OpenLocked opens a store that the caller has locked. Close does not release these locks.
func OpenLocked(fs base.FS, l *engine.Layout, o Options) (*Store, error) {
	s := &Store{FS: fs, Layout: l, o: o}
	if err := s.open(); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// Strict ends SkipDamage, Logs and Manifest with the next Reopen: the damage has been mended.
func (s *Store) Strict() {
	s.o.SkipDamage, s.o.Logs, s.o.Manifest = false, rocks.LogsReplayed, rocks.ManifestNeeded
	s.o.Overrides.RaftLost, s.o.Search = false, false
	s.FS, s.Found = s.Disk(), found.Result{}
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

// Reopen reads the store again after an edit. It keeps the file locks the whole time.
func (s *Store) Reopen() error {
	s.forgetLogged()
	if err := s.closeParts(); err != nil {
		return err
	}
	s.before = s.DB
	s.raftBefore, _ = s.Raft.(*raftlog.Engine)
	defer func() { s.before, s.raftBefore = nil, nil }()
	s.DB, s.Raft, s.RaftDB, s.Titan, s.Regions = nil, nil, nil, nil, nil
	s.bounds, s.logged, s.entryDamage, s.Superseded = nil, nil, nil, nil
	s.Tablets, s.lacks, s.Restored, s.IdentLost = nil, nil, nil, false
	s.Unlisted, s.unlistedRead, s.checked = nil, false, nil
	if err := s.open(); err != nil {
		return err
	}
	s.forgetRewritten(s.before)
	return nil
}

// Close closes all parts and then releases the file locks.
func (s *Store) Close() error {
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
		return nil, &base.Error{Class: base.ErrCorrupt, Op: "read value", Path: dir,
			CF: cf, Key: user,
			Reason: "rows have their values in Titan's blob files, and there are none",
			Advice: advice.Say("if they are elsewhere: `--titan-dir=DIR`; if they are lost: "+
				"mkdir -p %s, and then: `mend %D`", advice.Quote(dir), s.Layout.Dir)}
	}
	return s.Titan.Get(value, user)
}

// HasRawV2 reports whether the store may hold API V2 raw entries.
func (s *Store) HasRawV2() bool { return s.Ident.APIVersion == raftstate.APIV2 }
