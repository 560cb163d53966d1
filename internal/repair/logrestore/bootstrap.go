package logrestore

import (
	"errors"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// bootstrap handles a young store that has never flushed, and has lost all its region records. The
// catch-up then has no replica to start from. But the raft logs may reach back to the first region
// of the cluster. bootstrap adds that region to c.replicas in its initial state, and tells whether
// it has done so. The splits in its log then create the other regions.
//
// The initial state is known: the region has all keys, and one peer on the store that has founded
// the cluster (tikv/tikv components/raftstore/src/store/bootstrap.rs initial_region).
func (c *CatchUp) bootstrap() (found bool, err error) {
	store, initialEpoch := c.store.Ident.StoreID, raftstate.Epoch{ConfVer: 1, Version: 1}
	// SSTs have later records, over which the old entries must not be applied.
	flushed := slices.ContainsFunc(c.store.DB.Names(), func(cf string) bool {
		return len(c.store.DB.CF(cf).Files()) > 0
	})
	if len(c.replicas) > 0 || flushed || store == 0 {
		return false, nil
	}
	// The first region is the one whose log begins at the initial index with version 1. The header
	// of its first command has the id of the peer.
	for _, id := range slices.Sorted(maps.Keys(c.Runs)) {
		// A segment is a readable part of a log in which the region has one epoch version.
		seg := segmentAt(c.segments(id), raftstate.InitLogIndex+1)
		if seg == nil || seg.version != initialEpoch.Version {
			continue
		}
		err := seg.read(seg.first, seg.last+1, func(e raftstate.Entry) error {
			cmd, err := raftstate.Decode(e)
			if err != nil {
				return err
			}
			if !cmd.HasHeader {
				return nil // no command: go on with the next entry
			}
			if cmd.Header.Epoch == initialEpoch {
				c.replicas[id] = &replica{stored: scan.Region{ID: id},
					region: raftstate.Region{ID: id, Epoch: initialEpoch,
						Peers: []raftstate.Peer{{ID: cmd.Header.PeerID, StoreID: store}}},
					applied: raftstate.InitLogIndex, term: raftstate.InitLogTerm}
			}
			return errStop // ends the reading: only the first command counts
		})
		if errors.Is(err, errStop) {
			err = nil
		}
		return len(c.replicas) > 0, err
	}
	return false, nil
}
