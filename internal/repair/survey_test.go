package repair

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

func TestLocksBesideKeepsWholeTransactions(t *testing.T) {
	unread := spansOfUserTables(map[int64]report.TableName{7: {DB: "shop"}, 8: {DB: "mysql"}})
	inside, outside := raftstate.Key("t\x80\x00\x00\x00\x00\x00\x00\x07_r"),
		raftstate.Key("t\x80\x00\x00\x00\x00\x00\x00\x08_r")
	var kept []mvcc.TS
	for _, l := range locksBeside(unread, []*report.LockReport{
		{StartTS: 1, Key: inside, Primary: inside},
		{StartTS: 2, Key: inside, Primary: inside},
		{StartTS: 2, Key: outside, Primary: inside},
		{StartTS: 3, Key: inside, Primary: outside},
		{StartTS: 4, Key: inside, Primary: inside, Secondaries: []raftstate.Key{outside}},
		{StartTS: 5, Key: inside, Primary: inside, More: 1},
	}) {
		kept = append(kept, l.StartTS)
	}
	if !slices.Equal(kept, []mvcc.TS{2, 2, 3, 4, 5}) {
		t.Errorf("the locks of %d are kept", kept)
	}
}
