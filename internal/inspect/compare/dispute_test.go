package compare

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// itemOf makes a key from its versions, newest first, as "100=new 90=old". 0 is a raw pair. A value
// in upper case is a long one, "?" a long one that is missing, and "-" a deletion. With "'" behind
// it, the record has a wrong start_ts. "~" is a record of the type Lock. "lock=new" is a lock.
func itemOf(text string) *keyRecords {
	k := &keyRecords{}
	for word := range strings.FieldsSeq(text) {
		if form, isLock := strings.CutPrefix(word, "lock="); isLock {
			put := itemOf("6=" + form)
			w, _ := mvcc.ParseWrite(put.data)
			lock := mvcc.Lock{Type: mvcc.LockPut, Primary: []byte("k"), StartTS: w.StartTS,
				HasShortValue: w.HasShortValue, ShortValue: w.ShortValue}
			k.lock = records.Lock(lock)
			k.copyValue(put, w.StartTS)
			continue
		}
		var v version
		var form string
		if _, err := fmt.Sscanf(word, "%d=%s", &v.ts, &form); err != nil {
			panic(err)
		}
		form, wrongStart := strings.CutSuffix(form, "'")
		w := mvcc.Write{Type: mvcc.WritePut, StartTS: max(v.ts, 1) - 1}
		switch {
		case form == "-":
			w.Type = mvcc.WriteDelete
		case form == "~":
			w.Type = mvcc.WriteLock
		case form == "?":
		case form == strings.ToUpper(form):
			k.setValue(value{w.StartTS, hash{form[0]}})
		default:
			w.HasShortValue, w.ShortValue = true, []byte(form)
		}
		if wrongStart {
			w.StartTS--
		}
		k.data = w.Append(k.data)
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
		result, got := regionOf(Options{}, c.a, c.b, "<"+c.c), "none"
		if result.NoMajority {
			got = "nobody knows"
		} else if len(result.Odd) > 0 {
			got = ""
			for _, odd := range result.Odd {
				got += string(rune(odd.StoreID))
			}
		}
		if got != c.wrong {
			t.Errorf("%s: wrong is %s, want %s", c.name, got, c.wrong)
		}
	}
}
