package logrestore

import (
	"cmp"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file detects a database that has lost its newest writes, without reading a log entry. TiKV
// has then compacted or deleted a raft log that the apply state in the database still expects.

// IsBehind tells whether the raft store shows a later state than the database.
func IsBehind(s *scan.Store) (behind bool, err error) {
	// Tablets (partitioned-raft-kv) never count as behind. A damaged write-ahead log always does.
	if s.Layout.Tablets {
		return false, nil
	}
	if len(s.DB.Log.Problems) > 0 {
		return true, nil
	}
	logged, err := s.Raft.Regions()
	if err != nil {
		return false, err
	}
	// firstExpected has, for each log, the first entry that the database expects in it. A region
	// without a record needs its log from the very beginning.
	firstExpected := slices.Repeat([]uint64{raftstate.InitLogIndex + 1}, len(logged))
	err = s.EachRegion(func(r scan.Region) error {
		i, hasLog := slices.BinarySearch(logged, r.ID)
		canApply := r.Live() && r.Apply != nil && r.State.State != raftstate.Applying
		switch {
		case hasLog && canApply:
			// If the index overflows to 0, the default stays.
			firstExpected[i] = cmp.Or(r.Apply.TruncatedState.Index+1, firstExpected[i])
		case hasLog:
			firstExpected[i] = math.MaxUint64 // the replica needs no entry
		case canApply && r.Apply.AppliedIndex > raftstate.InitLogIndex:
			behind = true // the database has a running replica whose log is gone
		}
		return nil
	})
	if err != nil || behind {
		return behind, err
	}
	// A log that begins after the expected entry was compacted at a state that the database lacks.
	for i, id := range logged {
		first, err := firstLive(s, id)
		behind = first > firstExpected[i]
		if err != nil || behind {
			return behind, err
		}
	}
	return false, nil
}

// firstLive returns the first index of a log that is not compacted; 0 without a raft state.
func firstLive(s *scan.Store, id uint64) (uint64, error) {
	first, _, ok, err := s.Raft.Bounds(id)
	if ok || err != nil {
		return first, err
	}
	raft, err := s.RaftStateOf(id)
	if raft == nil {
		return 0, err
	}
	return raft.LastIndex + 1, nil
}
