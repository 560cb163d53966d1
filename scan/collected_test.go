package scan_test

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// A store that was cut off at t, and has caught up in part. Each case adds what TiKV could have
// written afterwards. The store was restarted after t, so at best there is no trace and no proof.
func TestGCTrace(t *testing.T) {
	const at mvcc.TS = 471378644235714561
	type record struct {
		cf         string
		kind       ikey.Kind
		key, value []byte
	}
	write := func(ts mvcc.TS, kind byte) record {
		return record{scan.CFWrite, ikey.KindPut, mvcc.DataKey([]byte("k"), ts),
			mvcc.Write{Type: kind, StartTS: ts}.Append(nil)}
	}
	tombstone := record{scan.CFWrite, ikey.KindDelete, mvcc.DataKey([]byte("k"), at-5), nil}
	for _, c := range []struct {
		what    string
		records []record
		want    problem.GCTrace
	}{
		{"nothing", nil, problem.GCRestarted},
		{"a rollback replaces an older one", []record{write(at+5, mvcc.WriteRollback), tombstone},
			problem.GCRestarted},
		{"GC deletes an old version", []record{write(at+5, mvcc.WritePut), tombstone},
			problem.GCTombstones},
		{"GC deletes a whole row", []record{tombstone}, problem.GCTombstones},
		{"GC deletes a dropped table", []record{{scan.CFWrite, ikey.KindRangeDelete, []byte("za"),
			[]byte("zb")}}, problem.GCTombstones},
		{"a small snapshot", []record{{scan.CFRaft, ikey.KindDelete,
			raftstate.SnapshotRaftStateKey(51), nil}}, problem.GCSnapshot},
	} {
		s, err := scan.Open(fixtures.Disk(fixtures.Mem(t, "bank-dr-sync-recover-5")), "/store0",
			scan.Options{})
		if err != nil {
			t.Fatal(err)
		}
		ov := s.DB.NewOverlay()
		for _, r := range c.records {
			if err := ov.Add(r.cf, r.kind, r.key, r.value); err != nil {
				t.Fatal(err)
			}
		}
		ov.Close()
		if got, err := s.Collected(at); got.Trace != c.want || err != nil {
			t.Errorf("%s: %q, %v; want %q", c.what, got.Trace, err, c.want)
		}
		s.Close()
	}
}
