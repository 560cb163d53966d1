package real

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// direct uses no proxy.
var direct = &http.Client{Transport: &http.Transport{}, Timeout: 10 * time.Second}

func request(method, url string, body []byte) ([]byte, error) {
	req, err := http.NewRequest(method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := direct.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, answer)
	}
	return answer, err
}

func (c *cluster) api(path string) string { return "http://" + c.pdAddress + "/pd/api/v1/" + path }

func (c *cluster) get(path string, into any) error {
	answer, err := request(http.MethodGet, c.api(path), nil)
	if err != nil {
		return err
	}
	return json.Unmarshal(answer, into)
}

func (c *cluster) post(path string, body any) error {
	b, err := json.Marshal(body)
	if err == nil {
		_, err = request(http.MethodPost, c.api(path), b)
	}
	return err
}

type object = map[string]any

type peer struct {
	ID    uint64
	Store uint64 `json:"store_id"`
	Role  string `json:"role_name"`
}

type region struct {
	ID      uint64
	Start   raftstate.Key `json:"start_key"`
	End     raftstate.Key `json:"end_key"`
	Peers   []peer
	Pending []peer `json:"pending_peers"`
	Leader  peer
}

// voters returns the ids of their stores, in order.
func (r region) voters() (stores []uint64) {
	for _, p := range r.Peers {
		if p.Role == "Voter" {
			stores = append(stores, p.Store)
		}
	}
	slices.Sort(stores)
	return stores
}

func (r region) has(key []byte) bool {
	key = mvcc.EncodeBytes(nil, key)
	return bytes.Compare(r.Start, key) <= 0 && (len(r.End) == 0 || bytes.Compare(key, r.End) < 0)
}

// regions returns all regions by their keys, as soon as PD knows one for each key.
func (c *cluster) regions() []region {
	c.Helper()
	var all struct{ Regions []region }
	if !c.within(patience, func() bool {
		all.Regions = nil
		if c.get("regions", &all) != nil || len(all.Regions) == 0 {
			return false
		}
		slices.SortFunc(all.Regions, func(a, b region) int {
			return bytes.Compare(a.Start, b.Start)
		})
		var end []byte
		for _, r := range all.Regions {
			if !bytes.Equal(r.Start, end) {
				return false
			}
			end = r.End
		}
		return len(end) == 0
	}) {
		c.Fatalf("PD's regions have a hole: %+v", all.Regions)
	}
	return all.Regions
}

func (c *cluster) regionOf(key []byte) region {
	all := c.regions()
	return all[slices.IndexFunc(all, func(r region) bool { return r.has(key) })]
}

func (c *cluster) awaitStores() {
	c.await("all stores are up", func() bool {
		var list struct {
			Stores []struct {
				Store struct {
					ID      uint64
					Address string
				}
			}
		}
		_ = c.get("stores", &list)
		for _, s := range c.stores {
			for _, x := range list.Stores {
				if x.Store.Address == s.address {
					s.id = x.Store.ID
				}
			}
		}
		return !slices.Contains(c.ids(c.all()...), 0)
	})
}

// stopBalancing leaves it to the scenario to move regions and leaders.
func (c *cluster) stopBalancing() {
	for _, name := range []string{"balance-region", "balance-leader", "balance-hot-region"} {
		path := "schedulers/" + name + "-scheduler"
		if !c.within(patience, func() bool { return c.post(path, object{"delay": 3600}) == nil }) {
			c.Fatalf("PD does not pause %s", path)
		}
	}
}

// scheduleLimits returns the settings of PD that resume changes for a while.
func (c *cluster) scheduleLimits() map[string]float64 {
	var config object
	check(c.T, c.get("config/schedule", &config))
	limits := map[string]float64{}
	for name, value := range config {
		if n, ok := value.(float64); ok && strings.HasSuffix(name, "-schedule-limit") {
			limits[name] = n
		}
	}
	return limits
}

// rule is a placement rule for one zone.
type rule struct {
	zone, role string
	count      int
}

// replicate waits until each region has its peers.
func (c *cluster) replicate(rules []rule) {
	c.stopBalancing()
	check(c.T, c.post("stores/limit", object{"rate": 600}))
	var placement []object
	want := map[string]int{} // peers in each zone; without rules, any three zones have one
	for _, r := range rules {
		want[r.zone] = r.count
		placement = append(placement, object{"group_id": "pd", "id": r.zone, "role": r.role,
			"count": r.count, "label_constraints": []object{
				{"key": "zone", "op": "in", "values": []string{r.zone}}}})
	}
	if rules != nil {
		bundle := object{"group_id": "pd", "rules": placement}
		check(c.T, c.post("config/placement-rule", []object{bundle}))
	}
	c.await("all regions have their peers", func() bool {
		return !slices.ContainsFunc(c.regions(), func(r region) bool {
			have := map[string]int{}
			for _, p := range r.Peers {
				have[c.storeOf(p.Store).zone]++
			}
			voters := min(3, len(c.stores))
			placed := maps.Equal(have, want) ||
				rules == nil && len(have) == voters && len(r.Peers) == voters
			return !placed || len(r.Pending) > 0 || len(r.voters()) < voters
		})
	})
}

// operate gives PD the operator that next returns for each region, until it returns none. PD
// refuses an operator while the region has another one, or lacks a fresh heartbeat.
func (c *cluster) operate(what string, next func(region) object) {
	c.Helper()
	refusal := ""
	c.await(what, func() bool {
		done := true
		for _, r := range c.regions() {
			operator := next(r)
			if operator == nil {
				continue
			}
			done = false
			var last json.RawMessage
			_ = c.get(fmt.Sprint("operators/", r.ID), &last)
			if !bytes.Contains(last, []byte("RUNNING")) {
				operator["region_id"] = r.ID
				if err := c.post("operators", operator); err != nil && err.Error() != refusal {
					refusal = err.Error()
					c.tell("%s", refusal)
				}
			}
		}
		return done
	})
}

// moveLeaders gives each region a leader on one of the stores that on returns, if there are any.
func (c *cluster) moveLeaders(on func(region) []uint64) {
	c.Helper()
	c.operate("the leaders have moved", func(r region) object {
		stores := on(r)
		if len(stores) == 0 || slices.Contains(stores, r.Leader.Store) {
			return nil
		}
		return object{"name": "transfer-leader", "to_store_id": stores[int(r.ID)%len(stores)]}
	})
}

// movePeers moves each region to the stores that on returns, if there are any.
func (c *cluster) movePeers(on func(region) []uint64) {
	c.Helper()
	c.operate("the peers have moved", func(r region) object {
		stores := slices.Sorted(slices.Values(on(r)))
		if len(stores) == 0 || slices.Equal(stores, r.voters()) && len(r.Peers) == len(stores) {
			return nil
		}
		return object{"name": "transfer-region", "to_store_ids": stores,
			"peer_roles": slices.Repeat([]string{"voter"}, len(stores))}
	})
}

// apart gives a range of keys regions of its own, on these stores.
func (c *cluster) apart(start, end []byte, stores ...int) {
	c.Helper()
	c.split(start, end)
	start, end = mvcc.EncodeBytes(nil, start), mvcc.EncodeBytes(nil, end)
	c.movePeers(func(r region) []uint64 {
		if bytes.Compare(r.Start, start) < 0 || bytes.Compare(r.Start, end) >= 0 {
			return nil
		}
		return c.ids(stores...)
	})
}

// merge merges the region of a key with the next one. TiKV may refuse: for example if a replica
// lags by more than ten entries.
func (c *cluster) merge(key []byte) {
	all := c.regions()
	i := slices.IndexFunc(all, func(r region) bool { return r.has(key) })
	source, target := all[i], all[i+1]
	if c.rand.Intn(2) == 0 {
		source, target = target, source
	}
	merged := c.within(5*time.Second, func() bool {
		_ = c.post("operators", object{"name": "merge-region", "source_region_id": source.ID,
			"target_region_id": target.ID})
		return len(c.regions()) < len(all)
	})
	c.tell("region %d is merged into %d: %t", source.ID, target.ID, merged)
}

// awaitReplication waits for a state of DR Auto-Sync.
func (c *cluster) awaitReplication(state string) {
	c.await("DR Auto-Sync is in the state "+state, func() bool {
		var status struct {
			DR struct{ State string } `json:"dr-auto-sync"`
		}
		return c.get("replication_mode/status", &status) == nil && status.DR.State == state
	})
}

// scaleIn tells PD to remove a store.
func (c *cluster) scaleIn(i int) {
	_, err := request(http.MethodDelete, c.api(fmt.Sprint("store/", c.stores[i].id)), nil)
	check(c.T, err)
	c.tell("store %d is being scaled in", i)
}

// callEtcd sends a request to the etcd in PD.
func (c *cluster) callEtcd(path string, body object) ([]byte, error) {
	b, err := json.Marshal(body)
	check(c.T, err)
	return request(http.MethodPost, "http://"+c.pdAddress+"/v3/"+path, b)
}
