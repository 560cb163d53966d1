package report

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file has the encoding of packed peers. A cluster can have a million regions, and nearly all
// are healthy. To save memory, Input keeps their reports as varints in an arena, and decodes them
// on demand. packer encodes, and peerBuffer decodes.
//
// The records of one region form a linked list, the newest first. The record of a peer has three
// parts: descriptor, raft numbers and log. Store id, size and fingerprint follow.

// isPackable tells whether a peer is a member of its region with nothing wrong in its records, and
// with only writes and CompactLog in its log. packer.packPeer keeps all fields of such a peer.
func (p *PeerReport) isPackable() bool {
	r := p.Region
	own, listed := r.PeerOn(p.StoreID)
	if !listed || own.IsWitness || !p.isShareable() {
		return false
	}
	plainDescriptor := r.ID == p.RegionID && !r.IsInFlashback && r.FlashbackStartTS == 0 &&
		keyrange.StartBeforeEnd(r.StartKey, r.EndKey) && r.UnknownPart(p.State) == ""
	numbersInOrder := p.Truncated.Index <= p.Applied &&
		max(p.Applied, p.Commit, p.HardCommit) <= p.Last && p.CommitTerm <= p.HardTerm
	if !plainDescriptor || !numbersInOrder {
		return false
	}
	// The groups must cover the log without a hole. The kinds up to GroupWrite are empty entries
	// and writes.
	last := p.Truncated.Index
	for _, g := range p.Log {
		writes := g.Kind <= GroupWrite && g.Admin == nil && (g.Write == nil || g.Write.Ingests == 0)
		compacts := g.Kind == GroupAdmin && g.Admin == sharedCompactLog && g.Write == nil
		plain := (writes || compacts) && g.Blocked == "" && !g.StopsTiKV && !g.Unknown
		follows := g.First == last+1 && g.Last >= g.First
		if !plain || !follows {
			return false
		}
		last = g.Last
	}
	return last == p.Last
}

// arena holds packed records in a few large allocations without pointers. Each record names an
// earlier one, so that the records of a region form a list.
type arena [][]byte

// ref is the position of a record in an arena; 0: none. The low chunkBits are the offset in a
// chunk, and the high bits are the number of the chunk, counted from 1.
type ref uint32

const (
	chunkBits      = 16
	firstChunkBits = 10
	refSize        = 4 // each record begins with the ref of the record before it
)

// add appends a record to the list that ends at last. It returns false if the record does not fit.
func (a *arena) add(last *ref, record []byte) bool {
	size, n := refSize+len(record), len(*a)
	if n == 0 || len((*a)[n-1])+size > cap((*a)[n-1]) {
		if size >= 1<<chunkBits || n == math.MaxUint32>>chunkBits {
			return false
		}
		// The chunks double in size, so small clusters need little memory.
		chunkSize := 1 << min(firstChunkBits+n, chunkBits)
		*a = append(*a, make([]byte, 0, max(size, chunkSize)))
		n++
	}
	chunk := &(*a)[n-1]
	at := ref(n<<chunkBits | len(*chunk))
	*chunk = append(binary.LittleEndian.AppendUint32(*chunk, uint32(*last)), record...)
	*last = at
	return true
}

// record returns the bytes from a record on, and the record before it in its list.
func (a arena) record(at ref) (r packedBytes, prev ref) {
	chunk, offset := at>>chunkBits, at&(1<<chunkBits-1)
	b := a[chunk-1][offset:]
	return b[refSize:], ref(binary.LittleEndian.Uint32(b))
}

// The parts of a packed peer. A part is empty if the peer before it in the list has the same one.
const (
	partRegion = iota
	partNumbers
	partLog
	partCount
)

// parts returns the parts of the last peer of a list. It takes an empty part from the nearest
// earlier record that has it.
func (a arena) parts(at ref) (parts [partCount]packedBytes) {
	for missing := partCount; at != 0 && missing > 0; {
		var r packedBytes
		r, at = a.record(at)
		for i := range parts {
			if part := r.readBytes(); parts[i] == nil && len(part) > 0 {
				parts[i], missing = part, missing-1
			}
		}
	}
	return parts
}

// packer encodes records. It reuses its buffers for the record and for the current part, so a
// result is valid only until the next call.
type packer struct {
	record packedBytes // the result of the last call
	part   packedBytes // the part that packPeer is encoding
}

// packPeer packs a packable peer. before are the parts of the peer before it in its list.
func (w *packer) packPeer(p *PeerReport, before [partCount]packedBytes) []byte {
	w.record = w.record[:0]
	for i, pack := range [partCount]func(*packedBytes, *PeerRecords){
		(*packedBytes).putRegion, (*packedBytes).putRaftNumbers, (*packedBytes).putLog} {
		w.part = w.part[:0]
		pack(&w.part, p.PeerRecords)
		if bytes.Equal(w.part, before[i]) {
			w.part = w.part[:0]
		}
		w.record.putBytes(w.part)
	}
	w.record.put(p.StoreID, p.Bytes)
	w.record = append(w.record, p.Fingerprint[:]...)
	return w.record
}

func (w *packer) packTombstone(t Tombstone) []byte {
	w.record = w.record[:0]
	w.record.put(t.StoreID, t.Epoch.ConfVer, t.Epoch.Version, uint64(replicastate.Btoi(t.Merged)),
		uint64(len(t.Peers)))
	w.record.putNear(t.Own, t.RegionID)
	for _, id := range t.Peers {
		w.record.putNear(id, t.Own)
	}
	return w.record
}

// packedBytes are varints and strings. The methods that read take them from the front. The bytes
// never leave the process, so nothing checks them.
type packedBytes []byte

func (b *packedBytes) put(numbers ...uint64) {
	for _, n := range numbers {
		*b = binary.AppendUvarint(*b, n)
	}
}

func (b *packedBytes) readNumber() (n uint64) {
	for s, i := *b, 0; ; i++ {
		n |= uint64(s[i]&0x7f) << (7 * i & 63)
		if s[i] < 0x80 {
			*b = s[i+1:]
			return n
		}
	}
}

// putNear writes a number that is often close to base.
func (b *packedBytes) putNear(n, base uint64) { *b = binary.AppendVarint(*b, int64(n-base)) }

// readNear reads the result of putNear: a difference from base, in zigzag encoding.
func (b *packedBytes) readNear(base uint64) uint64 {
	n := b.readNumber()
	return base + (n>>1 ^ -(n & 1))
}

func (b *packedBytes) putBytes(s []byte) {
	b.put(uint64(len(s)))
	*b = append(*b, s...)
}

// readBytes reads the result of putBytes, without a copy. It returns nil for an empty string.
func (b *packedBytes) readBytes() (s []byte) {
	if n := b.readNumber(); n > 0 {
		s, *b = (*b)[:n:n], (*b)[n:]
	}
	return s
}

// putRegion writes the descriptor without its id. The end key leaves out the prefix that it shares
// with the start key.
func (b *packedBytes) putRegion(p *PeerRecords) {
	r, shared := p.Region, 0
	for shared < min(len(r.StartKey), len(r.EndKey)) && r.StartKey[shared] == r.EndKey[shared] {
		shared++
	}
	b.putBytes(r.StartKey)
	b.put(uint64(shared))
	b.putBytes(r.EndKey[shared:])
	b.put(r.Epoch.ConfVer, r.Epoch.Version, uint64(len(r.Peers)))
	for _, q := range r.Peers {
		b.putNear(q.ID, r.ID)
		b.put(q.StoreID, uint64(uint32(q.Role))<<1|uint64(replicastate.Btoi(q.IsWitness)))
	}
}

// readSpan reads the range of a region. It appends the end key to keys.
func (b *packedBytes) readSpan(keys *[]byte) (s keyrange.Span) {
	s.Start = b.readBytes()
	n := len(*keys)
	*keys = append(*keys, s.Start[:b.readNumber()]...)
	*keys = append(*keys, b.readBytes()...)
	s.End = sliceFrom(*keys, n)
	return s
}

// putRaftNumbers writes the indexes, terms and entry checksums of a peer. Indexes are relative to
// the last index, and terms to that of the hard state, so most take one byte.
func (b *packedBytes) putRaftNumbers(p *PeerRecords) {
	b.put(p.Last, p.Last-p.Truncated.Index, p.Last-p.Applied, p.Last-p.Commit, p.Last-p.HardCommit,
		p.HardTerm)
	for _, term := range [...]uint64{p.Truncated.Term, p.AppliedTerm, p.LastTerm, p.CommitTerm} {
		b.putNear(term, p.HardTerm)
	}
	b.put(p.Vote)
	b.putBytes([]byte(p.Sums))
}

// readRaftNumbers reads the result of putRaftNumbers into p.
func (b *packedBytes) readRaftNumbers(p *PeerRecords) {
	p.Last = b.readNumber()
	p.Truncated.Index = p.Last - b.readNumber()
	p.Applied = p.Last - b.readNumber()
	p.Commit = p.Last - b.readNumber()
	p.HardCommit = p.Last - b.readNumber()
	p.HardTerm = b.readNumber()
	p.Truncated.Term = b.readNear(p.HardTerm)
	p.AppliedTerm = b.readNear(p.HardTerm)
	p.LastTerm = b.readNear(p.HardTerm)
	p.CommitTerm = b.readNear(p.HardTerm)
	p.Vote = b.readNumber()
	p.Sums = EntrySums(b.readBytes())
}

// putLog writes the groups of a log. Each group begins after the previous one, so its length is
// enough.
func (b *packedBytes) putLog(p *PeerRecords) {
	b.put(uint64(len(p.Log)))
	var newest mvcc.TS
	for _, g := range p.Log {
		w := g.Write
		b.put(uint64(g.Kind)<<1|uint64(replicastate.Btoi(w != nil)), g.Last-g.First, g.Term,
			g.Epoch.ConfVer,
			g.Epoch.Version)
		if w == nil {
			continue
		}
		b.put(w.Records, w.Versions, w.Unstamped, w.DeleteRanges)
		for _, ts := range [...]mvcc.TS{w.MinCommitTS, w.MaxCommitTS, w.MinStartTS, w.MaxStartTS} {
			b.putNear(uint64(ts), uint64(newest))
			newest = ts
		}
	}
}

// peerBuffer holds the decoded peers of one region, until its next use.
type peerBuffer struct {
	// list is the result of the last unpack. The other fields are the memory that its peers point
	// to.
	list    []*PeerReport
	peers   []PeerReport
	records []PeerRecords
	regions []raftstate.Region
	members []raftstate.Peer
	keys    []byte
	groups  []LogGroup
	sums    []raftstate.WriteSum
}

func (u *peerBuffer) reset() {
	*u = peerBuffer{u.list[:0], u.peers[:0], u.records[:0], u.regions[:0], u.members[:0],
		u.keys[:0], u.groups[:0], u.sums[:0]}
}

// appendZero appends a zero value to s, and returns it.
func appendZero[T any](s *[]T) *T {
	var zero T
	*s = append(*s, zero)
	return &(*s)[len(*s)-1]
}

// sliceFrom returns the values of s from an index on; nil if there are none.
func sliceFrom[T any](s []T, i int) []T {
	if i == len(s) {
		return nil
	}
	return s[i:len(s):len(s)]
}

// unpack returns the peers of a list, by store. Peers with equal descriptors may share them.
func (u *peerBuffer) unpack(a arena, id uint64, last ref) []*PeerReport {
	u.reset()
	// The list is linked from its last record backwards.
	records := make([]packedBytes, 0, 8)
	for last != 0 {
		var r packedBytes
		r, last = a.record(last)
		records = append(records, r)
	}
	// Decode from the first record on. A record leaves out each part that equals that of the record
	// before it. If it has none of the three parts, both peers share their PeerRecords.
	var current *PeerRecords
	var parts [partCount]packedBytes
	for n := len(records) - 1; n >= 0; n-- {
		r := records[n]
		region, numbers, log := packedBytes(r.readBytes()), r.readBytes(), r.readBytes()
		if region != nil || numbers != nil || log != nil {
			old := current
			current = appendZero(&u.records)
			current.RegionID, current.Usable = id, true
			if region != nil {
				current.Region = u.readRegion(id, region)
			} else {
				current.Region = old.Region
			}
			if numbers != nil {
				parts[partNumbers] = numbers
			}
			if log != nil {
				parts[partLog] = log
			}
			b := parts[partNumbers]
			b.readRaftNumbers(current)
			current.Log = u.readLog(current.Truncated.Index, parts[partLog])
		}
		p := appendZero(&u.peers)
		p.StoreID, p.Bytes, p.PeerRecords = r.readNumber(), r.readNumber(), current
		p.Fingerprint = replicastate.Fingerprint(r)
		// Insert the peer in the order of the store ids.
		u.list = append(u.list, p)
		for i := len(u.list) - 1; i > 0 && u.list[i-1].StoreID > p.StoreID; i-- {
			u.list[i-1], u.list[i] = p, u.list[i-1]
		}
	}
	return u.list
}

// readRegion reads the result of putRegion.
func (u *peerBuffer) readRegion(id uint64, b packedBytes) *raftstate.Region {
	r, s, first := appendZero(&u.regions), b.readSpan(&u.keys), len(u.members)
	r.ID, r.StartKey, r.EndKey = id, s.Start, s.End
	r.Epoch = raftstate.Epoch{ConfVer: b.readNumber(), Version: b.readNumber()}
	for range b.readNumber() {
		q := appendZero(&u.members)
		q.ID, q.StoreID = b.readNear(id), b.readNumber()
		role := b.readNumber()
		q.Role, q.IsWitness = raftstate.PeerRole(role>>1), role&1 != 0
	}
	r.Peers = sliceFrom(u.members, first)
	return r
}

// readLog reads a log that begins after the entry at last.
func (u *peerBuffer) readLog(last uint64, b packedBytes) []LogGroup {
	first, newest := len(u.groups), uint64(0)
	ts := func() mvcc.TS {
		newest = b.readNear(newest)
		return mvcc.TS(newest)
	}
	for range b.readNumber() {
		g := appendZero(&u.groups)
		kind := b.readNumber() // its lowest bit tells whether a WriteSum follows
		g.Kind = GroupKind(kind >> 1)
		g.First = last + 1
		g.Last = g.First + b.readNumber()
		g.Term = b.readNumber()
		g.Epoch = raftstate.Epoch{ConfVer: b.readNumber(), Version: b.readNumber()}
		last = g.Last
		if g.Kind == GroupAdmin {
			g.Admin = sharedCompactLog
		}
		if kind&1 != 0 {
			g.Write = appendZero(&u.sums)
			*g.Write = raftstate.WriteSum{Records: b.readNumber(), Versions: b.readNumber(),
				Unstamped: b.readNumber(), DeleteRanges: b.readNumber(), MinCommitTS: ts(),
				MaxCommitTS: ts(), MinStartTS: ts(), MaxStartTS: ts()}
		}
	}
	return sliceFrom(u.groups, first)
}

// eachTombstone calls f for the tombstones of a list. Their Peers are valid only during the call.
func (k *packing) eachTombstone(id uint64, last ref, f func(Tombstone)) {
	for last != 0 {
		var b packedBytes
		b, last = k.tombs.record(last)
		t := Tombstone{RegionID: id, StoreID: b.readNumber(),
			Epoch:  raftstate.Epoch{ConfVer: b.readNumber(), Version: b.readNumber()},
			Merged: b.readNumber() != 0}
		n := b.readNumber()
		t.Own, t.Peers = b.readNear(id), k.ids[:0]
		for range n {
			t.Peers = append(t.Peers, b.readNear(t.Own))
		}
		k.ids = t.Peers
		f(t)
	}
}
