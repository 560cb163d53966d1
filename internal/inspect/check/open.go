package check

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// open opens each part of the store separately. A part that cannot be opened stays nil and is
// reported as a problem. A returned error ends the check: the store is in use, for example.
func (c *checker) open(fs fsys.FS, l *engine.Layout) error {
	s, failed, err := scan.OpenParts(fs, l, c.options.Open)
	o := &c.options.Open
	if errors.Is(err, errs.ErrInUse) && o.Running != nil {
		// TiKV runs. Leave the raft store out: raft-engine writes into its old files again, which
		// would look like damage.
		o.NoRaft = true
		o.NoRegions = true // loadRegions reads them
		o.Search, o.Held = false, nil
		s, err = scan.Open(fs, l.Dir, o.PastDamage())
	}
	if err != nil {
		return err
	}
	c.store, c.result.Running = s, !s.AsOf.IsZero()
	for _, f := range failed {
		if f.Part == scan.PartTitan {
			c.reportTitanError(f.Err)
		} else {
			c.reportError(f.Part, f.Err)
		}
		c.noteUnchecked(f.Without)
	}
	// Of a running store, Check reads only the regions or the checksums. In the first case, it
	// notes itself that the raft logs are left out.
	onlyRegions := c.result.Running && !c.options.Checksums
	if o.NoRaft && !onlyRegions {
		c.noteUnchecked("the raft store: left out")
	}
	c.reportOpenDamage()
	return nil
}

// reportOpenDamage reports the damage that was found while the store was opened, and files on which
// raft-engine would panic.
func (c *checker) reportOpenDamage() {
	c.result.Dropped = c.store.DroppedTails()
	for _, p := range c.store.Damage() {
		switch p := p.(type) {
		case *problem.DamagedFile:
			c.reportDamagedFile(p)
		case *problem.UnsupportedFormat:
			c.reportUnsupported(p)
		default:
			c.add(p)
		}
	}
	if p := c.store.NewerRelease(); p != nil {
		p.OnlyReads = true
		c.add(p)
	}
	for _, db := range c.store.Databases() {
		for _, l := range db.Log.Logs {
			if r := l.Repeat; r != nil {
				c.add(&problem.RepeatedSequence{Store: c.storeID(), Path: l.Path, Offset: r.Offset,
					Sequence: r.Sequence, After: r.After})
			}
		}
	}
	if c.store.RaftReport == nil {
		return
	}
	for _, path := range c.store.RaftReport.Odd {
		c.reportError("raft store", &errs.Error{Class: errs.ErrUnsupported, Op: "list", Path: path,
			Reason: "the name of this file is not UTF-8: TiKV panics when it lists the directory",
			Advice: hint.Words("rename or move the file")})
	}
}

// checkIdentity reads the cluster id and the store id.
func (c *checker) checkIdentity(context.Context) error {
	s := c.store
	if s.DB == nil {
		return nil
	}
	v, _, ok, err := s.DB.CF(scan.CFDefault).Get(raftstate.StoreIdentKey())
	if err != nil {
		c.reportError("store identity", err)
		c.noteUnchecked("start rules: the store's identity cannot be read")
		return nil
	}
	if !ok {
		c.add(&problem.StoreIdentity{Reason: "there is no store identity: the store was never " +
			"bootstrapped, or the record is lost"})
		c.noteUnchecked("start rules: the store has no identity")
		return nil
	}
	if s.Ident, err = raftstate.ParseStoreIdent(v); err != nil {
		c.add(&problem.StoreIdentity{Reason: err.Error()})
		c.noteUnchecked("start rules: the store's identity does not decode")
		return nil
	}
	if s.Ident.ClusterID == 0 || s.Ident.StoreID == 0 {
		c.add(&problem.StoreIdentity{Reason: fmt.Sprintf(
			"it names cluster %d and store %d; neither can be 0", s.Ident.ClusterID,
			s.Ident.StoreID)})
		return nil
	}
	c.identKnown = true
	return nil
}

// loadRegions reads the raft column family. Records that do not decode become problems. It returns
// false if not all regions are known.
func (c *checker) loadRegions() bool {
	s := c.store
	stray := &problem.StrayKeys{CF: scan.CFRaft}
	applies := map[uint64]*raftstate.RaftApplyState{}
	complete := true
	v, err := s.DB.CF(scan.CFRaft).NewStream(nil, nil, nil)
	if err != nil {
		c.reportError("column family raft", err)
		return false
	}
	defer v.Close()
	for ok := v.First(); ok; ok = v.Next() {
		key := bytes.Clone(v.User())
		if err := c.loadStateRecord(key, v, applies, stray); err != nil {
			kind, id, _, _ := raftstate.ParseLocalKey(key)
			if kind == raftstate.KeyRegionState {
				complete = false
			}
			c.add(&problem.BadRecord{Store: c.storeID(), CF: scan.CFRaft, Key: humanize.Hex(key),
				Reason: err.Error(), Dir: c.result.Dir})
			if kind == raftstate.KeyApplyState {
				applies[id] = nil // it exists, but does not decode
			}
		}
	}
	if err := v.Err(); err != nil {
		c.reportError("column family raft", err)
		return false
	}
	for i := range s.Regions {
		if a, ok := applies[s.Regions[i].ID]; ok {
			s.Regions[i].Apply = a
			c.badApply[s.Regions[i].ID] = a == nil
		}
	}
	c.reportStrayKeys(stray)
	return complete
}

// loadStateRecord decodes the record of the raft column family at v, which has the given key. It
// adds a region state to the store, an apply state to applies, and an unknown key to stray. The ids
// of apply states and snapshot states are noted even if their records do not decode.
func (c *checker) loadStateRecord(key []byte, v *rocks.Stream,
	applies map[uint64]*raftstate.RaftApplyState, stray *problem.StrayKeys) error {
	value, err := c.store.Value(scan.CFRaft, v.Kind(), key, v.Value())
	if err != nil {
		return err
	}
	kind, id, _, ok := raftstate.ParseLocalKey(key)
	if !ok {
		countStrayKey(stray, key)
		return nil
	}
	switch kind {
	case raftstate.KeyRegionState:
		r := scan.Region{ID: id, Raw: bytes.Clone(value)}
		r.State, err = raftstate.ParseRegionLocalState(r.Raw)
		if err != nil {
			return err
		}
		if r.State.Region.ID != id {
			return fmt.Errorf("the region state under id %d is that of region %d", id,
				r.State.Region.ID)
		}
		c.store.Regions = append(c.store.Regions, r)
	case raftstate.KeyApplyState:
		c.applyStates = append(c.applyStates, id)
		a, err := raftstate.ParseRaftApplyState(value)
		if err != nil {
			return err
		}
		applies[id] = &a
	case raftstate.KeySnapshotRaftState:
		c.snapStates = append(c.snapStates, id)
		_, err := raftstate.ParseRaftLocalState(value)
		return err
	case raftstate.KeyRaftState:
		// TiKV 4.0 wrote the raft state of a region that tikv-ctl recreated into the wrong
		// database.
	default:
		countStrayKey(stray, key)
	}
	return nil
}

// countStrayKey counts a key that should not exist, and remembers the first one.
func countStrayKey(p *problem.StrayKeys, key []byte) {
	p.Records++
	if p.Records == 1 {
		p.First = humanize.Hex(key)
	}
}

func (c *checker) reportStrayKeys(p *problem.StrayKeys) {
	if p.Records > 0 {
		p.Store, p.Dir = c.storeID(), c.result.Dir
		c.add(p)
	}
}
