package scan

import (
	"errors"
	"slices"

	"golang.org/x/mod/semver"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// After a purge, a kill, a full disk or a power cut, the engines leave files of which they drop
// parts at their next start. Real damage can look the same. The other half of the store tells the
// two apart: the key-value database and the raft store each know what the other one must have. If
// all replicas have that, the dropped parts are leftovers, and no damage.

// weighUnsyncedData takes holes in the write-ahead logs of the key-value database for leftovers of
// a power cut, if the raft logs lead from the state before the holes to the dropped one.
func (s *Store) weighUnsyncedData() error {
	if s.Layout.Tablets || s.checkFamilies() != nil {
		return nil
	}
	if may, err := s.DB.MayEndUnsynced(s.passesTornEnd()); err != nil || !may {
		return err
	}
	return s.withRaft(func(raft raftlog.Store) error {
		fit, err := s.logsFitStates(raft)
		if fit && s.logsRestoreDropped(raft) {
			s.DB.Log.DropUnsynced()
		}
		return err
	})
}

// weighRaftLeftovers decides whether the parts that the raft store drops are damage.
func (s *Store) weighRaftLeftovers() (err error) {
	s.lacksDroppedLog = false
	if s.Raft == nil || s.Layout.Tablets {
		return nil
	}
	if s.RaftDB == nil {
		if len(droppedParts(s.RaftReport)) > 0 {
			fit, err := s.logsFitStates(s.Raft)
			s.lacksDroppedLog = !fit
			return err
		}
		return nil
	}
	if may, err := s.RaftDB.MayEndUnsynced(s.passesTornEnd()); err != nil || !may {
		return err
	}
	fit, err := s.logsFitStates(s.Raft)
	if fit && !s.dropsSyncedRaftState() {
		s.RaftDB.Log.DropUnsynced()
	}
	return err
}

// passesTornEnd tells whether the store's RocksDB may replay a write-ahead log after a torn one.
func (s *Store) passesTornEnd() bool {
	o := s.Layout.Options
	return o == nil || semver.Compare("v"+o.RocksDBVersion, "v6.16") < 0
}

// errUnfit ends a walk over the regions.
var errUnfit = errors.New("a raft log does not fit its apply state")

// logsFitStates tells whether each raft log reaches from the truncated index to the commit index
// that the key-value database has. It reads no entries. It is false if a state cannot be read.
func (s *Store) logsFitStates(raft raftlog.Store) (bool, error) {
	if s.DB == nil || s.checkFamilies() != nil {
		return false, nil
	}
	err := s.readRegions(func(r Region) error {
		// A snapshot replaces the log of a region that is applying one.
		if !r.Live() || r.State.State == raftstate.Applying {
			return nil
		}
		d, ok := deriveIn(raft, r)
		first, last, hasLog, err := raft.Bounds(r.ID)
		hasEntries := d.Last <= d.Truncated.Index ||
			hasLog && first <= d.Truncated.Index+1 && last >= d.Last
		if err == nil && !(ok && hasEntries && d.Commit <= d.Last) {
			return errUnfit
		}
		return err
	})
	if errors.Is(err, errUnfit) || errs.Unreadable(err) {
		return false, nil
	}
	return err == nil, err
}

// deriveIn returns the indexes of a region. ok is false if one of its states cannot be read.
func deriveIn(raft raftlog.Store, r Region) (d raftstate.Derived, ok bool) {
	raw, exists, err := raft.RaftState(r.ID)
	if !exists {
		return raftstate.Derive(nil, r.Apply), err == nil && r.ApplyErr == nil
	}
	state, err := raftstate.ParseRaftLocalState(raw)
	return raftstate.Derive(&state, r.Apply), err == nil && r.ApplyErr == nil
}

// logsRestoreDropped tells whether TiKV can write all records again that the key-value database
// drops. That is not so if they create a replica, because TiKV syncs such records, or if they apply
// an entry that cannot be read.
func (s *Store) logsRestoreDropped(raft raftlog.Store) bool {
	applied, err := s.AppliedBehindDamage()
	if err != nil {
		return false
	}
	known := map[uint64]bool{}
	err = s.readRegions(func(r Region) error {
		known[r.ID] = true
		d, _ := deriveIn(raft, r)
		if !r.Live() {
			return nil
		} else if applied[r.ID] > max(d.Last, d.Applied) {
			return errUnfit
		}
		return raft.Entries(r.ID, d.Applied+1, raftlog.After(d.Last),
			func(raftstate.Entry) error { return nil })
	})
	if err != nil {
		return false
	}
	ids, err := raft.Regions()
	return err == nil && !slices.ContainsFunc(ids, func(id uint64) bool {
		d, _ := deriveIn(raft, Region{ID: id})
		return !known[id] && d.Last > 0 // a peer that waits for its first snapshot has no log
	})
}

// AppliedBehindDamage returns the newest applied index of each region that has one in the damaged
// write-ahead logs, also after the damage.
func (s *Store) AppliedBehindDamage() (map[uint64]uint64, error) {
	applied := map[uint64]uint64{}
	return applied, s.DB.CF(CFRaft).BehindDamage(func(k ikey.Key, value []byte) {
		if kind, id, _, _ := raftstate.ParseLocalKey(k.User); kind == raftstate.KeyApplyState {
			a, _ := raftstate.ParseRaftApplyState(value) // a deletion has no value
			applied[id] = a.AppliedIndex
		}
	})
}

// dropsSyncedRaftState tells whether the raft RocksDB drops two raft states of one region. TiKV
// syncs each of them before it writes the next, so the dropped records are then damaged.
func (s *Store) dropsSyncedRaftState() (twice bool) {
	seen := map[uint64]bool{}
	err := s.RaftDB.CF(CFDefault).BehindDamage(func(k ikey.Key, _ []byte) {
		kind, id, _, _ := raftstate.ParseLocalKey(k.User)
		if kind == raftstate.KeyRaftState && k.Seq >= s.RaftDB.Log.Intact {
			twice, seen[id] = twice || seen[id], true
		}
	})
	return twice || err != nil
}
