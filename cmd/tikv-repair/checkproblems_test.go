package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/inspect/diskusage"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// A key has a lock beside the commit record of its transaction.
func TestStaleLock(t *testing.T) {
	fixtures.Long(t)
	user := []byte("t\x80odd")
	commit := report.Record{CF: "write", Key: mvcc.DataKey(user, 9),
		Value: mvcc.Write{Type: mvcc.WritePut, StartTS: 8}.Append(nil)}
	value := report.Record{CF: "default", Key: mvcc.DataKey(user, 8), Value: []byte("long")}
	lock := func(kind byte, start mvcc.TS) []byte {
		return records.Lock(mvcc.Lock{Type: kind, Primary: user, StartTS: start})
	}
	shared := func(locks ...[]byte) []byte {
		b := []byte{mvcc.LockShared, 'h', byte(len(locks))}
		for _, l := range locks {
			b = append(append(b, byte(2*len(l))), l...)
		}
		return b
	}
	other := lock(mvcc.LockPessimistic, 20)
	for what, c := range map[string]struct {
		lock, left []byte
		stores     int // that have the lock
	}{
		"on all replicas": {lock(mvcc.LockPut, 8), nil, 3},
		"on one":          {lock(mvcc.LockDelete, 8), nil, 1},
		"shared":          {shared(lock(mvcc.LockLock, 8), other), shared(other), 3},
		"pessimistic":     {lock(mvcc.LockPessimistic, 8), lock(mvcc.LockPessimistic, 8), 3},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			w, dirs := withPDs{t, fixtures.Mem(t, "v857-power3")}, strings.Fields(threeStores)
			for i, dir := range dirs {
				records := []report.Record{commit, value,
					{CF: "lock", Key: mvcc.LockKey(user), Value: c.lock}}
				w.must(many.Put(memfs.New(w.mem), dir,
					records[:2+replicastate.Btoi(i < c.stores)]...))
			}
			if bytes.Equal(c.lock, c.left) {
				w.run(0, "check --verbose /store0", "stale-lock")
				w.run(0, "recover"+threeStores, "Nothing to do")
				return
			}
			w.run(1, "check"+threeStores, "stale-lock", "!lost-value", "recover"+threeStores)
			w.run(1, "mend --key 74806F6464 /store0", "--force=multi-store on each store")
			w.run(0, "recover --yes"+threeStores, fmt.Sprint(c.stores, " stale lock"),
				"Data loss: none", "!replica deleted", "!replicas deleted")
			w.run(0, "check"+threeStores, "!stale-lock")
			for _, dir := range dirs {
				s, err := scan.Open(memfs.New(w.mem), dir, scan.Options{})
				w.must(err)
				left, _, _, err := s.DB.CF(scan.CFLock).Get(mvcc.LockKey(user))
				if err != nil || !bytes.Equal(left, c.left) {
					t.Errorf("%s has the lock %q, %v", dir, left, err)
				}
				w.must(s.Close())
			}
		})
	}
}

// The report names the log entry that has written a stale lock, for the replicas that lag.
func TestStaleLockInTheLog(t *testing.T) {
	t.Parallel()
	w := withPDs{t, fixtures.Mem(t, "multi3-lost2")}
	s, err := scan.Open(memfs.New(w.mem), "/store0", scan.Options{})
	w.must(err)
	var commit report.Record
	var index uint64
	for _, r := range s.LiveRegions() {
		w.must(s.Raft.Entries(r.ID, r.Apply.TruncatedState.Index+1, r.Apply.AppliedIndex+1,
			func(e raftstate.Entry) error {
				cmd, err := raftstate.Decode(e)
				for _, q := range cmd.Requests {
					key := append([]byte{mvcc.DataPrefix}, q.Key...)
					now, _, _, _ := s.DB.CF(scan.CFLock).Get(key)
					if l, bad := mvcc.ParseLock(now); bad == nil && !l.Pessimistic() &&
						bytes.Equal(now, q.Value) {
						index, commit = e.Index, report.Record{CF: "write",
							Key:   mvcc.AppendTS(key, l.StartTS+1),
							Value: l.CommitRecord(0).Append(nil)}
					}
				}
				return err
			}))
	}
	w.must(s.Close())
	w.must(many.Put(memfs.New(w.mem), "/store0", commit))
	w.run(0, "collect -o /r /store0")
	var in report.Input
	w.must(collect.ReadFile(memfs.New(w.mem), "/r", &in))
	w.must(in.Close())
	if index == 0 || !slices.ContainsFunc(in.Peers,
		func(p *report.PeerReport) bool { return p.LockedAt == index }) {
		t.Errorf("the report does not name entry %d", index)
	}
}

func TestRulesWithoutVoter(t *testing.T) {
	t.Parallel()
	w := withPDs{t, fixtures.Mem(t, "v857-power3", fixtures.WithPD())}
	w.run(0, "check /pd")
	w.swap("/pd/member/snap/db", `"role":"voter","is_witness":false`,
		`"role":"learner"                 `)
	w.run(1, "check /pd", "pd-start", "needs at least one leader or voter", "--pd-steps")
	w.run(0, "inspect --pd-steps /pd"+threeStores, "with 3 voters", "/v3/kv/txn")
	w.run(1, "recover --quick --pd /pd"+threeStores, "but PD does")
}

func TestSpaceWithoutGC(t *testing.T) {
	t.Parallel()
	w := withPDs{t, fixtures.Mem(t, "multi3-lost2", fixtures.WithPD())}
	w.run(0, "inspect --space /store0 /pd", "GC has never run", "a client must")
	var all []diskusage.Report
	w.must(json.Unmarshal(w.run(0, "inspect --space --json /store0 /pd"), &all))
	// About 2,900 of its write records have a newer one, and each takes 40 to 300 bytes.
	if r := all[0]; r.GC == nil || r.Compaction.Kept < 100<<10 || r.Compaction.Kept > 1<<20 {
		t.Errorf("%+v, %+v", r.GC, r.Compaction)
	}
}

// A replica of a region that is long gone. PD has forgotten its other stores.
func TestOrphanRegion(t *testing.T) {
	t.Parallel()
	w := withPDs{t, fixtures.Mem(t, "multi5-lost3", fixtures.WithPD())}
	state, err := raftstate.RegionLocalState{}.Rewrite(raftstate.Normal, raftstate.Region{ID: 901,
		StartKey: []byte("t\x80"), EndKey: []byte("t\x81"), Epoch: raftstate.Epoch{Version: 1},
		Peers: []raftstate.Peer{{ID: 902, StoreID: 4}, {ID: 123, StoreID: 77}}}, false)
	w.must(err)
	w.run(0, "check --quick /pd /store0", "!orphan-region")
	w.must(many.Put(memfs.New(w.mem), "/store0",
		report.Record{CF: "raft", Key: raftstate.RegionStateKey(901), Value: state.Raw}))
	w.run(0, "check --quick --verbose /pd /store0", "orphan-region",
		"tombstone --regions 901 /store0", "!last copy", "!from 1970")
	w.run(0, "region --peer-on 77 /store0", "901", "!keyspace")
	w.run(0, "tombstone --yes --regions 901 /store0")
	w.run(0, "check --quick /pd /store0", "!orphan-region")
	w.run(16, "region --peer-on 77 /store0")
}
