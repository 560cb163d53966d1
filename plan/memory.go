package plan

import "github.com/tikv-repair/tikv-repair/raftstate"

// peerAllocator keeps the reports of many peers in a few large allocations. This saves memory and
// work for the garbage collector.
type peerAllocator struct {
	peers   slab[PeerReport]
	records slab[PeerRecords]
	regions slab[raftstate.Region]
	members slab[raftstate.Peer]
	keys    slab[byte]
	groups  slab[LogGroup]
	sums    slab[raftstate.WriteSum]
	ids     slab[uint64]
}

// copyPeer copies a peer. It shares what it can with old, the records of another replica, or nil.
func (s *peerAllocator) copyPeer(p *PeerReport, old *PeerRecords) *PeerReport {
	p = s.peers.addOne(*p)
	if old != nil && p.equal(old) {
		p.PeerRecords = old
	} else {
		p.PeerRecords = s.copyRecords(p.PeerRecords, old)
	}
	return p
}

// appendCopies appends copies of the peers of one region to a list.
func (s *peerAllocator) appendCopies(list, peers []*PeerReport) []*PeerReport {
	var old *PeerRecords
	for _, p := range peers {
		p = s.copyPeer(p, old)
		list, old = append(list, p), p.PeerRecords
	}
	return list
}

// copyRecords copies the records of a peer. It shares the region descriptor with old, the records
// of another replica, if they are equal.
func (s *peerAllocator) copyRecords(r, old *PeerRecords) *PeerRecords {
	r = s.records.addOne(*r)
	if old != nil && equalRegions(r.Region, old.Region) {
		r.Region = old.Region
	} else {
		r.Region = s.regions.addOne(*r.Region)
		r.Region.StartKey = s.keys.add(r.Region.StartKey...)
		r.Region.EndKey = s.keys.add(r.Region.EndKey...)
		r.Region.Peers = s.members.add(r.Region.Peers...)
	}
	r.Log = s.groups.add(r.Log...)
	for i := range r.Log {
		if g := &r.Log[i]; g.Write != nil {
			g.Write = s.sums.addOne(*g.Write)
		}
	}
	return r
}

// slab allocates values one after the other. It holds the allocation that is being filled.
type slab[T any] []T

// addOne returns a pointer to a copy of value.
func (s *slab[T]) addOne(value T) *T { return &s.add(value)[0] }

// add returns a copy of values; nil if there are none.
func (s *slab[T]) add(values ...T) []T {
	if len(values) == 0 {
		return nil
	}
	if len(*s)+len(values) > cap(*s) {
		const firstSize, maxSize = 8, 1024
		size := min(maxSize, firstSize+2*cap(*s))
		*s = make([]T, 0, max(len(values), size))
	}
	n := len(*s)
	*s = append(*s, values...)
	return (*s)[n:len(*s):len(*s)]
}
