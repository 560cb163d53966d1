package quorum

import (
	"bytes"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// recordsAt returns all records of a replica when it has applied its log up to index. It returns
// nil if the log lacks an entry, or has one that is no plain write.
func recordsAt(t testing.TB, s *scan.Store, r scan.Region, index uint64) map[string]string {
	out := map[string]string{}
	lower, upper := r.Bounds()
	for _, cf := range rowrestore.Families {
		v, err := s.DB.CF(cf).NewStream(lower, upper, nil)
		must(t, err)
		for ok := v.First(); ok; ok = v.Next() {
			out[cf+string(v.User())] = string(v.Value())
		}
		must(t, v.Err())
		must(t, v.Close())
	}
	next := r.Apply.AppliedIndex + 1
	must(t, s.Raft.Entries(r.ID, next, index+1, func(e raftstate.Entry) error {
		cmd, err := raftstate.Decode(e)
		if e.Index != next || cmd.Admin != nil && cmd.Admin.Type != raftstate.AdminCompactLog {
			return err
		}
		for _, q := range cmd.Requests {
			switch key := q.CF + "z" + string(q.Key); q.Op {
			case raftstate.OpPut:
				out[key] = string(q.Value)
			case raftstate.OpDelete:
				delete(out, key)
			default:
				return err
			}
		}
		next++
		return err
	}))
	if next <= index {
		return nil
	}
	return out
}

// cost is what a repair has cost, and how many of the other replicas a test has compared.
type cost struct {
	deleted, oneVoter int
	force             bool
	compared          int
}

// repairAndCompare repairs the stores of mem. Each replica that stays must have the records that it
// has in sound, at the same log entry, unless the plan names a loss in its region.
func repairAndCompare(t *testing.T, sound, mem *vfs.MemFS,
	pd *report.PDReport, forced ...string) (c cost, _ *plan.Plan) {
	t.Helper()
	dirs := slices.Sorted(slices.Values(storeDirs(t, sound)))
	o := repair.ClusterOptions{Command: "recover", Now: now, Threads: 2, Version: "test",
		Plan: plan.Options{PlanID: planID, Forced: append(forced, "unreadable-keys", "wal-damage")}}
	if pd != nil {
		s := lean(t, sound, dirs[0])
		o.PD = []*report.PDReport{new(*pd)}
		o.PD[0].Kind, o.PD[0].Format = report.LinePD, report.ReportFormat
		o.PD[0].ClusterID = s.Ident.ClusterID
		must(t, s.Close())
	}
	res, err := repair.Cluster(t.Context(),
		repairs.Local(fixtures.Disk(mem), dirs, scan.Options{}), o)
	must(t, err)
	p, lacks := res.Plan, map[uint64]bool{}
	c.force = slices.ContainsFunc(p.Problems,
		func(p problem.Record) bool { return p.Severity == problem.Error })
	for _, r := range p.Regions {
		c.oneVoter += replicastate.Btoi(r.WinnerStore != 0)
		lacks[r.ID] = r.Cause.Kind == plan.CauseCommit || slices.ContainsFunc(p.Loss().Ranges,
			func(l plan.LossRange) bool {
				return (l.Fate == plan.FateLost || l.Fate == plan.FatePossible) &&
					keyrange.Overlaps(l.Start, l.End, r.Range.Start, r.Range.End)
			})
	}
	for _, dir := range dirs {
		before, after := open(t, sound, dir), open(t, mem, dir)
		(&repaired{plan: p}).starts(t, after)
		for _, was := range before.LiveRegions() {
			now, ok := after.Region(was.ID)
			c.deleted += replicastate.Btoi(ok && !now.Live())
			if !ok || !now.Live() || lacks[was.ID] ||
				was.Apply == nil ||
				!bytes.Equal(now.State.Region.EndKey, was.State.Region.EndKey) ||
				!bytes.Equal(now.State.Region.StartKey, was.State.Region.StartKey) {
				continue
			}
			index := max(was.Apply.AppliedIndex, now.Apply.AppliedIndex)
			want, got := recordsAt(t, before, was, index), recordsAt(t, after, now, index)
			if want == nil || got == nil {
				continue
			}
			c.compared++
			if !maps.Equal(got, want) {
				t.Errorf("%s: region %d has %d records at entry %d, and other ones than the %d "+
					"before the damage", dir, was.ID, len(got), index, len(want))
			}
		}
		must(t, before.Close())
		must(t, after.Close())
	}
	return c, p
}

// flipData is flip for a file that may end with preallocated zeros.
func flipData(t testing.TB, mem *vfs.MemFS, path string, at float64) {
	change(t, mem, path, func(b []byte) []byte {
		from := int(at * float64(len(bytes.TrimRight(b, "\x00"))-64))
		for i := range 64 {
			b[from+i] ^= 0xff
		}
		return b
	})
}

// A damaged block of any file costs few replicas and no --force, and each replica that stays has
// the records that it had. The cluster has 20 regions. 8 are in the middle of splits and merges.
func TestIntactReplicasStay(t *testing.T) {
	t.Parallel()
	const name = "v857-power3"
	sound, random := fixtures.Mem(t, name), fixtures.Rand(t)
	cases := []struct{ file, stores string }{
		{"db/000033.sst", "1"}, {"db/000028.log", "1"}, {"db/000028.log", "012"},
		{"raft-engine/0000000000000001.raftlog", "1"}, {"db/000024.sst", "1"},
		{"db/000027.sst", "1"}, {"db/000004.log", "1"}, {"db/000016.log", "1"},
		{"db/000025.log", "1"}, {"db/000031.log", "1"}, {"db/000025.log", "012"},
		{"db/000031.log", "012"},
	}
	const positions = 3
	for n, c := range cases {
		for i := range positions {
			at := (float64(i) + random.Float64()) / positions
			if !fixtures.Takes(n*positions+i, 7) {
				continue
			}
			pd := []*report.PDReport{nil, {GCNeverRan: true}}[i%2]
			what := fmt.Sprintf("%s on %s at %.3f", path.Base(c.file), c.stores, at)
			t.Run(what, func(t *testing.T) {
				mem := fixtures.Mem(t, name)
				for _, n := range c.stores {
					flipData(t, mem, fmt.Sprintf("/store%c/%s", n, c.file), at)
				}
				got, p := repairAndCompare(t, sound, mem, pd)
				few := got.deleted <= 2 && got.oneVoter == 0
				if strings.HasPrefix(c.file, "raft") { // a merge cannot finish without the logs
					few = !slices.ContainsFunc(p.Regions, func(r plan.RegionPlan) bool {
						return r.Cause.Kind == plan.CauseBadReplica
					})
				}
				if !few || got.compared < 40 || got.force {
					t.Errorf("%+v", got)
				}
			})
		}
	}
}

// Each write-ahead log lacks its end, in the middle of splits and merges. Nothing is lost.
func TestAllLogsAreShort(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	sound, mem := fixtures.Mem(t, "v857-power3"), fixtures.Mem(t, "v857-power3-walsize")
	if got, _ := repairAndCompare(t, sound, mem, nil); got.force || got.oneVoter > 0 {
		t.Errorf("%+v", got)
	}
}

// The raft log of a store lacks its end, and the other stores have later rows. Its replicas stay.
func TestReplicasStayWithoutTheirLogs(t *testing.T) {
	t.Parallel()
	sound, mem := fixtures.Mem(t, "v857-power3"), fixtures.Mem(t, "v857-power3")
	row := writeRecord("y1", 'P', 1, 2, "new")
	for _, fs := range []*vfs.MemFS{sound, mem} {
		for _, dir := range []string{"/store0", "/store2"} {
			addedEntry{puts: []report.Record{row}}.appendTo(t, fs, dir)
			must(t, many.Put(fixtures.Disk(fs), dir, row))
		}
	}
	change(t, mem, "/store1/raft-engine/0000000000000001.raftlog",
		func(b []byte) []byte { b[218490] ^= 0xff; return b })
	got, p := repairAndCompare(t, sound, mem, nil)
	emptied := 0
	for _, r := range p.Regions {
		emptied += replicastate.Btoi(r.Cause.Kind == plan.CauseBadLog)
	}
	if emptied < 10 || got.force {
		t.Errorf("%d replicas stay without their logs; %+v", emptied, got)
	}
}

// addSSTs adds SSTs to two copies of a cluster, and damages those of the second one.
func addSSTs(t *testing.T, sound, mem *vfs.MemFS, ssts []addedSST) {
	for i, dir := range slices.Sorted(slices.Values(storeDirs(t, sound))) {
		var damaged []string
		for _, a := range ssts {
			for _, fs := range []*vfs.MemFS{sound, mem} {
				if a.on[i] == '-' {
					continue
				}
				path, err := many.AddSST(fixtures.Disk(fs), dir, a.level, now, a.records)
				must(t, err)
				if fs == mem && a.on[i] == 'd' {
					damaged = append(damaged, path)
				}
			}
		}
		for _, path := range damaged {
			change(t, mem, path, func(b []byte) []byte { b[5] ^= 0xff; return b })
		}
	}
}

// Sums keep a replica only if the damage has taken nothing from it, also nothing that is hidden.
func TestSumsDecide(t *testing.T) {
	t.Parallel()
	w, l := writeRecord, lockRecord
	type ssts = []addedSST
	value := func(start mvcc.TS, v string) report.Record {
		return report.Record{CF: scan.CFDefault, Key: mvcc.DataKey([]byte("y1"), joinTS+start),
			Value: []byte(v)}
	}
	collected := &report.PDReport{SafePoint: joinTS + 100}
	old, newer := w("y1", 'P', 1, 2, "old"), w("y1", 'P', 10, 11, "new")
	other := w("y2", 'P', 1, 2, "x")
	cases := []struct {
		name string
		pd   *report.PDReport
		ssts ssts
		want cost
	}{
		{"old-version-is-lost", nil, ssts{sstOn("drr", 6, old), sstOn("rrr", 5, newer)},
			cost{deleted: 1}},
		{"lost-on-all", nil, ssts{sstOn("rrr", 6, w("y1", 'P', 10, 11, "")),
			sstOn("ddd", 6, value(10, "long"))}, cost{force: true}},
		{"harmless-gaps-on-all", nil, ssts{sstOn("rrr", 6, old, other), sstOn("dd-", 5, old),
			sstOn("--d", 5, other)}, cost{}},
		{"different-losses-are-joined", nil, ssts{sstOn("ddr", 6, old), sstOn("rrd", 6, other)},
			cost{deleted: 2, oneVoter: 1}},
		{"harmless-gap", nil, ssts{sstOn("rrr", 6, old), sstOn("d--", 5, old)}, cost{}},
		{"one-replica-has-collected", nil, ssts{sstOn("r-r", 6, old), sstOn("rrr", 5, newer),
			sstOn("d--", 4, newer)}, cost{}},
		{"others-have-collected", collected, ssts{sstOn("r--", 6, old), sstOn("rrr", 5, newer),
			sstOn("d--", 4, newer)}, cost{}},
		{"rollback-is-lost", nil, ssts{sstOn("rrr", 6, old),
			sstOn("drr", 5, w("y1", 'R', 9, 9, ""))}, cost{deleted: 1}},
		{"delete-is-lost", collected, ssts{sstOn("rrr", 6, old),
			sstOn("drr", 5, w("y1", 'D', 10, 11, ""))}, cost{deleted: 1}},
		{"lock-is-lost", nil, ssts{sstOn("drr", 6, l("y1", 'S', 130, "y1", ""))}, cost{deleted: 1}},
	}
	for _, c := range fixtures.Some(2, cases) {
		t.Run(c.name, func(t *testing.T) {
			sound, mem := fixtures.Mem(t, "v857-power3"), fixtures.Mem(t, "v857-power3")
			addSSTs(t, sound, mem, c.ssts)
			got, p := repairAndCompare(t, sound, mem, c.pd)
			got.compared = 0
			if got != c.want {
				t.Errorf("%+v, want %+v", got, c.want)
			}
			named := len(p.Loss().Of(plan.FateLost))+len(p.Loss().Of(plan.FatePossible)) > 0
			if named != c.want.force || joins(p) != (c.want.oneVoter > 0) {
				t.Errorf("a loss is named: %t; rows are joined: %t", named, joins(p))
			}
		})
	}
}

// Damage brings back the first of two values. The other replicas outnumber it, but two replicas can
// share a wrong value, so the operator must accept its deletion.
func TestRewrittenValueIsLost(t *testing.T) {
	t.Parallel()
	value := func(v string) report.Record {
		return report.Record{CF: scan.CFDefault, Key: mvcc.DataKey([]byte("y1"), joinTS+10),
			Value: []byte(v)}
	}
	sound, mem := fixtures.Mem(t, "v857-power3"), fixtures.Mem(t, "v857-power3")
	addSSTs(t, sound, mem, []addedSST{sstOn("rrr", 6, writeRecord("y1", 'P', 10, 11, "")),
		sstOn("rrr", 6, value("first")), sstOn("drr", 5, value("second"))})
	_, err := repair.Cluster(t.Context(),
		repairs.Local(fixtures.Disk(mem), storeDirs(t, mem), scan.Options{}),
		repair.ClusterOptions{Command: "recover", Now: now, Threads: 2, Version: "test",
			Plan: plan.Options{PlanID: planID}})
	if err == nil || !strings.Contains(err.Error(), "rows-deleted") {
		t.Fatalf("without --force: %v", err)
	}
	if got, _ := repairAndCompare(t, sound, mem, nil, "rows-deleted"); got.deleted != 1 ||
		got.compared == 0 {
		t.Errorf("with --force: %+v", got)
	}
}

// joins tells whether a replica takes rows from others.
func joins(p *plan.Plan) bool {
	return slices.ContainsFunc(p.Stores, func(s plan.StorePlan) bool {
		return slices.ContainsFunc(s.Actions, func(a plan.Action) bool { return a.Join != nil })
	})
}

// A store has lost region states and apply states. Its old versions differ from those of the
// others, as after GC, and nobody knows the safe point. The replicas stay, unless a row differs.
func TestLostStatesWithoutSafePoint(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	sound, mem := fixtures.Mem(t, "v857-power3"), fixtures.Mem(t, "v857-power3")
	flipData(t, mem, "/store1/db/000033.sst", .3)
	want, _ := repairAndCompare(t, sound, mem, nil)
	var olds, news []report.Record
	for _, r := range open(t, fixtures.Mem(t, "v857-power3"), "/store1").LiveRegions() {
		if start := r.State.Region.StartKey; len(start) > 0 {
			key := string(userKey(t, start)) + "!"
			olds = append(olds, writeRecord(key, 'P', 1, 2, "old"))
			news = append(news, writeRecord(key, 'P', 10, 11, "new"))
		}
	}
	byKey := func(a, b report.Record) int { return bytes.Compare(a.Key, b.Key) }
	slices.SortFunc(olds, byKey)
	slices.SortFunc(news, byKey)
	mem = fixtures.Mem(t, "v857-power3")
	addSSTs(t, sound, mem, []addedSST{sstOn("r-r", 5, olds...), sstOn("rrr", 4, news...)})
	flipData(t, mem, "/store1/db/000033.sst", .3)
	if got, _ := repairAndCompare(t, sound, mem, nil); got != want || len(olds) < 10 {
		t.Errorf("%+v with old versions in %d regions, %+v without", got, len(olds), want)
	}
	sound, mem = fixtures.Mem(t, "v857-power3"), fixtures.Mem(t, "v857-power3")
	addSSTs(t, sound, mem, []addedSST{sstOn("r-r", 5, news...)})
	flipData(t, mem, "/store1/db/000033.sst", .3)
	if got, _ := repairAndCompare(t, sound, mem, nil); got.deleted < want.deleted+5 {
		t.Errorf("%+v, although the store lacks a row in each region", got)
	}
}

// No write record points to a value of RawKV. A replica stays only if it has all of them.
func TestIntactReplicasOfRawKV(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	keys := map[string][]byte{"raw-v1": []byte("zraw-added"), "raw-v1ttl": []byte("zraw-added"),
		"raw-v2": mvcc.DataKey([]byte("r\x00\x00\x00added"), 7)}
	for _, name := range slices.Sorted(maps.Keys(keys)) {
		cluster := func() *vfs.MemFS {
			one, mem := fixtures.Mem(t, name), vfs.NewMem()
			dirs := []string{"/store0", "/store1", "/store2"}
			for _, dir := range dirs {
				_, err := vfs.Clone(one, mem, "/data", dir)
				must(t, err)
			}
			must(t, many.Spread(fixtures.Disk(mem), dirs))
			return mem
		}
		r := report.Record{CF: scan.CFDefault, Key: keys[name], Value: make([]byte, 9)}
		for deleted, ssts := range [][]addedSST{
			{sstOn("rrr", 6, r), sstOn("d--", 5, r)}, {sstOn("drr", 6, r)}} {
			sound, mem := cluster(), cluster()
			addSSTs(t, sound, mem, ssts)
			if got, _ := repairAndCompare(t, sound, mem, nil); got.deleted != deleted || got.force {
				t.Errorf("%s: %+v, want %d deleted", name, got, deleted)
			}
		}
	}
}
