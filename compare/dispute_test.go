package compare

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// itemOf makes a key from its versions, newest first, as "100=new 90=old". 0 is a raw pair.
func itemOf(text string) *item {
	k := &item{}
	for word := range strings.FieldsSeq(text) {
		var v version
		var value string
		if _, err := fmt.Sscanf(word, "%d=%s", &v.ts, &value); err != nil {
			panic(err)
		}
		if v.ts == 0 {
			k.data = append(k.data, value...)
		} else {
			k.data = mvcc.Write{Type: mvcc.WritePut, StartTS: v.ts - 1, HasShortValue: true,
				ShortValue: []byte(value)}.Append(k.data)
		}
		v.end = len(k.data)
		k.versions = append(k.versions, v)
	}
	return k
}

// Replicas A and B are at the same log index, and C is behind. Nobody may call a healthy one wrong:
// the advice is to delete the wrong one.
func TestReplicaBehindVotes(t *testing.T) {
	for _, c := range []struct{ name, a, b, c, wrong string }{
		{"A has lost the newest version, which C never had", "90=old", "100=new 90=old", "90=old",
			"nobody knows"},
		{"A has lost the newest version, and C has it", "90=old", "100=new 90=old",
			"100=new 90=old", "A"},
		{"C has an old version only", "100=new 90=old", "100=new 90=old", "90=old", "none"},
		{"a raw pair was written again", "0=new", "0=new", "0=old", "none"},
		{"a raw pair differs", "0=new", "0=other", "0=old", "nobody knows"},
	} {
		got := "none"
		if d := judge([]*item{itemOf(c.a), itemOf(c.b)}, []*item{itemOf(c.c)}, 0); d != nil {
			got = "nobody knows"
			if odd, _, ok := d.odd(func(int) bool { return true }); ok {
				got = ""
				for _, i := range odd {
					got += string(rune('A' + i))
				}
			}
		}
		if got != c.wrong {
			t.Errorf("%s: wrong is %s, want %s", c.name, got, c.wrong)
		}
	}
}
