package plan

import (
	"fmt"
	"strings"
	"testing"
)

// sealed1 returns a plan file of format 1 with these actions.
func sealed1(actions string) []byte {
	body := `{"format":1,"plan_id":"plan-1","tool":"v0.1.0","final":true,"keep":"all",` +
		`"hole_fill":"empty","stages":[{"stage":"x"}],"next_steps":["start"],"stores":[` +
		`{"store_id":4,"rewind":false,"actions":[` + actions + `]}],` +
		`"regions":[{"region_id":16,"winner_peer":17}],"questions":[` +
		`{"question_id":"a","kind":"entries","region_id":16,"from":1,"to":2},` +
		`{"question_id":"b","kind":"key","start_ts":"7"}],` +
		`"summary":{"healthy_regions":2,"affected_meta_regions":[2],` +
		`"affected_table_ids":[80,83],"newly_created_empty_regions":[1001]},`
	return fmt.Appendf(nil, `%s"hash":"%s"}`+"\n", body, hashOf([]byte(body+`"hash":""}`)))
}

// Each change in an old plan has the same effect today, or the plan cannot be applied.
func TestFormat1(t *testing.T) {
	for _, c := range []struct {
		name, action, outdated string
		strategy               UnappliedStrategy
	}{
		{"keep", `"tail":"keep","apply_log":{"from":5,"to":7,"term":6,"version":3}`, "",
			KeepWrites},
		{"neutralise", `"tail":"neutralise"`, "", KeepWrites},
		{"drop", `"tail":"drop"`, "", DropUnapplied},
		{"merge state", `"keep_merge_state":true`, "it ends a merge", ""},
		{"split", `"apply_log":{"admin":[{"index":6,"cmd_type":2,"version_after":4}]}`,
			"split or merge", ""},
		{"other store", `"apply_log":{"carried_from":5}`, "from another store", ""},
	} {
		file := sealed1(`{"kind":"rewrite","region_id":16,` + c.action + `}`)
		p, err := DecodePlan(file)
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		a := p.Stores[0].Actions[0]
		if a.RegionID != 16 || a.Strategy != c.strategy || c.name == "keep" && a.Apply.To != 7 {
			t.Errorf("%s: %+v", c.name, a)
		}
		if !strings.Contains(p.Outdated, c.outdated) || c.outdated == "" && p.Outdated != "" {
			t.Errorf("%s: outdated %q, expected %q", c.name, p.Outdated, c.outdated)
		}
		if len(p.Regions) != 1 || len(p.Questions) != 1 || p.Questions[0].ID != "b" ||
			p.Summary.Healthy != 2 || p.Summary.Data != "the schema, table 80, table 83" ||
			p.Summary.DataGone != "the key ranges of the new region 1001" {
			t.Errorf("%s: %+v", c.name, p)
		}
		if b, err := p.Encode(); err != nil || string(b) != string(file) {
			t.Errorf("%s: encoded as %s, %v", c.name, b, err)
		}
	}
	if p, err := DecodePlan(sealed1(`{"weather":"rain"}`)); err == nil ||
		!strings.Contains(err.Error(), `unknown field "weather"`) {
		t.Errorf("a field that nobody knows: %v, %v", p, err)
	}
}
