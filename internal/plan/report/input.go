package report

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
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
	// LoggedIsSample: a report has left transactions out of Logged.
	LoggedIsSample bool
	// Unidentified are the first reports of stores that have lost their identity.
	Unidentified []*Unidentified
	// Tables are the names of tables and partitions, by id.
	Tables map[int64]TableName
	// TablesOf has the ids in the schema of each store.
	TablesOf map[uint64][]int64
	// PartialSchemas has the stores on which damage may hide some tables.
	PartialSchemas map[uint64]bool
	// SplitSchemas has the shares of the stores, if the schema spans several regions.
	SplitSchemas map[uint64]*SplitSchema

	// unnamed are the tables whose database no report has named yet, by the id of the database.
	unnamed map[int64][]TableName
	// databases are the names from all SplitSchemas, by id.
	databases map[int64]string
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

// AddSchema joins the tables of one store with those of the others, in any order. A table enters
// Tables once its database is known.
func (in *Input) AddSchema(s *SchemaReport) {
	if in.Tables == nil {
		in.Tables, in.TablesOf = map[int64]TableName{}, map[uint64][]int64{}
		in.PartialSchemas, in.SplitSchemas = map[uint64]bool{}, map[uint64]*SplitSchema{}
		in.unnamed, in.databases = map[int64][]TableName{}, map[int64]string{}
	}
	if s.Partial {
		in.PartialSchemas[s.StoreID] = true
	}
	for _, t := range s.Tables {
		in.TablesOf[s.StoreID] = append(in.TablesOf[s.StoreID], t.ID)
		in.addTable(t)
	}
	if s.Split == nil {
		return
	}
	in.SplitSchemas[s.StoreID] = s.Split
	for id, name := range s.Split.Databases {
		in.databases[id] = name
		for _, t := range in.unnamed[id] {
			in.addTable(t)
		}
		delete(in.unnamed, id)
	}
}

// addTable adds a table to Tables, or to unnamed. If the stores report different names for one id,
// the name that was committed last counts.
func (in *Input) addTable(t TableName) {
	if t.DBID != 0 {
		name, known := in.databases[t.DBID]
		if !known {
			in.unnamed[t.DBID] = append(in.unnamed[t.DBID], t)
			return
		}
		t.DB, t.DBID = name, 0
	}
	if old, ok := in.Tables[t.ID]; !ok || old.CommitTS < t.CommitTS {
		in.Tables[t.ID] = t
	}
}

// CheckComplete returns an error if the last report is incomplete: its end line is missing.
func (in *Input) CheckComplete() error {
	if in.current != nil {
		return fmt.Errorf("the report of store %d is incomplete: its end is missing; run "+
			"collect on that store again", in.current.StoreID)
	}
	return nil
}

// Close packs and sorts the reports, and drops the tombstones that no decision needs. Call it after
// the last report.
func (in *Input) Close() error {
	if err := in.CheckComplete(); err != nil {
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
				if p.Region != o.Region && p.Region.Equal(*o.Region) {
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

// PDHasCollected tells whether PD's safe point lets GC delete the records of a commit.
func (in Input) PDHasCollected(commit mvcc.TS) bool {
	return slices.ContainsFunc(in.PD, func(p *PDReport) bool { return commit <= p.SafePoint })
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
		return replicastate.Btoi(b.Live()) - replicastate.Btoi(a.Live())
	}
	return cmp.Compare(a.StoreID, b.StoreID)
}

func compareTombs(a, b Tombstone) int {
	return cmp.Or(cmp.Compare(a.RegionID, b.RegionID), cmp.Compare(a.StoreID, b.StoreID))
}
