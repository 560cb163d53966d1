package heal

import (
	"reflect"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/rows"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// A row has a Put and then a Delete. GC deletes the Put first, and the damage loses some of that.
// Both proofs must refuse the replica exactly if the row is visible again.
func TestLostBatchOfGC(t *testing.T) {
	const put, del = 10, 20
	for _, c := range []struct {
		collected []mvcc.TS
		visible   bool
	}{{nil, false}, {[]mvcc.TS{put}, false}, {[]mvcc.TS{put, del}, false}, {[]mvcc.TS{del}, true}} {
		s, err := scan.Open(fixtures.Disk(fixtures.Mem(t, "single-clean-stop")), "/data",
			scan.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		user := []byte("t\x80\x00\x00\x00\x00\x00\x00\x01_r1")
		r, _ := s.RegionFinder().Find(mvcc.LockKey(user))
		sums := func() []plan.RowSum {
			out, err := rows.ReplicaSums(s, r, plan.ReplicaQuery{Last: r.Apply.AppliedIndex,
				SafePoint: mvcc.MaxTS, Spans: []plan.Span{{Start: r.State.Region.StartKey,
					End: r.State.Region.EndKey}}})
			if err != nil || out == nil {
				t.Fatal(out, err)
			}
			return out
		}
		write := func(kind ikey.Kind, ts mvcc.TS, value []byte) {
			ov := s.DB.NewOverlay()
			defer ov.Close()
			if err := ov.Add(scan.CFWrite, kind, mvcc.DataKey(user, ts), value); err != nil {
				t.Fatal(err)
			}
		}
		without := sums()
		write(ikey.KindPut, put, []byte("P\x09v\x01x"))
		write(ikey.KindPut, del, []byte("D\x13"))
		s.DB.Log.Intact = s.DB.LastSeq + 1
		for _, ts := range c.collected {
			write(ikey.KindDelete, ts, nil)
		}
		found, err := findUncoveredByGC(s, s.DB.LastSeq)
		if err != nil || found[r.ID] != c.visible || len(found) != plan.Btoi(c.visible) {
			t.Errorf("GC has deleted %v: regions %v, %v", c.collected, found, err)
		}
		if same := reflect.DeepEqual(sums(), without); same == c.visible {
			t.Errorf("GC has deleted %v: equal to a replica without the row: %t", c.collected, same)
		}
	}
}
