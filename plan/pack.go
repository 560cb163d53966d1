package plan

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// packable tells whether a peer is a member of its region with nothing wrong in its records, and
// with only writes and CompactLog in its log. packer.peer keeps all fields of such a peer.
func (p *PeerReport) packable() bool {
	r := p.Region
	own, listed := r.PeerOn(p.StoreID)
	if !listed || own.IsWitness || !p.ordinary() || r.ID != p.RegionID || r.IsInFlashback ||
		r.FlashbackStartTS != 0 || !StartBeforeEnd(r.StartKey, r.EndKey) ||
		p.Truncated.Index > p.Applied || max(p.Applied, p.Commit, p.HardCommit) > p.Last ||
		p.CommitTerm > p.HardTerm {
		return false
	}
	last := p.Truncated.Index
	for _, g := range p.Log {
		writes := g.Kind <= GroupWrite && g.Admin == nil && (g.Write == nil || g.Write.Ingests == 0)
		compacts := g.Kind == GroupAdmin && g.Admin == compactLog && g.Write == nil
		if !writes && !compacts || g.Blocked != "" || g.StopsTiKV || g.First != last+1 ||
			g.Last < g.First {
			return false
		}
		last = g.Last
	}
	return last == p.Last
}

// arena holds packed records in a few large allocations without pointers. Each record names an
// earlier one, so that the records of a region form a list.
type arena [][]byte

// ref is the position of a record in an arena; 0: none.
type ref uint32

const chunkBits = 16

// add appends a record to the list that ends at last. It returns false if the record does not fit.
func (a *arena) add(last *ref, record []byte) bool {
	size, n := 4+len(record), len(*a)
	if n == 0 || len((*a)[n-1])+size > cap((*a)[n-1]) {
		if size >= 1<<chunkBits || n == math.MaxUint32>>chunkBits {
			return false
		}
		// Small clusters need little memory.
		*a, n = append(*a, make([]byte, 0, max(size, 1<<min(10+n, chunkBits)))), n+1
	}
	chunk := &(*a)[n-1]
	at := ref(n<<chunkBits | len(*chunk))
	*chunk = append(binary.LittleEndian.AppendUint32(*chunk, uint32(*last)), record...)
	*last = at
	return true
}

// record returns the bytes from a record on, and the record before it in its list.
func (a arena) record(at ref) (r packedBytes, prev ref) {
	b := a[at>>chunkBits-1][at&(1<<chunkBits-1):]
	return b[4:], ref(binary.LittleEndian.Uint32(b))
}

// The parts of a packed peer. A part is empty if the peer before it in the list has the same one.
const (
	partRegion = iota
	partNumbers
	partLog
	partCount
)

// parts returns the parts of the last peer of a list.
func (a arena) parts(at ref) (parts [partCount]packedBytes) {
	for open := partCount; at != 0 && open > 0; {
		var r packedBytes
		r, at = a.record(at)
		for i := range parts {
			if part := r.bytes(); parts[i] == nil && len(part) > 0 {
				parts[i], open = part, open-1
			}
		}
	}
	return parts
}

// packer writes packed records. They are valid until its next call.
type packer struct{ record, part packedBytes }

// peer packs a packable peer. before are the parts of the peer before it in its list.
func (w *packer) peer(p *PeerReport, before [partCount]packedBytes) []byte {
	w.record = w.record[:0]
	for i, pack := range [partCount]func(*packedBytes, *PeerRecords){
		(*packedBytes).putRegion, (*packedBytes).putNumbers, (*packedBytes).putLog} {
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

func (w *packer) tombstone(t Tombstone) []byte {
	w.record = w.record[:0]
	w.record.put(t.StoreID, t.Epoch.ConfVer, t.Epoch.Version, uint64(Btoi(t.Merged)),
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

func (b *packedBytes) number() (n uint64) {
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

func (b *packedBytes) near(base uint64) uint64 {
	n := b.number()
	return base + (n>>1 ^ -(n & 1))
}

func (b *packedBytes) putBytes(s []byte) {
	b.put(uint64(len(s)))
	*b = append(*b, s...)
}

// bytes returns nil for an empty string.
func (b *packedBytes) bytes() (s []byte) {
	if n := b.number(); n > 0 {
		s, *b = (*b)[:n:n], (*b)[n:]
	}
	return s
}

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
		b.put(q.StoreID, uint64(uint32(q.Role))<<1|uint64(Btoi(q.IsWitness)))
	}
}

// span reads the range of a region. It appends the end key to keys.
func (b *packedBytes) span(keys *[]byte) (s Span) {
	s.Start = b.bytes()
	n := len(*keys)
	*keys = append(*keys, s.Start[:b.number()]...)
	*keys = append(*keys, b.bytes()...)
	s.End = from(*keys, n)
	return s
}

func (b *packedBytes) putNumbers(p *PeerRecords) {
	b.put(p.Last, p.Last-p.Truncated.Index, p.Last-p.Applied, p.Last-p.Commit, p.Last-p.HardCommit,
		p.HardTerm)
	for _, term := range [...]uint64{p.Truncated.Term, p.AppliedTerm, p.LastTerm, p.CommitTerm} {
		b.putNear(term, p.HardTerm)
	}
	b.put(p.Vote)
	b.putBytes([]byte(p.Sums))
}

func (b *packedBytes) numbers(p *PeerRecords) {
	p.Last = b.number()
	p.Truncated.Index, p.Applied = p.Last-b.number(), p.Last-b.number()
	p.Commit, p.HardCommit, p.HardTerm = p.Last-b.number(), p.Last-b.number(), b.number()
	p.Truncated.Term, p.AppliedTerm = b.near(p.HardTerm), b.near(p.HardTerm)
	p.LastTerm, p.CommitTerm = b.near(p.HardTerm), b.near(p.HardTerm)
	p.Vote, p.Sums = b.number(), EntrySums(b.bytes())
}

func (b *packedBytes) putLog(p *PeerRecords) {
	b.put(uint64(len(p.Log)))
	var newest mvcc.TS
	for _, g := range p.Log {
		w := g.Write
		b.put(uint64(g.Kind)<<1|uint64(Btoi(w != nil)), g.Last-g.First, g.Term, g.Epoch.ConfVer,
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

// next appends a zero value to s, and returns it.
func next[T any](s *[]T) *T {
	var zero T
	*s = append(*s, zero)
	return &(*s)[len(*s)-1]
}

// from returns the values of s from an index on; nil if there are none.
func from[T any](s []T, i int) []T {
	if i == len(s) {
		return nil
	}
	return s[i:len(s):len(s)]
}

// unpack returns the peers of a list, by store. Peers with equal descriptors may share them.
func (u *peerBuffer) unpack(a arena, id uint64, last ref) []*PeerReport {
	u.reset()
	records := make([]packedBytes, 0, 8)
	for last != 0 {
		var r packedBytes
		r, last = a.record(last)
		records = append(records, r)
	}
	var now *PeerRecords
	var parts [partCount]packedBytes
	for n := len(records) - 1; n >= 0; n-- {
		r := records[n]
		region, numbers, log := packedBytes(r.bytes()), r.bytes(), r.bytes()
		if region != nil || numbers != nil || log != nil {
			old := now
			now = next(&u.records)
			now.RegionID, now.Usable = id, true
			if region != nil {
				now.Region = u.region(id, region)
			} else {
				now.Region = old.Region
			}
			if numbers != nil {
				parts[partNumbers] = numbers
			}
			if log != nil {
				parts[partLog] = log
			}
			b := parts[partNumbers]
			b.numbers(now)
			now.Log = u.log(now.Truncated.Index, parts[partLog])
		}
		p := next(&u.peers)
		p.StoreID, p.Bytes, p.PeerRecords = r.number(), r.number(), now
		p.Fingerprint = Fingerprint(r)
		u.list = append(u.list, p)
		for i := len(u.list) - 1; i > 0 && u.list[i-1].StoreID > p.StoreID; i-- {
			u.list[i-1], u.list[i] = p, u.list[i-1]
		}
	}
	return u.list
}

func (u *peerBuffer) region(id uint64, b packedBytes) *raftstate.Region {
	r, s, first := next(&u.regions), b.span(&u.keys), len(u.members)
	r.ID, r.StartKey, r.EndKey = id, s.Start, s.End
	r.Epoch = raftstate.Epoch{ConfVer: b.number(), Version: b.number()}
	for range b.number() {
		q := next(&u.members)
		q.ID, q.StoreID = b.near(id), b.number()
		role := b.number()
		q.Role, q.IsWitness = raftstate.PeerRole(role>>1), role&1 != 0
	}
	r.Peers = from(u.members, first)
	return r
}

// log reads a log that begins after the entry at last.
func (u *peerBuffer) log(last uint64, b packedBytes) []LogGroup {
	first, newest := len(u.groups), uint64(0)
	ts := func() mvcc.TS {
		newest = b.near(newest)
		return mvcc.TS(newest)
	}
	for range b.number() {
		g, kind := next(&u.groups), b.number()
		g.Kind, g.First, g.Last, g.Term = GroupKind(kind>>1), last+1, last+1+b.number(), b.number()
		g.Epoch, last = raftstate.Epoch{ConfVer: b.number(), Version: b.number()}, g.Last
		if g.Kind == GroupAdmin {
			g.Admin = compactLog
		}
		if kind&1 != 0 {
			g.Write = next(&u.sums)
			*g.Write = raftstate.WriteSum{Records: b.number(), Versions: b.number(),
				Unstamped: b.number(), DeleteRanges: b.number(), MinCommitTS: ts(),
				MaxCommitTS: ts(), MinStartTS: ts(), MaxStartTS: ts()}
		}
	}
	return from(u.groups, first)
}

// tombstones calls f for the tombstones of a list. Their Peers are valid only during the call.
func (k *packing) tombstones(id uint64, last ref, f func(Tombstone)) {
	for last != 0 {
		var b packedBytes
		b, last = k.tombs.record(last)
		t := Tombstone{RegionID: id, StoreID: b.number(),
			Epoch:  raftstate.Epoch{ConfVer: b.number(), Version: b.number()},
			Merged: b.number() != 0}
		n := b.number()
		t.Own, t.Peers = b.near(id), k.ids[:0]
		for range n {
			t.Peers = append(t.Peers, b.near(t.Own))
		}
		k.ids = t.Peers
		f(t)
	}
}
