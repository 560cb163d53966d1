package tidb

import (
	"fmt"
	"testing"
)

func TestAbsurdWidthsAreRefused(t *testing.T) {
	for _, c := range []struct {
		kind, view string
		isValid    bool
	}{
		{`"Tp":254,"Flen":255`, "null", true},
		{`"Tp":254,"Flen":4294967295`, "null", true}, // not set
		{`"Tp":254,"Flen":8589934592`, "null", false},
		{`"Tp":254,"Flen":16777216`, "{}", true},
		{`"Tp":251,"Flen":1073741824`, "null", true}, // a LONGBLOB is not padded
		{`"Tp":16,"Flen":68719476736`, "null", false},
		{`"Tp":16,"Flen":-100`, "null", false},
		{`"Tp":246,"Flen":65,"Decimal":8589934592`, "null", false},
		{`"Tp":12,"Decimal":8589934592`, "null", false},
	} {
		_, err := ParseTableInfo(fmt.Appendf(nil, `{"view":%s,"cols":[{"type":{%s}}]}`, c.view,
			c.kind))
		if (err == nil) != c.isValid {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
