package report

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A report does not list the entries of a raft log one by one. It sums them up in groups.

// LogGroup is one admin entry, or a run of consecutive entries of one kind with one term and one
// header epoch. A run never crosses the peer's applied or commit index. The planner judges a range
// of the log by all groups that overlap the range, so runs of any length are correct. Short runs
// near the applied and the last index let it decide more cases.
type LogGroup struct {
	First uint64    `json:"first"`
	Last  uint64    `json:"last"` // inclusive
	Term  uint64    `json:"term"`
	Kind  GroupKind `json:"group"`
	// StopsTiKV is true if TiKV stops at a blocked entry, too: the entry does not decode, or its
	// ingested file is missing. TiKV also stops at every entry of a GroupMissing.
	StopsTiKV bool `json:"stops_tikv,omitempty"`
	// Unknown is true if the entry is blocked because this tool does not know its type, or a field.
	Unknown bool `json:"unknown,omitempty"`
	// Epoch is that of the entries' headers; zero if they have none.
	Epoch raftstate.Epoch `json:"epoch,omitzero"`
	// Admin is the command of an admin or conf-change entry.
	Admin *raftstate.Admin `json:"admin,omitempty"`
	// Blocked is the reason why apply cannot execute the entry offline, with any epoch. For
	// example, the entry does not decode, has unknown fields, or ingests a missing file. Such an
	// entry is a group of its own. Known admin commands and conf changes are never blocked: the
	// planner judges them.
	Blocked string              `json:"blocked,omitempty"`
	Write   *raftstate.WriteSum `json:"write,omitempty"` // of GroupWrite with requests
}

// Entries is the number of entries.
func (g LogGroup) Entries() uint64 { return g.Last - g.First + 1 }

// GroupKind is the kind of the entries in a LogGroup.
type GroupKind uint8

const (
	// GroupEmpty: no-ops of new leaders, and commands without requests.
	GroupEmpty GroupKind = iota
	// GroupWrite: write commands.
	GroupWrite
	// GroupAdmin: one admin command.
	GroupAdmin
	// GroupConfChange: one conf change. Admin is nil if raft itself proposed to leave the joint
	// state.
	GroupConfChange
	// GroupOpaque: one entry that does not decode, or whose effect is unknown.
	GroupOpaque
	// GroupMissing: entries that are missing or cannot be read.
	GroupMissing
)

var groupNames = []string{"empty", "write", "admin", "conf-change", "opaque", "missing"}

func (k GroupKind) String() string {
	if int(k) < len(groupNames) {
		return groupNames[k]
	}
	return fmt.Sprintf("GroupKind(%d)", uint8(k))
}

// MarshalText gives the name.
func (k GroupKind) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// UnmarshalText reads the name.
func (k *GroupKind) UnmarshalText(b []byte) error {
	i := slices.Index(groupNames, string(b))
	if i < 0 {
		return fmt.Errorf("unknown kind of log entries %q", b)
	}
	*k = GroupKind(i)
	return nil
}
