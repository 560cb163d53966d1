package txn

import (
	"errors"
	"reflect"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

func TestLookups(t *testing.T) {
	var l Lookups
	for _, key := range []string{"b", "a", "b"} {
		if _, _, found, err := l.WriteByStart([]byte(key), 7); found || err != nil {
			t.Errorf("%s is found without an answer: %v", key, err)
		}
	}
	_, _ = l.LockOf([]byte("a")) // the lookup of the transaction brings the locks
	_, _ = l.LockOf([]byte("c"))
	want := []AtKey{{[]byte("a"), 7}, {[]byte("b"), 7}, {[]byte("c"), mvcc.MaxTS}}
	if !reflect.DeepEqual(l.Open(), want) {
		t.Fatalf("open: %v", l.Open())
	}
	l.Take([]KeyState{{CommitTS: 9, Type: mvcc.WritePut}, {RolledBack: true}, {Hidden: true}})
	commit, _, _, _ := l.WriteByStart([]byte("a"), 7)
	rolledBack, _ := l.RollbackAt([]byte("b"), 7)
	_, hidden := l.LockOf([]byte("c"))
	if commit != 9 || !rolledBack || !errors.Is(hidden, ErrHidden) || len(l.Open()) > 0 {
		t.Errorf("%v, %v, %v; open: %v", commit, rolledBack, hidden, l.Open())
	}
}
