package raftstate

import (
	"google.golang.org/protobuf/encoding/protowire"
)

// This file lists the fields of a command that the table in effect.go accounts for. The list is our
// own: a newer kvproto can decode a new field, but we still do not know what TiKV does with it.
//
// Source: pingcap/kvproto proto/raft_cmdpb.proto, proto/import_sstpb.proto.

// message has the known fields of a protobuf message, by field number. An unknown field is nil. A
// known field has the fields of its own message, or is leaf.
type message []message

// leaf is a known field whose content does not matter here: a number, bytes, a header, or a
// descriptor that is only passed on.
var leaf = message{}

// leaves returns a message with the fields 1 to n, all of them leaves.
func leaves(n int) message {
	m := make(message, n+1)
	for i := 1; i <= n; i++ {
		m[i] = leaf
	}
	return m
}

// knownCommand is RaftCmdRequest. Its header is a leaf: new fields there have always been hints
// for scheduling. Only its flags change what a command does.
var knownCommand = message{1: leaf, 2: knownRequest, 3: knownAdmin, 4: leaf}

var knownRequest = message{
	1:  leaf,            // cmd_type
	2:  leaf,            // get
	4:  leaves(3),       // put
	5:  leaves(2),       // delete
	6:  leaf,            // snap
	7:  leaf,            // prewrite
	8:  leaves(4),       // delete_range
	9:  {1: leaves(12)}, // ingest_sst
	10: leaf,            // read_index
}

var (
	knownPeerChange = leaves(2)
	knownSplit      = leaves(5)
)

var knownAdmin = message{
	1:  leaf,                              // cmd_type
	2:  knownPeerChange,                   // change_peer
	3:  knownSplit,                        // split
	4:  leaves(3),                         // compact_log
	5:  leaves(2),                         // transfer_leader
	6:  leaves(3),                         // verify_hash
	7:  leaves(2),                         // prepare_merge
	8:  leaves(4),                         // commit_merge
	9:  leaves(1),                         // rollback_merge
	10: {1: knownSplit, 2: leaf, 3: leaf}, // splits
	11: {1: knownPeerChange},              // change_peer_v2
	12: leaves(1),                         // compute_hash
	13: leaves(1),                         // prepare_flashback
	14: leaves(0),                         // finish_flashback
	15: {1: leaves(2)},                    // switch_witnesses
	16: leaves(1),                         // update_gc_peers
}

// covers tells whether m has all fields of the encoded message b; false if b does not decode.
func (m message) covers(b []byte) bool {
	for len(b) > 0 {
		n, t, tagLen := protowire.ConsumeTag(b)
		if tagLen < 0 || int(n) >= len(m) || m[n] == nil {
			return false
		}
		size := protowire.ConsumeFieldValue(n, t, b[tagLen:])
		if size < 0 {
			return false
		}
		if inner := m[n]; len(inner) > 0 && t == protowire.BytesType {
			if value, _ := protowire.ConsumeBytes(b[tagLen:]); !inner.covers(value) {
				return false
			}
		}
		b = b[tagLen+size:]
	}
	return true
}

// hasUnknownFlags tells whether the header has other flags than the five for one-phase commit,
// stale read, transfer of the leader, flashback, and the end of a pre-flush.
//
// Source: tikv/tikv components/txn_types/src/types.rs (WriteBatchFlags).
func (h Header) hasUnknownFlags() bool { return h.Flags&^0b11111 != 0 }

// hasUnknownType tells whether changePeers does not know the change.
func (c PeerChange) hasUnknownType() bool {
	return c.Type != "AddNode" && c.Type != "RemoveNode" && c.Type != "AddLearnerNode"
}
