// Package fakepd plays a PD that serves, as far as resume and GC need one. It keeps the keys of its
// etcd, and accepts and forgets each change of its settings.
package fakepd

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// PD is the only member of its cluster. Set its functions before a command runs.
type PD struct {
	*httptest.Server
	// Started is called when resume first waits for the leaders of the regions: TiKV has started.
	Started func()
	// Changed is called for each request that changes a setting. If it returns false, PD refuses.
	Changed func(request string) bool

	mu              sync.Mutex
	root            string
	keys            map[string][]byte
	lease, requests int
	isHalted, runs  bool
}

// mostRequests ends a wait that would last for ever, because the clock of a test does not move.
const mostRequests = 1000

type object = map[string]any

// New starts a PD whose clock shows now. The caller must close it.
func New(cluster uint64, now time.Time) *PD {
	p := &PD{root: fmt.Sprint("/pd/", cluster), lease: 1, Started: func() {},
		Changed: func(string) bool { return true }}
	p.keys = map[string][]byte{
		"/pd/cluster_id":      binary.BigEndian.AppendUint64(nil, cluster),
		p.root + "/leader":    {},
		p.root + "/raft":      binary.AppendUvarint([]byte{8}, cluster), // a metapb.Cluster
		p.root + "/timestamp": binary.BigEndian.AppendUint64(nil, uint64(now.UnixNano()))}
	p.Server = Serve(p)
	return p
}

// ServeHTTP answers as a stand-in for Serve.
func (p *PD) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var answer any = object{}
	switch path := strings.TrimPrefix(r.URL.Path, "/pd/api/v1/"); {
	case p.isOverasked():
		answer = "too many requests"
	case strings.HasPrefix(path, "/v3/"):
		answer = p.serveEtcd(r)
	case r.Method != "GET":
		var body json.RawMessage
		_ = json.NewDecoder(r.Body).Decode(&body) // there may be none
		if !p.Changed(path + " " + string(body)) {
			http.Error(w, "no leader", http.StatusServiceUnavailable)
			return
		}
		p.locked(func() { p.isHalted = p.isHalted || path == "config/schedule" })
	case path == "members":
		member := object{"name": "pd", "member_id": 1}
		answer = object{"members": []object{member}, "leader": member}
	case path == "regions/replicated":
		answer = "REPLICATED"
	case path == "regions/key":
		answer = p.listRegions()
	case path != "config" && path != "stores":
		http.NotFound(w, r)
		return
	}
	_ = json.NewEncoder(w).Encode(answer) // the command reports a broken answer
}

func (p *PD) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

func (p *PD) isOverasked() (is bool) {
	p.locked(func() { p.requests++; is = p.requests > mostRequests })
	return is
}

// listRegions shows no region until resume has halted the schedulers, and then one with all keys.
func (p *PD) listRegions() object {
	var starts, runs bool
	p.locked(func() { starts, runs, p.runs = p.isHalted && !p.runs, p.isHalted, p.isHalted })
	if starts {
		p.Started()
	}
	if !runs {
		return object{}
	}
	leader := object{"id": 2, "store_id": 1, "role_name": "Voter"}
	return object{"regions": []object{{"id": 1, "peers": []object{leader}, "leader": leader}}}
}

// serveEtcd answers like the JSON gateway of etcd.
func (p *PD) serveEtcd(r *http.Request) object {
	var q struct {
		Key, Value []byte
		End        []byte `json:"range_end"`
	}
	_ = json.NewDecoder(r.Body).Decode(&q) // a lease has none of these
	p.mu.Lock()
	defer p.mu.Unlock()
	var found []object
	switch r.URL.Path {
	case "/v3/lease/revoke":
		p.lease++
	case "/v3/kv/put":
		p.keys[string(q.Key)] = q.Value
	case "/v3/kv/deleterange":
		delete(p.keys, string(q.Key))
	default:
		for _, key := range slices.Sorted(maps.Keys(p.keys)) {
			if key == string(q.Key) || string(q.Key) < key && key < string(q.End) {
				found = append(found, object{"key": []byte(key), "value": p.keys[key],
					"version": "1", "lease": strconv.Itoa(p.lease)})
			}
		}
	}
	return object{"kvs": found}
}

// RunGC does what TiDB's GC worker does at a time, and returns the new safe point: ten minutes
// earlier.
func (p *PD) RunGC(now time.Time) mvcc.TS {
	point := uint64(mvcc.FromTime(now.Add(-10*time.Minute), false))
	p.mu.Lock()
	defer p.mu.Unlock()
	old, _ := strconv.ParseUint(string(p.keys[p.root+"/gc/safe_point"]), 16, 64) // 0: none
	point = max(point, old)
	p.keys[p.root+"/gc/safe_point"] = fmt.Appendf(nil, "%x", point)
	p.keys[p.root+"/timestamp"] = binary.BigEndian.AppendUint64(nil, uint64(now.UnixNano()))
	return mvcc.TS(point)
}
