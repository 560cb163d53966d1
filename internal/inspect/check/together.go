package check

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Together has the problems that only show when several directories are compared. They are sorted,
// the worst first. At most maxAlike have the same name; More counts the others by name.
type Together struct {
	Problems   []problem.Problem
	More       map[string]uint64
	NotChecked []string

	// countByName counts the calls of add for each name.
	countByName map[string]int
}

// Add adds problems that the rows or the history of the stores show.
func (t *Together) Add(problems ...problem.Problem) {
	for _, p := range problems {
		t.add(p)
	}
	problem.Sort(t.Problems)
}

// Clone returns a copy that shares no list.
func (t Together) Clone() Together {
	return Together{slices.Clone(t.Problems), maps.Clone(t.More), slices.Clone(t.NotChecked),
		maps.Clone(t.countByName)}
}

func (t *Together) add(p problem.Problem) {
	if t.countByName == nil {
		t.countByName, t.More = map[string]int{}, map[string]uint64{}
	}
	t.countByName[p.Name()]++
	if t.countByName[p.Name()] > limits.Of(maxAlike) {
		t.More[p.Name()]++
		return
	}
	t.Problems = append(t.Problems, p)
}

// Worst returns the severity of the worst problem; problem.Info if there is none.
func (t *Together) Worst() problem.Severity { return worstOf(t.Problems) }

// CheckTogether compares the results of several directories. It checks that they are different
// stores of one cluster, that their regions cover the key space without gap and overlap, and that
// no descriptors contradict each other. failed is the number of directories that could not be
// checked at all.
//
// A store may lag behind and still have a region as it was before a split or a merge. So
// CheckTogether uses the newest descriptor of each region, and ignores a region that another store
// has already merged into its neighbour.
func CheckTogether(results []*CheckResult, failed int) *Together {
	t := &Together{Problems: []problem.Problem{}, More: map[string]uint64{}, NotChecked: []string{},
		countByName: map[string]int{}}
	clusters := map[uint64][]*CheckResult{}
	for _, r := range results {
		if r.ClusterID == 0 || r.StoreID == 0 {
			t.NotChecked = append(t.NotChecked, "regions of "+r.Dir+
				" compared with the other directories: its cluster id or store id is unknown")
			failed++
			continue
		}
		clusters[r.ClusterID] = append(clusters[r.ClusterID], r)
	}
	ids := slices.Sorted(maps.Keys(clusters))
	if len(ids) > 1 {
		t.add(FindClusterMix(results))
	}
	for _, id := range ids {
		j := &clusterCheck{t: t, stores: clusters[id], mayMissRegions: failed > 0,
			hasUnidentifiedDirs: failed > 0, regions: map[uint64]*clusterRegion{}}
		j.run()
	}
	problem.Sort(t.Problems)
	slices.SortFunc(t.NotChecked, cmp.Compare)
	return t
}

// FindClusterMix lists the stores of each cluster.
func FindClusterMix(results []*CheckResult) *problem.ClusterMix {
	dirs := map[uint64][]string{}
	for _, r := range results {
		if r.ClusterID != 0 {
			dirs[r.ClusterID] = append(dirs[r.ClusterID], r.Dir)
		}
	}
	mix := &problem.ClusterMix{}
	for _, id := range slices.Sorted(maps.Keys(dirs)) {
		mix.Clusters = append(mix.Clusters, problem.ClusterDirs{ClusterID: id, Dirs: dirs[id]})
	}
	return mix
}

// OfRegions builds a store's input to CheckTogether from its regions alone. Its
// problems are their overlaps. splitting are the regions with an unapplied split.
func OfRegions(dir string, id raftstate.StoreIdent, regions []scan.Region,
	splitting []raftstate.Region) *CheckResult {
	const threads = 1
	c := newSurveyChecker(&scan.Store{Ident: id, Regions: regions}, threads, nil)
	c.options.Joined, c.identKnown, c.regionsRead = true, true, true
	c.result.Dir, c.result.splitting = dir, splitting
	c.checkRanges()
	return c.finish()
}

// clusterCheck compares the stores of one cluster.
type clusterCheck struct {
	t      *Together
	stores []*CheckResult
	// mayMissRegions is set if a store was not given, or its regions could not all be read. Keys
	// without a known region are then not proven to be lost.
	mayMissRegions bool
	// hasUnidentifiedDirs is set if a directory was given whose ids cannot be read. A store that
	// seems absent may be that directory.
	hasUnidentifiedDirs bool
	// regions is by region id. addReplica fills it.
	regions map[uint64]*clusterRegion
}

// clusterRegion is the newest state of one region in all stores.
type clusterRegion struct {
	replicas []replica // the live ones
	// newest is the descriptor with the highest epoch among replicas. addReplica sets both.
	newest raftstate.Region
	// stores have the newest descriptor. compareDescriptors sets them.
	stores []uint64
	merged raftstate.Epoch // epoch of a tombstone that a merge left; zero: none
}

type replica struct {
	store  uint64
	region raftstate.Region
}

func (j *clusterCheck) run() {
	j.reportDuplicateStores()
	for _, s := range j.stores {
		if !s.regionsRead {
			j.t.NotChecked = append(j.t.NotChecked, "gaps between regions where "+s.Dir+
				" may have a region: not all of its region states are known")
			j.mayMissRegions = true
		}
		for _, r := range s.regions {
			j.addReplica(s.StoreID, r)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(j.regions)) {
		j.compareDescriptors(j.regions[id])
	}
	j.reportAbsentStores()
	j.reportUnstartableStores()
	j.checkCoverage()
}

// reportUnstartableStores adds one problem for all stores on which TiKV would not start, and that
// recover can repair. Such a store has unreadable region states, a region that breaks a start rule,
// or a damaged write-ahead log.
func (j *clusterCheck) reportUnstartableStores() {
	p := &problem.ClusterStart{Dirs: dirsOf(j.stores)}
	for _, s := range j.stores {
		if !s.regionsRead || slices.ContainsFunc(s.Problems, func(f problem.Problem) bool {
			return f.Name() == "region-start" || f.Name() == "wal-damage"
		}) {
			p.Stores = append(p.Stores, s.StoreID)
		}
	}
	slices.Sort(p.Stores)
	if len(p.Stores) > 0 {
		j.t.add(p)
	}
}

func dirsOf(stores []*CheckResult) (out []string) {
	for _, s := range stores {
		out = append(out, s.Dir)
	}
	return out
}

// reportDuplicateStores reports directories that are the same store.
func (j *clusterCheck) reportDuplicateStores() {
	dirs := map[uint64][]string{}
	for _, s := range j.stores {
		dirs[s.StoreID] = append(dirs[s.StoreID], s.Dir)
	}
	for id, d := range dirs {
		if len(d) > 1 {
			j.t.add(&problem.StoreTwice{Store: id, Dirs: d})
		}
	}
}

// addReplica adds the state of a region on one store.
func (j *clusterCheck) addReplica(store uint64, r scan.Region) {
	d := r.State.Region
	at := j.regions[r.ID]
	if at == nil {
		at = &clusterRegion{}
		j.regions[r.ID] = at
	}
	// A tombstone with a merge state shows that the region was merged into a neighbour.
	if r.State.State == raftstate.Tombstone && r.State.MergeState != nil &&
		replicastate.CompareEpoch(d.Epoch, at.merged) > 0 {
		at.merged = d.Epoch
	}
	if !r.Live() {
		return
	}
	at.replicas = append(at.replicas, replica{store, d})
	if len(at.replicas) == 1 || replicastate.CompareEpoch(d.Epoch, at.newest.Epoch) > 0 {
		at.newest = d
	}
}

// compareDescriptors finds the stores that have the newest descriptor of a region, and reports the
// stores whose descriptor contradicts it.
func (j *clusterCheck) compareDescriptors(r *clusterRegion) {
	var p *problem.RegionDisagree
	for _, x := range r.replicas {
		conflict := report.ConflictOf(&r.newest, &x.region)
		if conflict == report.NoConflict {
			if x.region.Epoch == r.newest.Epoch {
				r.stores = append(r.stores, x.store)
			}
			continue
		}
		if p == nil {
			p = &problem.RegionDisagree{Region: r.newest.ID, Epoch: r.newest.Epoch,
				OtherEpoch: x.region.Epoch, Differs: string(conflict), Dirs: dirsOf(j.stores)}
		}
		p.OtherStores = append(p.OtherStores, x.store)
	}
	if p != nil {
		p.Stores = r.stores
		j.t.add(p)
	}
}

// reportAbsentStores reports the stores that have peers of live regions, but whose directories were
// not given. It then sets mayMissRegions.
//
// It also sets that field, without a problem, if a survivor of the last recovery was not given.
// That store may have regions of which no other store has a peer.
func (j *clusterCheck) reportAbsentStores() {
	given := map[uint64]bool{}
	for _, s := range j.stores {
		given[s.StoreID] = true
	}
	for _, s := range j.stores {
		if slices.ContainsFunc(s.survivors, func(id uint64) bool { return !given[id] }) {
			j.mayMissRegions = true
		}
	}
	isGiven := func(peer raftstate.Peer) bool { return given[peer.StoreID] }
	missing := map[uint64]bool{}
	p := &problem.StoreAbsent{Dirs: dirsOf(j.stores), Nameless: j.hasUnidentifiedDirs}
	for _, r := range j.liveRegions() {
		lacksPeer := false
		for _, peer := range r.newest.Peers {
			// Nobody is expected to give the directory of a TiFlash store.
			if !given[peer.StoreID] && !slices.Contains(j.stores[0].tiflash, peer.StoreID) {
				missing[peer.StoreID], lacksPeer = true, true
			}
		}
		if lacksPeer {
			p.Regions++
		}
		// Without a majority of its voters on the given stores, the region can elect no leader.
		if !replicastate.Quorum(&r.newest, isGiven) {
			p.Leaderless++
		}
	}
	p.Stores = slices.Sorted(maps.Keys(missing))
	if len(p.Stores) > 0 {
		j.t.add(p)
		j.mayMissRegions = true
	}
}

// liveRegions returns the regions that exist in the cluster, by start key. A region exists if it
// has a live replica that is newer than any tombstone from a merge. An older replica has only not
// applied the merge yet.
func (j *clusterCheck) liveRegions() []*clusterRegion {
	var out []*clusterRegion
	for _, r := range j.regions {
		if len(r.stores) > 0 && replicastate.CompareEpoch(r.merged, r.newest.Epoch) < 0 {
			out = append(out, r)
		}
	}
	slices.SortFunc(out, func(a, b *clusterRegion) int {
		return cmp.Or(bytes.Compare(a.newest.StartKey, b.newest.StartKey),
			cmp.Compare(a.newest.ID, b.newest.ID))
	})
	return out
}

// checkCoverage reports gaps and overlaps.
//
// Invariant of a cluster: sorted by start key, each region ends exactly where the next one starts.
// The first region starts at "" and the last one ends at "".
func (j *clusterCheck) checkCoverage() {
	live := j.liveRegions()
	if len(live) == 0 {
		return
	}
	reportGap := func(start, end []byte, after, before uint64) {
		if j.isFilledBySplit(start, end) {
			return
		}
		j.t.add(&problem.ClusterGap{Start: humanize.Hex(start), End: humanize.Hex(end),
			After:  after,
			Before: before, Unseen: j.mayMissRegions})
	}
	if first := live[0].newest; len(first.StartKey) > 0 {
		reportGap(nil, first.StartKey, noRegion, first.ID)
	}
	widest := live[0]                 // the region with the largest end key so far
	open := []*clusterRegion{live[0]} // the regions that may end after the next start
	for _, r := range live[1:] {
		end, start := widest.newest.EndKey, r.newest.StartKey
		if len(end) > 0 && bytes.Compare(start, end) > 0 {
			reportGap(end, start, widest.newest.ID, r.newest.ID)
		}
		open = slices.DeleteFunc(open, func(x *clusterRegion) bool {
			return !keyrange.StartBeforeEnd(start, x.newest.EndKey)
		})
		for _, before := range open {
			j.reportOverlap(before, r)
		}
		open = append(open, r)
		if keyrange.CompareEnds(r.newest.EndKey, end) > 0 {
			widest = r
		}
	}
	if end := widest.newest.EndKey; len(end) > 0 {
		reportGap(end, nil, widest.newest.ID, noRegion)
	}
}

// isFilledBySplit tells whether a replica that has yet to apply a split holds a range. TiKV creates
// the region for these keys when it starts.
func (j *clusterCheck) isFilledBySplit(start, end []byte) bool {
	return slices.ContainsFunc(j.stores, func(s *CheckResult) bool {
		return slices.ContainsFunc(s.splitting, func(r raftstate.Region) bool {
			return keyrange.Covers(r.StartKey, r.EndKey, start, end)
		})
	})
}

func (j *clusterCheck) reportOverlap(a, b *clusterRegion) {
	x, y := a.newest, b.newest
	end := firstEnd(x, y)
	j.t.add(&problem.ClusterOverlap{Region: y.ID, Stores: b.stores, Other: x.ID,
		OtherStores: a.stores,
		Start:       humanize.Hex(y.StartKey), End: humanize.Hex(end),
		Version: y.Epoch.Version, Against: x.Epoch.Version, Dirs: dirsOf(j.stores)})
}
