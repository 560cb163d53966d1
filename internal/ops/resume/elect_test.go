package resume

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/tests/fakepd"
)

// electing plays a PD before 6.3 that raises its ids: a leader reads their bound from etcd when it
// is elected (tikv/pd v5.4.3 server/server.go campaignLeader). Between two leaders are some
// requests without one.
type electing struct {
	t     *testing.T
	bound uint64 // in etcd
	ids   uint64 // from which the leader gives out ids
	lease int
	gap   int // requests until the next election
}

func (p *electing) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if p.gap > 0 {
		if p.gap--; p.gap == 0 {
			p.lease, p.ids = p.lease+1, p.bound
		}
	}
	var q struct {
		Key, Value []byte
		ID         string
	}
	b, _ := io.ReadAll(r.Body)
	if len(b) > 0 && json.Unmarshal(b, &q) != nil {
		p.t.Errorf("%s: %s", r.URL, b)
	}
	switch key := string(q.Key); {
	case r.URL.Path == "/pd/api/v1/members" && p.gap == 0:
		fmt.Fprint(w, `{"leader":{"name":"pd"}}`)
	case r.URL.Path == "/v3/kv/range" && key == "/pd/cluster_id":
		fmt.Fprint(w, `{"kvs":[{"key":"","value":"AAAAAAAAAAc="}]}`)
	case r.URL.Path == "/v3/kv/range" && key == "/pd/7/leader" && p.gap == 0:
		fmt.Fprintf(w, `{"kvs":[{"key":"","value":"","lease":"%d"}]}`, p.lease)
	case r.URL.Path == "/v3/kv/range":
		fmt.Fprint(w, `{}`)
	case r.URL.Path == "/v3/kv/put" && key == "/pd/7/alloc_id":
		p.bound = binary.BigEndian.Uint64(q.Value)
	case r.URL.Path == "/v3/lease/revoke" && q.ID == fmt.Sprint(p.lease):
		p.gap = 5
	default:
		http.Error(w, "server not started", http.StatusInternalServerError)
	}
}

// A PD without a request for its ids gets them through its etcd, and a new leader uses them before
// the next step begins.
func TestRaisesIDsOfOldPD(t *testing.T) {
	p := &electing{t: t, bound: 5000, ids: 5000, lease: 1}
	s := fakepd.Serve(p)
	defer s.Close()
	fs := fsys.NewOS()
	client, err := pdclient.New(fs, pdclient.Options{URL: s.URL})
	if err != nil {
		t.Fatal(err)
	}
	live := &pdstate.ClusterState{ClusterID: 7, ClusterVersion: "5.4.3", MemberIDs: []uint64{1},
		AllocID: pdstate.IDFound{Value: 5000}}
	old := &pdstate.ClusterState{ClusterID: 7, Voters: 3, Given: 1, MemberIDs: []uint64{1, 2, 3},
		AllocID: pdstate.IDFound{Value: 5000}}
	steps := restart.Steps(restart.Input{Live: live, PD: old, URL: s.URL})
	r := &run{fs: fs, pd: client, saved: &savedState{ClusterID: 7, Steps: steps[:1]},
		Options: Options{State: filepath.Join(t.TempDir(), "state"), Now: time.Now,
			Say:   func(string, ...any) {},
			Sleep: func(context.Context, time.Duration) error { return nil }}}
	if err := r.doSteps(t.Context()); err != nil {
		t.Fatal(err)
	}
	if p.ids != 5000+restart.IDMargin || p.gap != 0 {
		t.Errorf("the leader gives out ids from %d, %d requests before its election", p.ids, p.gap)
	}
}
