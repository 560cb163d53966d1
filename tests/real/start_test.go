package real

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/bank"
)

// TestStart judges "start the cluster". A seed takes PD and each store from one of several moments
// of one cluster, and changes a record of PD, an address or a setting. The operator pastes until
// check says to start. Then all stores must run, and serve each row whose loss was not named.
//
// A region splits between any two moments. Without a new epoch, nothing on the disks shows that the
// stores are older than PD.
func TestStart(t *testing.T) {
	life := newSiteWithOnePD(t)
	var moments []moment
	for i := range 3 {
		life.split(row(busy[i], perTable/4))
		life.work(30)
		time.Sleep(5 * time.Second) // PD writes its regions every three seconds
		moments = append(moments, life.saveMoment())
	}
	life.stopAll()
	for _, seed := range chosenSeeds(t) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := life.again(t, seed)
			ages := s.restoreByLot(moments)
			mishap := mishaps[seed%len(mishaps)]
			mishap.do(s)
			t.Logf("moments of PD and the stores: %v; %s", ages, mishap.name)
			s.servesAfterPasting()
		})
	}
}

// restoreMarker is the path of BR's marker in the API of PD.
const restoreMarker = "admin/cluster/markers/snapshot-recovering"

// BR's restore of volume snapshots has stopped. PD is new, and only one store has taken its id.
func TestRestoreHasStopped(t *testing.T) {
	s := newSiteWithOnePD(t)
	s.stopAll()
	check(t, os.RemoveAll(s.path("pd")))
	s.startPD()
	s.await("PD has the marker", func() bool { return s.post(restoreMarker, nil) == nil })
	s.start(2)
	s.await("PD is bootstrapped", func() bool { return s.get("stores", new(object)) == nil })
	kill(s.stores[2].process)
	s.shutDown(s.pd)
	if len(s.servesAfterPasting().Lost) > 0 {
		t.Error("acknowledged commits are lost")
	}
}

// servesAfterPasting follows check. Then all stores must run, and all rows be read and written.
func (s *tiupSite) servesAfterPasting() bank.Verdict {
	s.Log("pasted:", s.pasteUntilStart())
	client := s.connect()
	defer client.Close()
	rows, v := s.judgeRows(client)
	s.writeAllAgain(client, rows)
	s.awaitHeartbeats()
	return v
}

var mishaps = []struct {
	name string
	do   func(*tiupSite)
}{
	{"no change", func(*tiupSite) {}},
	{"a tombstone", func(s *tiupSite) { s.markStores(1, metapb.StoreState_Tombstone) }},
	{"two tombstones", func(s *tiupSite) { s.markStores(2, metapb.StoreState_Tombstone) }},
	{"two stores are Offline", func(s *tiupSite) { s.markStores(2, metapb.StoreState_Offline) }},
	{"BR's marker", func(s *tiupSite) {
		s.changePD(func() error { return s.post(restoreMarker, nil) })
	}},
	{"strict labels", func(s *tiupSite) {
		s.changePD(func() error {
			return s.post("config",
				object{"location-labels": "zone,rack", "strictly-match-label": "true"})
		})
	}},
	{"swapped addresses", func(s *tiupSite) {
		a, b := s.twoStores()
		a.address, b.address = b.address, a.address
	}},
	{"shifted addresses", func(s *tiupSite) {
		a, b := s.twoStores()
		a.address, b.address = b.address, freeAddress()
	}},
	{"TTL is switched on", func(s *tiupSite) { s.storage = "enable-ttl = true" }},
}

// again returns the stopped site for one more outage.
func (s *tiupSite) again(t *testing.T, seed int) *tiupSite {
	own := &tiupSite{cluster: s.fork(t), members: []*member{new(*s.members[0])}}
	own.rand, own.stores = rand.New(rand.NewSource(int64(seed))), nil
	for _, store := range s.stores {
		own.stores = append(own.stores, new(*store))
	}
	check(t, os.RemoveAll(s.path("tools/tiup.log")))
	return own
}

// restoreByLot returns the numbers of the moments that it gives PD and the stores. Half of the
// seeds take all stores from one moment. The ledger is that of the newest directory.
func (s *tiupSite) restoreByLot(moments []moment) (ages []int) {
	together := s.rand.Intn(2) == 0
	for i, dir := range append([]string{"pd"}, s.dirs()...) {
		ages = append(ages, s.rand.Intn(len(moments)))
		if together && i > 1 {
			ages[i] = ages[1]
		}
		s.restoreFrom(moments[ages[i]], dir)
	}
	s.bank = &clients{stop: func() {}, acked: moments[slices.Max(ages)].ledger}
	return ages
}

func (s *tiupSite) twoStores() (a, b *store) {
	order := s.rand.Perm(len(s.stores))
	return s.stores[order[0]], s.stores[order[1]]
}

// changePD runs only PD, until a change has succeeded.
func (s *tiupSite) changePD(change func() error) {
	s.startPD()
	s.await("PD is changed", func() bool { return change() == nil })
	s.shutDown(s.pd)
}

// markStores gives n stores another state.
func (s *tiupSite) markStores(n int, state metapb.StoreState) {
	chosen := s.rand.Perm(len(s.stores))[:n]
	s.changePD(func() error { return s.setStoreStates(state, chosen...) })
}

// setStoreStates edits the records of stores in etcd, which PD reads at its next start. PD's API
// would refuse, because their regions need them.
func (c *cluster) setStoreStates(state metapb.StoreState, stores ...int) error {
	nodeState := metapb.NodeState_Removing
	if state == metapb.StoreState_Tombstone {
		nodeState = metapb.NodeState_Removed
	}
	var cluster struct{ ID uint64 }
	if err := c.get("cluster", &cluster); err != nil {
		return err
	}
	for _, id := range c.ids(stores...) {
		key := fmt.Appendf(nil, "/pd/%d/raft/s/%020d", cluster.ID, id)
		var found struct{ KVs []struct{ Value []byte } }
		answer, err := c.callEtcd("kv/range", object{"key": key})
		check(c.T, errors.Join(err, json.Unmarshal(answer, &found)))
		var record metapb.Store
		check(c.T, record.Unmarshal(found.KVs[0].Value))
		record.State, record.NodeState = state, nodeState
		value, err := record.Marshal()
		check(c.T, err)
		_, err = c.callEtcd("kv/put", object{"key": key, "value": value})
		check(c.T, err)
	}
	return nil
}

// pasteUntilStart follows check until the cluster is started. It returns the kinds of the advice.
func (s *tiupSite) pasteUntilStart() (pasted []string) {
	const mostChecks = 4
	for range mostChecks {
		s.deploy()
		screen, _ := s.attempt("check", "--tiup", "prod")
		s.believeCheck()
		switch {
		case strings.Contains(screen, "nothing to repair: start the cluster"):
			s.startAsAdvised(screen)
			return append(pasted, "start")
		case strings.Contains(screen, "set storage.enable-ttl = false"):
			s.storage, pasted = "enable-ttl = false", append(pasted, "setting")
		case strings.Contains(screen, "Check again"):
			s.typeSteps(screen)
			if strings.Contains(screen, "tikv-repair clean ") {
				s.follow(screen, "clean")
			}
			pasted = append(pasted, "steps")
		default:
			if command := s.ending(screen); command[0] != "resume" {
				s.repair(command)
				pasted = append(pasted, command[0])
			}
			s.typeLine(*tool + " resume --tiup prod --yes")
			return append(pasted, "resume")
		}
	}
	s.Fatal("check does not come to a start, after", pasted)
	return nil
}

// startAsAdvised starts the stores that check calls far behind when the others serve.
func (s *tiupSite) startAsAdvised(screen string) {
	const start = "tiup cluster start prod -y -N "
	first, late := []string{s.pdAddress}, []string{}
	for _, store := range s.stores {
		if regexp.MustCompile(`far behind: .*` + store.dir).MatchString(screen) {
			late = append(late, store.address)
		} else {
			first = append(first, store.address)
		}
	}
	s.typeLine(start + strings.Join(first, ","))
	if len(late) > 0 {
		s.within(time.Minute, func() bool {
			return !slices.ContainsFunc(s.regions(),
				func(r region) bool { return r.Leader.Store == 0 })
		})
		s.typeLine(start + strings.Join(late, ","))
	}
}

// believeCheck adds the loss that check names for stores that are older than PD.
func (s *tiupSite) believeCheck() {
	stdout, _, _ := s.execute(*tool, "check", "--tiup", "prod", "--json")
	named := regexp.MustCompile(`"newest_commit_ts":\s*"?(\d+)"?,\s*"pd_ts"`)
	if m := named.FindSubmatch(stdout); m != nil {
		after, err := strconv.ParseUint(string(m[1]), 10, 64)
		check(s.T, err)
		// A commit gets its timestamp before it reaches a disk, so the time of its answer counts.
		for _, c := range s.bank.ledger() {
			if time.UnixMilli(c.UnixMilli).After(mvcc.TS(after).Time()) {
				s.claims.Losses = append(s.claims.Losses,
					bank.Loss{Kind: bank.NotOnDisk, After: c.CommitTS - 1, Until: c.CommitTS})
			}
		}
	}
}

// awaitHeartbeats waits until PD has heard from each store since the scenario began.
func (s *tiupSite) awaitHeartbeats() {
	for _, store := range s.stores {
		s.await("PD hears from "+store.dir, func() bool {
			var answer struct {
				Status struct {
					Heard time.Time `json:"last_heartbeat_ts"`
				}
			}
			return s.get(fmt.Sprint("store/", store.id), &answer) == nil &&
				answer.Status.Heard.After(s.began)
		})
	}
}
