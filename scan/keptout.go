package scan

import (
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// KeptOut returns two lists. The first has the regions of which TiKV cannot create a new replica on
// this store. Such a region has a leftover apply state, no raft state, and either a tombstone or no
// region state.
//
// TiKV never cleans that up. When it starts, it deletes the apply state of a tombstone only
// together with a raft state (clear_stale_meta in fsm/store.rs). A new replica then finds the old
// apply state without a log, and fails (validate_states in entry_storage.rs).
//
// unsure has the regions that look the same, but whose region state may be hidden by damage. They
// may still have a replica here.
func (s *Store) KeptOut() (out, unsure []uint64, err error) {
	// notTombstone has an element for each region with a region state.
	notTombstone := map[uint64]bool{}
	if err := s.EachRegion(func(r Region) error {
		notTombstone[r.ID] = r.State.State != raftstate.Tombstone
		return nil
	}); err != nil {
		return nil, nil, err
	}
	end, _ := raftstate.RegionStateRange()
	v, err := s.DB.CF(CFRaft).NewStream(raftstate.ApplyStateKey(0), end, nil)
	if err != nil {
		return nil, nil, err
	}
	defer v.Close()
	for ok := v.First(); ok; ok = v.Next() {
		kind, id, _, _ := raftstate.ParseLocalKey(v.User())
		_, hasRaftState, err := s.Raft.RaftState(id)
		_, hasRegionState := notTombstone[id]
		switch {
		case kind != raftstate.KeyApplyState || notTombstone[id]:
			// This is another kind of record, or the apply state of an existing replica.
		case err != nil && !errs.Unreadable(err):
			return nil, nil, err
		case err != nil || hasRaftState:
			// The region has a raft state, or may have one that cannot be read.
		case !hasRegionState && s.DB.CF(CFRaft).GapAt(raftstate.RegionStateKey(id)) != nil:
			// No region state was found, but its key lies in a damaged part of the database.
			unsure = append(unsure, id)
		default:
			out = append(out, id)
		}
	}
	return out, unsure, v.Err()
}
