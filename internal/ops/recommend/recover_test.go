package recommend

import (
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
)

// Without PD, the nodes alone are enough only if recover can give each listed id a node.
func TestFailedStoresWithoutPD(t *testing.T) {
	node := MissingStore{Node: "h2:20160"}
	for name, tc := range map[string]struct {
		missing []MissingStore
		tiflash int
		want    string
	}{
		"one id for one node":      {[]MissingStore{node, {ID: 3}}, 0, "h2:20160"},
		"the node had no peer":     {[]MissingStore{node}, 0, "h2:20160"},
		"an id has no node":        {[]MissingStore{node, {ID: 3}, {ID: 7}}, 0, "h2:20160,3,7"},
		"that id may be TiFlash's": {[]MissingStore{node, {ID: 3}, {ID: 7}}, 1, "h2:20160"},
		"no node is gone":          {[]MissingStore{{ID: 7}}, 1, "7"},
	} {
		c := new(recommender)
		c.Nodes.TiFlashNodes = tc.tiflash
		if got := strings.Join(c.failedStoreNames(tc.missing), ","); got != tc.want {
			t.Errorf("%s: --failed-stores %s, want %s", name, got, tc.want)
		}
	}
}

func TestMissingStoreIsNamedOnce(t *testing.T) {
	node := MissingStore{Node: "h2:20160", Why: nodestate.NoAnswer}
	for want, missing := range map[string][]MissingStore{
		"h2:20160 (no answer)":                   {node, {ID: 3}},
		"h2:20160 (no answer), store 3, store 7": {node, {ID: 3}, {ID: 7}}, // one has no node
		"store 7":                                {{ID: 7}},
	} {
		c := new(recommender)
		c.missing = missing
		if got := strings.Join(c.missingServerNames(), ", "); got != want {
			t.Errorf("missing: %s; want %s", got, want)
		}
	}
}
