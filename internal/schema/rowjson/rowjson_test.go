package rowjson

import (
	"encoding/json"
	"testing"

	"github.com/tikv-repair/tikv-repair/tidb"
)

func TestValuesKeepTheirBytes(t *testing.T) {
	for want, v := range map[string]tidb.Value{
		`null`:               {Form: tidb.Null},
		`"9007199254740993"`: {Form: tidb.Number, Data: []byte("9007199254740993")},
		`"é\""`:              {Form: tidb.Text, Data: []byte(`é"`)},
		`{"hex":"E9"}`:       {Form: tidb.Text, Data: []byte{0xe9}},
		`{"hex":"41"}`:       {Form: tidb.Binary, Data: []byte("A")},
	} {
		if got := appendValue(nil, v); string(got) != want {
			t.Errorf("%s, not %s", got, want)
		}
	}
}

func TestRowIsEncodedLikeAMap(t *testing.T) {
	for r := range rune(0x2100) {
		s := "a" + string(r)
		want, _ := json.Marshal(map[string]string{"z": s, `"b`: ""})
		got := NewJSONRow([]*tidb.Column{{Name: "z"}, {Name: `"b`}},
			[]tidb.Value{{Form: tidb.Text, Data: []byte(s)}, {Form: tidb.Text}})
		if string(got) != string(want) {
			t.Fatalf("%s, not %s", got, want)
		}
	}
}
