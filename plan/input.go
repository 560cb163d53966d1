package plan

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"reflect"
	"slices"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Input holds everything that a plan is made from: the reports of all surviving stores and of PD,
// and the answers to an earlier plan. Fill it line by line with Add, and call Close after the last
// line. The order of the reports does not matter.
type Input struct {
	Stores []*StoreReport
	// Peers are the peers of all regions that are not in Packed, except for tombstones. A peer that
	// TiKV has only created for a raft message is among them, and has no range.
	Peers []*PeerReport
	// Packed holds the regions that look healthy, in a compact form. Close fills it.
	Packed Packed
	// Tombs and the following lists have the other lines of all reports, by kind. Close drops the
	// tombstones that no decision needs.
	Tombs    []Tombstone
	Locks    []*LockReport
	Activity []*Activity // sorted by Close, so that ActivityOf can search it
	Logged   []*LoggedTxn
	Answers  []*Answer
	PD       []*PDReport
	// Unidentified are the first reports of stores that have lost their identity.
	Unidentified []*Unidentified
	// Tables are the names of tables and partitions, by id.
	Tables map[int64]TableName
	// TablesOf has the ids in the schema of each store.
	TablesOf map[uint64][]int64
	// PartialSchemas has the stores on which damage may hide some tables.
	PartialSchemas map[uint64]bool

	// current is the first line of the report that Add is reading; nil between two reports.
	current *StoreReport
	// skipping is true while Add ignores the current report, because the input has a better report
	// of that store. beginReport sets it, and the end line clears it.
	skipping bool
	// counts has the number of lines of the current report so far. They must match its end line.
	counts EndReport
	// packing holds the regions that may go into Packed, from the first region line until Close.
	packing *packing
	// allocator has the memory of Peers, and of the peer lists in Tombs.
	allocator peerAllocator
}

// TableName returns the name of a table for messages: "db.table". For the id of a partition, it
// appends " partition p0". If no store knows the id, it returns "table 80".
func (in Input) TableName(id int64) string {
	t, ok := in.Tables[id]
	if !ok {
		return fmt.Sprintf("table %d", id)
	}
	name := t.DB + "." + t.Name
	if t.Partition != "" {
		name += " partition " + t.Partition
	}
	return name
}

// addTableNames adds the names of tables. If the stores report different names for one id, the name
// that was committed last counts.
func (in *Input) addTableNames(s *SchemaReport) {
	if in.Tables == nil {
		in.Tables, in.TablesOf = map[int64]TableName{}, map[uint64][]int64{}
		in.PartialSchemas = map[uint64]bool{}
	}
	if s.Partial {
		in.PartialSchemas[s.StoreID] = true
	}
	for _, t := range s.Tables {
		in.TablesOf[s.StoreID] = append(in.TablesOf[s.StoreID], t.ID)
		if old, ok := in.Tables[t.ID]; !ok || old.CommitTS < t.CommitTS {
			in.Tables[t.ID] = t
		}
	}
}

// AddPeer adds a copy of the report of one peer, which belongs to the last of Stores. If possible,
// it keeps the copy in packed form. It changes p: it simplifies the summary of the log, and sets
// Gaps if the store's WAL was salvaged.
func (in *Input) AddPeer(p *PeerReport) {
	storeLine := new(StoreReport)
	if n := len(in.Stores); n > 0 {
		storeLine = in.Stores[n-1]
	}
	// The planner has to see a peer outside of the report of its store, to refuse it.
	mayPack := len(in.Stores) > 0 && storeLine.StoreID == p.StoreID
	k := in.openPacking()
	if p.State == raftstate.Tombstone {
		t := k.tombstoneOf(p)
		if mayPack {
			if packed := k.tryPackTombstone(t); packed {
				return
			}
		}
		in.keepTombstone(t)
		return
	}
	// Save memory. Only a rewind needs short runs of applied entries, and all CompactLog commands
	// can share one value.
	if len(in.Stores) > 0 && storeLine.ToTS == 0 && !storeLine.Consistent {
		p.coalesceAppliedWrites()
	}
	if storeLine.Salvaged && p.Gaps == "" {
		p.Gaps = "its store has lost records in the middle of its write-ahead logs"
	}
	for i, g := range p.Log {
		if g.Admin != nil && g.Admin.Type == raftstate.AdminCompactLog {
			p.Log[i].Admin = sharedCompactLog
		}
	}
	if mayPack && p.isPackable() {
		if packed := k.tryPackPeer(p); packed {
			return
		}
	}
	p = in.allocator.copyPeer(p, k.lastRecords[p.RegionID])
	in.Peers = append(in.Peers, p)
	k.lastRecords[p.RegionID] = p.PeerRecords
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

// coalesceAppliedWrites combines the runs of writes that the peer has applied, except the last one.
// Only a rewind needs the single runs.
func (p *PeerReport) coalesceAppliedWrites() {
	groups := p.Log[:0]
	for i, g := range p.Log {
		nextIsApplied := i+1 < len(p.Log) && p.Log[i+1].Last <= p.Applied
		if len(groups) > 0 && nextIsApplied {
			if joined := groups[len(groups)-1].tryExtend(g); joined {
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

func equalRegions(a, b *raftstate.Region) bool {
	return a.Epoch == b.Epoch && bytes.Equal(a.StartKey, b.StartKey) &&
		bytes.Equal(a.EndKey, b.EndKey) && slices.Equal(a.Peers, b.Peers) &&
		a.IsInFlashback == b.IsInFlashback && a.FlashbackStartTS == b.FlashbackStartTS &&
		a.ID == b.ID
}

// equal compares two groups of log entries.
func (g LogGroup) equal(o LogGroup) bool {
	sameWrite := g.Write == o.Write
	if g.Write != nil && o.Write != nil {
		sameWrite = *g.Write == *o.Write
	}
	same := sameWrite && equalAdmin(g.Admin, o.Admin)
	// Without the pointers, == compares the other fields.
	g.Write, o.Write, g.Admin, o.Admin = nil, nil, nil, nil
	return same && g == o
}

func equalAdmin(a, b *raftstate.Admin) bool {
	if a == b {
		return true
	}
	return a != nil && b != nil && a.Type == b.Type && reflect.DeepEqual(a, b)
}

// sharedCompactLog replaces each CompactLog command in the input. Every log has one, and no
// decision needs its details.
var sharedCompactLog = &raftstate.Admin{Type: raftstate.AdminCompactLog}

// isUsual tells whether a peer is usable and in the state Normal, has all its state records, and
// has no gaps, no merge and no snapshot.
func (r *PeerRecords) isUsual() bool {
	return r.Usable && r.State == raftstate.Normal && !r.NoRaft && !r.NoApply && r.Reason == "" &&
		r.Gaps == "" && r.MergeState == nil && r.Snapshot == nil && len(r.StartRules) == 0
}

// hasOnlyBasics tells whether isUsual is true, and no field about damage or overlaps is set. Then
// the descriptor, the raft numbers and the log say everything about the peer.
func (r *PeerRecords) hasOnlyBasics() bool {
	return r.isUsual() && !r.OnlyLog && !r.PastCut && r.Overlaps == 0 && !r.Mended && !r.Differs &&
		!r.Outvoted && !r.Restored && r.GapKeys == nil && r.Damage == nil && r.Doubt == nil &&
		r.LockedAt == 0
}

// Plain tells whether a peer has no problem, no merge and no snapshot, and its log holds only
// writes and CompactLog.
func (r *PeerRecords) Plain() bool {
	return r.isUsual() && r.Applied <= r.Last && !slices.ContainsFunc(r.Log, func(g LogGroup) bool {
		plain := g.Kind == GroupEmpty || g.Kind == GroupWrite || g.Admin == sharedCompactLog
		return !plain || g.Blocked != ""
	})
}

// equal tells whether two replicas can share one PeerRecords. It is false unless hasOnlyBasics is
// true for both.
func (r *PeerRecords) equal(o *PeerRecords) bool {
	return r.RegionID == o.RegionID && r.RaftNumbers == o.RaftNumbers && r.Sums == o.Sums &&
		slices.EqualFunc(r.Log, o.Log, LogGroup.equal) && equalRegions(r.Region, o.Region) &&
		r.hasOnlyBasics() && o.hasOnlyBasics()
}

// Whole returns an error if the last report is incomplete: its end line is missing.
func (in *Input) Whole() error {
	if in.current != nil {
		return fmt.Errorf("the report of store %d is incomplete: its end is missing; run "+
			"collect on that store again", in.current.StoreID)
	}
	return nil
}

// Close packs and sorts the reports, and drops the tombstones that no decision needs. Call it after
// the last report.
func (in *Input) Close() error {
	if err := in.Whole(); err != nil {
		return err
	}
	if in.packing != nil {
		in.finishPacking()
	}
	slices.SortFunc(in.Peers, comparePeers)
	in.shareRegions()
	slices.SortFunc(in.Activity, compareActivity)
	slices.SortFunc(in.Tombs, compareTombs)
	in.dropTombstones()
	return nil
}

// shareRegions lets the replicas of a region use one copy of equal descriptors. The planner has
// fast paths that compare these pointers.
func (in *Input) shareRegions() {
	for r := range in.Regions() {
		for i, p := range r.Live {
			for _, o := range r.Live[:i] {
				if p.Region != o.Region && equalRegions(p.Region, o.Region) {
					p.Region = o.Region
				}
			}
		}
	}
}

// isIrrelevant tells whether no decision needs a tombstone. Every peer of its region is at least as
// new, does not list the tombstone's store, and has no unapplied admin command that could add it.
// In a cluster that moves regions, this is true for nearly all tombstones.
func (t Tombstone) isIrrelevant(peers []*PeerReport) bool {
	isAdmin := func(g LogGroup) bool { return g.Admin != nil }
	for _, p := range peers {
		_, listed := p.Region.PeerOn(t.StoreID)
		epoch := p.Region.Epoch
		older := !p.Live() || epoch.ConfVer < t.Epoch.ConfVer || epoch.Version < t.Epoch.Version
		if listed || older || slices.ContainsFunc(p.EntriesAbove(p.Applied), isAdmin) {
			return false
		}
	}
	return len(peers) > 0
}

// dropTombstones drops the tombstones that no decision needs, unless a split will create their
// region.
func (in *Input) dropTombstones() {
	created := map[uint64]bool{} // regions that unapplied splits will create
	for _, p := range in.Peers {
		for _, g := range p.EntriesAbove(p.Applied) {
			if g.Admin != nil {
				for _, s := range g.Admin.Splits {
					created[s.NewRegionID] = true
				}
			}
		}
	}
	peersOf := in.PeersOf()
	in.Tombs = slices.DeleteFunc(in.Tombs,
		func(t Tombstone) bool {
			return !created[t.RegionID] && t.isIrrelevant(peersOf(t.RegionID))
		})
}

// Sorted returns the input with sorted reports. It does not change in.
func (in Input) Sorted() Input {
	if in.packing != nil {
		panic("plan: the input is not closed") // it would seem to lack regions
	}
	in.Activity = sortedCopy(in.Activity, compareActivity)
	in.Stores = sortedCopy(in.Stores, func(a, b *StoreReport) int {
		return cmp.Compare(a.StoreID, b.StoreID)
	})
	in.Answers = sortedCopy(in.Answers, func(a, b *Answer) int {
		return cmp.Compare(a.StoreID, b.StoreID)
	})
	in.Peers, in.Tombs = sortedCopy(in.Peers, comparePeers), sortedCopy(in.Tombs, compareTombs)
	return in
}

// sortedCopy returns a sorted copy of s, or s itself if it is sorted already.
func sortedCopy[T any](s []T, order func(a, b T) int) []T {
	if !slices.IsSortedFunc(s, order) {
		s = slices.Clone(s)
		slices.SortStableFunc(s, order)
	}
	return s
}

// RegionPeers are the peers of one region on all stores.
type RegionPeers struct {
	ID   uint64
	Live []*PeerReport // those with a range
	Bare []*PeerReport // those without a range: TiKV created them for a raft message
}

// Keyspaces tells whether the cluster has API V2.
func (in Input) Keyspaces() bool {
	return len(in.Stores) > 0 && in.Stores[0].APIVersion == raftstate.APIV2.String()
}

// Regions returns Peers, one region after the other. The input must be sorted.
func (in Input) Regions() iter.Seq[RegionPeers] {
	return func(yield func(RegionPeers) bool) {
		for i := 0; i < len(in.Peers); {
			id, j, liveEnd := in.Peers[i].RegionID, i, i
			for ; j < len(in.Peers) && in.Peers[j].RegionID == id; j++ {
				if in.Peers[j].Live() {
					liveEnd = j + 1
				}
			}
			if !yield(RegionPeers{id, in.Peers[i:liveEnd:liveEnd], in.Peers[liveEnd:j]}) {
				return
			}
			i = j
		}
	}
}

// comparePeers orders peers by region, then those with a range before those without, then by store.
func comparePeers(a, b *PeerReport) int {
	if a.RegionID != b.RegionID {
		return cmp.Compare(a.RegionID, b.RegionID)
	}
	if a.Live() != b.Live() {
		return Btoi(b.Live()) - Btoi(a.Live())
	}
	return cmp.Compare(a.StoreID, b.StoreID)
}

func compareTombs(a, b Tombstone) int {
	return cmp.Or(cmp.Compare(a.RegionID, b.RegionID), cmp.Compare(a.StoreID, b.StoreID))
}
