package raftstate

// These are the protobuf field numbers of the records that this package edits in their bytes.
//
// Source: pingcap/kvproto proto/raft_serverpb.proto, proto/metapb.proto, proto/eraftpb.proto.
const (
	// RegionLocalState
	fieldState      = 1
	fieldRegion     = 2
	fieldMergeState = 3

	// Region
	fieldID               = 1
	fieldStartKey         = 2
	fieldEndKey           = 3
	fieldEpoch            = 4
	fieldPeers            = 5
	fieldInFlashback      = 7
	fieldFlashbackStartTS = 8

	// RegionEpoch
	fieldConfVer = 1
	fieldVersion = 2

	// Peer
	fieldPeerID        = 1
	fieldPeerStoreID   = 2
	fieldPeerRole      = 3
	fieldPeerIsWitness = 4

	// RaftLocalState
	fieldHardState = 1
	fieldLastIndex = 2

	// HardState
	fieldTerm   = 1
	fieldVote   = 2
	fieldCommit = 3

	// RaftApplyState
	fieldAppliedIndex    = 1
	fieldTruncated       = 2
	fieldLastCommitIndex = 3
	fieldCommitIndex     = 4
	fieldCommitTerm      = 5

	// RaftTruncatedState
	fieldTruncatedIndex = 1
	fieldTruncatedTerm  = 2
)
