package report

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Conflict is the part in which two descriptors of one region contradict each other.
type Conflict string

// The conflicts. A replica that only lags has none.
const (
	NoConflict    Conflict = ""
	RangeConflict Conflict = "range"
	PeersConflict Conflict = "peers"
)

// ConflictOf returns the part in which two descriptors of one region contradict each other. It
// returns NoConflict if one can be an older state of the other.
//
// TiKV raises the version with each new range, so equal epochs need equal ranges. It raises
// conf_ver for each peer that it adds, removes or changes. So the peer lists cannot differ by more
// than conf_ver does. tikv-ctl's remove-fail-stores breaks that rule: it removes peers, and keeps
// the epoch.
func ConflictOf(a, b *raftstate.Region) Conflict {
	if a == b {
		return NoConflict
	}
	if a.Epoch == b.Epoch &&
		(!bytes.Equal(a.StartKey, b.StartKey) || !bytes.Equal(a.EndKey, b.EndKey)) {
		return RangeConflict
	}
	// Count the peers of a that b has removed or changed, and then those that b has added.
	var changes uint64
	for _, p := range a.Peers {
		changes += uint64(replicastate.Btoi(!slices.Contains(b.Peers, p)))
	}
	for _, p := range b.Peers {
		changes += uint64(replicastate.Btoi(!slices.ContainsFunc(a.Peers,
			func(q raftstate.Peer) bool {
				return q.ID == p.ID
			})))
	}
	if changes > max(a.Epoch.ConfVer, b.Epoch.ConfVer)-min(a.Epoch.ConfVer, b.Epoch.ConfVer) {
		return PeersConflict
	}
	return NoConflict
}
