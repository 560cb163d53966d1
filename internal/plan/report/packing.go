package report

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
)

// packing is the state of an Input while it reads reports. To save memory, Input encodes each
// healthy peer and each tombstone at once (pack.go). Only Close sees all peers of a region. It
// moves the regions whose peers agree to Input.Packed, and decodes the others into Input.Peers and
// Input.Tombs.
//
// An arena stores encoded records in a few large chunks of bytes. Each record points to the
// previous record of its region, so the records of a region form a linked list. lists has the heads
// of these lists: the newest peer and the newest tombstone of each region. 0 is the empty list.
type packing struct {
	// lists finds the records of a region in the two arenas.
	lists listIndex
	// peers and tombs have the records that tryPackPeer and tryPackTombstone have encoded.
	peers, tombs arena
	// lastRecords has, by region id, the records of the last peer that AddPeer has put into
	// Input.Peers. The next replica of that region shares them if they are equal.
	lastRecords map[uint64]*PeerRecords

	// These buffers are reused for each line of a report.
	line   regionLine
	packer packer
	ids    []uint64
}

// tryPackPeer packs a peer. It returns false if the region id is 0, or the record does not fit into
// the arena. The caller must then keep the peer unpacked.
func (k *packing) tryPackPeer(p *PeerReport) bool {
	l := k.lists.findOrAdd(p.RegionID)
	if l == nil {
		return false
	}
	// packPeer gets the region's previous record, so that it can leave out the parts that are
	// equal.
	record := k.packer.packPeer(p, k.peers.parts(l.peers))
	return k.peers.add(&l.peers, record)
}

// tryPackTombstone is tryPackPeer for a tombstone.
func (k *packing) tryPackTombstone(t Tombstone) bool {
	l := k.lists.findOrAdd(t.RegionID)
	if l == nil {
		return false
	}
	return k.tombs.add(&l.tombs, k.packer.packTombstone(t))
}

// openPacking returns in.packing, and creates it if necessary. If Close has run before, the regions
// of in.Packed move back into it, so that more reports can follow.
func (in *Input) openPacking() *packing {
	if in.packing == nil {
		p := &in.Packed
		// Copies of the input may share the chunks, so new records must not go into the last one.
		in.packing = &packing{peers: slices.Clone(p.peers), lastRecords: map[uint64]*PeerRecords{}}
		if n := len(p.peers); n > 0 {
			in.packing.peers[n-1] = slices.Clip(p.peers[n-1])
		}
		for i, r := range p.regions {
			if !p.state[i].unpacked {
				in.packing.lists.findOrAdd(r.id).peers = r.last
			}
		}
		*p = Packed{}
	}
	return in.packing
}

// unpackStore moves the regions of which a store has a record to Peers and Tombs.
func (in *Input) unpackStore(store uint64) {
	k := in.openPacking()
	var u peerBuffer
	for l := range k.lists.all() {
		peers := u.unpack(k.peers, l.id, l.peers)
		onStore := slices.ContainsFunc(peers, func(p *PeerReport) bool {
			return p.StoreID == store
		})
		k.eachTombstone(l.id, l.tombs, func(t Tombstone) {
			onStore = onStore || t.StoreID == store
		})
		if onStore {
			in.unpackRegion(l.id, &u)
		}
	}
}

// unpackRegion moves a region from in.packing to Peers and Tombs.
func (in *Input) unpackRegion(id uint64, u *peerBuffer) {
	k := in.packing
	if l := k.lists.findOrAdd(id); l != nil {
		in.Peers = in.allocator.appendCopies(in.Peers, u.unpack(k.peers, id, l.peers))
		k.eachTombstone(id, l.tombs, in.keepTombstone)
		l.peers, l.tombs = 0, 0
	}
}

// finishPacking decides for each region whether it stays packed, and ends in.packing. A region
// moves to in.Packed, unless the planner must look at it for one of these reasons:
//   - One of its peers or tombstones is unpacked, or a split or merge of an unpacked peer names it.
//   - Its replicas disagree, or one of its tombstones matters.
//   - Its range overlaps that of another region.
//
// These regions are decoded into in.Peers and in.Tombs.
func (in *Input) finishPacking() {
	k := in.packing
	var u peerBuffer
	unpack := func(id uint64) { in.unpackRegion(id, &u) }
	for _, id := range in.namedRegions() {
		unpack(id)
	}
	// Visit the regions in the order of the arena. In hash order, each record would miss
	// the processor's caches.
	regions := slices.AppendSeq(make([]regionLists, 0, k.lists.used), k.lists.all())
	slices.SortFunc(regions, func(a, b regionLists) int { return cmp.Compare(a.peers, b.peers) })
	// The packed regions are sorted by start key. high and low are its first 16 bytes, so most
	// comparisons do not read the arena.
	type sortable struct {
		high, low uint64
		packedRegion
	}
	all := make([]sortable, 0, len(regions))
	for _, l := range regions {
		id := l.id
		peers := u.unpack(k.peers, id, l.peers)
		// A region stays packed if its replicas agree, and none of its tombstones matters.
		staysPacked := areAlike(peers)
		k.eachTombstone(id, l.tombs, func(t Tombstone) {
			staysPacked = staysPacked && t.isIrrelevant(peers)
		})
		if !staysPacked {
			unpack(id)
			continue
		}
		r := packedRegion{id: id, last: l.peers}
		// Walk back to the oldest record of the list, which has the descriptor.
		for at := l.peers; at != 0; _, at = k.peers.record(at) {
			r.first = at
		}
		var key [16]byte
		copy(key[:], peers[0].Region.StartKey)
		all = append(all,
			sortable{binary.BigEndian.Uint64(key[:]), binary.BigEndian.Uint64(key[8:]), r})
	}
	p := Packed{peers: k.peers, regions: make([]packedRegion, len(all))}
	slices.SortFunc(all, func(a, b sortable) int {
		switch {
		case a.high != b.high:
			return cmp.Compare(a.high, b.high)
		case a.low != b.low:
			return cmp.Compare(a.low, b.low)
		}
		return bytes.Compare(p.startKey(a.packedRegion), p.startKey(b.packedRegion))
	})
	for i := range all {
		p.regions[i] = all[i].packedRegion
	}
	p.dropOverlapsAndIndex(in.claimedKeys(), unpack)
	in.Packed, in.packing = p, nil
}

// dropOverlapsAndIndex removes the regions that overlap each other or claimed, and calls unpack for
// each. claimed has the key ranges of the unpacked regions, as a result of Union. p.regions must be
// sorted by start key. For the remaining regions, it sets p.state, their count p.n, and the index
// p.byID.
func (p *Packed) dropOverlapsAndIndex(claimed []keyrange.Span, unpack func(id uint64)) {
	// The first pass marks the regions to unpack, and those that begin where the previous one ends.
	p.state = make([]packedState, len(p.regions))
	var keys []byte // a buffer for the bounds of one region
	var end []byte  // the highest end key so far, that of p.regions[top]
	top := -1
	for i, r := range p.regions {
		keys = keys[:0]
		s := p.span(r, &keys)
		for len(claimed) > 0 && !keyrange.StartBeforeEnd(s.Start, claimed[0].End) {
			claimed = claimed[1:]
		}
		p.state[i] = packedState{adjoins: i > 0 && top == i-1 && bytes.Equal(end, s.Start),
			unpacked: len(claimed) > 0 && keyrange.StartBeforeEnd(claimed[0].Start, s.End)}
		if top >= 0 && keyrange.StartBeforeEnd(s.Start, end) {
			p.state[i].unpacked, p.state[top].unpacked = true, true
		}
		if top < 0 || keyrange.CompareEnds(s.End, end) > 0 {
			top, end = i, append(end[:0], s.End...)
		}
	}
	// The second pass moves the remaining regions to the front.
	previousStays := false
	for i, r := range p.regions {
		s := p.state[i]
		if s.unpacked {
			unpack(r.id)
		} else {
			p.regions[p.n] = r
			p.state[p.n] = packedState{adjoins: s.adjoins && previousStays}
			p.n++
		}
		previousStays = !s.unpacked
	}
	p.regions, p.state, p.byID = p.regions[:p.n], p.state[:p.n], make([]int32, p.n)
	for i := range p.byID {
		p.byID[i] = int32(i)
	}
	slices.SortFunc(p.byID,
		func(a, b int32) int { return cmp.Compare(p.regions[a].id, p.regions[b].id) })
}

// areAlike tells whether the packable peers of a region have the same descriptor and the same last
// entries.
func areAlike(peers []*PeerReport) bool {
	for i, p := range peers {
		for _, o := range peers[:i] {
			sameEnd := p.Last == o.Last && p.LastTerm == o.LastTerm
			if p.StoreID == o.StoreID || p.Region != o.Region || !sameEnd {
				return false
			}
			// Sums has the checksums of the last log entries, with sumDigits characters each. One
			// replica may report more entries, so only the ends must match.
			a, b := string(p.Sums), string(o.Sums)
			wellFormed := len(a)%sumDigits == 0 && len(b)%sumDigits == 0
			sameSums := strings.HasSuffix(a, b) || strings.HasSuffix(b, a)
			if !wellFormed || !sameSums {
				return false
			}
		}
	}
	return len(peers) > 0
}

// namedRegions returns the regions of Peers and Tombs, and those of their splits and merges.
func (in *Input) namedRegions() (ids []uint64) {
	for _, t := range in.Tombs {
		ids = append(ids, t.RegionID)
	}
	for _, p := range in.Peers {
		ids = append(ids, p.RegionID)
		for r := range p.regionsOfMerges() {
			ids = append(ids, r.ID)
		}
		for _, g := range p.Log {
			if g.Admin == nil {
				continue
			}
			for _, s := range g.Admin.Splits {
				ids = append(ids, s.NewRegionID)
			}
		}
	}
	return ids
}

// claimedKeys returns the Union of the ranges of Peers, and of the regions of their merges.
func (in *Input) claimedKeys() []keyrange.Span {
	var all []keyrange.Span
	for _, p := range in.Peers {
		if p.Live() {
			all = append(all, keyrange.Span{Start: p.Region.StartKey, End: p.Region.EndKey})
		}
		for r := range p.regionsOfMerges() {
			all = append(all, keyrange.Span{Start: r.StartKey, End: r.EndKey})
		}
	}
	return keyrange.Union(all)
}
