package plan

import (
	"bytes"
	"reflect"
	"testing"
)

// No byte of a sealed plan can change unnoticed.
func TestSeal(t *testing.T) {
	p := &Plan{Format: PlanFormat, PlanID: "recover-1", ClusterID: 7, FailedStores: []uint64{4, 5},
		Stores: []StorePlan{{StoreID: 1}},
		Tool:   "a <b> & c"}
	p.Seal()
	plain, err := p.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if got, err := DecodePlan(plain); err != nil || !reflect.DeepEqual(got.Stores, p.Stores) {
		t.Error(err, got)
	}
	plain = bytes.TrimSpace(plain)
	for i := range plain {
		bad := bytes.Clone(plain)
		bad[i] ^= 0x01
		if _, err := DecodePlan(bad); err == nil {
			t.Errorf("byte %d (%q) changed unnoticed", i, plain[i])
		}
	}
	again := *p
	again.Seal()
	if again.Hash != p.Hash {
		t.Errorf("sealed again: %s after %s", again.Hash, p.Hash)
	}
}

// The plan of a release whose Plan has other fields, in another order, still matches its hash after
// it was loaded and written again.
func TestLoadedPlanKeepsItsBytes(t *testing.T) {
	body := `{"plan_id":"recover-1","format":2,"stores":[{"store_id":1}],`
	file := body + `"hash":"` + hashOf([]byte(body+`"hash":""}`)) + "\"}\n"
	p, err := DecodePlan([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := p.Encode(); err != nil || string(got) != file {
		t.Errorf("%s, %v, want %s", got, err, file)
	}
	p.Final = true
	p.Seal()
	changed, _ := p.Encode()
	if again, err := DecodePlan(changed); err != nil || !again.Final || again.source != nil {
		t.Errorf("after a change: %+v, %v", again, err)
	}
}
