package tidb

import (
	"encoding/json"
	"testing"
)

func TestValuesKeepTheirBytes(t *testing.T) {
	for want, v := range map[string]Value{
		`null`:               {Form: Null},
		`"9007199254740993"`: {Form: Number, Data: []byte("9007199254740993")},
		`"é\""`:              {Form: Text, Data: []byte(`é"`)},
		`{"hex":"E9"}`:       {Form: Text, Data: []byte{0xe9}},
		`{"hex":"41"}`:       {Form: Binary, Data: []byte("A")},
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
		got := NewJSONRow([]*Column{{Name: "z"}, {Name: `"b`}},
			[]Value{{Form: Text, Data: []byte(s)}, {Form: Text}})
		if string(got) != string(want) {
			t.Fatalf("%s, not %s", got, want)
		}
	}
}
