package raftstate

import (
	"google.golang.org/protobuf/encoding/protowire"
)

// EntryType is eraftpb.EntryType.
type EntryType int32

// The types of a log entry.
const (
	EntryNormal       EntryType = 0
	EntryConfChange   EntryType = 1
	EntryConfChangeV2 EntryType = 2
)

// String gives the protobuf name.
func (t EntryType) String() string {
	return enumName([]string{"Normal", "ConfChange", "ConfChangeV2"}, int32(t))
}

// MarshalText gives String.
func (t EntryType) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// Entry is eraftpb.Entry. Its encoding has these fields, and omits those that are zero:
//
//	1 entry_type  enum    Normal 0, ConfChange 1, ConfChangeV2 2
//	2 term        u64
//	3 index       u64
//	4 data        bytes   a command (see Decode); empty: the no-op of a new leader
//	6 context     bytes   one byte of ProposalContext bits: 1 sync log, 2 split, 4 prepare merge, 8 commit merge, 16 rollback merge
//	5 sync_log    bool    legacy
//
// Source: pingcap/kvproto proto/eraftpb.proto; tikv/tikv components/raftstore/src/store/peer.rs
// (ProposalContext).
type Entry struct {
	Type    EntryType `json:"entry_type"`
	Term    uint64    `json:"term"`
	Index   uint64    `json:"index"`
	Data    []byte    `json:"-"`
	Context Key       `json:"context,omitempty"`
	Raw     []byte    `json:"-"` // to write an entry again, copy these bytes
}

// The numbers of the fields of Entry.
const (
	fieldEntryType    = 1
	fieldEntryTerm    = 2
	fieldEntryIndex   = 3
	fieldEntryData    = 4
	fieldEntryContext = 6 // the last known one
)

// EmptyEntry returns the bytes of an entry without a command. Each new leader writes such an entry.
func EmptyEntry(index, term uint64) []byte {
	b := protowire.AppendTag(nil, fieldEntryTerm, protowire.VarintType)
	b = protowire.AppendVarint(b, term)
	b = protowire.AppendTag(b, fieldEntryIndex, protowire.VarintType)
	return protowire.AppendVarint(b, index)
}

// ParseEntry decodes an entry without copying: Data, Context and Raw are parts of b. Errors are of
// class errCorrupt.
func ParseEntry(b []byte) (Entry, error) {
	e := Entry{Raw: b}
	rest := b
	for len(rest) > 0 {
		n, t, tagLen := protowire.ConsumeTag(rest)
		if tagLen < 0 {
			return Entry{}, &DecodeError{What: "Entry", Err: protowire.ParseError(tagLen)}
		}
		rest = rest[tagLen:]
		known := n <= fieldEntryContext // other fields are skipped
		var size int
		switch {
		case t == protowire.VarintType:
			var v uint64
			v, size = protowire.ConsumeVarint(rest)
			switch n {
			case fieldEntryType:
				e.Type = EntryType(int32(v))
			case fieldEntryTerm:
				e.Term = v
			case fieldEntryIndex:
				e.Index = v
			}
		case t == protowire.BytesType:
			var v []byte
			v, size = protowire.ConsumeBytes(rest)
			switch n {
			case fieldEntryData:
				e.Data = v
			case fieldEntryContext:
				e.Context = v
			}
		default:
			if known {
				return Entry{}, corruptf("Entry", "field %d has wire type %d", n, t)
			}
			size = protowire.ConsumeFieldValue(n, t, rest)
		}
		if size < 0 {
			return Entry{}, &DecodeError{What: "Entry", Err: protowire.ParseError(size)}
		}
		wantsBytes := n == fieldEntryData || n == fieldEntryContext
		hasBytes := t == protowire.BytesType
		if known && wantsBytes != hasBytes {
			return Entry{}, corruptf("Entry", "field %d has wire type %d", n, t)
		}
		rest = rest[size:]
	}
	return e, nil
}
