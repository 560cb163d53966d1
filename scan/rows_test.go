package scan

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// A malformed key is a row with an error, both before and after a row that is only a committed
// lock.
func TestMalformedKeyBesideCommittedLock(t *testing.T) {
	s := openForCursor(t, "single-clean-stop")
	commit := mvcc.Write{Type: mvcc.WritePut, StartTS: 10, HasShortValue: true}
	lock := mvcc.Lock{Type: mvcc.LockPut, Primary: []byte("q1"), StartTS: 10, HasShortValue: true}
	o := s.DB.NewOverlay()
	for _, r := range []struct {
		cf         string
		key, value []byte
	}{
		{CFWrite, mvcc.DataKey([]byte("q1"), 11), commit.Append(nil)},
		{CFWrite, []byte("zq2"), commit.Append(nil)},
		{CFLock, mvcc.LockKey([]byte("q3")), records.Lock(lock)},
		{CFWrite, []byte("zq4"), commit.Append(nil)},
	} {
		if err := o.Add(r.cf, ikey.KindPut, r.key, r.value); err != nil {
			t.Fatal(err)
		}
	}
	o.Close()
	view, err := s.NewView(mvcc.MaxTS)
	if err != nil {
		t.Fatal(err)
	}
	rows, err := view.Rows([]byte("q1"), []byte("q9"))
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	var got []string
	for rows.Next() {
		row := string(rows.UserKey())
		if _, err := rows.Value(); err != nil {
			row += " fails"
		}
		got = append(got, row)
	}
	want := []string{"q1", "q2 fails", "q3", "q4 fails"}
	if rows.Err() != nil || !slices.Equal(got, want) {
		t.Errorf("%q, %v; want %q", got, rows.Err(), want)
	}
}
