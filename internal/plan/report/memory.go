package report

import "github.com/tikv-repair/tikv-repair/raftstate"

// peerAllocator makes compact copies of peer reports, of which a large cluster has millions. It
// puts them into a few large allocations, which saves work for the garbage collector.
//
// Healthy replicas of a region mostly have equal PeerRecords: the descriptor, the raft state and
// the summary of the log. Their copies share one PeerRecords, or at least one descriptor. So a
// change to these parts of a copy can affect other replicas.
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

// copyPeer returns a copy of p. sibling has the records of another replica of the region, or is
// nil. If p has equal records, the copy points to sibling.
func (s *peerAllocator) copyPeer(p *PeerReport, sibling *PeerRecords) *PeerReport {
	p = s.peers.addOne(*p)
	if sibling != nil && p.equal(sibling) {
		p.PeerRecords = sibling
	} else {
		p.PeerRecords = s.copyRecords(p.PeerRecords, sibling)
	}
	return p
}

// appendCopies appends copies of the peers of one region to a list.
func (s *peerAllocator) appendCopies(list, peers []*PeerReport) []*PeerReport {
	var previous *PeerRecords
	for _, p := range peers {
		p = s.copyPeer(p, previous)
		list, previous = append(list, p), p.PeerRecords
	}
	return list
}

// copyRecords returns a copy of r. The copy shares the descriptor of sibling if the descriptors are
// equal. sibling may be nil.
func (s *peerAllocator) copyRecords(r, sibling *PeerRecords) *PeerRecords {
	r = s.records.addOne(*r)
	if sibling != nil && r.Region.Equal(*sibling.Region) {
		r.Region = sibling.Region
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
	// Limit the capacity, so that an append to the result cannot overwrite the next values.
	return (*s)[n:len(*s):len(*s)]
}
