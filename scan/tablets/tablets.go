// Package tablets opens the data of a store of partitioned-raft-kv, so that it looks like that of
// any other store.
package tablets

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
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
// scan.Store.DB joins all tablets. It also has the records that other stores keep in the key-value
// database, so that all readers work unchanged.
type Tablet struct {
	// Region is the region before the log entries (Region.Apply.AppliedIndex, To] are applied.
	Region scan.Region
	To     uint64
	// Log is the region with these entries. It differs from Region.ID if a split is among them that
	// TiKV has not finished: then the new region begins as a copy of the old one.
	Log uint64
	// Steps are the entries up to Known that change the region.
	Steps []plan.RegionStep
	Known uint64
	// Flushed has the last entry whose writes each column family has already.
	Flushed map[string]uint64
	// Spans are the keys that the region has after the last entry. Writes to other keys belong to
	// other tablets, which have them.
	Spans []Span

	// finalState is the region state that readers get: the newest stored one, or that after Steps.
	// openTablets makes it a tombstone if other regions have taken all its keys.
	finalState raftstate.RegionLocalState
	dir        string // empty if the tablet is missing
}

// Span is a half-open range of database keys.
type Span = scan.Span

// opener is the state of one Open.
type opener struct {
	store *scan.Store
	log   *raftlog.Engine
	// records has the states in raft-engine, by region id. readRecords fills it.
	records map[uint64]*raftstate.TabletRecords
	// tablets is the result of Open. addTablet and addSplitChild append to it.
	tablets []*Tablet
}

// Open sets the key-value database of a store whose raft store is open. The caller must apply the
// log entries that the tablets lack.
func Open(s *scan.Store, o rocks.Options) ([]*Tablet, error) {
	log, ok := s.Raft.(*raftlog.Engine)
	if !ok {
		return nil, base.Unsupportedf(s.Layout.RaftDir, "tablets need raft-engine")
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
	for _, id := range log.Groups() {
		r := t.records[id]
		// Lacks adds a problem to the damage of the store.
		if _, there, _ := log.RaftState(id); there && len(r.States) == 0 {
			s.Lacks(&problem.RaftLogDamage{Store: s.Ident.StoreID, Path: s.Layout.RaftDir,
				Reason: fmt.Sprintf("region %d has a raft state, but no region state", id)})
		}
		if id == storeRecordsID || len(r.States) == 0 || isUninitialized(r) {
			continue
		}
		if err := t.addTablet(id, r); err != nil {
			return nil, err
		}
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
				return &base.Error{Class: base.ErrCorrupt, Op: "read region records",
					Path: t.store.Layout.RaftDir, Region: id, Err: err}
			}
		}
		t.records[id] = r
	}
	return nil
}

// addTablet finds the tablet of a region, and how the committed log entries that the tablet lacks
// change the region.
func (t *opener) addTablet(id uint64, r *raftstate.TabletRecords) error {
	newest := &r.States[len(r.States)-1].RegionLocalState
	x := &Tablet{Log: id, Region: scan.Region{ID: id, State: *newest}, finalState: *newest}
	t.tablets = append(t.tablets, x)
	if !x.Region.Live() {
		return nil
	}
	// Find the newest tablet that exists. from becomes the last entry that need not be applied to
	// it. It begins as the entry after which TiKV itself replays the log at its start.
	//
	// A newer tablet begins as a copy of the one before, with all writes up to its index. The
	// tablet of a state after from may be missing, because the replay makes it again. The tablet of
	// the state at from must exist, so the search ends there.
	from := r.Replayed()
	for i := len(r.States) - 1; i >= 0; i-- {
		st := &r.States[i]
		var err error
		if x.dir, err = t.findTabletDir(id, &st.RegionLocalState, r); err != nil {
			return err
		}
		if x.dir != "" || st.Index <= from {
			x.Flushed, from = r.Flushed(st.TabletIndex), max(from, st.TabletIndex)
			break
		}
	}
	if st := r.At(from); st != nil {
		x.Region.State = *st
	}
	raft, err := t.store.RaftStateOf(id)
	if err != nil {
		return err
	}
	apply := raftstate.InitialApplyState()
	if n := len(r.Applies); n > 0 {
		apply = r.Applies[n-1]
	}
	// Set the applied index to from. The zeros leave the commit index and its term unchanged.
	if apply, err = raftstate.ParseRaftApplyState(apply.WithApplied(from, 0, 0)); err != nil {
		return err
	}
	x.Region.Apply, x.To = &apply, from
	// Apply the committed entries. If no other store has a voter, all entries are committed.
	d := raftstate.Derive(raft, &apply)
	if t.store.OnlyVoterHere(x.Region) {
		x.To = max(from, d.Last)
	} else {
		x.To = max(from, min(d.Committed, d.Last))
	}
	return t.followRegionChanges(x, r.States[len(r.States)-1].Index)
}

// isUninitialized tells whether a message has made the peer, and it has no data yet. Its record has
// peers, but no range and no tablet (tikv/tikv components/raftstore-v2/src/operation/life.rs).
func isUninitialized(r *raftstate.TabletRecords) bool {
	s := &r.States[len(r.States)-1]
	return s.TabletIndex == 0 && s.State != raftstate.Tombstone
}

// findTabletDir returns the directory of a tablet; empty if there is none. After a split or a
// snapshot, TiKV writes the state of the region before it moves the tablet to its place.
func (t *opener) findTabletDir(id uint64, st *raftstate.RegionLocalState,
	r *raftstate.TabletRecords) (string, error) {
	fs, l := t.store.FS, t.store.Layout
	dirs := []string{fs.PathJoin(l.KVDir, fmt.Sprintf("%d_%d", id, st.TabletIndex))}
	if st.TabletIndex == raftstate.InitLogIndex {
		dirs = append(dirs, fs.PathJoin(l.KVDir, fmt.Sprintf("split_%d_%d", id, st.TabletIndex)))
	}
	if p, ok := st.Region.PeerOn(t.store.Ident.StoreID); ok {
		for _, a := range r.Applies {
			if a.TruncatedState.Index == st.TabletIndex {
				dirs = append(dirs, fs.PathJoin(l.Dir, "tablet_snap", fmt.Sprintf("rev_%d_%d_%d_%d",
					id, p.ID, a.TruncatedState.Term, st.TabletIndex)))
			}
		}
	}
	for _, dir := range dirs {
		if ok, err := base.Exists(fs, dir); ok || err != nil {
			return dir, err
		}
	}
	return "", nil
}

// errMerge ends the iteration over a log at a CommitMerge.
var errMerge = errors.New("merge")

// followRegionChanges sets x.Steps, x.Known and x.finalState from the log entries that change the
// region. It stops before a merge, which needs the tablet of another region. stored is the index of
// the newest stored region state; only later entries change x.finalState.
func (t *opener) followRegionChanges(x *Tablet, stored uint64) error {
	region, state := x.Region.State.Region, x.Region.State.State
	from := x.Region.Apply.AppliedIndex
	log := raftstate.NewFollower(x.Region.State, from)
	x.Known = x.To
	err := t.log.Entries(x.Log, from+1, raftlog.After(x.To), func(e raftstate.Entry) error {
		c, err := log.Next(e)
		switch {
		case err != nil || !c.Changes():
			return nil // an entry that does not decode ends the replay, which says so
		case c.Admin != nil && c.Admin.Type == raftstate.AdminCommitMerge:
			x.Known = e.Index - 1
			return errMerge
		}
		region, state = log.Region, log.State
		step := plan.RegionStep{Index: e.Index, Region: region}
		if c.Admin != nil {
			step.Type = c.Admin.Type
		}
		x.Steps = append(x.Steps, step)
		for _, child := range c.Children {
			if err := t.addSplitChild(x, e.Index, child); err != nil {
				return err
			}
		}
		return nil
	})
	if base.Unreadable(err) {
		t.store.Met(err)
	} else if err != nil && !errors.Is(err, errMerge) {
		return err
	}
	if n := len(x.Steps); n == 0 || x.Steps[n-1].Index <= stored {
		return nil
	}
	const keepMergeState = true
	x.finalState, err = x.finalState.Rewrite(state, region, keepMergeState)
	return err
}

// addSplitChild adds a region that a split at index creates, unless the store has a record of it.
func (t *opener) addSplitChild(parent *Tablet, index uint64, child raftstate.Region) error {
	if r := t.records[child.ID]; r != nil && len(r.States) > 0 && !isUninitialized(r) {
		return nil
	}
	const keepMergeState = false
	after, err := raftstate.RegionLocalState{}.Rewrite(raftstate.Normal, child, keepMergeState)
	if err != nil {
		return err
	}
	c := *parent
	c.Region.ID, c.To, c.Known, c.finalState = child.ID, index, index, after
	c.Steps = slices.Clone(parent.Steps)
	t.tablets = append(t.tablets, &c)
	return nil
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
	for _, x := range byVersion {
		if err := ph.Did(1); err != nil {
			return nil, err
		}
		r := scan.Region{ID: x.Region.ID, State: x.finalState}
		if !r.Live() {
			continue
		}
		x.Spans = taken.take(r.Bounds())
		if len(x.Spans) == 0 {
			var err error
			if x.finalState, err = x.finalState.WithState(raftstate.Tombstone); err != nil {
				return nil, err
			}
			continue
		}
		if x.dir == "" {
			t.store.Lacks(&problem.DamagedFile{Store: t.store.Ident.StoreID,
				Regions: []uint64{r.ID},
				Path: t.store.FS.PathJoin(t.store.Layout.KVDir,
					fmt.Sprintf("%d_%d", r.ID, x.finalState.TabletIndex)),
				Reason: "the tablet is missing"})
			continue
		}
		db := open[x.dir]
		if db == nil {
			var err error
			if db, err = t.openTablet(x.dir, o); err != nil {
				return nil, err
			}
			open[x.dir] = db
		}
		for _, p := range x.Spans {
			out = append(out, rocks.Piece{DB: db, Lower: p.Lower, Upper: p.Upper})
		}
	}
	return out, nil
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

// spans are sorted and disjoint ranges.
type spans []Span

// take adds a range and returns the parts of it that were not there.
func (c *spans) take(lower, upper []byte) (free []Span) {
	all := *c
	first := sort.Search(len(all), func(i int) bool {
		return bytes.Compare(all[i].Upper, lower) > 0
	})
	joined, next := Span{Lower: lower, Upper: upper}, first
	for ; next < len(all) && bytes.Compare(all[next].Lower, upper) < 0; next++ {
		o := all[next]
		if bytes.Compare(lower, o.Lower) < 0 {
			free = append(free, Span{Lower: lower, Upper: o.Lower})
		}
		lower = o.Upper
		joined = Span{Lower: scan.MinKey(joined.Lower, o.Lower),
			Upper: scan.MaxKey(joined.Upper, o.Upper)}
	}
	if bytes.Compare(lower, upper) < 0 {
		free = append(free, Span{Lower: lower, Upper: upper})
	}
	*c = slices.Replace(all, first, next, joined)
	return free
}
