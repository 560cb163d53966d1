package report

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
)

// Packed saves memory in a large cluster, in which most regions need no decision. It keeps the
// reports of such regions encoded, in about 200 bytes for each region. The other regions are in
// Input.Peers. If the planner needs a packed region after all, Input.Unpack moves it there, with
// its complete reports.
//
// A region is packed only if all of this holds:
//   - Its peers are healthy (isPackable), and have the same descriptor and the same last log entry.
//   - No replica of another region overlaps it, and no log entry of another region refers to it.
//   - None of its tombstones can affect a decision (Tombstone.isIrrelevant).
type Packed struct {
	// peers has the encoded peers of all regions. Input.Close sets all fields.
	peers   arena
	regions []packedRegion // by start key
	// byID has the indexes into regions, sorted by region id.
	byID []int32
	// state has one element for each of regions. Copies of an Input share it, so Input.Unpack
	// clones it before a change.
	state []packedState
	n     int // regions that are not unpacked
}

// packedRegion locates the peers of one region in Packed.peers.
type packedRegion struct {
	id uint64
	// Each peer has a record that links to the previous one, so a read of all peers begins at last.
	// The record at first has the descriptor.
	first, last ref
}

type packedState struct {
	// adjoins is true if the region begins at the end key of the previous one in Packed.regions.
	adjoins bool
	// unpacked is true once the region has moved to Input.Peers. The methods of Packed then skip
	// it.
	unpacked bool
}

// Len returns the number of regions.
func (p *Packed) Len() int { return p.n }

// descriptor returns the packed descriptor of a region. It begins with the start key.
func (p *Packed) descriptor(r packedRegion) packedBytes {
	b, _ := p.peers.record(r.first)
	return b.readBytes()
}

func (p *Packed) startKey(r packedRegion) []byte {
	b := p.descriptor(r)
	return b.readBytes()
}

// span returns the key range of a region. The end key is stored without the prefix that it shares
// with the start key. span rebuilds it at the end of the buffer keys.
func (p *Packed) span(r packedRegion, keys *[]byte) keyrange.Span {
	b := p.descriptor(r)
	return b.readSpan(keys)
}

// find returns the index of a region; -1 if it is not packed.
func (p *Packed) find(id uint64) int {
	i, ok := slices.BinarySearchFunc(p.byID, id,
		func(i int32, id uint64) int { return cmp.Compare(p.regions[i].id, id) })
	if !ok || p.state[p.byID[i]].unpacked {
		return -1
	}
	return int(p.byID[i])
}

// Has tells whether a region is packed.
func (p *Packed) Has(id uint64) bool { return p.find(id) >= 0 }

// In returns the ids of the regions with keys in a span.
func (p *Packed) In(s keyrange.Span) (ids []uint64) {
	i := sort.Search(len(p.regions),
		func(i int) bool { return bytes.Compare(p.startKey(p.regions[i]), s.Start) > 0 })
	keys := make([]byte, 0, 64)
	if i > 0 && keyrange.StartBeforeEnd(s.Start, p.span(p.regions[i-1], &keys).End) {
		i--
	}
	for ; i < len(p.regions) && keyrange.StartBeforeEnd(p.startKey(p.regions[i]), s.End); i++ {
		if !p.state[i].unpacked {
			ids = append(ids, p.regions[i].id)
		}
	}
	return ids
}

// Regions returns the regions in the order of their keys. The peers of one are valid only until
// the next one.
func (p *Packed) Regions() iter.Seq[RegionPeers] {
	return func(yield func(RegionPeers) bool) {
		var u peerBuffer
		for i, r := range p.regions {
			if !p.state[i].unpacked &&
				!yield(RegionPeers{ID: r.id, Live: u.unpack(p.peers, r.id, r.last)}) {
				return
			}
		}
	}
}

// Run is a span that neighbouring packed regions cover completely. First and Last are the ids of
// the regions at its ends.
type Run struct {
	keyrange.Span
	First, Last uint64
}

// Runs returns the key ranges of all packed regions, sorted. Neighbours form one Run.
func (p *Packed) Runs() (runs []Run) {
	var keys []byte
	for i := 0; i < len(p.regions); i++ {
		if p.state[i].unpacked {
			continue
		}
		first := p.regions[i]
		for i+1 < len(p.regions) && p.state[i+1].adjoins && !p.state[i+1].unpacked {
			i++
		}
		runs = append(runs,
			Run{keyrange.Span{Start: p.startKey(first), End: p.span(p.regions[i], &keys).End},
				first.id, p.regions[i].id})
	}
	return runs
}

// Unpack returns the input with the peers of some regions in Peers, and no longer in Packed. It
// ignores the ids of regions that are not packed. The input must be sorted, and does not change.
func (in Input) Unpack(ids []uint64) Input {
	p, old := &in.Packed, in.Packed.n
	var u peerBuffer
	var allocator peerAllocator
	for _, id := range ids {
		i := p.find(id)
		if i < 0 {
			continue
		}
		if p.n == old { // before the first change, copy the slices that the caller shares
			p.state, in.Peers = slices.Clone(p.state), slices.Clone(in.Peers)
		}
		p.state[i].unpacked = true
		p.n--
		in.Peers = allocator.appendCopies(in.Peers, u.unpack(p.peers, id, p.regions[i].last))
	}
	if p.n < old {
		slices.SortFunc(in.Peers, comparePeers)
	}
	return in
}

// UnpackAll is Unpack for all regions. They then take ten times as much memory.
func (in Input) UnpackAll() Input { return in.Unpack(in.Packed.In(keyrange.Span{})) }

// AllRegions returns the regions of Regions, and then those of Packed.Regions.
func (in Input) AllRegions() iter.Seq[RegionPeers] {
	return func(yield func(RegionPeers) bool) {
		for r := range in.Regions() {
			if !yield(r) {
				return
			}
		}
		in.Packed.Regions()(yield)
	}
}

// PeersOf returns a function that returns the peers of a region, packed or not. They are valid only
// until its next call. The input must be sorted.
func (in *Input) PeersOf() func(region uint64) []*PeerReport {
	var u peerBuffer
	return func(id uint64) []*PeerReport {
		if i := in.Packed.find(id); i >= 0 {
			return u.unpack(in.Packed.peers, id, in.Packed.regions[i].last)
		}
		i := sort.Search(len(in.Peers), func(i int) bool { return in.Peers[i].RegionID >= id })
		j := i
		for j < len(in.Peers) && in.Peers[j].RegionID == id {
			j++
		}
		return in.Peers[i:j]
	}
}
