package raftstate

import (
	"bytes"
	"slices"
)

// After returns the descriptor and the state of a region after an admin command that takes effect,
// and the regions that a split creates. The command is nil if raft leaves a joint state by itself.
//
//	command                        compares    conf_ver    version                     range
//	ChangePeer, ChangePeerV2       conf_ver    + changes
//	Split, BatchSplit of k         both                    +k                          the part that it keeps
//	PrepareMerge                   both        +1          +1                          (Merging)
//	CommitMerge                    both                    max(source, own) + 1        with the source's
//	RollbackMerge                  both                    +1                          (Normal)
//	BatchSwitchWitness of n        conf_ver    +n
//
// Source: tikv/tikv master components/raftstore/src/store/util.rs (admin_cmd_epoch_lookup),
// fsm/apply.rs (exec_*).
func (r Region) After(state PeerState, a *Admin) (Region, PeerState, []Region) {
	r.Peers = slices.Clone(r.Peers)
	if a == nil {
		leaveJoint(&r)
		return r, state, nil
	}
	switch a.Type {
	case AdminChangePeer, AdminChangePeerV2:
		changePeers(&r, a)
	case AdminSplit, AdminBatchSplit:
		return splitRegion(r, state, a)
	case AdminPrepareMerge:
		r.Epoch.ConfVer++
		r.Epoch.Version++
		state = Merging
	case AdminRollbackMerge:
		r.Epoch.Version++
		state = Normal
	case AdminCommitMerge:
		if a.Source != nil {
			r = mergeRegions(r, *a.Source)
		}
	case AdminPrepareFlashback:
		r.IsInFlashback, r.FlashbackStartTS = true, a.FlashbackStartTS
	case AdminFinishFlashback:
		r.IsInFlashback, r.FlashbackStartTS = false, 0
	case AdminBatchSwitchWitness:
		r.Epoch.ConfVer += uint64(len(a.Witnesses))
		for _, w := range a.Witnesses {
			for i := range r.Peers {
				if r.Peers[i].ID == w.PeerID {
					r.Peers[i].IsWitness = w.IsWitness
				}
			}
		}
	}
	return r, state, nil
}

// mergeRegions returns the target of a merge, with the range of its source.
func mergeRegions(target, source Region) Region {
	target.Epoch.Version = max(target.Epoch.Version, source.Epoch.Version) + 1
	if bytes.Equal(source.EndKey, target.StartKey) && len(source.EndKey) > 0 {
		target.StartKey = source.StartKey
	} else {
		target.EndKey = source.EndKey
	}
	return target
}

// leaveJoint gives the peers of a joint state their final roles. conf_ver grows by one for each.
func leaveJoint(r *Region) {
	for i := range r.Peers {
		switch r.Peers[i].Role {
		case IncomingVoter:
			r.Peers[i].Role = Voter
		case DemotingVoter:
			r.Peers[i].Role = Learner
		default:
			continue
		}
		r.Epoch.ConfVer++
	}
}

// changePeers applies a ChangePeer or ChangePeerV2 to r. A ChangePeerV2 with several changes enters
// a joint state, and one without changes leaves it.
func changePeers(r *Region, a *Admin) {
	if len(a.Changes) == 0 {
		leaveJoint(r)
		return
	}
	joint := a.Type == AdminChangePeerV2 && len(a.Changes) > 1
	r.Epoch.ConfVer += uint64(len(a.Changes))
	for _, c := range a.Changes {
		at := slices.IndexFunc(r.Peers, func(p Peer) bool {
			return p.StoreID == c.Peer.StoreID
		})
		role := Voter
		switch c.Type {
		case "RemoveNode":
			if at >= 0 {
				r.Peers = slices.Delete(r.Peers, at, at+1)
			}
			continue
		case "AddNode":
			if joint {
				role = IncomingVoter
			}
		case "AddLearnerNode":
			role = Learner
			if joint && at >= 0 && r.Peers[at].Role == Voter {
				role = DemotingVoter
			}
		}
		n := c.Peer
		n.Role = role
		if at >= 0 {
			n.ID = r.Peers[at].ID
			r.Peers[at] = n
		} else {
			r.Peers = append(r.Peers, n)
		}
	}
}

// splitRegion splits a region. All parts get the same epoch. With right_derive, the old id keeps
// the last part, else the first. The new regions have the peers of the old one in the same order,
// with new ids.
func splitRegion(r Region, state PeerState, a *Admin) (Region, PeerState, []Region) {
	r.Epoch.Version += uint64(len(a.Splits))
	bounds := []Key{r.StartKey}
	for _, s := range a.Splits {
		bounds = append(bounds, s.Key)
	}
	bounds = append(bounds, r.EndKey)
	var children []Region
	for i, s := range a.Splits {
		c := r
		c.ID = s.NewRegionID
		at := i + 1
		if a.RightDerive {
			at = i
		}
		c.StartKey, c.EndKey = bounds[at], bounds[at+1]
		c.Peers = slices.Clone(r.Peers)
		for j := range c.Peers {
			if j < len(s.NewPeerIDs) {
				c.Peers[j].ID = s.NewPeerIDs[j]
			}
		}
		if len(s.NewPeerIDs) != len(r.Peers) {
			// TiKV refuses such a split when it applies it: the entry is a no-op.
			r.Epoch.Version -= uint64(len(a.Splits))
			return r, state, nil
		}
		children = append(children, c)
	}
	if a.RightDerive {
		r.StartKey = bounds[len(bounds)-2]
	} else {
		r.EndKey = bounds[1]
	}
	return r, state, children
}
