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
