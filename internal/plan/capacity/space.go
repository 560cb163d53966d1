// Package capacity predicts whether the stores have room for a repair, and for the replicas that
// TiKV copies after it.
//
// A repair frees nothing: its undo files pin all SSTs that it replaces, and those of the replicas
// that it deletes. So the new files and the snapshots must fit into the space that is free today.
package capacity

import (
	"cmp"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// PD adds no replica to a store that is fuller than low-space-ratio, unless the store has few
// regions and much room (tikv/pd release-8.5 pkg/core/store.go IsLowSpace).
const (
	defaultLowSpaceRatio = 0.8
	fewRegions           = 100
	muchRoom             = 8 << 30
)

// Check returns a warning for each file system, and each raftstore.capacity, that is too small.
// written has the size of the new files by store, as far as that is known. known is false if a
// report does not describe its disk.
func Check(p *plan.Plan, in *report.Input, written map[uint64]int64) (low []problem.Problem,
	known bool) {
	c := &cluster{stores: map[uint64]*store{}, ratio: defaultLowSpaceRatio}
	for _, pd := range in.PD {
		c.ratio = cmp.Or(pd.LowSpaceRatio, c.ratio)
	}
	known = c.addStores(p, in, written)
	if len(c.disks) == 0 {
		return nil, false
	}
	c.copyReplicas(p, in)
	for _, d := range c.disks {
		low = append(low, c.shortages(d)...)
	}
	return low, known
}

// cluster simulates the use of the disks. addStores enters the files that the repair writes, and
// copyReplicas the replicas that PD adds later. All sizes are in bytes.
type cluster struct {
	stores map[uint64]*store // those that stay
	// order has the same stores in the order of the plan, so that the result is always the same.
	order []*store
	// disks are the file systems of the stores, each once.
	disks []*disk
	// ratio is PD's low-space-ratio.
	ratio float64
}

// disk is a file system.
type disk struct {
	// free is the lowest free space that one of its stores reports. growth is how much of it the
	// simulation has used so far.
	free, growth int64
	// stores are the stores on this file system.
	stores []*store
}

// store is a store that stays in the cluster, with the sizes from its report.
type store struct {
	id   uint64
	disk *disk // nil: unknown
	report.Disk
	// regions counts the replicas that the store keeps, and those that it has received so far.
	regions int
	// written is the size of the repair's new files, set by addStores. deleted is that of the
	// replicas that the plan destroys, and copied that of the new ones; copyReplicas sets both.
	written, deleted, copied int64
}

// addStores adds the stores of the plan, and groups them by file system. It returns false if the
// disk of a store is unknown.
func (c *cluster) addStores(p *plan.Plan, in *report.Input, written map[uint64]int64) (known bool) {
	for _, part := range p.Stores {
		s := &store{id: part.StoreID}
		c.stores[s.id], c.order = s, append(c.order, s)
	}
	disks := map[replicastate.Fingerprint]*disk{}
	for _, r := range in.Stores {
		s := c.stores[r.StoreID]
		if s == nil || r.Disk == nil || s.disk != nil {
			continue
		}
		// s.Disk has the sizes from the report. Stores with the same Disk.ID share one simulated
		// s.disk.
		s.Disk = *r.Disk
		s.disk = disks[r.Disk.ID]
		if s.disk == nil {
			s.disk = &disk{free: int64(s.Free)}
			disks[s.ID], c.disks = s.disk, append(c.disks, s.disk)
		}
		// If the size of the new files is unknown, take that of the write-ahead logs (Log). Every
		// repair writes their records into SSTs.
		if !p.Store(s.id).Idle() {
			s.written = cmp.Or(written[s.id], int64(s.Log))
		}
		s.disk.stores = append(s.disk.stores, s)
		s.disk.free = min(s.disk.free, int64(s.Free))
		// TiKV resizes space_placeholder_file at its start. s.Placeholder is the size today.
		s.disk.growth += s.written + s.nextPlaceholder() - int64(s.Placeholder)
	}
	return len(c.order) > 0 && !slices.ContainsFunc(c.order,
		func(s *store) bool { return s.disk == nil })
}

// capacity is the size of the store as TiKV reports it to PD.
func (s *store) capacity() int64 { return int64(min(s.Size, cmp.Or(s.Capacity, s.Size))) }

// reservedBytes is the free space below which TiKV refuses writes. At each start, TiKV allocates a
// fifth of it as a file (tikv/tikv release-8.5 components/server/src/common.rs init_fs).
func (s *store) reservedBytes() int64 {
	if s.Reserve == 0 {
		return 0
	}
	return max(int64(s.Reserve), s.capacity()/20)
}

// nextPlaceholder returns the size of space_placeholder_file after the next start of TiKV.
func (s *store) nextPlaceholder() int64 { return s.reservedBytes() / 5 }

// floor returns the space that a store must keep free, and the setting that says so. PD's ratio
// counts only if the store receives replicas.
func (c *cluster) floor(s *store, receives bool) (int64, problem.SpaceLimit) {
	low := int64(math.Round(float64(s.capacity()) * (1 - c.ratio)))
	if s.regions < fewRegions {
		low = min(low, muchRoom)
	}
	switch {
	case receives && low > s.reservedBytes():
		return low, problem.LowSpaceRatio
	case s.reservedBytes() > 0:
		return s.reservedBytes(), problem.ReserveSpace
	}
	return 0, ""
}

// roomBelowCapacity is the room that raftstore.capacity leaves for new replicas. TiKV counts its
// own files against it, and not those of the undo files.
func (s *store) roomBelowCapacity() int64 {
	return s.capacity() - max(int64(s.Data)-s.deleted, 0) - s.nextPlaceholder()
}

// room is how much a store can still receive. A store with an unknown disk takes everything.
func (c *cluster) room(s *store) int64 {
	if s.disk == nil {
		return 1 << 62
	}
	const receives = true
	floor, _ := c.floor(s, receives)
	return min(s.disk.free-s.disk.growth, s.roomBelowCapacity()-s.copied) - floor
}

// region is a region that lacks replicas after the plan.
type region struct {
	id uint64
	// bytes is the size of its largest replica that stays.
	bytes int64
	// missing is how many replicas PD has to add.
	missing int
	holders []uint64 // the stores that keep a replica
}

// candidate is a store that can take a replica, with its room before any copy of the region.
type candidate struct {
	*store
	room int64
}

// copyReplicas gives each region as many replicas as it had, if there are enough stores. As PD
// does, it prefers the store with the most room.
func (c *cluster) copyReplicas(p *plan.Plan, in *report.Input) {
	destroyed := map[report.RegionStore]bool{}
	for _, part := range p.Stores {
		for _, a := range part.Actions {
			if a.Kind == plan.ActionTombstone {
				destroyed[report.RegionStore{Region: a.RegionID, Store: part.StoreID}] = true
			}
		}
	}
	planned := map[uint64]*raftstate.Region{}
	for i := range p.Regions {
		planned[p.Regions[i].ID] = &p.Regions[i].New
	}
	// First find the regions that lack replicas after the plan.
	var short []region
	for all := range in.Sorted().AllRegions() {
		// old is the newest descriptor before the plan. This pass also sums up each store's
		// replicas.
		var old *raftstate.Region
		r := region{id: all.ID}
		// Bare peers have no range yet: TiKV has created them for a raft message.
		for _, peers := range [...][]*report.PeerReport{all.Live, all.Bare} {
			for _, q := range peers {
				s := c.stores[q.StoreID]
				if s == nil || q.Region == nil {
					continue
				}
				if destroyed[report.RegionStore{Region: r.id, Store: s.id}] {
					s.deleted += int64(q.Bytes)
				} else {
					s.regions++
					r.bytes = max(r.bytes, int64(q.Bytes))
				}
				if old == nil || q.Region.Epoch.ConfVer > old.Epoch.ConfVer {
					old = q.Region
				}
			}
		}
		if old == nil {
			continue
		}
		// missing is the number of peers before the plan, minus those that stay (holders). Count
		// only peers on the plan's stores and on failed stores. Others, such as TiFlash's, do not
		// move.
		for _, q := range old.Peers {
			r.missing += replicastate.Btoi(c.stores[q.StoreID] != nil ||
				slices.Contains(p.FailedStores, q.StoreID))
		}
		after, holders := cmp.Or(planned[r.id], old), make([]uint64, 0, 8)
		for _, q := range after.Peers {
			if c.stores[q.StoreID] != nil &&
				!destroyed[report.RegionStore{Region: r.id, Store: q.StoreID}] {
				holders = append(holders, q.StoreID)
			}
		}
		// A region that the plan deletes has no peers, and needs no replicas.
		r.missing -= len(holders)
		if r.missing > 0 && len(after.Peers) > 0 {
			r.holders = slices.Clone(holders)
			short = append(short, r)
		}
	}
	slices.SortFunc(short, func(a, b region) int { return cmp.Compare(a.id, b.id) })
	// Then put each missing replica on a store that has none of this region.
	var candidates []candidate
	for _, r := range short {
		candidates = candidates[:0]
		for _, s := range c.order {
			if !slices.Contains(r.holders, s.id) {
				candidates = append(candidates, candidate{s, c.room(s)})
			}
		}
		for range min(r.missing, len(candidates)) {
			best := 0
			for i := range candidates {
				if candidates[i].room > candidates[best].room {
					best = i
				}
			}
			candidates[best].receive(r.bytes)
			candidates = slices.Delete(candidates, best, best+1)
		}
	}
}

// receive adds a replica. It takes a third more than its share of the SSTs: snapshots wait in
// snap/, and the deleted rows stay in the SSTs of other regions until a compaction.
func (s *store) receive(bytes int64) {
	bytes += bytes / 3
	s.regions, s.copied = s.regions+1, s.copied+bytes
	if s.disk != nil {
		s.disk.growth += bytes
	}
}

// shortages returns a warning for each store on d whose raftstore.capacity is too small, and one if
// the file system itself is.
func (c *cluster) shortages(d *disk) (out []problem.Problem) {
	total := &problem.LowSpace{Free: uint64(max(d.free, 0))}
	for _, s := range d.stores {
		floor, limit := c.floor(s, s.copied > 0)
		total.Stores = append(total.Stores, s.id)
		total.Written += uint64(s.written + max(s.nextPlaceholder()-int64(s.Placeholder), 0))
		total.Copied += uint64(s.copied)
		total.Pinned += uint64(s.written + s.deleted)
		if uint64(floor) > total.Floor {
			total.Floor, total.Limit = uint64(floor), limit
		}
		// Blame raftstore.capacity only if it leaves less room than the file system does.
		room := s.roomBelowCapacity()
		overCapacity := s.Capacity != 0 && s.copied > 0 && room-s.copied < floor
		if overCapacity && room < d.free-s.written {
			out = append(out, &problem.LowSpace{Stores: []uint64{s.id}, Copied: uint64(s.copied),
				Free: uint64(max(room, 0)), Floor: uint64(floor), Limit: limit,
				Capacity: uint64(s.capacity())})
		}
	}
	// Warn only if the repair writes, deletes or copies something on this file system. Missing is
	// how many bytes more would have to be free.
	if total.Pinned+total.Copied > 0 && total.Missing() > 0 {
		out = append(out, total)
	}
	return out
}
