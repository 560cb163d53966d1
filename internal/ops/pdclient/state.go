package pdclient

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
)

// members is PD's list of its members.
type members struct {
	Members []struct {
		ID       uint64   `json:"member_id"`
		Name     string   `json:"name"`
		PeerURLs []string `json:"peer_urls"`
	} `json:"members"`
	Leader struct {
		Name string `json:"name"`
	} `json:"leader"`
}

// Ready tells whether PD has a leader, which answers requests.
func (c *Client) Ready(ctx context.Context) (bool, error) {
	var m members
	err := c.get(ctx, "members", &m)
	if refusal := new(Refusal); errors.As(err, &refusal) { // "server not started"
		return false, nil
	}
	return m.Leader.Name != "", err
}

// MemberNames returns the members of PD; nil while it has no leader. One that has been added, and
// has not started yet, has no name.
func (c *Client) MemberNames(ctx context.Context) (names []string, _ error) {
	var m members
	if err := c.get(ctx, "members", &m); err != nil || m.Leader.Name == "" {
		return nil, err
	}
	for _, member := range m.Members {
		names = append(names, member.Name)
	}
	return names, nil
}

// MoveOnlyMember gives the only member of PD another peer URL. etcd tells it to those that join.
func (c *Client) MoveOnlyMember(ctx context.Context, peerURL string) error {
	var m members
	if err := c.get(ctx, "members", &m); err != nil {
		return err
	}
	if len(m.Members) != 1 {
		return &errs.Error{Class: errs.ErrPartial, Op: "change PD",
			Reason: fmt.Sprintf("it has %d members, not one", len(m.Members))}
	}
	_, err := etcdserverpb.NewClusterClient(etcdConn{c}).MemberUpdate(ctx,
		&etcdserverpb.MemberUpdateRequest{ID: m.Members[0].ID, PeerURLs: []string{peerURL}})
	return wrapChangeError(err)
}

// Lease returns the lease of PD's leader; 0 during an election.
func (c *Client) Lease(ctx context.Context) (int64, error) {
	id, err := c.ClusterID(ctx)
	if err != nil {
		return 0, err
	}
	leader, err := c.readKeys(ctx, keyRange{start: fmt.Sprintf("/pd/%d/leader", id)})
	if err != nil || len(leader) == 0 {
		return 0, err
	}
	return leader[0].Lease, nil
}

// Revoke ends the lease of a leader. PD then elects one again, which reads PD's etcd anew.
func (c *Client) Revoke(ctx context.Context, lease int64) error {
	_, err := etcdserverpb.NewLeaseClient(etcdConn{c}).LeaseRevoke(ctx,
		&etcdserverpb.LeaseRevokeRequest{ID: lease})
	if refusal, ok := err.(*Refusal); ok && strings.Contains(refusal.Text, "lease not found") {
		return nil
	}
	return wrapChangeError(err)
}

// ClusterID returns the id of PD's cluster.
func (c *Client) ClusterID(ctx context.Context) (uint64, error) {
	keys, err := c.readKeys(ctx, keyRange{start: "/pd/cluster_id"})
	if err != nil {
		return 0, err
	}
	if len(keys) != 1 || len(keys[0].Value) != 8 {
		return 0, &errs.Error{Class: errs.ErrUnsupported, Op: "read PD's records", Path: c.url,
			Reason: "PD has no cluster id",
			Advice: hint.Words("check that --pd-url is the client URL of PD")}
	}
	return binary.BigEndian.Uint64(keys[0].Value), nil
}

// State reads the records and the configuration of PD. The records are the keys that PD keeps in
// its etcd: PD's own API does not tell the next id. This is the description that a stopped PD's
// directory gives, in all releases.
func (c *Client) State(ctx context.Context) (*pdstate.ClusterState, error) {
	return stateOf(c.Evidence(ctx))
}

// Evidence is State with the timestamps and the replication state of PD.
func (c *Client) Evidence(ctx context.Context) (*pd.Evidence, error) {
	// Descriptors of regions can be many, and are not needed.
	return c.readState(ctx, []keyRange{{"/", "/raft/r/"}, {"/raft/r0", "0"}})
}

func stateOf(e *pd.Evidence, err error) (*pdstate.ClusterState, error) {
	if err != nil {
		return nil, err
	}
	return &e.ClusterState, nil
}

// Settings is State with only the configuration, the markers, the resource groups and the
// replication tasks. It takes the same time for any number of placement rules.
func (c *Client) Settings(ctx context.Context) (*pdstate.ClusterState, error) {
	return stateOf(c.readState(ctx, []keyRange{below("/cluster/markers")}))
}

// readState builds the state from ranges of etcd's keys, PD's configuration and its members. The
// ranges are relative to /pd/<cluster id>.
func (c *Client) readState(ctx context.Context, ranges []keyRange) (*pd.Evidence, error) {
	id, err := c.ClusterID(ctx)
	if err != nil {
		return nil, err
	}
	root := fmt.Sprintf("/pd/%d", id)
	for i, r := range ranges {
		ranges[i] = keyRange{root + r.start, root + r.end}
	}
	ranges = append(ranges, keyRange{start: root + "/raft"}, keyRange{start: "/pd/cluster_id"},
		below("resource_group/settings"), below("/tidb/store/gcworker"))
	keys, err := c.readKeys(ctx, append(ranges, listTaskRanges()...)...)
	if err != nil {
		return nil, err
	}
	// The persisted configuration lacks values that PD takes from its file.
	config, err := c.readLeaderConfig(ctx)
	if err != nil {
		return nil, err
	}
	keys = slices.DeleteFunc(keys, func(kv etcd.KV) bool {
		return string(kv.Key) == root+
			"/config"
	})
	e, err := pd.Live(c.url, append(keys, etcd.KV{Key: []byte(root + "/config"), Value: config}))
	if err != nil {
		return nil, err
	}
	var m members
	if err := c.get(ctx, "members", &m); err != nil {
		return nil, err
	}
	for _, x := range m.Members {
		e.MemberIDs = append(e.MemberIDs, x.ID)
		e.EtcdMembers = append(e.EtcdMembers,
			pdstate.EtcdMember{ID: x.ID, Name: x.Name, PeerURLs: x.PeerURLs})
	}
	if len(e.CDCSafePoints) > 0 {
		if e.EtcdClusterID, err = c.readEtcdClusterID(ctx); err != nil {
			return nil, err
		}
	}
	return e, nil
}

// readLeaderConfig returns the configuration, with the leader's value of each section that pd.Live
// reads.
//
// A follower forwards each request to the leader, except the one for the entire configuration. It
// answers that from its own outdated copy, and takes only "schedule" and "replication" from the
// leader. Source: tikv/pd release-8.5 server/api/config.go, pkg/utils/apiutil/serverapi.
func (c *Client) readLeaderConfig(ctx context.Context) ([]byte, error) {
	config := map[string]json.RawMessage{}
	if err := c.get(ctx, "config", &config); err != nil {
		return nil, err
	}
	for _, section := range []string{"cluster-version", "replication-mode"} {
		var value json.RawMessage
		if err := ignoreNotFound(c.get(ctx, "config/"+section, &value)); err != nil {
			return nil, err
		}
		if value != nil && config != nil {
			config[section] = value
		}
	}
	return json.Marshal(config)
}

// Store is the state of a store in a running PD.
type Store struct {
	ID    uint64
	State string // Up, Disconnected, Down, Offline, Tombstone
	// Reported: the store, or a leader on it, has sent a heartbeat since PD started. The time of
	// the last one cannot tell, because PD saves it, and its clock may have gone back.
	Reported bool
	// LastHeartbeat is a time by the clock of PD.
	LastHeartbeat string
	Leaders       int
	Regions       int // with a replica on the store, as far as PD knows
}

// Stores lists all stores but tombstones.
func (c *Client) Stores(ctx context.Context) ([]Store, error) {
	var all struct {
		Stores []struct {
			Store struct {
				ID    uint64 `json:"id"`
				State string `json:"state_name"`
			} `json:"store"`
			Status struct {
				Leaders   int    `json:"leader_count"`
				Regions   int    `json:"region_count"`
				Heartbeat string `json:"last_heartbeat_ts"`
				Capacity  string `json:"capacity"` // PD does not save it
			} `json:"status"`
		} `json:"stores"`
	}
	if err := c.get(ctx, "stores", &all); err != nil {
		return nil, err
	}
	var out []Store
	for _, s := range all.Stores {
		hasCapacity := s.Status.Capacity != "" && s.Status.Capacity != "0B"
		out = append(out, Store{ID: s.Store.ID, State: s.Store.State, Leaders: s.Status.Leaders,
			Regions: s.Status.Regions, LastHeartbeat: s.Status.Heartbeat,
			Reported: s.Status.Leaders > 0 || hasCapacity})
	}
	return out, nil
}

// StoreState returns the state of a store, also of a tombstone; "" if PD does not know it.
func (c *Client) StoreState(ctx context.Context, id uint64) (string, error) {
	var s struct {
		Store struct {
			State string `json:"state_name"`
		} `json:"store"`
	}
	err := c.get(ctx, fmt.Sprintf("store/%d", id), &s)
	if refusal := new(Refusal); errors.As(err, &refusal) &&
		strings.Contains(refusal.Text, "not found") {
		return "", nil
	}
	return s.Store.State, ignoreNotFound(err)
}

// Replicated tells whether every region has the replicas that the placement rules want. PD before
// 5.3 cannot tell, and the result is false. PD 5.4 answers true or false.
func (c *Client) Replicated(ctx context.Context) (bool, error) {
	var state any
	err := ignoreNotFound(c.get(ctx, "regions/replicated?startKey=&endKey=", &state))
	return state == "REPLICATED" || state == true, err
}

// ignoreNotFound returns nil if PD has answered with HTTP 404, and err otherwise.
func ignoreNotFound(err error) error {
	if refusal := new(Refusal); errors.As(err, &refusal) && refusal.Status == http.StatusNotFound {
		return nil
	}
	return err
}

// Peer is a replica of a region.
type Peer struct {
	ID    uint64 `json:"id"`
	Store uint64 `json:"store_id"`
	Role  string `json:"role_name"` // Voter, Learner, …
}

// Region is a region in PD's cache.
type Region struct {
	ID      uint64 `json:"id"`
	Start   string `json:"start_key"` // hex
	End     string `json:"end_key"`
	Peers   []Peer `json:"peers"`
	Pending []Peer `json:"pending_peers"` // those that lag
	Leader  Peer   `json:"leader"`        // Store is 0 without one
	Epoch   struct {
		ConfVer uint64 `json:"conf_ver"`
		Version uint64 `json:"version"`
	} `json:"epoch"`
}

// Region returns a region; without peers if PD does not know it.
func (c *Client) Region(ctx context.Context, id uint64) (Region, error) {
	var r Region
	err := ignoreNotFound(c.get(ctx, fmt.Sprintf("region/id/%d", id), &r))
	return r, err
}

// Short returns how many regions lack a peer, and the ids of the first n of them. PD sends its list
// in one piece, so Short reads only the beginning.
func (c *Client) Short(ctx context.Context, n int) (count int, ids []uint64, err error) {
	b, err := c.read(ctx, pdstate.APIPath+"regions/check/miss-peer", 64<<10)
	if err != nil {
		return 0, nil, wrapReadError(err)
	}
	// b is {"count": N, "regions": [...]}, and may be cut off anywhere.
	d := json.NewDecoder(bytes.NewReader(b))
	for t, err := d.Token(); err == nil; t, err = d.Token() {
		switch t {
		case "count":
			if err := d.Decode(&count); err == nil && count == 0 {
				return 0, nil, nil
			}
		case json.Delim('['):
			var r Region
			for len(ids) < n && d.More() {
				if err := d.Decode(&r); err != nil {
					break
				}
				ids = append(ids, r.ID)
			}
			return max(count, len(ids)), ids, nil
		}
	}
	return count, nil, c.decode(b, new(any)) // without a list, b must be complete JSON
}

// pageSize is how many regions PD lists in one answer.
const pageSize = 1024

// Regions returns the regions in the order of their keys, from the one that has the key start (hex)
// or is the first after it. It holds one page in memory.
func (c *Client) Regions(ctx context.Context, start string) iter.Seq2[Region, error] {
	return func(yield func(Region, error) bool) {
		start := start // each use of the iterator begins anew
		for {
			page, err := c.readRegionPage(ctx, start)
			if err != nil {
				yield(Region{}, err)
				return
			}
			for _, r := range page {
				if !yield(r, nil) {
					return
				}
			}
			if len(page) == 0 || page[len(page)-1].End <= start { // "" is the end of all keys
				return
			}
			start = page[len(page)-1].End
		}
	}
}

func (c *Client) readRegionPage(ctx context.Context, start string) ([]Region, error) {
	key, err := hex.DecodeString(start)
	if err != nil {
		return nil, &errs.Error{Class: errs.ErrUnsupported, Op: "read PD's regions", Path: c.url,
			Err: err}
	}
	var page struct {
		Regions []Region `json:"regions"`
	}
	err = c.get(ctx, fmt.Sprintf("regions/key?key=%s&limit=%d", url.QueryEscape(string(key)),
		pageSize), &page)
	return page.Regions, err
}
