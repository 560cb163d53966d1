package report

import (
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A million regions have three million peers, so Input keeps each peer in as little memory as it
// can.

// AddPeer adds a copy of the report of one peer, which belongs to the last of Stores. If possible,
// it keeps the copy in packed form. It changes p: it simplifies the summary of the log, and sets
// Gaps if the store's WAL was salvaged.
func (in *Input) AddPeer(p *PeerReport) {
	if p.State == raftstate.Tombstone {
		in.addTombstone(p)
		return
	}
	if store := in.lastStore(); store != nil {
		p.adaptToStore(store)
	}
	p.shareCompactLogs()
	in.addReplica(p)
}

func (in *Input) addTombstone(p *PeerReport) {
	packer := in.openPacking()
	t := packer.tombstoneOf(p)
	packed := in.isOfLastStore(p) && packer.tryPackTombstone(t)
	if !packed {
		in.keepTombstone(t)
	}
}

func (in *Input) addReplica(p *PeerReport) {
	packer := in.openPacking()
	if in.isOfLastStore(p) && p.isPackable() {
		if packed := packer.tryPackPeer(p); packed {
			return
		}
	}
	// The copy shares the records of the region's previous replica, if they are equal.
	kept := in.allocator.copyPeer(p, packer.lastRecords[p.RegionID])
	in.Peers = append(in.Peers, kept)
	packer.lastRecords[kept.RegionID] = kept.PeerRecords
}

// isOfLastStore is false for a peer that is misplaced: not in the report of its own store. Such a
// peer must stay unpacked, so that the planner sees it and can refuse the input.
func (in *Input) isOfLastStore(p *PeerReport) bool {
	store := in.lastStore()
	return store != nil && store.StoreID == p.StoreID
}

func (in *Input) lastStore() *StoreReport {
	if len(in.Stores) == 0 {
		return nil
	}
	return in.Stores[len(in.Stores)-1]
}

// adaptToStore applies the facts that hold for all peers of a store's report.
func (p *PeerReport) adaptToStore(store *StoreReport) {
	madeForRewind := store.ToTS != 0 || store.Consistent
	if !madeForRewind { // only a rewind needs the applied entries in detail
		p.coalesceAppliedWrites()
	}
	if store.Salvaged && p.Gaps == "" {
		p.Gaps = "its store has lost records in the middle of its write-ahead logs"
	}
}

// coalesceAppliedWrites saves memory: it combines neighbouring groups of applied writes in the
// summary of the log. The last applied group stays apart.
func (p *PeerReport) coalesceAppliedWrites() {
	groups := p.Log[:0]
	for i, g := range p.Log {
		nextIsApplied := i+1 < len(p.Log) && p.Log[i+1].Last <= p.Applied
		if len(groups) > 0 && nextIsApplied {
			if extended := groups[len(groups)-1].tryExtend(g); extended {
				continue
			}
		}
		groups = append(groups, g)
	}
	p.Log = groups
}

// tryExtend appends next to g if both are plain writes of one term and epoch. It returns false if
// they are not.
func (g *LogGroup) tryExtend(next LogGroup) bool {
	plain := func(g *LogGroup) bool {
		return g.Kind == GroupWrite && g.Blocked == "" && g.Write != nil && g.Write.Ingests == 0
	}
	if !plain(g) || !plain(&next) || g.Term != next.Term || g.Epoch != next.Epoch ||
		g.Last+1 != next.First {
		return false
	}
	g.Last = next.Last
	g.Write.Add(*next.Write)
	return true
}

// sharedCompactLog replaces each CompactLog command in the input. Every log has one, and no
// decision needs its details.
var sharedCompactLog = &raftstate.Admin{Type: raftstate.AdminCompactLog}

func (p *PeerReport) shareCompactLogs() {
	for i, g := range p.Log {
		if g.Admin != nil && g.Admin.Type == raftstate.AdminCompactLog && !g.Admin.Unknown {
			p.Log[i].Admin = sharedCompactLog
		}
	}
}

// tombstoneOf returns a Tombstone whose Peers are valid until the next call.
func (k *packing) tombstoneOf(p *PeerReport) Tombstone {
	t := Tombstone{StoreID: p.StoreID, RegionID: p.RegionID, Epoch: p.Region.Epoch,
		Merged: p.MergeState != nil, Peers: k.ids[:0]}
	for _, q := range p.Region.Peers {
		t.Peers = append(t.Peers, q.ID)
		if q.StoreID == p.StoreID {
			t.Own = q.ID
		}
	}
	k.ids = t.Peers
	return t
}

func (in *Input) keepTombstone(t Tombstone) {
	t.Peers = in.allocator.ids.add(t.Peers...)
	in.Tombs = append(in.Tombs, t)
}
