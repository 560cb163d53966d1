package capacity

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

const gib = 1 << 30

// world is a cluster whose stores have a disk of 1000 GiB each, half of it free.
type world struct {
	plan.Plan
	in      report.Input
	written map[uint64]int64
}

// newWorld has 100 regions of 3 GiB with these peers. The stores 1 to n stay.
func newWorld(n uint64, peers ...uint64) *world {
	w := &world{written: map[uint64]int64{}}
	for id := uint64(1); id <= n; id++ {
		w.Stores = append(w.Stores, plan.StorePlan{StoreID: id})
		w.in.Stores = append(w.in.Stores, &report.StoreReport{StoreID: id,
			Disk: &report.Disk{ID: replicastate.Fingerprint{byte(id)}, Size: 1000 * gib,
				Free: 500 * gib}})
	}
	for id := range uint64(100) {
		r := &raftstate.Region{ID: id + 1}
		for _, store := range peers {
			r.Peers = append(r.Peers, raftstate.Peer{ID: 1000*store + id, StoreID: store})
			if store <= n {
				w.disk(store).Data += 3 * gib
				w.in.Peers = append(w.in.Peers, &report.PeerReport{StoreID: store, Bytes: 3 * gib,
					PeerRecords: &report.PeerRecords{RegionID: r.ID, Region: r}})
			}
		}
	}
	return w
}

func (w *world) disk(store uint64) *report.Disk { return w.in.Stores[store-1].Disk }

// destroy deletes the first replicas of a store.
func (w *world) destroy(store uint64, regions uint64) *world {
	for id := range regions {
		w.Store(store).Actions = append(w.Store(store).Actions,
			plan.Action{Kind: plan.ActionTombstone, RegionID: id + 1})
	}
	return w
}

func (w *world) rewind(bytes int64) *world {
	for i, s := range w.Stores {
		w.Stores[i].Rewind, w.written[s.StoreID] = true, bytes
	}
	return w
}

func (w *world) with(change func(*world)) *world {
	change(w)
	return w
}

func TestCheck(t *testing.T) {
	three := func() *world { return newWorld(3, 1, 2, 3) }
	for name, c := range map[string]struct {
		*world
		want string // "": it fits
	}{
		"half of the replicas fit": {three().destroy(2, 50), ""},
		"all do not": {three().destroy(2, 100),
			"store 2: 500GiB are free, but new replicas take about 400GiB, while the undo " +
				"files pin about 300GiB. With less than 200GiB free, PD adds no replica (low-space-ratio); " +
				"free 100GiB more; or check your data as soon as TiKV serves, and then delete " +
				"the undo files: tikv-repair discard DIR…"},
		"with another ratio they do": {three().destroy(2, 100).with(func(w *world) {
			w.in.PD = []*report.PDReport{{LowSpaceRatio: 0.95}}
		}), ""},
		"a fourth store takes its share": {newWorld(4, 1, 2, 3).destroy(2, 100), ""},
		"a full fourth store is passed over": {newWorld(4, 1, 2, 3).destroy(2, 50).with(
			func(w *world) { w.disk(4).Free = gib }), ""},
		"no store is left to copy to": {newWorld(1, 1, 2, 3).with(func(w *world) {
			w.FailedStores, w.disk(1).Free = []uint64{2, 3}, gib
		}), ""},
		"TiFlash keeps its replicas": {newWorld(4, 1, 2, 3, 9).with(func(w *world) {
			w.disk(4).Free = gib
		}), ""},
		"the replicas of a lost store": {newWorld(3, 1, 2, 9).with(func(w *world) {
			w.FailedStores = []uint64{9}
		}), "store 3: 500GiB are free, but new replicas take about 400GiB. With less than " +
			"200GiB free, PD adds no replica (low-space-ratio); free 100GiB more, or add a store"},
		"a rewind needs no replicas": {three().rewind(400 * gib), ""},
		"but TiKV's reserve": {three().rewind(450 * gib).with(func(w *world) {
			w.disk(3).Reserve, w.disk(3).Placeholder, w.disk(3).Free = 5*gib, 10*gib, 490*gib
		}), "store 3: 490GiB are free, but new files take 450GiB, while the undo files pin about " +
			"450GiB. With less than 50GiB free, TiKV refuses writes (storage.reserve-space); " +
			"free 10GiB more; or check your data as soon as TiKV serves, and then delete the " +
			"undo files: tikv-repair discard DIR…"},
		"two stores share a file system": {three().rewind(300 * gib).with(func(w *world) {
			w.disk(3).ID = w.disk(1).ID
		}), "stores 1, 3: 500GiB are free on their file system, but new files take 600GiB, while " +
			"the undo files pin about 600GiB; free 100GiB more"},
		"the backup does not count against the capacity": {three().destroy(2, 10).with(
			func(w *world) { w.disk(2).Capacity = 400 * gib }), ""},
		"the capacity is too small": {three().destroy(2, 100).with(func(w *world) {
			w.disk(2).Capacity = 400 * gib
		}), "store 2: 400GiB are free below raftstore.capacity, but new replicas take about " +
			"400GiB. With less than 80GiB free, PD adds no replica (low-space-ratio); raise " +
			"raftstore.capacity, now 400GiB, or add a store"},
	} {
		low, known := Check(&c.Plan, &c.in, c.written)
		got := ""
		for _, p := range problem.Describe(low) {
			got += p.Where + ": " + p.What + "; " + p.Next
		}
		if diff := cmp.Diff(c.want, got); diff != "" || !known {
			t.Errorf("%s: known %t\n%s", name, known, diff)
		}
	}
}

// The report of an older version says nothing about its disk.
func TestUnknownDisk(t *testing.T) {
	w := newWorld(3, 1, 2, 3).destroy(2, 100)
	w.in.Stores[1].Disk = nil
	if low, known := Check(&w.Plan, &w.in, nil); known || len(low) > 0 {
		t.Errorf("known %t, %v", known, low)
	}
}
