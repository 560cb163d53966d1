package raftstate

import (
	"google.golang.org/protobuf/encoding/protowire"
)

// WithApplied returns the record's bytes with a new applied_index. If commitIndex is higher than
// the recorded one, it also sets commit_index and commit_term. All other bytes stay. A state
// without Raw counts as that of a new region. If Raw does not decode, the result is nil, and must
// not be written.
func (s RaftApplyState) WithApplied(applied, commitIndex, commitTerm uint64) []byte {
	b := s.Raw
	if len(b) == 0 {
		b = initialTruncatedField()
	}
	list := []field{{[]protowire.Number{fieldAppliedIndex}, applied}}
	if commitIndex > s.CommitIndex {
		list = append(list, field{[]protowire.Number{fieldCommitIndex}, commitIndex},
			field{[]protowire.Number{fieldCommitTerm}, commitTerm})
	}
	b, err := setFields("RaftApplyState", b, list...)
	if err != nil {
		return nil
	}
	return b
}

// initialTruncatedField returns the encoded field truncated_state of a new region.
func initialTruncatedField() []byte {
	state := protowire.AppendTag(nil, fieldTruncatedIndex, protowire.VarintType)
	state = protowire.AppendVarint(state, InitLogIndex)
	state = protowire.AppendTag(state, fieldTruncatedTerm, protowire.VarintType)
	state = protowire.AppendVarint(state, InitLogTerm)
	tag := protowire.AppendTag(nil, fieldTruncated, protowire.BytesType)
	return protowire.AppendBytes(tag, state)
}
