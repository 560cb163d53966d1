// Package tablets opens the data of a store of partitioned-raft-kv, so that it looks like that of
// any other store.
package tablets

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// families are the column families that the joined database has, by id. Tablets lack the last one.
var families = []string{scan.CFDefault, scan.CFLock, scan.CFWrite, scan.CFRaft}

// storeRecordsID is the id under which raft-engine has the records of the store itself. It is no
// region.
const storeRecordsID = 0

// Tablet is the data of one region in a store of partitioned-raft-kv: a RocksDB of its own without
// a write-ahead log. The raft log has the newest writes. See raftstate.TabletRecords.
//
// For example, a tablet has all writes up to entry 40, and the log is committed up to 50. The
// caller of Open must then replay the entries 41 to 50: Region has the applied index 40, and To is
// 50.
type Tablet struct {
	// Region is the region before the replay.
	Region scan.Region
	// To is the index of the last entry to replay.
	To uint64
	// Log is the id of the region whose raft log is replayed, normally Region.ID. The child of an
	// unfinished split begins as a copy of its parent, and uses the parent's log.
	Log uint64
	// Steps are the entries to replay that change the region, such as splits.
	Steps []replicastate.RegionStep
	// Known is the index at which the search for Steps ends: To, or the entry before a CommitMerge.
	Known uint64
	// Flushed has the last entry whose writes each column family has already.
	Flushed map[string]uint64
	// Spans are the keys that the region has after the last entry. Writes to other keys belong to
	// other tablets, which have them.
	Spans []scan.Span

	// finalState is the region state that readers get: the newest stored one, or that after Steps.
	// openTablets makes it a tombstone if other regions have taken all its keys.
	finalState raftstate.RegionLocalState
	dir        string // empty if the tablet is missing
}

// opener is the state of one Open.
type opener struct {
	store *scan.Store
	log   *raftlog.Engine
	// records has the states in raft-engine, by region id. readRecords fills it.
	records map[uint64]*raftstate.TabletRecords
	// tablets is the result of Open. addTablet and addSplitChild append to it.
	tablets []*Tablet
}

// Open joins all tablets into one database, s.DB. It adds the records that a store without tablets
// has there, so that all readers work unchanged. The raft store of s must be open. The caller must
// apply the log entries that the tablets lack.
func Open(s *scan.Store, o rocks.Options) ([]*Tablet, error) {
	log, ok := s.Raft.(*raftlog.Engine)
	if !ok {
		return nil, errs.Unsupportedf(s.Layout.RaftDir, "tablets need raft-engine")
	}
	// Without an identity, scan.Open returns an error that says so.
	ident, _ := log.Value(storeRecordsID, []byte(raftstate.TabletIdentKey))
	if id, err := raftstate.ParseStoreIdent(ident); err == nil {
		s.Ident = id
	}
	t := &opener{store: s, log: log, records: map[uint64]*raftstate.TabletRecords{}}
	if err := t.readRecords(); err != nil {
		return nil, err
	}
	if err := t.addTablets(); err != nil {
		return nil, err
	}
	pieces, err := t.openTablets(o)
	if err != nil {
		return nil, err
	}
	if s.DB, err = rocks.Join(s.FS, s.Layout.KVDir, families, pieces, o); err != nil {
		return nil, err
	}
	return t.tablets, t.addStateRecords()
}

// readRecords reads the records of all regions.
func (t *opener) readRecords() error {
	for _, id := range t.log.Groups() {
		if id == storeRecordsID {
			continue
		}
		r := &raftstate.TabletRecords{}
		for _, key := range t.log.Keys(id) {
			value, _ := t.log.Value(id, key)
			if err := r.Add(string(key), value); err != nil {
				return &errs.Error{Class: errs.ErrCorrupt, Op: "read region records",
					Path: t.store.Layout.RaftDir, Region: id, Err: err}
			}
		}
		t.records[id] = r
	}
	return nil
}

// addTablets adds a Tablet for each initialized region.
func (t *opener) addTablets() error {
	for _, id := range t.log.Groups() {
		if id == storeRecordsID {
			continue
		}
		r := t.records[id]
		// Lacks adds a problem to the damage of the store.
		if _, hasRaftState, _ := t.log.RaftState(id); hasRaftState && len(r.States) == 0 {
			t.store.Lacks(&problem.RaftLogDamage{Store: t.store.Ident.StoreID,
				Path:   t.store.Layout.RaftDir,
				Reason: fmt.Sprintf("region %d has a raft state, but no region state", id)})
		}
		if len(r.States) == 0 || isUninitialized(r) {
			continue
		}
		if err := t.addTablet(id, r); err != nil {
			return err
		}
	}
	return nil
}

// isUninitialized tells whether a message has made the peer, and it has no data yet. Its record has
// peers, but no range and no tablet (tikv/tikv components/raftstore-v2/src/operation/life.rs).
func isUninitialized(r *raftstate.TabletRecords) bool {
	s := &r.States[len(r.States)-1]
	return s.TabletIndex == 0 && s.State != raftstate.Tombstone
}

// openTablets opens the tablets, and decides which keys each of them has. If two regions overlap,
// the keys belong to the one with the newer version: a split or a merge was not finished.
func (t *opener) openTablets(o rocks.Options) ([]rocks.Piece, error) {
	byVersion := slices.Clone(t.tablets)
	slices.SortStableFunc(byVersion, func(a, b *Tablet) int {
		return cmp.Compare(b.finalState.Region.Epoch.Version, a.finalState.Region.Epoch.Version)
	})
	open := map[string]*rocks.DB{}
	var out []rocks.Piece
	var taken spans
	ph := progress.Begin(t.store.FS, "opening the tablets").Items(len(byVersion), "regions")
	defer ph.End()
	for _, tablet := range byVersion {
		if err := ph.Did(1); err != nil {
			return nil, err
		}
		r := scan.Region{ID: tablet.Region.ID, State: tablet.finalState}
		if !r.Live() {
			continue
		}
		tablet.Spans = taken.take(r.Bounds())
		if len(tablet.Spans) == 0 { // other regions have taken all its keys
			var err error
			tablet.finalState, err = tablet.finalState.WithState(raftstate.Tombstone)
			if err != nil {
				return nil, err
			}
			continue
		}
		if tablet.dir == "" {
			t.reportMissing(tablet)
			continue
		}
		db := open[tablet.dir]
		if db == nil {
			var err error
			if db, err = t.openTablet(tablet.dir, o); err != nil {
				return nil, err
			}
			open[tablet.dir] = db
		}
		for _, p := range tablet.Spans {
			out = append(out, rocks.Piece{DB: db, Lower: p.Start, Upper: p.End})
		}
	}
	return out, nil
}

// reportMissing adds a missing tablet to the damage of the store.
func (t *opener) reportMissing(tablet *Tablet) {
	id := tablet.Region.ID
	t.store.Lacks(&problem.DamagedFile{Store: t.store.Ident.StoreID,
		Regions: []uint64{id}, InTablet: true,
		Path: t.store.FS.PathJoin(t.store.Layout.KVDir,
			fmt.Sprintf("%d_%d", id, tablet.finalState.TabletIndex)),
		Reason: "the tablet is missing"})
}

// openTablet opens one tablet. No command can mend it, so it opens without its MANIFEST, too. The
// damage of the store has the reason.
func (t *opener) openTablet(dir string, o rocks.Options) (*rocks.DB, error) {
	o.WALDir, o.Spill = "", rocks.Spill{}
	o.Rebuild.Families = families[:len(families)-1] // all but the raft column family
	if o.Manifest == rocks.ManifestNeeded {
		o.Manifest = rocks.ManifestMended
	}
	db, err := rocks.Open(t.store.FS, dir, o)
	if err == nil {
		t.store.Tablets = append(t.store.Tablets, db)
	}
	return db, err
}

// addStateRecords adds the store identity, the region states and the apply states to the view of
// the joined database. Readers expect them there, as in a store without tablets.
func (t *opener) addStateRecords() error {
	ov := t.store.DB.NewOverlay()
	defer ov.Close()
	put := func(cf string, key, value []byte) error {
		return ov.Add(cf, ikey.KindPut, key, value)
	}
	if v, ok := t.log.Value(storeRecordsID, []byte(raftstate.TabletIdentKey)); ok {
		if err := put(scan.CFDefault, raftstate.StoreIdentKey(), v); err != nil {
			return err
		}
	}
	for _, tablet := range t.tablets {
		id := tablet.Region.ID
		if err := put(scan.CFRaft, raftstate.RegionStateKey(id),
			tablet.finalState.Raw); err != nil {
			return err
		}
		if tablet.Region.Apply == nil {
			continue
		}
		apply := tablet.Region.Apply.Raw
		if tablet.Log != id { // a split creates the region, so its own log is still empty
			apply = raftstate.InitialApplyState().WithApplied(raftstate.InitLogIndex, 0, 0)
		}
		if err := put(scan.CFRaft, raftstate.ApplyStateKey(id), apply); err != nil {
			return err
		}
	}
	return nil
}
