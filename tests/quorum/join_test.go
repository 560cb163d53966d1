package quorum

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"

	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/records"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// joinTS is later than all timestamps of the fixture. Those of the cases count from here.
const joinTS = mvcc.TS(471206266000000000)

func writeRecord(key string, kind byte, start, commit mvcc.TS, value string) report.Record {
	w := mvcc.Write{Type: kind, StartTS: joinTS + start, HasShortValue: value != "",
		ShortValue: []byte(value)}
	return report.Record{CF: scan.CFWrite, Key: mvcc.DataKey([]byte(key), joinTS+commit),
		Value: w.Append(nil)}
}

// lockRecord returns a lock. With secondaries it is one of an async commit; "" stands for none.
func lockRecord(key string, kind byte, start mvcc.TS, primary, value string,
	secondaries ...string) report.Record {
	l := mvcc.Lock{Type: kind, Primary: []byte(primary), StartTS: joinTS + start, TTL: 3000,
		ForUpdateTS: joinTS + start, HasShortValue: value != "", ShortValue: []byte(value)}
	for _, k := range secondaries {
		l.AsyncCommit, l.MinCommitTS = true, joinTS+start+1
		if k != "" {
			l.Secondaries = append(l.Secondaries, []byte(k))
		}
	}
	return report.Record{CF: scan.CFLock, Key: mvcc.LockKey([]byte(key)), Value: records.Lock(l)}
}

// addedSST is an SST that a case adds. on has one letter for each store: the SST is readable (r),
// damaged (d) or not there (-).
type addedSST struct {
	on      string
	level   int
	records []report.Record
}

func sstOn(on string, level int, records ...report.Record) addedSST {
	return addedSST{on, level, records}
}

// addedEntry is an unapplied log entry that a case adds to the region of the key y1.
type addedEntry struct {
	stores string
	term   uint64 // above the term of the store
	stale  bool   // the header has an older version than the region
	puts   []report.Record
}

func (a addedEntry) appendTo(t *testing.T, mem *vfs.MemFS, dir string) {
	t.Helper()
	s := open(t, mem, dir)
	defer s.Close()
	r, _ := s.RegionFinder().Find(mvcc.LockKey([]byte("y1")))
	st, err := s.RaftStateOf(r.ID)
	must(t, err)
	hard, epoch := st.HardState, r.State.Region.Epoch
	hard.Term += a.term
	if a.stale {
		epoch.Version--
	}
	cmd := &raft_cmdpb.RaftCmdRequest{Header: &raft_cmdpb.RaftRequestHeader{RegionId: r.ID,
		Term:        hard.Term,
		RegionEpoch: &metapb.RegionEpoch{ConfVer: epoch.ConfVer, Version: epoch.Version}}}
	for _, p := range a.puts {
		cmd.Requests = append(cmd.Requests, put(p.CF, p.Key, p.Value))
	}
	data, err := cmd.Marshal()
	must(t, err)
	raw, err := (&eraftpb.Entry{Term: hard.Term, Index: st.LastIndex + 1, Data: data}).Marshal()
	must(t, err)
	e, err := raftstate.ParseEntry(raw)
	must(t, err)
	var b raftlog.Batch
	must(t, b.Entries(r.ID, []raftstate.Entry{e}))
	next, err := st.With(hard, e.Index)
	must(t, err)
	must(t, b.PutState(r.ID, next))
	p, err := raftlog.PlanEdit(s.Raft, &b, now)
	must(t, err)
	tx, err := journal.Begin(fixtures.Disk(mem), dir, "written", "test", "plan", p.Dirs(), now)
	must(t, err)
	must(t, p.Stage(tx))
	must(t, tx.Stage())
	must(t, tx.Publish())
	must(t, tx.Finish(nil))
	must(t, tx.Discard())
}

// addedRows returns the rows of a case as clients read them when all locks are resolved.
func addedRows(t *testing.T, mem *vfs.MemFS, dir string) string {
	t.Helper()
	s := open(t, mem, dir)
	defer s.Close()
	v, err := s.NewView(joinTS + 200)
	must(t, err)
	var out []string
	for _, span := range [][2]string{{"a0", "a9"}, {"y0", "y6"}} {
		rows, err := v.Rows([]byte(span[0]), []byte(span[1]))
		must(t, err)
		for rows.Next() {
			value, err := rows.Value()
			must(t, err)
			out = append(out, fmt.Sprintf("%s=%s", rows.UserKey(), value))
		}
		must(t, rows.Err())
		must(t, rows.Close())
	}
	return strings.Join(out, " ")
}

// Each store has a damaged SST in the region of the keys y0 to y8, so no replica is whole. Together
// they have all records. After the repair, clients read the rows from before the damage.
func TestJoinKeepsTransactionsConsistent(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	w, l := writeRecord, lockRecord
	type ssts = []addedSST
	never := &report.PDReport{GCNeverRan: true}
	// TiDB has published a safe point, and may not have resolved the locks below it yet.
	published := &report.PDReport{SafePoint: joinTS + 100}
	primary := ssts{ // The primary key y1 was only locked, as by SELECT FOR UPDATE.
		sstOn("rrr", 6, w("a1", 'P', 30, 31, "new"), w("a2", 'P', 1, 2, "old")),
		sstOn("drr", 6, w("y1", 'L', 30, 31, "")),
		sstOn("rrr", 6, l("a2", 'P', 30, "y1", "new"))}
	gap := ssts{sstOn("drr", 6, w("y0", 'P', 1, 2, "old"), w("y2", 'P', 1, 2, "old"))}
	onePhase := []report.Record{w("y1", 'P', 30, 31, "failed")}
	for _, c := range []struct {
		name, want string
		pd         *report.PDReport
		ssts       ssts
		entries    []addedEntry
		// uncovers: only damaged replicas have a row. Whether it was deleted, no file shows.
		uncovers bool
	}{
		{name: "lock-is-lost", want: "a1=new y1=new", pd: never, ssts: ssts{
			sstOn("rrr", 6, w("a1", 'P', 30, 31, "new"), w("y1", 'P', 1, 2, "old")),
			sstOn("drr", 5, l("y1", 'P', 30, "a1", "new"))}},
		{name: "pessimistic-lock-below", want: "a1=new y1=new", pd: never, ssts: ssts{
			sstOn("rrr", 6, w("a1", 'P', 30, 31, "new"), w("y1", 'P', 1, 2, "old")),
			sstOn("rrr", 6, l("y1", 'S', 30, "a1", "")),
			sstOn("drr", 5, l("y1", 'P', 30, "a1", "new"))}},
		{name: "ended-lock-below", want: "a1=new y1=new", pd: never, ssts: ssts{
			sstOn("rrr", 6, w("a1", 'P', 30, 31, "new")),
			sstOn("drr", 6, w("y1", 'P', 1, 2, "old")),
			sstOn("rrr", 6, l("y1", 'P', 1, "y1", "old")),
			sstOn("drr", 5, l("y1", 'P', 30, "a1", "new"))}},
		{name: "async-commit-with-lock-of-type-lock", want: "a1=new", pd: never, ssts: ssts{
			sstOn("rrr", 6, w("a1", 'P', 1, 2, "old")),
			sstOn("rrr", 6, l("a1", 'P', 30, "a1", "new", "y1")),
			sstOn("drr", 6, l("y1", 'L', 30, "a1", "", ""))}},
		{name: "primary-with-pd", want: "a1=new a2=new", pd: never, ssts: primary},
		{name: "primary-without-pd", want: "a1=new a2=new", ssts: primary},
		{name: "primary-below-safe-point", want: "a1=new a2=new", pd: published, ssts: primary},
		// A commit has overwritten the rollback record of a transaction with that start_ts.
		{name: "rollback-below", want: "a1=new y1=new", pd: never, ssts: ssts{
			sstOn("rrr", 6, w("a1", 'P', 30, 31, "new"), w("y1", 'R', 31, 31, "")),
			sstOn("drr", 5, w("y1", 'P', 30, 31, "new"))}},
		// GC has deleted the Put and the later Delete of y1. The damaged SST hid the old lock.
		{name: "old-lock-of-deleted-row", want: "a1=old", pd: published, ssts: ssts{
			sstOn("rrr", 6, w("a1", 'P', 1, 2, "old")),
			sstOn("rrr", 6, l("y1", 'P', 1, "a1", "deleted")),
			sstOn("drr", 5, l("y1", 'S', 130, "y1", ""))}},
		// The other replicas lack the last entry, which locks y2.
		{name: "old-lock-and-lagging-replicas", want: "a1=old a2=new y2=new", pd: published,
			ssts: ssts{
				sstOn("rrr", 6, w("a1", 'P', 1, 2, "old"), w("a2", 'P', 140, 141, "new")),
				sstOn("rrr", 6, l("y1", 'P', 1, "a1", "deleted")),
				sstOn("drr", 5, l("y1", 'S', 130, "y1", ""), l("y3", 'S', 130, "y1", ""))},
			entries: []addedEntry{{stores: "0",
				puts: []report.Record{l("y2", 'P', 140, "a2", "new")}}}},
		{name: "old-primary-lock-of-deleted-row", want: "a1=old", pd: published, ssts: ssts{
			sstOn("rrr", 6, w("a1", 'P', 1, 2, "old")),
			sstOn("rrr", 6, l("y1", 'P', 1, "y1", "deleted", "a1")),
			sstOn("drr", 5, l("y1", 'S', 130, "y1", ""))}},
		// store0 has collected y1, and its write records are whole. The others lose the Delete.
		{name: "collected-row", uncovers: true, pd: published, ssts: ssts{
			sstOn("drr", 6, l("y0", 'S', 130, "y0", ""), l("y2", 'S', 130, "y0", "")),
			sstOn("-rr", 6, w("y1", 'P', 1, 2, "deleted")),
			sstOn("-dd", 5, w("y1", 'D', 10, 11, ""))}},
		// store2 has collected y1. Its gap is near, but elsewhere. The others lose the Delete.
		{name: "collected-row-beside-a-gap", want: "y0=old y2=old", uncovers: true, pd: published,
			ssts: ssts{
				sstOn("rr-", 6, w("y1", 'P', 1, 2, "deleted")),
				sstOn("dd-", 5, w("y0", 'P', 1, 2, "old"), w("y1", 'D', 10, 11, "")),
				sstOn("--r", 5, w("y0", 'P', 1, 2, "old")),
				sstOn("drd", 4, w("y1~", 'D', 10, 11, ""), w("y2", 'P', 1, 2, "old")),
				sstOn("d--", 3, w("y0", 'P', 1, 2, "old"), w("y2", 'P', 1, 2, "old"))}},
		// All replicas have a gap at y1. Only store1 still has the Delete.
		{name: "only-the-delete-is-left", pd: published, ssts: ssts{
			sstOn("ddr", 6, w("y1", 'P', 1, 2, "deleted")),
			sstOn("drd", 5, w("y1", 'D', 10, 11, ""))}},
		{name: "refused-entry", want: "y0=old y2=old", pd: never, ssts: gap,
			entries: []addedEntry{{stores: "012", stale: true, puts: onePhase}}},
		{name: "superseded-entry", want: "y0=old y2=old", pd: never, ssts: gap,
			entries: []addedEntry{{stores: "1", puts: onePhase}, {stores: "02", term: 1}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			mem := fixtures.Mem(t, "v857-power3")
			dirs := []string{"/store0", "/store1", "/store2"}
			var damage []string
			for i, dir := range dirs {
				for _, a := range append(slices.Clip(c.ssts),
					sstOn("rdr", 6, w("y7", 'P', 1, 2, "x")),
					sstOn("rrd", 6, w("y8", 'P', 1, 2, "x"))) {
					if a.on[i] == '-' {
						continue
					}
					path, err := many.AddSST(fixtures.Disk(mem), dir, a.level, now, a.records)
					must(t, err)
					if a.on[i] == 'd' {
						damage = append(damage, path)
					}
				}
				for _, e := range c.entries {
					if strings.Contains(e.stores, fmt.Sprint(i)) {
						e.appendTo(t, mem, dir)
					}
				}
			}
			// The view does not read unapplied entries.
			if got := addedRows(t, mem, dirs[0]); got != c.want && c.entries == nil {
				t.Fatalf("before the damage: %q, want %q", got, c.want)
			}
			o := repair.ClusterOptions{Command: "recover", Now: now, Threads: 2, Version: "test",
				Plan: plan.Options{PlanID: planID, Forced: []string{"unreadable-keys"}}}
			s := open(t, mem, dirs[0])
			kept := s.Ident.StoreID
			region := s.RegionFinder().ID(mvcc.LockKey([]byte("y1")))
			if c.pd != nil {
				pd := *c.pd
				pd.Kind, pd.Format, pd.ClusterID = report.LinePD, report.ReportFormat,
					s.Ident.ClusterID
				o.PD = append(o.PD, &pd)
			}
			must(t, s.Close())
			for _, path := range damage {
				change(t, mem, path, func(b []byte) []byte { b[5] ^= 0xff; return b })
			}
			run := func() (*repair.ClusterResult, error) {
				return repair.Cluster(t.Context(),
					repairs.Local(fixtures.Disk(mem), dirs, scan.Options{}), o)
			}
			res, err := run()
			if c.uncovers {
				wantRefusal(t, err, "rows-deleted")
				o.Plan.Forced = append(o.Plan.Forced, "rows-deleted")
				res, err = run()
			}
			must(t, err)
			winner := res.Plan.Regions[slices.IndexFunc(res.Plan.Regions,
				func(r plan.RegionPlan) bool { return r.ID == region })].WinnerStore
			if winner != kept && !c.uncovers {
				t.Fatalf("region %d does not continue on %s", region, dirs[0])
			}
			on := slices.IndexFunc(res.Stores,
				func(s *agent.Result) bool { return s.StoreID == winner })
			if got := addedRows(t, mem, res.Stores[on].Dir); got != c.want {
				t.Errorf("clients read %q, want %q", got, c.want)
			}
		})
	}
}

// GC deletes the value of an old version a moment before the version. If only the MANIFEST is lost,
// such a version is no gap.
func TestOldVersionWithoutValueIsNoGap(t *testing.T) {
	mem := fixtures.Mem(t, "v857-power3")
	for _, dir := range storeDirs(t, mem) {
		records := []report.Record{writeRecord("y1", 'P', 10, 11, "new")}
		if dir == "/store0" {
			records = append(records, writeRecord("y1", 'P', 1, 2, ""))
		}
		_, err := many.AddSST(fixtures.Disk(mem), dir, 6, now, records)
		must(t, err)
	}
	gone("/store0/db/CURRENT")(t, mem)
	_, err := repair.Cluster(t.Context(), repairs.Local(fixtures.Disk(mem), storeDirs(t, mem),
		scan.Options{}),
		repair.ClusterOptions{Command: "recover", Now: now, Threads: 2,
			Version: "test", Plan: plan.Options{PlanID: planID}, DryRun: true,
			Show: func(s *repair.Overview) {
				for _, p := range s.Reports.Peers {
					if p.Gaps != "" {
						t.Errorf("region %d on store %d: %s", p.RegionID, p.StoreID, p.Gaps)
					}
				}
			}})
	must(t, err)
}
