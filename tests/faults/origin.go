package faults

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/pddirs"
)

// origins are the fixtures from which outages start. The quick ones stand here several times.
var origins = []string{
	"v857-power3", "v857-power3", "v857-power3", // splits and merges under way
	"rocksdb-6.29", "rocksdb-6.29", "rocksdb-6.29", "rocksdb-6.29", "rocksdb-6.29", // no PD
	"multi3-ingest", "multi3-ingest", "multi3-ingest", "multi3-ingest", // ingests; GC has run
	"multi4-dr-learner",   // raft RocksDB; a learner
	"multi3-merging-late", // merges that only some stores have committed
	"multi5-lost3",        // five stores
	"single-titan",        // Titan; no PD
}

const (
	// madeFixture is the origin that no TiKV has written.
	madeFixture = "rocksdb-6.29"
	// wideFixture has more stores than a region has replicas.
	wideFixture = "multi5-lost3"

	pdDir        = "/pd"
	etcdDatabase = pdDir + "/member/snap/db"
)

// origin is a fixture before its life goes on. All outages share it, so nobody may change it.
type origin struct {
	name string
	mem  *vfs.MemFS
	dirs []string
	ids  []uint64 // of the stores in dirs
	// addresses are those that PD knows, by the id of the store.
	addresses map[uint64]string

	hasPD     bool
	clusterID uint64
	safePoint mvcc.TS
	end       mvcc.TS // no timestamp of the fixture is later
	maxID     uint64  // of a region or a peer

	rows rows // that the cluster serves
	// undecided are the writes that are locked, or that no majority has. A repair may commit them.
	undecided map[prewrite]bool
	open      []*openRegion // by id
}

// openRegion is a region whose log can go on: all its replicas have one record, and their logs are
// prefixes of one log. Only writes wait in them.
type openRegion struct {
	raftstate.Region
	entries    map[uint64]raftstate.Entry // of the longest log
	last, term uint64
	rows       []string // that no undecided transaction writes, sorted
}

var originCache sync.Map // originKey → func() *origin

type originKey struct {
	fixture     string
	splitSchema bool
	hasOldRows  bool
}

func originOf(t testing.TB, key originKey) *origin {
	load, _ := originCache.LoadOrStore(key,
		sync.OnceValue(func() *origin { return readOrigin(t, key) }))
	return load.(func() *origin)()
}

func readOrigin(t testing.TB, key originKey) *origin {
	fixture := key.fixture
	o := &origin{name: fixture, mem: fixtures.Mem(t, fixture, fixtures.WithPD()),
		dirs: storesOf(t, fixture), hasPD: len(fixtures.Stores(t, fixture)) > 1}
	if o.hasPD {
		pd, err := pddirs.Read(fixtures.Disk(o.mem), []string{pdDir})
		must(t, err)
		o.safePoint, o.end = pd.Evidence.SafePoint.TS, pd.Evidence.TSOFloor
		o.addresses = map[uint64]string{}
		for _, s := range pd.Evidence.ClusterState.Stores {
			o.addresses[s.ID] = s.Address
		}
	} else {
		replicate(t, o.mem, o.dirs)
		for i, dir := range o.dirs {
			store{t, o.mem, dir}.setLastAddress(hostOf(i) + ":20160") // tiup's default
		}
	}
	if fixture == madeFixture {
		for _, dir := range o.dirs {
			store{t, o.mem, dir}.renewApplyStates()
		}
	}
	o.dropUnused(t)
	o.readStores(t)
	if key.splitSchema {
		o.splitSchema(t)
		o.readStores(t)
	}
	if key.hasOldRows {
		o.addOldRows(t)
		o.readStores(t)
	}
	return o
}

// readStores sets the ids, the rows and the open regions.
func (o *origin) readStores(t testing.TB) {
	o.ids, o.open = nil, nil
	w, err := start(fixtures.Disk(o.mem), o.dirs)
	must(t, err)
	served, err := w.truth()
	must(t, err)
	o.rows, o.undecided = rowsOf(served.records), prewritesOf(served.records)
	for p := range served.proposed {
		record := map[slot]string{p.slot: p.value}
		maps.Copy(o.undecided, prewritesOf(record))
		if row, v, ok := versionAt(p.slot, p.value, record); ok && p.present {
			o.undecided[prewrite{row, v.start}] = true
			o.end = max(o.end, v.commit)
		}
	}
	for _, versions := range o.rows {
		o.end = max(o.end, versions[0].commit)
	}
	o.findOpenRegions(t, w)
}

// renewApplyStates writes all apply states once more. In a made store, rows can be newer than the
// apply state of their region. TiKV writes both in one batch, and a repair relies on that.
func (s store) renewApplyStates() {
	s.look(func(o *scan.Store) {
		var states []change
		for _, r := range o.LiveRegions() {
			states = append(states, change{scan.CFRaft, raftstate.ApplyStateKey(r.ID), r.Apply.Raw})
		}
		s.commit(o.DB, states...)
	})
	s.look(func(o *scan.Store) { s.flush(o.DB, lastLevel, scan.CFRaft) })
}

// dropUnused deletes the expected results of a fixture, and the unused end of etcd's database,
// so that a copy is quick.
func (o *origin) dropUnused(t testing.TB) {
	names, err := o.mem.List("/")
	must(t, err)
	for _, name := range names {
		if dir := "/" + name; !slices.Contains(o.dirs, dir) && (dir != pdDir || !o.hasPD) {
			must(t, o.mem.RemoveAll(dir))
		}
	}
	if o.hasPD {
		const spare = 64 << 10 // more than a page
		pd := store{t, o.mem, pdDir}
		db := pd.read(etcdDatabase)
		used := len(bytes.TrimRight(db, "\x00"))
		pd.write(etcdDatabase, db[:min(len(db), used/spare*spare+2*spare)])
	}
}

// findOpenRegions sets open and the ids. started is the cluster after all replicas have caught up.
func (o *origin) findOpenRegions(t testing.TB, started *world) {
	var nodes []*node
	merging := map[uint64]bool{}
	for _, dir := range o.dirs {
		n, err := load(fixtures.Disk(o.mem), dir)
		must(t, err)
		defer n.Close()
		nodes, o.ids, o.clusterID = append(nodes, n), append(o.ids, n.id), n.Ident.ClusterID
		for _, r := range n.Regions {
			o.maxID = max(o.maxID, r.ID)
			for _, p := range r.State.Region.Peers {
				o.maxID = max(o.maxID, p.ID)
			}
			if m := r.State.MergeState; m != nil && r.Live() {
				merging[r.ID], merging[m.Target.ID] = true, true
			}
		}
	}
	locked := map[string]bool{}
	for p := range o.undecided {
		locked[p.row] = true
	}
	serving, err := started.serving()
	must(t, err)
	keys := keysOf(o.rows)
	for _, r := range serving {
		open := openRegionOf(r.Region, nodes)
		if open == nil || merging[r.ID] {
			continue
		}
		for _, row := range keys {
			if (slot{key: row}).in(r.Region) && !locked[row] {
				open.rows = append(open.rows, row)
			}
		}
		if len(open.rows) == 0 {
			open.rows = newRowsIn(r.Region)
		}
		o.open = append(o.open, open)
	}
}

// newRowsIn returns a few keys for a region without rows.
func newRowsIn(r raftstate.Region) (keys []string) {
	first, _, _ := mvcc.DecodeBytes(r.StartKey)
	for i := range 4 {
		key := string(mvcc.EncodeBytes(nil, fmt.Appendf(slices.Clip(first), "a row %d", i)))
		if (slot{key: key}).in(r) {
			keys = append(keys, key)
		}
	}
	return keys
}

// openRegionOf returns nil unless the log of a region can go on.
func openRegionOf(r raftstate.Region, nodes []*node) *openRegion {
	var members []*node
	for _, n := range nodes {
		own := n.replicas[r.ID]
		if _, listed := r.PeerOn(n.id); listed && own != nil && own.Region.Equal(r) {
			members = append(members, n)
		}
	}
	if len(members) != len(r.Peers) || len(members) < 3 {
		return nil
	}
	longest := slices.MaxFunc(members, func(a, b *node) int {
		return a.log(r.ID).compare(b.log(r.ID))
	}).log(r.ID)
	for _, n := range members {
		state, err := n.RaftStateOf(r.ID)
		if err != nil || state == nil || state.HardState.Term != longest.lastTerm ||
			n.log(r.ID).lastTerm != longest.lastTerm || n.replicas[r.ID].applied > state.LastIndex {
			return nil
		}
		for i := n.replicas[r.ID].applied + 1; i <= longest.last; i++ {
			if e, ok := longest.entries[i]; !ok || !onlyWrites(e, r) {
				return nil
			}
		}
	}
	return &openRegion{Region: r, entries: longest.entries, last: longest.last,
		term: longest.lastTerm}
}

// onlyWrites tells whether a log entry only puts and deletes records of a region, or compacts its
// log.
func onlyWrites(e raftstate.Entry, r raftstate.Region) bool {
	cmd, err := raftstate.Decode(e)
	if err != nil || cmd.Admin != nil {
		return err == nil && cmd.Admin.Type == raftstate.AdminCompactLog
	}
	epoch, _ := cmd.Epoch()
	return !slices.ContainsFunc(cmd.Requests, func(q raftstate.Request) bool {
		return q.Op != raftstate.OpPut && q.Op != raftstate.OpDelete ||
			epoch.Version != r.Epoch.Version
	})
}

// dataFamilies are the column families with rows.
var dataFamilies = []string{scan.CFDefault, scan.CFLock, scan.CFWrite}
