package plan

import (
	"bytes"
	"fmt"
	"testing"
)

// A plan of an earlier release gets today's form, and keeps its bytes.
func TestUpgradeOfFormat2(t *testing.T) {
	const start = `{"format":2,"plan_id":"plan-1","stores":[{"store_id":4,"actions":[` +
		`{"kind":"rewrite","join_rows":{"rows":[{"whole":true},{"whole_in":{"lock":true}}]}}]}],`
	for pd, isKnown := range map[string]bool{`"etcd_3_4":true`: true, `"etcd_9":true`: false} {
		body := start + `"pd":{"cluster_id":7,` + pd + `},`
		file := fmt.Appendf(nil, `%s"hash":"%s"}`+"\n", body, hashOf([]byte(body+`"hash":""}`)))
		p, err := DecodePlan(file)
		if (err == nil) != isKnown {
			t.Fatalf("%s: %v", pd, err)
		}
		if !isKnown {
			continue
		}
		rows := p.Stores[0].Actions[0].Join.Rows
		if p.PD.ClusterID != 7 || !rows[0].IntactIn.All() || rows[1].IntactIn.Writes {
			t.Errorf("PD %+v, rows %+v", p.PD, rows)
		}
		if again, _ := p.Encode(); !bytes.Equal(again, file) {
			t.Errorf("the plan has become %s", again)
		}
	}
}

// No store answers a question of the kind history. The plan also has a field that nothing reads.
func TestUpgradeDropsRetiredQuestions(t *testing.T) {
	const body = `{"format":2,"plan_id":"plan-1","consistency":{"outage":{"last_served_ts":"7"}},` +
		`"optional_questions":[{"question_id":"history-1","kind":"history","history":{}},` +
		`{"question_id":"preview-1","kind":"preview"}],`
	file := fmt.Appendf(nil, `%s"hash":"%s"}`+"\n", body, hashOf([]byte(body+`"hash":""}`)))
	p, err := DecodePlan(file)
	if err != nil || len(p.Optional) != 1 || p.Optional[0].Kind != "preview" {
		t.Fatalf("%+v, %v", p, err)
	}
	if again, _ := p.Encode(); !bytes.Equal(again, file) {
		t.Errorf("the plan has become %s", again)
	}
}
