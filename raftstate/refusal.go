package raftstate

import (
	"bytes"
	"slices"
)

// Refusal is the reason why TiKV refuses a committed command. Such an entry only raises the applied
// index: TiKV executes all requests of a command or none.
type Refusal int

// The refusals. A region that is merging has none of its own: PrepareMerge raises the epoch, and
// the leader proposes no more writes.
const (
	NotRefused       Refusal = iota
	WrongConfVer             // the header has another conf_ver than the region
	WrongVersion             // the header has another version than the region
	InFlashback              // the region is in a flashback, and the command is no part of it
	NoFlashback              // the command is part of a flashback, and the region is in none
	KeyOutsideRegion         // a put, a delete or a range delete begins outside the region
	WrongRange               // a range delete is empty, or ends after the region
	WrongFile                // an ingest names a file of another region, epoch or range
	WrongSplit               // the keys or the peer ids of a split do not fit the region
	WrongPeerChange          // a peer to add exists already, or a peer to remove does not
)

// String gives the reason as a sentence about the command.
func (r Refusal) String() string {
	return enumName([]string{"", "its conf_ver is not the region's",
		"its version is not the region's", "the region is in a flashback",
		"it is part of a flashback, and the region is in none",
		"it writes outside the region's range", "the range to delete does not fit the region",
		"the file to ingest does not fit the region", "the split does not fit the region",
		"the change does not fit the region's peers"}, int32(r))
}

// Refuses returns why TiKV refuses a command on this region. To judge the entries of a log one
// after the other, use a Follower.
//
// Source: tikv/tikv v8.5.7 components/raftstore/src/store/fsm/apply.rs (exec_raft_cmd).
func (r Region) Refuses(c Command) Refusal {
	const knowsFlashback, knowsShape = true, true
	return r.refuses(c, knowsFlashback, knowsShape)
}

// refuses is Refuses for a region whose flashback state, or whose range and peers, may be unknown.
func (r Region) refuses(c Command, knowsFlashback, knowsShape bool) Refusal {
	if c.Admin == nil && (c.Kind == CommandEmpty || c.Kind == CommandConfChange) {
		return NotRefused // raft has proposed it, so it has no header
	}
	why := r.Epoch.Refuses(c.Header.Epoch, c.Admin)
	if why == NotRefused && knowsFlashback {
		why = r.flashbackRefuses(c)
	}
	if why == NotRefused && knowsShape {
		why = r.shapeRefuses(c)
	}
	return why
}

// Refuses checks only the epoch in the header of a command against e, that of the region. a is nil
// for a write, which needs the same version.
//
// Source: tikv/tikv v8.5.7 components/raftstore/src/store/util.rs (check_region_epoch).
func (e Epoch) Refuses(header Epoch, a *Admin) Refusal {
	check := EpochCheck{Version: true}
	if a != nil {
		check = a.Type.Checks()
	}
	switch {
	case check.ConfVer && header.ConfVer != e.ConfVer:
		return WrongConfVer
	case check.Version && header.Version != e.Version:
		return WrongVersion
	}
	return NotRefused
}

// flashbackRefuses checks a command against the region's flashback state. It checks admin commands,
// too, except for those of the flashback itself.
//
// Source: tikv/tikv v8.5.7 components/raftstore/src/store/util.rs (check_flashback_state).
func (r Region) flashbackRefuses(c Command) Refusal {
	switch on := r.IsInFlashback || r.FlashbackStartTS > 0; {
	case c.Admin.switchesFlashback() || on == c.OfFlashback():
		return NotRefused
	case on:
		return InFlashback
	}
	return NoFlashback
}

func (a *Admin) switchesFlashback() bool {
	return a != nil && adminCommands[a.Type].effect.Has(SwitchesFlashback)
}

// shapeRefuses checks a command against the range and the peers of the region.
//
// Source: tikv/tikv v8.5.7 components/raftstore/src/store/fsm/apply.rs (handle_put,
// handle_delete_range, check_sst_for_ingestion).
func (r Region) shapeRefuses(c Command) Refusal {
	if a := c.Admin; a != nil {
		if (a.Type == AdminSplit || a.Type == AdminBatchSplit) && !r.canSplit(a.Splits) {
			return WrongSplit
		}
		if slices.ContainsFunc(a.Changes, func(x PeerChange) bool { return !r.canChange(a, x) }) {
			return WrongPeerChange
		}
	}
	for _, q := range c.Requests {
		switch {
		case q.Op == OpOther:
		case q.Op == OpIngest:
			if !r.canIngest(q.SST) {
				return WrongFile
			}
		case !r.hasKey(q.Key):
			return KeyOutsideRegion
		case q.Op == OpDeleteRange && !r.canDelete(q.Key, q.EndKey):
			return WrongRange
		}
	}
	return NotRefused
}

func (r Region) hasKey(key Key) bool {
	return bytes.Compare(key, r.StartKey) >= 0 &&
		(len(r.EndKey) == 0 || bytes.Compare(key, r.EndKey) < 0)
}

func (r Region) canDelete(start, end Key) bool {
	if bytes.Equal(end, r.EndKey) {
		return true
	}
	return bytes.Compare(start, end) < 0 && r.hasKey(end)
}

// canIngest tells whether the SST fits the region. Unlike other writes, it also needs the region's
// conf_ver.
func (r Region) canIngest(f *SST) bool {
	return f != nil && len(f.UUID) == 16 && (f.CF == "default" || f.CF == "write") &&
		f.RegionID == r.ID && f.Epoch == r.Epoch && r.hasKey(f.Start) && r.hasKey(f.End)
}

// canSplit tells whether the split keys ascend inside the region, and each new region has one id
// for each peer.
//
// Source: tikv/tikv v8.5.7 components/raftstore/src/store/fsm/apply.rs (validate_batch_split).
func (r Region) canSplit(splits []Split) bool {
	last := r.StartKey
	for _, s := range splits {
		if bytes.Compare(s.Key, last) <= 0 || len(s.NewPeerIDs) != len(r.Peers) {
			return false
		}
		last = s.Key
	}
	return len(splits) > 0 && r.hasKey(last)
}

// canChange tells whether TiKV accepts c, one peer change of the command a.
//
// Source: tikv/tikv v8.5.7 components/raftstore/src/store/fsm/apply.rs (exec_change_peer,
// apply_conf_change).
func (r Region) canChange(a *Admin, c PeerChange) bool {
	p, exists := r.PeerOn(c.Peer.StoreID)
	switch v2 := a.Type == AdminChangePeerV2; {
	case c.Type == "RemoveNode":
		// Several changes enter a joint state, which cannot remove a voter directly.
		return exists && p == c.Peer && (len(a.Changes) == 1 || p.Role != Voter)
	case !exists:
		return true
	case p.ID != c.Peer.ID:
		return false
	case v2 && p.IsWitness != c.Peer.IsWitness:
		return false
	case c.Type == "AddNode":
		// For an existing peer, this is a promotion.
		return p.Role == Learner
	default:
		// AddLearnerNode demotes a voter, and only ChangePeerV2 can do that.
		return v2 && p.Role == Voter
	}
}
