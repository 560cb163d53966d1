package compare

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func examined(t *testing.T, fs fsys.FS) *Examination {
	t.Helper()
	var stores []rpc.Client
	for _, dir := range []string{"/store0", "/store1", "/store2"} {
		s, err := scan.Open(fs, dir, scan.Options{Mode: fsys.LockShared})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		at := rpc.NewLocal(dir)
		Attach(at, s, 1)
		stores = append(stores, at)
	}
	r, err := ExamineStores(t.Context(), stores,
		Options{SafePoint: mvcc.MaxTS, Threads: 1, Rows: 1})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestMajorityNamesTheOddReplica(t *testing.T) {
	fs := memfs.New(fixtures.Mem(t, "multi3-lost2"))
	before := examined(t, fs)
	if found := problem.Describe(before.Problems()); len(found) > 0 ||
		before.Coverage().Compared == 0 {
		t.Fatalf("intact stores: %v, %+v", found, before.Coverage())
	}
	w := mvcc.Write{Type: mvcc.WritePut, StartTS: 9, HasShortValue: true, ShortValue: []byte("v")}
	if err := many.Put(fs, "/store1", report.Record{CF: scan.CFWrite,
		Key: mvcc.DataKey([]byte("a row"), 10), Value: w.Append(nil)}); err != nil {
		t.Fatal(err)
	}
	after := examined(t, fs)
	odd := after.members[slices.IndexFunc(after.members,
		func(m *cluster.Member) bool { return m.Dir() == "/store1" })].StoreID
	if d := after.Differences; len(d) != 1 || !slices.Equal(d[0].Odd, []uint64{odd}) ||
		len(after.Problems()) != 1 || after.Coverage().Compared != before.Coverage().Compared-1 {
		t.Errorf("%+v, %+v", d, after.Coverage())
	}
}
