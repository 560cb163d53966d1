package faults

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// disk is what an outage has left on one store for certain. It salvages nothing: it reads the store
// as it was before its files were damaged, and leaves out each record that a damaged file had. So
// a repair may find more, and must not find less.
type disk struct {
	rows rows
	// salvageable also has the versions in damaged files, which a repair may or may not find.
	salvageable rows
	// records are those behind rows. They also have the long values whose commit is yet to come.
	records map[slot]string
	// forgotten are the versions in entries that the raft logs have lost without any sign.
	forgotten rows
	// replicas are those before the damage.
	replicas []replica
}

// appliedAt returns the version of the region that has a row, and its applied index.
func (d *disk) appliedAt(row string) (version, index uint64) {
	for _, r := range d.replicas {
		if (slot{key: row}).in(r.Region) {
			return r.Epoch.Version, r.applied
		}
	}
	return 0, 0
}

// readDisk returns what is left on a store.
func (s *site) readDisk(i int) *disk {
	dir := s.life.dirs[i]
	before, after := store{s.t, s.readable, dir}, store{s.t, s.struck, dir}
	o, err := scan.Open(before.fs(), dir, scan.Options{})
	if err != nil { // a record of the store or of a region does not decode
		o, err = scan.Open(before.fs(), dir,
			scan.Options{NoRegions: true, NoRaft: true, SkipDamage: true})
	}
	if err != nil {
		s.tell("the judge cannot read %s: %v", dir, err)
		return &disk{}
	}
	defer o.Close()
	d := damage{before: before, after: after, changed: s.changedFiles(dir)}
	records, all := map[slot]string{}, map[slot]string{}
	for _, cf := range dataFamilies {
		d.addIntact(records, o, cf)
		damage{before: before, after: before}.addIntact(all, o, cf)
	}
	out := new(disk)
	// Entries count only together with the records of their region.
	canApply := !d.touches(o.Layout.RaftDir) && !s.hasFalseState(i) &&
		!slices.ContainsFunc(o.DB.CF(scan.CFRaft).Files(),
			func(f rocks.LevelFile) bool { return d.changed[o.DB.TablePath(f.Number)] })
	for _, r := range o.LiveRegions() {
		if r.Apply == nil {
			continue
		}
		out.replicas = append(out.replicas, replica{r.State.Region, r.Apply.AppliedIndex})
		if canApply {
			addCommitted(before, records, o, r)
		}
	}
	out.rows, out.salvageable, out.records = rowsOf(records), rowsOf(all), records
	if s.onlyLostLogEnds(i) {
		out.forgotten = d.findForgotten(o)
	}
	return out
}

// regionsOf returns the regions whose rows a store has. If the store does not open because of a
// false record, these are the regions from before that fault.
func (s *site) regionsOf(i int, d *disk) (regions []raftstate.Region) {
	for _, r := range d.replicas {
		regions = append(regions, r.Region)
	}
	if regions == nil {
		store{s.t, s.sound, s.life.dirs[i]}.look(func(o *scan.Store) {
			for _, r := range o.LiveRegions() {
				regions = append(regions, r.State.Region)
			}
		})
	}
	return regions
}

// onlyLostLogEnds tells whether all faults of a store take whole records from the end of its raft
// store, so that the files look like those of an earlier time.
func (s *site) onlyLostLogEnds(store int) bool {
	cuts := []string{"newest-raftlog/missing", "newest-raftlog/stale", "raftdb-wal/stale"}
	return !slices.ContainsFunc(s.landed,
		func(b blow) bool { return b.store == store && !slices.Contains(cuts, b.name) })
}

// findForgotten returns the versions in the entries that the raft logs of a store have lost. It
// returns none if that shows: the store does not open, or an apply state names a lost entry.
func (d damage) findForgotten(before *scan.Store) rows {
	after, err := scan.Open(d.after.fs(), d.after.dir, scan.Options{})
	if err != nil {
		return nil
	}
	defer after.Close()
	records := map[slot]string{}
	for _, r := range before.LiveRegions() {
		left, err := after.RaftStateOf(r.ID)
		if err != nil || left == nil || r.Apply == nil ||
			max(r.Apply.AppliedIndex, r.Apply.CommitIndex) > left.LastIndex {
			return nil
		}
		for _, e := range d.before.entries(before, r.ID) {
			if e.Index > left.LastIndex {
				addPuts(records, e)
			}
		}
	}
	return rowsOf(records)
}

// hasFalseState tells whether a fault has changed a raft record or a region record of a store.
func (s *site) hasFalseState(store int) bool {
	return slices.ContainsFunc(s.landed, func(b blow) bool {
		return b.store == store && b.stage == newRecord && !b.changesRow()
	})
}

// changedFiles returns the files of a store that the faults have changed or deleted.
func (s *site) changedFiles(dir string) map[string]bool {
	var after map[string]string
	if _, err := s.struck.Stat(dir); err == nil {
		after = fixtures.Tree(s.t, s.struck, dir, "")
	}
	changed := map[string]bool{}
	for path, digest := range fixtures.Tree(s.t, s.readable, dir, "") {
		if after[path] != digest {
			changed[path] = true
		}
	}
	return changed
}

// damage is the difference between a store before and after the faults of its files.
type damage struct {
	before, after store
	changed       map[string]bool
}

// touches tells whether a file below a directory has changed.
func (d damage) touches(dir string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(d.changed)),
		func(path string) bool { return strings.HasPrefix(path, dir+"/") })
}

// addIntact adds the records of a column family that are in no damaged place.
func (d damage) addIntact(records map[slot]string, o *scan.Store, cf string) {
	lostFrom := d.firstLostSequence(o.DB)
	var damaged []rocks.LevelFile
	for _, f := range o.DB.CF(cf).Files() {
		lostFrom = max(lostFrom, f.LargestSeq+1) // the flushed records need no log
		if d.changed[o.DB.TablePath(f.Number)] {
			damaged = append(damaged, f)
		}
	}
	blobsDamaged := d.touches(o.Layout.KVDir + "/titandb")
	in, err := o.DB.CF(cf).NewStream([]byte("z"), nil, nil)
	must(d.before.t, err)
	for ok := in.First(); ok; ok = in.Next() {
		inDamagedSST := slices.ContainsFunc(damaged, func(f rocks.LevelFile) bool {
			return f.SmallestSeq <= in.Seq() && in.Seq() <= f.LargestSeq &&
				bytes.Compare(f.Smallest.User, in.User()) <= 0 &&
				bytes.Compare(in.User(), f.Largest.User) <= 0
		})
		if in.Seq() >= lostFrom || inDamagedSST || in.Kind() != ikey.KindPut && blobsDamaged {
			continue
		}
		value, err := o.Value(cf, in.Kind(), in.User(), in.Value())
		must(d.before.t, err)
		records[slot{cf, string(in.User()[1:])}] = string(value)
	}
	must(d.before.t, in.Close())
}

// firstLostSequence returns the sequence number of the first batch that a write-ahead log has lost.
func (d damage) firstLostSequence(db *rocks.DB) uint64 {
	for _, log := range db.Log.Logs {
		if !d.changed[log.Path] {
			continue
		}
		var left [][]byte
		if there, _ := fsys.Exists(d.after.fs(), log.Path); there {
			left = d.after.records(log.Path)
		}
		for i, batch := range d.before.records(log.Path) {
			if i >= len(left) || !bytes.Equal(batch, left[i]) {
				return binary.LittleEndian.Uint64(batch)
			}
		}
	}
	return ikey.MaxSeq
}

// addCommitted adds the records of the entries that a replica knows to be committed, and has not
// applied. It stops at a command that may change the epoch.
func addCommitted(s store, records map[slot]string, o *scan.Store, r scan.Region) {
	state, err := o.RaftStateOf(r.ID)
	must(s.t, err)
	if state == nil || r.State.State != raftstate.Normal {
		return
	}
	for _, e := range s.entries(o, r.ID) {
		if e.Index <= r.Apply.AppliedIndex {
			continue
		}
		if e.Index > state.HardState.Commit || !onlyWrites(e, r.State.Region) {
			return
		}
		addPuts(records, e)
	}
}

// addPuts adds the records that a log entry writes.
func addPuts(records map[slot]string, e raftstate.Entry) {
	cmd, _ := raftstate.Decode(e)
	for _, q := range cmd.Requests {
		if q.Op == raftstate.OpPut {
			records[slot{q.CF, string(q.Key)}] = string(q.Value)
		}
	}
}
