package raftstate

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

// The methods in this file return a changed copy of a raft record. A parsed record keeps its stored
// protobuf bytes in Raw. The methods patch single fields in these bytes, so that fields unknown to
// this tool survive. They then parse the new bytes, to verify the patch. A record without Raw is
// encoded from scratch.
//
// The Go fields of the record must still agree with Raw. Otherwise the error has class errCorrupt.

// field is the path of a varint field in a message, and its new value.
type field struct {
	path []protowire.Number
	v    uint64
}

// setFields returns the protobuf message raw with the listed fields set. what names the message in
// errors.
func setFields(what string, raw []byte, list ...field) ([]byte, error) {
	for _, f := range list {
		var err error
		if raw, err = setVarint(raw, f.path, f.v); err != nil {
			return nil, &DecodeError{What: what, Err: err}
		}
	}
	return raw, nil
}

// With returns the record with another hard state and last index. All other fields in Raw keep
// their bytes and their order.
func (s RaftLocalState) With(h HardState, last uint64) (RaftLocalState, error) {
	const what = "RaftLocalState"
	if len(s.Raw) > 0 {
		stored, err := ParseRaftLocalState(s.Raw)
		if err != nil {
			return RaftLocalState{}, err
		}
		if stored.HardState != s.HardState || stored.LastIndex != s.LastIndex {
			return RaftLocalState{}, corruptf(what,
				"the bytes say %+v last %d, the fields %+v last %d", stored.HardState,
				stored.LastIndex, s.HardState, s.LastIndex)
		}
	}
	raw, err := setFields(what, s.Raw,
		field{[]protowire.Number{fieldHardState, fieldTerm}, h.Term},
		field{[]protowire.Number{fieldHardState, fieldVote}, h.Vote},
		field{[]protowire.Number{fieldHardState, fieldCommit}, h.Commit},
		field{[]protowire.Number{fieldLastIndex}, last})
	if err != nil {
		return RaftLocalState{}, err
	}
	out, err := ParseRaftLocalState(raw)
	if err != nil {
		return out, err
	}
	if out.HardState != h || out.LastIndex != last {
		return out, corruptf(what, "written %+v last %d, read %+v last %d", h, last, out.HardState,
			out.LastIndex)
	}
	return out, nil
}

// WithCommit is With for hard_state.commit alone.
func (s RaftLocalState) WithCommit(commit uint64) (RaftLocalState, error) {
	h := s.HardState
	h.Commit = commit
	return s.With(h, s.LastIndex)
}

// with sets the listed fields in the record's bytes, and verifies that the result decodes to want.
func (s RaftApplyState) with(want RaftApplyState, list ...field) (RaftApplyState, error) {
	const what = "RaftApplyState"
	same := func(a, b RaftApplyState) bool {
		a.Raw, b.Raw = nil, nil
		return fmt.Sprint(a) == fmt.Sprint(b)
	}
	if len(s.Raw) > 0 {
		stored, err := ParseRaftApplyState(s.Raw)
		if err != nil {
			return RaftApplyState{}, err
		}
		if !same(stored, s) {
			return RaftApplyState{}, corruptf(what, "the bytes and the fields differ")
		}
	} else {
		// There are no bytes to patch, so write the unchanged fields, too.
		list = []field{{[]protowire.Number{fieldAppliedIndex}, want.AppliedIndex},
			{[]protowire.Number{fieldTruncated, fieldTruncatedIndex}, want.TruncatedState.Index},
			{[]protowire.Number{fieldTruncated, fieldTruncatedTerm}, want.TruncatedState.Term},
			{[]protowire.Number{fieldLastCommitIndex}, want.LastCommitIndex},
			{[]protowire.Number{fieldCommitIndex}, want.CommitIndex},
			{[]protowire.Number{fieldCommitTerm}, want.CommitTerm}}
	}
	raw, err := setFields(what, s.Raw, list...)
	if err != nil {
		return RaftApplyState{}, err
	}
	out, err := ParseRaftApplyState(raw)
	if err != nil {
		return out, err
	}
	if !same(out, want) {
		return out, corruptf(what, "written %v, read %v", want, out)
	}
	return out, nil
}

// WithTruncated returns the record with another truncated_state.
func (s RaftApplyState) WithTruncated(t TruncatedState) (RaftApplyState, error) {
	want := s
	want.TruncatedState = t
	return s.with(want, field{[]protowire.Number{fieldTruncated, fieldTruncatedIndex}, t.Index},
		field{[]protowire.Number{fieldTruncated, fieldTruncatedTerm}, t.Term})
}

// WithCommit returns the record with another commit_index and commit_term. It also sets
// last_commit_index if the record has one: TiKV 4.0 demands that this field is not above
// hard_state.commit.
func (s RaftApplyState) WithCommit(index, term uint64) (RaftApplyState, error) {
	want := s
	want.CommitIndex, want.CommitTerm = index, term
	list := []field{{[]protowire.Number{fieldCommitIndex}, index},
		{[]protowire.Number{fieldCommitTerm}, term}}
	if s.LastCommitIndex != 0 {
		want.LastCommitIndex = index
		list = append(list, field{[]protowire.Number{fieldLastCommitIndex}, index})
	}
	return s.with(want, list...)
}
