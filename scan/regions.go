package scan

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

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
	s := r.Span()
	return s.Start, s.End
}

// Span is Bounds as one value.
func (r Region) Span() Span { return SpanOf(r.State.Region.StartKey, r.State.Region.EndKey) }

// loadRegions fills Regions, unless the store was opened with NoRegions.
func (s *Store) loadRegions() error {
	if s.options.NoRegions {
		return nil
	}
	defer progress.Begin(s.FS, "reading the region records").End()
	err := s.readRegions(func(r Region) error {
		s.Regions = append(s.Regions, r)
		return nil
	})
	s.Regions = slices.Clip(s.Regions)
	if err != nil {
		return err
	}
	return s.addStrays()
}

// ReadRegions fills Regions anew, also if the store was opened with NoRegions.
func (s *Store) ReadRegions() error {
	s.options.NoRegions, s.Regions = false, nil
	return s.loadRegions()
}

// EachRegion calls fn for all regions, by id. If the store was opened with NoRegions, each call
// reads the regions again, because there can be too many for the memory.
func (s *Store) EachRegion(fn func(Region) error) error {
	if s.options.NoRegions {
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
	// The keys of all apply states sort before those of the region states.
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
		if err := s.checkSeq(v, id); err != nil {
			return err
		}
		r := Region{ID: id}
		r.State, err = raftstate.ParseRegionLocalState(v.Value())
		wrongID := s.options.SkipDamage && r.State.Region.ID != id
		if err != nil || wrongID {
			// With SkipDamage, the record is noted as a gap. Otherwise it is an error.
			cause := UndecodableState(v.User(), v.Value())
			if err := s.handleBadRegionState(id, cause); err != nil {
				return err
			}
			continue
		}
		r.Raw = r.State.Raw // the same bytes: there can be very many regions
		r.Apply, r.ApplyErr = s.readApplyState(applies, id)
		if r.ApplyErr != nil && !errs.Unreadable(r.ApplyErr) {
			return r.ApplyErr
		}
		if err := fn(r); err != nil {
			return err
		}
	}
	return v.Err()
}

// readApplyState reads the apply state of a region; nil if there is none.
func (s *Store) readApplyState(in *rocks.Stream, region uint64) (*raftstate.RaftApplyState, error) {
	key := raftstate.ApplyStateKey(region)
	valid := in.Jump(key)
	if !valid || !bytes.Equal(in.User(), key) {
		// GapAt returns an error if damage may hide the record.
		return nil, cmp.Or(in.Err(), s.DB.CF(CFRaft).GapAt(key))
	}
	if err := s.checkSeq(in, region); err != nil {
		return nil, err
	}
	a, err := raftstate.ParseRaftApplyState(in.Value())
	if err != nil {
		return nil, &errs.Error{Class: errs.ErrCorrupt, Op: "read apply state",
			Path: s.Layout.KVDir,
			CF:   CFRaft, Region: region, Err: err}
	}
	return &a, nil
}

// checkSeq refuses a record whose sequence number bad memory has raised above that of the database.
// TiKV would read an older record in its place, and apply log entries again. With SkipDamage, the
// block of such a record is skipped anyway.
func (s *Store) checkSeq(in *rocks.Stream, region uint64) error {
	if s.options.SkipDamage || in.Seq() <= s.DB.LastSeq {
		return nil
	}
	return &errs.Error{Class: errs.ErrCorrupt, Op: "read the records of a region",
		Path: s.Layout.KVDir, CF: CFRaft, Region: region,
		Reason: "a sequence number is above the last one of the database",
		Advice: hint.Say("`check %D`", s.Layout.Dir)}
}
