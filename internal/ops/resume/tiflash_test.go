package resume

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/tests/fakepd"
)

// No store can take the replicas of a lost TiFlash, so PD lists all regions as missing a peer.
func TestLostTiFlashCausesNoWait(t *testing.T) {
	rule := func(group, start, end, role string, count int) [2]string {
		return [2]string{fmt.Sprintf("/pd/7/rules/%x-31", group), fmt.Sprintf(`{"group_id":%q,`+
			`"id":"1","start_key":%q,"end_key":%q,"role":%q,"count":%d}`, group, start, end, role,
			count)}
	}
	regions := cover(9) // each has one voter
	policy := func(role string, count int) [2]string {
		return rule("policy", regions[3].Start, regions[4].End, role, count)
	}
	overrides := [2]string{"/pd/7/rule_group/policy", `{"id":"policy","index":40,"override":true}`}
	flash, one := rule("tiflash", "", "", "learner", 1), rule("pd", "", "", "voter", 1)
	for name, c := range map[string]struct {
		keys [][2]string
		left int
	}{
		"complete":         {[][2]string{flash, one}, 0},
		"no TiFlash":       {[][2]string{one}, 9},
		"two more voters":  {[][2]string{flash, one, policy("follower", 1)}, 2},
		"learners on TiKV": {[][2]string{flash, one, policy("learner", 1)}, 2},
		"a policy with fewer": {[][2]string{flash, rule("pd", "", "", "voter", 2),
			policy("voter", 1), overrides}, 7},
	} {
		f := newFake(t)
		f.regions, f.missing, f.saved.MaxReplicas = regions, regions, 1
		server := fakepd.Serve(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			if q.URL.Path != "/v3/kv/range" {
				if strings.HasSuffix(q.URL.Path, "miss-peer") {
					fmt.Fprint(w, `{"count":9,"regions":[]}`)
					return
				}
				f.ServeHTTP(w, q)
				return
			}
			var bounds struct {
				Key []byte
				End []byte `json:"range_end"`
			}
			_ = json.NewDecoder(q.Body).Decode(&bounds)
			var kvs []map[string][]byte
			for _, kv := range c.keys {
				if string(bounds.Key) <= kv[0] && kv[0] < string(bounds.End) {
					kvs = append(kvs, map[string][]byte{"key": []byte(kv[0]),
						"value": []byte(kv[1])})
				}
			}
			_ = json.NewEncoder(w).Encode(map[string]any{"kvs": kvs})
		}))
		t.Cleanup(server.Close)
		f.pd, _ = pdclient.New(fsys.NewOS(), pdclient.Options{URL: server.URL})
		if left, err := f.untilReplicated().check(t.Context()); left != c.left || err != nil {
			t.Errorf("%s: %d left, want %d: %v", name, left, c.left, err)
		}
	}
}
