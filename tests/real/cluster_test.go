package real

import (
	"fmt"
	"hash/fnv"
	"math/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/debugpb"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/bank"
)

// Raft and heartbeats keep their default timing: resume has to work with it.
const tikvConfig = `[storage]
reserve-space = "%s"
reserve-raft-space = "0MB"
scheduler-concurrency = 4096
[storage.block-cache]
capacity = "128MB"
[raftstore]
capacity = "2GB"
inspect-interval = "1m" # on a busy machine, PD would bar leaders from slow stores
inspect-kvdb-interval = "1m"
%s
[rocksdb]
max-open-files = 256
[raftdb]
max-open-files = 256
[server]
grpc-concurrency = 1
inspect-network-interval = "1m"
[gc]
ratio-threshold = 0.9 # each compaction collects garbage
[memory]
enable-heap-profiling = false
[log-backup]
enable = false
`

const pdConfig = `lease = 15
[replication]
max-replicas = %d
location-labels = ["zone"]
%s`

// layout describes a new cluster.
type layout struct {
	zones     string // the zone of each store, with spaces between
	home      []int  // the stores of the first region; nil: PD chooses them
	rules     []rule // nil: one voter in each of three zones
	pd        string // more configuration of PD
	raftstore string // more configuration of TiKV
	tikv      string // more sections of that configuration
	reserve   bool   // TiKV reserves space for a full disk
	logBackup bool   // TiKV runs the tasks of "br log"
	// regionPerTable: TiDB gives each table a region, even with -shrunk.
	regionPerTable bool
}

var (
	oneStore    = layout{zones: "a"}
	threeStores = layout{zones: "a b c"}
	fiveStores  = layout{zones: "a a b b c"}
	// twoSurvivors is for the loss of the stores 2 and 3. Store 1 has only the keys that a scenario
	// gives it with apart.
	twoSurvivors = layout{zones: "a b c d", home: []int{0, 2, 3}}
)

// store is one TiKV. Scenarios name it by its number, from 0.
type store struct {
	*process
	id                         uint64
	dir, zone, address, status string
	// lags: it is down or frozen. lost: its directory is deleted.
	lags, lost bool
}

// cluster is one PD and some TiKV, with a bank. Its methods end the test if they fail.
type cluster struct {
	*testing.T
	dir        string
	began      time.Time
	rand       *rand.Rand
	processes  []*process
	far        map[string]string // HOST:DIR by directory, after toHosts
	group      uint32            // of the processes that spawn starts; 0: that of the suite
	tikvConfig string
	env        []string // for all programs

	pd                *process
	pdAddress, pdPeer string
	stores            []*store
	limits            map[string]float64 // of PD's schedulers, before the disaster

	users  []*process // TiDB and its clients
	bank   *clients
	disks  bank.Disks
	intact bank.Ledger // the oldest commits, as far as the disks hold each of them whole
	claims bank.Claims
	dumped *dumped // before the last repair; nil if it was incomplete
	// filesGone: a store may have lost all its rows.
	filesGone bool
	// skipsLeases: PD forgets a killed TiDB at once, and not after a minute.
	skipsLeases bool
	story       []string // all steps, with the output of the commands
	// firstRow is the time from the start of resume until a client has read a row.
	firstRow time.Duration
}

// newCluster returns a cluster that has its configuration, and no data yet.
func newCluster(t *testing.T, l layout) *cluster {
	if testing.Short() {
		t.Skip("needs real servers: make real")
	}
	t.Parallel()
	return configureCluster(t, l)
}

func configureCluster(t *testing.T, l layout) *cluster {
	seed := fnv.New64()
	seed.Write([]byte(t.Name()))
	c := &cluster{T: t, dir: t.TempDir(), began: time.Now(), pdAddress: freeAddress(),
		pdPeer: freeAddress(), rand: rand.New(rand.NewSource(int64(seed.Sum64())))}
	c.env = []string{"XDG_CACHE_HOME=" + c.path("cache")}
	t.Cleanup(c.end)

	for i, zone := range strings.Fields(l.zones) {
		c.stores = append(c.stores, &store{dir: fmt.Sprint("store", i), zone: zone,
			address: freeAddress(), status: freeAddress()})
	}
	reserve := "0MB"
	if l.reserve {
		reserve = "100MB"
	}
	config := fmt.Sprintf(tikvConfig, reserve, l.raftstore) + l.tikv
	if l.logBackup {
		config = strings.Replace(config, "[log-backup]\nenable = false",
			"[log-backup]\nmax-flush-interval = '15s'", 1)
	}
	c.tikvConfig = config
	c.write("tikv.toml", config)
	c.write("pd.toml", fmt.Sprintf(pdConfig, min(3, len(c.stores)), l.pd))
	return c
}

// newServers starts a cluster without rows.
func newServers(t *testing.T, l layout) *cluster {
	c := newCluster(t, l)
	c.startServers(l)
	return c
}

func (c *cluster) startServers(l layout) {
	c.startPD()
	c.start(c.all()...)
	c.awaitStores()
	c.replicate(l.rules)
	c.movePeers(func(region) []uint64 { return c.ids(l.home...) })
	c.limits = c.scheduleLimits()
}

// newBank starts a cluster with a bank under load.
func newBank(t *testing.T, l layout) *cluster {
	c := newServers(t, l)
	c.openBank()
	return c
}

func (c *cluster) end() {
	kill(c.processes...)
	if c.bank != nil {
		c.bank.close()
	}
	if c.Failed() || *story {
		c.Log("\n" + strings.Join(c.story, "\n"))
	}
	if c.Failed() {
		c.keepFailure()
	}
}

func (c *cluster) path(names ...string) string {
	return filepath.Join(c.dir, filepath.Join(names...))
}

func (c *cluster) write(name, text string) {
	check(c.T, os.WriteFile(c.path(name), []byte(text), 0o644))
}

func (c *cluster) tell(format string, args ...any) {
	c.story = append(c.story, fmt.Sprintf("%5.1fs %s", time.Since(c.began).Seconds(),
		strings.TrimSpace(fmt.Sprintf(format, args...))))
}

// within reports whether done becomes true in time. A server that dies meanwhile ends the test.
func (c *cluster) within(limit time.Duration, done func() bool) bool {
	c.Helper()
	for end := time.Now().Add(limit); ; time.Sleep(100 * time.Millisecond) {
		ok := done()
		for _, p := range c.processes {
			if !p.mayEnd && !p.runs() {
				c.Fatalf("%s has died: %s", p.name, p.lastWords())
			}
		}
		if ok || time.Now().After(end) {
			return ok
		}
	}
}

// patience is far above what any step needs, also on a busy machine.
const patience = 3 * time.Minute

func (c *cluster) await(what string, done func() bool) {
	c.Helper()
	if !c.within(patience, done) {
		c.Fatalf("waited %s until %s", patience, what)
	}
	c.tell("%s", what)
}

// all returns the numbers of the stores that are not lost.
func (c *cluster) all() (left []int) {
	for i, s := range c.stores {
		if !s.lost {
			left = append(left, i)
		}
	}
	return left
}

func (c *cluster) startPD() {
	c.pd = c.spawn("pd", installed.pd, "--name=pd", "--config=pd.toml", "--data-dir="+c.path("pd"),
		"--client-urls=http://"+c.pdAddress, "--peer-urls=http://"+c.pdPeer)
	c.await("PD leads", func() bool {
		var leader struct{ Name string }
		return c.get("leader", &leader) == nil && leader.Name != ""
	})
	if c.skipsLeases {
		c.revokeLeasesOfTiDB()
	}
}

func (c *cluster) start(stores ...int) {
	for _, i := range stores {
		s := c.stores[i]
		s.lags = false
		s.process = c.spawn(s.dir, installed.tikv, "--config=tikv.toml",
			"--data-dir="+c.path(s.dir), "--pd-endpoints="+c.pdAddress, "--addr="+s.address,
			"--status-addr="+s.status, "--labels=zone="+s.zone)
	}
	c.tell("stores %v start", stores)
}

// freeze lets a store fall behind while the others go on. Its leaders move away first, so that
// the clients need not wait for elections.
func (c *cluster) freeze(i int) {
	c.evictLeaders(i)
	c.stores[i].signal(syscall.SIGSTOP)
	c.tell("store %d is frozen", i)
}

// evictLeaders prepares a store for falling behind.
func (c *cluster) evictLeaders(i int) {
	c.stores[i].lags = true
	c.moveLeaders(func(r region) []uint64 {
		return slices.DeleteFunc(r.voters(), func(id uint64) bool { return c.storeOf(id).lags })
	})
}

// freezeAmongPrewrites runs a large transaction, and freezes a store as soon as it has applied the
// lock of one of these keys.
func (c *cluster) freezeAmongPrewrites(i int, keys [][]byte, transaction func() error) {
	c.Helper()
	c.evictLeaders(i)
	debug := debugpb.NewDebugClient(c.dial(i))
	locked := func(key []byte) bool {
		_, err := debug.Get(c.Context(),
			&debugpb.GetRequest{Db: debugpb.DB_KV, Cf: "lock", Key: mvcc.LockKey(key)})
		return err == nil
	}
	ended := make(chan error, 1)
	go func() { ended <- transaction() }()
	for !slices.ContainsFunc(keys, locked) {
		select {
		case err := <-ended:
			c.Fatalf("the transaction has ended (error: %v), and store %d showed no lock", err, i)
		case <-time.After(2 * time.Millisecond):
		}
	}
	c.stores[i].signal(syscall.SIGSTOP)
	c.tell("store %d is frozen among the prewrites", i)
	check(c.T, <-ended)
}

// thaw gives a frozen store a moment to catch up.
func (c *cluster) thaw(i int, moment time.Duration) {
	c.stores[i].lags = false
	c.stores[i].signal(syscall.SIGCONT)
	time.Sleep(moment)
	c.tell("store %d has caught up for %s", i, moment)
}

// crash kills all stores and TiDB at once. Then it stops the clients and PD.
func (c *cluster) crash() {
	all := slices.Clone(c.users)
	for _, s := range c.stores {
		all = append(all, s.process)
	}
	kill(all...)
	c.bank.close()
	kill(c.pd)
	c.tell("all servers are down after %d commits", len(c.bank.ledger()))
}

// stop ends the clients, the stores and PD cleanly, in this order.
func (c *cluster) stop() {
	kill(c.users...)
	c.bank.close()
	var stores []*process
	for _, i := range c.all() {
		stores = append(stores, c.stores[i].process)
	}
	c.shutDown(stores...)
	c.shutDown(c.pd)
}

func (c *cluster) shutDown(servers ...*process) {
	for _, p := range servers {
		p.mayEnd = true
		p.signal(syscall.SIGINT) // after SIGTERM, TiKV first tries to give its leaders away
	}
	c.await(fmt.Sprint(len(servers), " servers have stopped"), func() bool {
		return !slices.ContainsFunc(servers, (*process).runs)
	})
}

// lose crashes the cluster, and deletes stores.
func (c *cluster) lose(stores ...int) {
	c.crash()
	for _, i := range stores {
		c.stores[i].lost = true
		check(c.T, os.RemoveAll(c.path(c.stores[i].dir)))
	}
	c.tell("stores %v are lost", stores)
}

func (c *cluster) storeOf(id uint64) *store {
	return c.stores[slices.IndexFunc(c.stores, func(s *store) bool { return s.id == id })]
}

func (c *cluster) ids(stores ...int) (ids []uint64) {
	for _, i := range stores {
		ids = append(ids, c.stores[i].id)
	}
	return ids
}
