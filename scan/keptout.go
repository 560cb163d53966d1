package scan

import (
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// KeptOut returns the regions of which TiKV cannot create a replica on this store: the store has no
// live replica, and an apply state without a raft state. unsure has the regions that look the same,
// but whose region state may be hidden by damage.
//
// When TiKV starts, it deletes the apply state of a tombstone only together with a raft state
// (clear_stale_meta in fsm/store.rs). A new replica finds the apply state that is left, and no log
// for it (validate_states in entry_storage.rs).
func (s *Store) KeptOut() (out, unsure []uint64, err error) {
	live := map[uint64]bool{}
	if err := s.EachRegion(func(r Region) error {
		live[r.ID] = r.State.State != raftstate.Tombstone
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
		_, tombstone := live[id] // live regions are in the map, too, but the first case takes them
		switch {
		case kind != raftstate.KeyApplyState || live[id]:
		case err != nil && !base.Unreadable(err):
			return nil, nil, err
		case err != nil || hasRaftState:
		case !tombstone && s.DB.CF(CFRaft).GapAt(raftstate.RegionStateKey(id)) != nil:
			unsure = append(unsure, id)
		default:
			out = append(out, id)
		}
	}
	return out, unsure, v.Err()
}
