package scan

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The reasons why TiKV cannot use a record although its value may decode.
var (
	ErrNotTxn   = errors.New("the key is not that of a transactional record")
	ErrRawWrite = errors.New("a write record of a raw key")
	ErrRawLock  = errors.New("a lock of a raw key")
)

// Undecodable returns why TiKV cannot use a record with a data key; nil if it can. A raw key beside
// transactional data is no such record: see IsStrayRaw.
func (m RawMode) Undecodable(cf string, key, value []byte) (err error) {
	prefix, _, versioned := mvcc.SplitKey(key)
	switch {
	case !m.Versioned():
		if m == RawV1TTL && cf == CFDefault {
			_, _, err = mvcc.ParseRawV1TTL(value)
		}
	case cf == CFLock:
		if _, err = mvcc.UserKey(key); err != nil {
			return err
		}
		if m == RawV2 && mvcc.IsRawV2Prefix(key) {
			return ErrRawLock
		}
		_, _, err = mvcc.ParseLocks(value)
	case cf == CFWrite && !versioned:
		return ErrNotTxn
	case cf == CFWrite && m == RawV2 && mvcc.IsRawV2Prefix(prefix):
		return ErrRawWrite
	case cf == CFWrite:
		_, err = mvcc.PeekWrite(value)
	case versioned && m == RawV2 && mvcc.IsRawV2Prefix(prefix):
		_, _, _, err = mvcc.ParseRawV2(value)
	}
	return err
}

// IsStrayRaw tells whether a data key of the default column family has no timestamp, although the
// store has versions. A RawKV client of API V1 writes such keys.
func (m RawMode) IsStrayRaw(key []byte) bool {
	_, _, versioned := mvcc.SplitKey(key)
	return m.Versioned() && !versioned
}

// UndecodableState returns why TiKV cannot use a record of the raft column family; nil if it can,
// or if it does not read the record.
func UndecodableState(key, value []byte) (err error) {
	kind, id, _, ok := raftstate.ParseLocalKey(key)
	if !ok {
		return nil
	}
	switch kind {
	case raftstate.KeyRegionState:
		r, err := raftstate.ParseRegionLocalState(value)
		if err != nil {
			return err
		}
		if r.Region.ID != id {
			return fmt.Errorf("the region state under id %d is that of region %d", id, r.Region.ID)
		}
	case raftstate.KeyApplyState:
		_, err = raftstate.ParseRaftApplyState(value)
	case raftstate.KeySnapshotRaftState:
		_, err = raftstate.ParseRaftLocalState(value)
	}
	return err
}

// BadRecord returns the error for a record with a data key that does not decode.
func (s *Store) BadRecord(op, cf string, key []byte, err error) error {
	class, next := errs.ErrMendable,
		hint.Say("to delete all records that do not decode: `mend --key all %D`",
			s.Layout.Dir)
	if mvcc.UnknownType(err) != 0 {
		err = fmt.Errorf("%w: %w", err, errs.ErrUnsupported)
		class = errs.ErrCorrupt
		next = hint.Say("a newer TiKV may have written it. To compare the replicas, check all " +
			"stores: `check DIR…`")
	}
	return &errs.Error{Class: class, Op: op, Path: s.Layout.KVDir, CF: cf,
		Key: bytes.Clone(key), Err: err, Advice: next}
}

// handleBadRegionState returns the error for a region state that does not decode. If damage is
// skipped, the state counts as lost, and the result is nil.
func (s *Store) handleBadRegionState(id uint64, err error) error {
	err = &errs.Error{Class: errs.ErrMendable, Op: "read region state", Path: s.Layout.KVDir,
		CF: CFRaft, Region: id, Err: err, Advice: hint.Say("`mend %D`", s.Layout.Dir)}
	if !s.options.SkipDamage {
		return err
	}
	s.DB.CF(CFRaft).NoteGap(raftstate.RegionStateKey(id), err)
	return nil
}
