package raftstate

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// TabletRecords are the records that raftstore-v2 keeps of one region in raft-engine. Each region
// has its data in a RocksDB of its own, a tablet. It has no write-ahead log: the raft log has the
// writes that are not flushed yet.
//
//	StoreIdent         group 0        | 01 |
//	RegionLocalState   group region   | 03 | apply index u64be |
//	RaftApplyState     group region   | 04 | apply index u64be |
//	flushed index      group region   | 06 | family u8 | tablet index u64be |
//	RaftLocalState     group region   | 52 |
//
// A flushed index is a u64be. The family has all writes of the log up to this entry. Family 3,
// raft, stands for all families: TiKV replays the log from there.
//
// Source: tikv/tikv master components/raft_log_engine/src/engine.rs,
// components/raftstore-v2/src/operation/ready/apply_trace.rs.
type TabletRecords struct {
	// States and Applies have the newest record last.
	States  []IndexedState
	Applies []RaftApplyState
	flushed []flushedIndex
}

// IndexedState is the state of a region from the log entry Index on.
type IndexedState struct {
	Index uint64
	RegionLocalState
}

// flushedIndex says that a column family of a tablet has the writes of the log up to index.
type flushedIndex struct {
	family        byte
	tablet, index uint64
}

// The families of flushed indexes.
var tabletFamilies = []string{"default", "lock", "write"}

// allFamilies is the family number whose flushed index holds for all column families.
const allFamilies = 3

// TabletIdentKey is the key of StoreIdent in group 0 of raft-engine.
const TabletIdentKey = "\x01"

// Add takes one record. It ignores keys of other forms. Errors are of class errCorrupt.
func (t *TabletRecords) Add(key string, value []byte) error {
	// The first byte is the kind of the record, and the last 8 are an index: see TabletRecords.
	if len(key) < 9 {
		return nil
	}
	index := binary.BigEndian.Uint64([]byte(key[len(key)-8:]))
	const regionStateKind, applyStateKind, flushedIndexKind = 3, 4, 6
	switch kind := key[0]; {
	case kind == regionStateKind && len(key) == 9:
		s, err := ParseRegionLocalState(value)
		if err != nil {
			return err
		}
		t.States = append(t.States, IndexedState{index, s})
		slices.SortFunc(t.States, func(a, b IndexedState) int {
			return cmp.Compare(a.Index, b.Index)
		})
	case kind == applyStateKind && len(key) == 9:
		a, err := ParseRaftApplyState(value)
		if err != nil {
			return err
		}
		t.Applies = append(t.Applies, a)
		slices.SortFunc(t.Applies, func(a, b RaftApplyState) int {
			return cmp.Compare(a.TruncatedState.Index, b.TruncatedState.Index)
		})
	case kind == flushedIndexKind && len(key) == 10:
		if len(value) != 8 {
			return corruptf("flushed index", "it has %d bytes", len(value))
		}
		t.flushed = append(t.flushed,
			flushedIndex{family: key[1], tablet: index, index: binary.BigEndian.Uint64(value)})
	}
	return nil
}

// Replayed returns the last log entry that TiKV does not apply again when it starts. It starts with
// the region state and the tablet of that entry.
func (t *TabletRecords) Replayed() (index uint64) {
	for _, f := range t.flushed {
		if f.family == allFamilies {
			index = max(index, f.index)
		}
	}
	return index
}

// Flushed returns the last log entry whose writes a tablet has, for each family.
func (t *TabletRecords) Flushed(tablet uint64) map[string]uint64 {
	out := map[string]uint64{}
	for _, f := range t.flushed {
		if f.tablet <= tablet && int(f.family) < len(tabletFamilies) {
			name := tabletFamilies[f.family]
			out[name] = max(out[name], f.index)
		}
	}
	return out
}

// At returns the newest state that counts at a log entry; nil if there is none.
func (t *TabletRecords) At(index uint64) *RegionLocalState {
	for i := len(t.States) - 1; i >= 0; i-- {
		if t.States[i].Index <= index {
			return &t.States[i].RegionLocalState
		}
	}
	return nil
}
