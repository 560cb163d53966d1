package pd

import (
	"encoding/json"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// pd-ctl can change the default rule without the replication configuration.
func TestOwnDefaultRule(t *testing.T) {
	for rule, own := range map[string]bool{
		`{"count":3,"location_labels":["zone","host"]}`: false,
		`{"count":5,"location_labels":["zone","host"]}`: true,
		`{"count":3}`: true,
		`{"count":3,"location_labels":["zone","host"],"isolation_level":"zone"}`: true,
		`{"count":3,"location_labels":["zone","host"],"end_key":"74"}`:           true,
		`{"count":5,"id":"other"}`: false,
	} {
		k := &MemberState{Rules: []pdstate.Rule{{GroupID: "pd", ID: "default"}},
			Config: map[string]json.RawMessage{
				"schedule":    []byte(`{"default-store-limit":{"add-peer":40}}`),
				"replication": []byte(`{"max-replicas":3,"location-labels":"zone,host"}`)}}
		if err := json.Unmarshal([]byte(rule), &k.Rules[0]); err != nil {
			t.Fatal(err)
		}
		var p pdstate.ClusterState
		fillConfig(k, &p)
		if p.OwnDefaultRule != own || p.DefaultAddPeer != 40 {
			t.Errorf("%s: %+v", rule, p)
		}
	}
}
