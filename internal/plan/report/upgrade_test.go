package report

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
)

// Records of an unknown type stay fatal. Other damage of a write-ahead log can be accepted.
func TestUpgradeOfUnknownRecords(t *testing.T) {
	const damage = `{"name":"wal-damage","severity":"error","details":{"path":"7.log","reason":"x"`
	var in Input
	err := in.Add([]byte(`{"kind":"store","format":3,"store_id":1,"problems":[` +
		damage + `,"unknown_records":true}},` + damage + `}}]}`))
	if err != nil {
		t.Fatal(err)
	}
	unknown, other := in.Stores[0].Problems[0].At(1), in.Stores[0].Problems[1].At(1)
	if unknown.Name() != "unsupported-format" || unknown.Severity() != problem.Fatal ||
		unknown.Where() != "store 1, 7.log" || other.Severity() != problem.Error {
		t.Errorf("%+v, %+v", unknown, other)
	}
}
