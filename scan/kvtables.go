package scan

import (
	"github.com/tikv-repair/tikv-repair/engine/rocks/rebuild"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file helps package rebuild to replace a lost MANIFEST. From TiKV's records in an
// SST, it tells the column family of the SST, and which of two records is newer.

// RebuildOptions returns the options for a database with TiKV's column families. They are in the
// order in which TiKV creates them: default, lock, write, raft.
func RebuildOptions(families []string) rebuild.Options {
	return rebuild.Options{Families: families, Rank: rankOf,
		Family: func(user, value []byte) string { return families[familyOf(user, value)] },
		// GC's compaction filter drops records of these families without a tombstone.
		Filtered: []string{families[inDefault], families[inWrite]},
		// TiKV ingests no SST into this family.
		Written: []string{families[inRaft]}}
}

// The indexes of the column families in the argument of Options.
const (
	inDefault = 0
	inLock    = 1
	inWrite   = 2
	inRaft    = 3
)

// familyOf returns the column family of an SST that does not name it, by one of its records.
func familyOf(user, value []byte) int {
	_, commit, ok := mvcc.SplitKey(user)
	// A key without a timestamp is a local key, the key of a lock, or a raw key.
	if !ok {
		if len(user) > 0 && user[0] != mvcc.DataPrefix {
			return inRaft
		}
		if _, _, err := mvcc.ParseLocks(value); err != nil {
			return inDefault // raw data of API V1
		}
		return inLock
	}
	// The record is a write record or a long value. A value may decode as a write record by chance.
	// So also demand a plausible start_ts, and no unknown bytes at the end.
	w, err := mvcc.ParseWrite(value)
	if err == nil && w.StartTS > 1 && w.StartTS <= commit && len(w.Tail) == 0 {
		return inWrite
	}
	return inDefault
}

// rankOf returns a number that grows as TiKV overwrites a record of the raft column family. It is
// the applied index of an apply state, or version plus conf_ver of a region state; otherwise 0.
func rankOf(user, value []byte) uint64 {
	switch kind, _, _, _ := raftstate.ParseLocalKey(user); kind {
	case raftstate.KeyApplyState:
		if a, err := raftstate.ParseRaftApplyState(value); err == nil {
			return a.AppliedIndex
		}
	case raftstate.KeyRegionState:
		if s, err := raftstate.ParseRegionLocalState(value); err == nil {
			return s.Region.Epoch.Version + s.Region.Epoch.ConfVer
		}
	}
	return 0
}
