// Package clusterinfo sums up the reports of all stores and of PD. The planner decides from these
// facts, and cannot change them.
package clusterinfo

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Info is what all reports say together. New sets all fields, and nothing changes them later.
type Info struct {
	Layout report.Layout
	// HasActivity is true if the reports of all stores have "activity" and "txn" lines.
	HasActivity bool

	input   report.Input
	options plan.Options
	// stores has the first line of each store's report, by store id.
	stores map[uint64]*report.StoreReport
	ids    []uint64 // of the stores, sorted
	// abandoned are the stores that an earlier repair counted as failed, or that are tombstones in
	// PD.
	abandoned map[uint64]bool
	// missing maps each store whose report is needed, and was not given, to its number of regions.
	missing map[uint64]int
	// answers has the answers of all stores, by question id.
	answers map[string][]*report.Answer
	// savedSafePoint is the GC safe point in mysql.tidb; zero if no store was asked for it.
	savedSafePoint report.SavedSafePoint

	epoch raftstate.Epoch // the highest conf_ver, and the highest version
	// maxID and maxTS are the highest id and timestamp that are in use, or that PD may have given
	// out.
	maxID uint64
	maxTS mvcc.TS

	pdRegions []raftstate.Region          // the regions that PD knows, by start key
	pdByID    map[uint64]raftstate.Region // the same: the highest epoch of each id
	pdMaxID   uint64                      // the highest region id that PD knows

	tables []int64 // ids of all known tables, sorted
}

// New sums up reports, which must be sorted. It returns nil if they do not belong together, or
// show what this tool does not understand. The other problems are those of entire stores and of PD,
// not those of single regions.
func New(in report.Input, opt plan.Options) (*Info, []problem.Problem) {
	f := &Info{input: in, options: opt, stores: map[uint64]*report.StoreReport{},
		abandoned: map[uint64]bool{}, missing: map[uint64]int{},
		answers: map[string][]*report.Answer{}, pdByID: map[uint64]raftstate.Region{}}
	withoutClusterID := f.fillClusterIDs()
	f.addStores()
	f.addPD()
	survey := f.addPeers()
	for _, a := range in.Answers {
		f.answers[a.Question] = append(f.answers[a.Question], a)
	}
	f.findSavedSafePoint()
	mismatches := findMismatches(in, opt)
	problems := slices.Concat(mismatches, withoutClusterID, f.problems())
	if len(mismatches) > 0 {
		return nil, problems
	}
	if unsupported := f.findUnsupported(); len(unsupported) > 0 && !opt.OnlyLists {
		return nil, unsupported // any other problem may come from what is not understood
	}
	f.findMissing(survey)
	f.findTables()
	f.findLayout(survey)
	return f, append(problems, f.missingProblems()...)
}

func (f *Info) addStores() {
	f.HasActivity = true
	for _, s := range f.input.Stores {
		f.HasActivity = f.HasActivity && s.HasActivity()
		f.stores[s.StoreID] = s
		f.ids = append(f.ids, s.StoreID)
		f.maxID = max(f.maxID, s.MaxID)
		f.maxTS = max(f.maxTS, s.NewestCommit, s.MaxTS)
		for _, id := range s.FailedBefore {
			f.abandoned[id] = true
		}
	}
}

// addPD adds the ids, timestamps and regions that PD knows, and the stores that it has removed.
func (f *Info) addPD() {
	f.maxID = max(f.maxID, f.options.AllocID)
	for _, p := range f.input.PD {
		f.maxID, f.maxTS = max(f.maxID, p.AllocID), max(f.maxTS, p.TSO)
		f.pdRegions = append(f.pdRegions, p.Regions...)
		for _, s := range p.Stores {
			if s.State == pdstate.StoreTombstone && f.stores[s.ID] != nil {
				f.abandoned[s.ID] = true
			}
		}
	}
	for _, r := range f.pdRegions {
		if old, ok := f.pdByID[r.ID]; !ok || replicastate.CompareEpoch(r.Epoch, old.Epoch) > 0 {
			f.pdByID[r.ID] = r
		}
		f.pdMaxID = max(f.pdMaxID, r.ID)
		f.raiseMaxima(&r)
	}
	slices.SortStableFunc(f.pdRegions, func(a, b raftstate.Region) int {
		return cmp.Or(slices.Compare(a.StartKey, b.StartKey), keyrange.CompareEnds(a.EndKey,
			b.EndKey),
			replicastate.CompareEpoch(b.Epoch, a.Epoch), cmp.Compare(a.ID, b.ID))
	})
}

// regionSurvey has the facts that addPeers gathers for findMissing and findLayout, so that one pass
// over all regions is enough.
type regionSurvey struct {
	listed map[uint64]int  // store without a report → regions that list it
	inPD   map[uint64]bool // the regions of PD that have peers
	// If no report names a table, findLayout must tell from the ranges of the regions what kind of
	// data the cluster has. noteLayout collects the evidence:
	//   - keyspaceTable: a replica begins in a table of a keyspace.
	//   - schema: an intact replica covers the keys of TiDB's schema.
	//   - firstTable: an intact replica covers the keys of the table with id 1.
	keyspaceTable, schema, firstTable bool
}

// addPeers adds the epochs, ids and tables in the records and logs of all peers.
func (f *Info) addPeers() *regionSurvey {
	s := &regionSurvey{listed: map[uint64]int{}, inPD: map[uint64]bool{}}
	for r := range f.input.AllRegions() {
		// Bare peers have no range yet: TiKV has created them for a raft message.
		for _, peers := range [...][]*report.PeerReport{r.Live, r.Bare} {
			for i, p := range peers {
				// Equal replicas share one PeerRecords in memory. Adding it once is enough.
				if i == 0 || p.PeerRecords != peers[i-1].PeerRecords {
					f.raiseMaxima(p.Region)
					f.addLog(p.Log)
				}
			}
		}
		if _, ok := f.pdByID[r.ID]; ok {
			s.inPD[r.ID] = true
		}
		if len(r.Live) == 0 {
			continue
		}
		for _, p := range f.Latest(r.Live).Peers {
			if f.stores[p.StoreID] == nil {
				s.listed[p.StoreID]++
			}
		}
		f.addTable(r.Live[0].Region.StartKey)
		f.addTable(r.Live[0].Region.EndKey)
		f.noteLayout(s, r.Live)
	}
	for _, t := range f.input.Tombs {
		f.maxID = max(f.maxID, t.RegionID, t.Own) // Own is the id of the destroyed peer
		f.addIDs(t.Peers)
		f.addEpoch(t.Epoch)
	}
	return s
}

// addLog raises epoch and maxID to the values in a raft log.
func (f *Info) addLog(log []report.LogGroup) {
	for _, g := range log {
		f.addEpoch(g.Epoch)
		if g.Admin == nil {
			continue
		}
		if g.Admin.Source != nil {
			f.addEpoch(g.Admin.Source.Epoch)
		}
		for _, s := range g.Admin.Splits {
			f.maxID = max(f.maxID, s.NewRegionID)
			f.addIDs(s.NewPeerIDs)
		}
		for _, c := range g.Admin.Changes {
			f.maxID = max(f.maxID, c.Peer.ID)
		}
	}
}

// raiseMaxima raises epoch and maxID to the values in a descriptor.
func (f *Info) raiseMaxima(r *raftstate.Region) {
	f.addEpoch(r.Epoch)
	f.maxID = max(f.maxID, r.ID)
	for _, p := range r.Peers {
		f.maxID = max(f.maxID, p.ID)
	}
}

func (f *Info) addEpoch(e raftstate.Epoch) {
	f.epoch.ConfVer = max(f.epoch.ConfVer, e.ConfVer)
	f.epoch.Version = max(f.epoch.Version, e.Version)
}

func (f *Info) addIDs(ids []uint64) {
	for _, id := range ids {
		f.maxID = max(f.maxID, id)
	}
}

// Store returns the report of a store; nil without one.
func (f *Info) Store(id uint64) *report.StoreReport { return f.stores[id] }

// StoreIDs returns the ids of all stores with a report, sorted. Do not change the slice.
func (f *Info) StoreIDs() []uint64 { return f.ids }

// Abandoned tells whether an earlier repair counted a store as failed, or PD has removed it.
func (f *Info) Abandoned(store uint64) bool { return f.abandoned[store] }

// Answers returns the answers of all stores to a question, by store.
func (f *Info) Answers(question string) []*report.Answer { return f.answers[question] }

// Answer returns the answer of one store to a question; nil without one.
func (f *Info) Answer(question string, store uint64) *report.Answer {
	for _, a := range f.answers[question] {
		if a.StoreID == store {
			return a
		}
	}
	return nil
}

// NewEpoch returns an epoch above all epochs in the reports, so that replicas that come back later
// are recognised as old.
func (f *Info) NewEpoch() raftstate.Epoch {
	return raftstate.Epoch{ConfVer: f.epoch.ConfVer + raftstate.EpochMargin,
		Version: f.epoch.Version + raftstate.EpochMargin}
}

// MaxID returns the highest id that is in use, or that PD may have given out.
func (f *Info) MaxID() uint64 { return f.maxID }

// MaxTS returns the highest timestamp that is in use, or that PD may have given out.
func (f *Info) MaxTS() mvcc.TS { return f.maxTS }

// Newest returns the peer with the highest epoch.
func Newest(peers []*report.PeerReport) *report.PeerReport {
	return slices.MaxFunc(peers, func(a, b *report.PeerReport) int {
		return replicastate.CompareEpoch(a.Region.Epoch, b.Region.Epoch)
	})
}

// Current returns the peers on stores that are not abandoned. If all are abandoned, it returns all.
func (f *Info) Current(peers []*report.PeerReport) []*report.PeerReport {
	old := func(p *report.PeerReport) bool { return f.abandoned[p.StoreID] }
	if len(f.abandoned) == 0 || !slices.ContainsFunc(peers, old) {
		return peers
	}
	if current := slices.DeleteFunc(slices.Clone(peers), old); len(current) > 0 {
		return current
	}
	return peers
}

// Latest returns the newest descriptor that the current peers of a region have.
func (f *Info) Latest(peers []*report.PeerReport) *raftstate.Region {
	return Newest(f.Current(peers)).Region
}

// EntireSite returns the report of PD if the cluster uses DR Auto-Sync, and all stores of one of
// its sites have reports; else nil.
func (f *Info) EntireSite() *report.PDReport {
	for _, p := range f.input.PD {
		// Sites name the store label that tells the sites apart, and the values of that label for
		// the primary and the DR site.
		if p.DRState == "" || p.Left == nil || p.Left.Sites == nil {
			continue
		}
		allReported := map[string]bool{}
		for _, s := range p.Stores {
			if s.State != pdstate.StoreTombstone && !s.TiFlash() {
				site := s.Labels[p.Left.Sites.LabelKey]
				before, seen := allReported[site]
				allReported[site] = (before || !seen) && f.stores[s.ID] != nil
			}
		}
		if allReported[p.Left.Sites.Primary] || allReported[p.Left.Sites.DR] {
			return p
		}
	}
	return nil
}

// PDRegion returns the newest descriptor of a region in PD.
func (f *Info) PDRegion(id uint64) (r raftstate.Region, known bool) {
	r, known = f.pdByID[id]
	return r, known
}

// DeletedInPD tells whether PD has deleted a region. A region that PD lacks may also be so new that
// PD has not saved it yet. Ids ascend, so it counts as deleted only if its id is well below the
// highest region id in PD.
func (f *Info) DeletedInPD(id uint64) bool {
	const recentIDs = 1000
	_, known := f.pdByID[id]
	return !known && id+recentIDs < f.pdMaxID
}

// PDVersion returns the highest version of the regions that PD knows in a range. PD rejects regions
// with a lower version there.
func (f *Info) PDVersion(start, end raftstate.Key) (v uint64) {
	// PD's regions overlap only if PD has not deleted an old one yet. So it is enough to look at a
	// few regions before the first hit.
	const lookBack = 16
	i, _ := slices.BinarySearchFunc(f.pdRegions, start,
		func(r raftstate.Region, k raftstate.Key) int {
			return slices.Compare(r.StartKey, k)
		})
	for _, r := range f.pdRegions[max(0, i-lookBack):] {
		if !keyrange.StartBeforeEnd(r.StartKey, end) {
			break
		}
		if keyrange.Overlaps(r.StartKey, r.EndKey, start, end) {
			v = max(v, r.Epoch.Version)
		}
	}
	return v
}
