package faults

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/mends"
	"github.com/tikv-repair/tikv-repair/tests/pddirs"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

var (
	places = flag.Uint64("places", 0, "damage other files, offsets and records")
	keep   = flag.String("keep", "", "copy each damaged cluster below this `directory`")

	mendFirst = flag.String("mend", "", "mend the store first, with the other `stores`, or "+
		"with the word that they are whole")
)

// clusters are the fixtures of the walk. Those with a pattern get only the faults that match it.
var clusters = []struct{ fixture, only string }{
	{"v857-power3", ""},       // raft-engine; splits and merges under way
	{"multi4-dr-learner", ""}, // raft RocksDB; a learner, and stores that lag
	{"single-titan", ""},      // Titan; replicate makes three stores of it
	{"v857-power3" + fixtures.Encrypted, `\.dict/`},
	{"multi3-ingest", `^ingest/`},
}

// cluster is an undamaged fixture in one flush state.
type cluster struct {
	mem    *vfs.MemFS
	dirs   []string
	pd     []*report.PDReport
	pdDirs []string
	ids    map[string]uint64 // of the stores, by directory
	truth  *truth
	logged map[slot]bool // the records that an entry of a raft log puts
}

func newCluster(t testing.TB, fixture, flush string) *cluster {
	c := &cluster{mem: fixtures.Mem(t, fixture, fixtures.WithPD()), dirs: storesOf(t, fixture)}
	if len(fixtures.Stores(t, fixture)) == 1 { // no PD knows the new stores
		replicate(t, c.mem, c.dirs)
	} else {
		pd, err := pddirs.Read(fixtures.Disk(c.mem), []string{"/pd"})
		must(t, err)
		c.pd, c.pdDirs = []*report.PDReport{collect.FromPD(pd.Evidence, "test")}, []string{"/pd"}
	}
	w, err := start(fixtures.Disk(c.mem), c.dirs)
	must(t, err)
	c.ids, c.logged = map[string]uint64{}, map[slot]bool{}
	for i, n := range w.nodes {
		c.ids[c.dirs[i]] = n.id
		for _, l := range n.logs {
			for _, e := range l.entries {
				cmd, _ := raftstate.Decode(e)
				for _, q := range cmd.Requests {
					if q.Op == raftstate.OpPut {
						c.logged[slot{cmp.Or(q.CF, scan.CFDefault), string(q.Key)}] = true
					}
				}
			}
		}
	}
	c.truth, err = w.truth()
	must(t, err)
	for _, dir := range c.dirs {
		flushStates[flush](store{t, c.mem, dir})
	}
	return c
}

func (c *cluster) copy(t testing.TB) *vfs.MemFS { return clone(t, c.mem) }

// operator has the arguments of "recover --yes --pd".
type operator struct {
	dirs     []string
	failed   []uint64
	winners  map[uint64]uint64
	raftLost bool
	forced   []string
	// disputed is the record that a fault has changed, if any.
	disputed *slot
}

func (c *cluster) recover(mem *vfs.MemFS, o operator) (*repair.ClusterResult, error) {
	fs := fixtures.Disk(mem)
	return repair.Cluster(context.Background(),
		repairs.Local(fs, o.dirs, scan.Options{TempDir: "/tmp"}), repair.ClusterOptions{
			Command: "recover", RaftLost: o.raftLost, Plan: plan.Options{PlanID: "recover-1",
				Tool: "test", FailedStores: o.failed, Winners: o.winners, Forced: o.forced,
				GCNeverRan: c.pd == nil}, // without a safe point, old versions need not agree
			PD: c.pd, PDDirs: repairs.Local(fs, c.pdDirs, scan.Options{}),
			Threads: 1, Memory: 512 << 20, Now: time.Now(), Version: "test"})
}

// repairs returns an error unless recover repairs a damaged copy of the cluster. If it refuses, the
// error is a *refusal.
func (c *cluster) repairs(mem *vfs.MemFS, o operator) error {
	res, err := c.recover(mem, o)
	if err != nil {
		err = fmt.Errorf("%w\nnext: %s", err, errs.Next(err))
		if errors.Is(err, errs.ErrPartial) || errs.Next(err) == "" {
			return fmt.Errorf("recover fails with %w", err)
		}
		return &refusal{err, res}
	}
	w, err := start(fixtures.Disk(mem), o.dirs)
	if err == nil {
		err = c.truth.judge(w)
	}
	if err != nil {
		return fmt.Errorf("recover ends well, but %w", err)
	}
	// A store that is given up may have had writes that no other store has.
	if l := res.Losses; l != nil && !l.Complete() && o.failed == nil && !c.mayDoubt(o, l) {
		return fmt.Errorf("recover names a loss: %+v", l.Tables)
	}
	return nil
}

// mayDoubt tells whether the losses are only a doubt about the disputed record, which nothing in
// the files can remove: no raft log has its entry, or the operator had to decide.
func (c *cluster) mayDoubt(o operator, l *plan.Losses) bool {
	if o.disputed == nil || len(l.Tables) != 1 {
		return false
	}
	named := l.Tables[0].MissingWrites
	hasRow := func(r plan.LossRange) bool {
		return r.Fate == named.Fate && strings.HasPrefix(o.disputed.key, string(r.Start))
	}
	if named.Fate != plan.FatePossible || named.Rows != 1 ||
		!slices.ContainsFunc(l.Ranges, hasRow) {
		return false
	}
	return o.winners != nil || o.forced != nil ||
		named.Cause == replicastate.LossUnconfirmed && !c.logged[*o.disputed]
}

// foreignSST makes the MANIFEST expect another unique id, as if an SST came from another store.
// Only the SSTs of a real RocksDB have such ids.
var foreignSST = fault{"sst/foreign", false, func(v victim) bool {
	var ids [][]byte
	var manifests []string
	v.look(func(s *scan.Store) {
		manifests = named("db/MANIFEST-*")(v, s)
		for _, cf := range s.DB.Names() {
			for _, f := range s.DB.CF(cf).Files() {
				if len(f.UniqueID) > 0 {
					ids = append(ids, bytes.Clone(f.UniqueID))
				}
			}
		}
	})
	if ids == nil {
		return false
	}
	id := pick(v, ids)
	for _, file := range manifests {
		records := v.records(file)
		for _, r := range records {
			if at := bytes.Index(r, id); at >= 0 {
				r[at] ^= 1
			}
		}
		v.writeRecords(file, records)
	}
	return true
}}

// A case is named fixture/flush state/victim/kind/fault. The name decides where the fault is, so
// that a sample has the cases of the whole walk.
func TestWalk(t *testing.T) {
	faults := sortedByName(slices.Concat(fileFaults(), recordFaults(), []fault{foreignSST}))
	n := 0
	for _, of := range clusters {
		only := regexp.MustCompile(of.only)
		for _, flush := range slices.Sorted(maps.Keys(flushStates)) {
			sound := sync.OnceValue(func() *cluster { return newCluster(t, of.fixture, flush) })
			for _, dir := range storesOf(t, of.fixture) {
				for _, f := range faults {
					if !only.MatchString(f.name) || flush != "as-written" && !f.byFlush {
						continue
					}
					if n++; !fixtures.Takes(n, 149) {
						continue
					}
					t.Run(of.fixture+"/"+flush+dir+"/"+f.name, func(t *testing.T) {
						walk(t, sound(), dir, f)
					})
				}
			}
		}
	}
}

func walk(t *testing.T, c *cluster, dir string, f fault) {
	t.Parallel()
	name := fnv.New64()
	name.Write([]byte(t.Name()))
	v := victim{store: store{t, c.copy(t), dir},
		Rand: rand.New(rand.NewPCG(name.Sum64(), *places))}
	o := operator{dirs: c.dirs}
	v.edited = func(e change) { o.disputed = &slot{e.cf, string(e.key[1:])} }
	if !f.do(v) {
		t.Skip("the store has nothing of this kind")
	}
	keepCopy(t, v.mem)
	if *mendFirst != "" && c.mends(t, v) {
		return
	}
	err := c.repairs(v.mem, o)
	if r := (*refusal)(nil); errors.As(err, &r) && o.decides(t, culprit{dir, c.ids[dir]}, r) {
		err = c.repairs(v.mem, o)
	}
	must(t, err)
}

// mends mends the victim, and judges the result. It returns false if mend leaves work to recover.
func (c *cluster) mends(t *testing.T, v victim) bool {
	o := mends.Options{Others: plan.OthersIntact, RaftLost: true}
	if *mendFirst == "stores" {
		o.Stores = slices.DeleteFunc(slices.Clone(c.dirs),
			func(d string) bool { return d == v.dir })
	}
	res, err := mends.Run(t.Context(), fixtures.Disk(v.mem), v.dir, o)
	if errors.Is(err, errs.ErrPartial) {
		t.Fatal(err)
	}
	if err != nil || res.Kept || res.State == commit.StateUnchanged {
		t.Logf("mend leaves the fault to recover: %v", err)
		return false
	}
	w, err := start(fixtures.Disk(v.mem), c.dirs)
	if err == nil {
		err = c.truth.judge(w)
	}
	if err != nil {
		t.Errorf("mend ends well, but %v", err)
	}
	return true
}

func keepCopy(t *testing.T, mem *vfs.MemFS) {
	if *keep != "" {
		fixtures.CopyToDisk(t, mem, "/", *keep+"/"+strings.ReplaceAll(t.Name(), "/", "_"))
	}
}

// The flush states are no faults: recover changes nothing.
func TestUndamaged(t *testing.T) {
	fixtures.Long(t)
	for _, of := range clusters {
		for flush := range flushStates {
			t.Run(of.fixture+"/"+flush, func(t *testing.T) {
				c := newCluster(t, of.fixture, flush)
				mem := c.copy(t)
				keepCopy(t, mem)
				must(t, c.repairs(mem, operator{dirs: c.dirs}))
				for _, dir := range c.dirs {
					fixtures.SameTree(t, dir, fixtures.Tree(t, mem, dir, "LOCK"),
						fixtures.Tree(t, c.mem, dir, "LOCK"))
				}
			})
		}
	}
}
