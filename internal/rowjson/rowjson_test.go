package rowjson

import (
	"encoding/json"
	"testing"

	"github.com/tikv-repair/tikv-repair/tidb"
)

func TestValuesKeepTheirBytes(t *testing.T) {
	for want, v := range map[string]Value{
		`null`:               {Form: tidb.Null},
		`"9007199254740993"`: {Form: tidb.Number, Data: []byte("9007199254740993")},
		`"é\""`:              {Form: tidb.Text, Data: []byte(`é"`)},
		`{"hex":"E9"}`:       {Form: tidb.Text, Data: []byte{0xe9}},
		`{"hex":"41"}`:       {Form: tidb.Binary, Data: []byte("A")},
	} {
		if got, err := json.Marshal(v); err != nil || string(got) != want {
			t.Errorf("%s, not %s: %v", got, want, err)
		}
	}
}
