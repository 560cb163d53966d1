package quorum

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/edits"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/mends"
)

// forge leaves no undo files, so that the store does not look repaired.
func forge(t testing.TB, mem *vfs.MemFS, dir string, do func(*regionedit.Edits)) {
	t.Helper()
	must(t, edits.Forge(t.Context(), fixtures.Disk(mem), dir, now, func(e *regionedit.Edits) error {
		do(e)
		e.Actions, e.Problems = nil, nil
		return nil
	}))
	must(t, mem.RemoveAll(dir+"/tikv-repair"))
}

// layEmpty writes the records of a region with one peer and no rows.
func layEmpty(t testing.TB, e *regionedit.Edits, r raftstate.Region) {
	r.Peers = []raftstate.Peer{{ID: r.ID + 1, StoreID: e.Store.Ident.StoreID}}
	st, err := raftstate.RegionLocalState{}.Rewrite(raftstate.Normal, r, false)
	must(t, err)
	e.Put(raftstate.RegionStateKey(r.ID), st.Raw)
	e.Put(raftstate.ApplyStateKey(r.ID), []byte{0x08, 5, 0x12, 4, 0x08, 5, 0x10, 5})
	first := raftstate.InitialRaftState()
	raft, err := raftstate.RaftLocalState{}.With(first.HardState, first.LastIndex)
	must(t, err)
	must(t, e.Batch.PutState(r.ID, raft))
}

// loseRecords deletes all records of a replica, and leaves its rows.
func loseRecords(t testing.TB, e *regionedit.Edits, id uint64) {
	e.Change.Records.Add(ikey.Key{User: raftstate.RegionStateKey(id), Kind: ikey.KindDelete}, nil)
	must(t, commit.Forget(e.Store, id, e.Change.Records, &e.Batch))
}

func forgeRecord(t testing.TB, e *regionedit.Edits, cf string, kind ikey.Kind, key, value []byte) {
	ov := e.Store.DB.NewOverlay()
	defer ov.Close()
	must(t, ov.Add(cf, kind, key, value))
}

// eraseAll deletes the records of a column family in a range.
func eraseAll(t testing.TB, e *regionedit.Edits, cf string, lower, upper []byte) {
	for _, k := range keysIn(t, e, cf, lower, upper) {
		forgeRecord(t, e, cf, ikey.KindDelete, k, nil)
	}
}

func keysIn(t testing.TB, e *regionedit.Edits, cf string, lower, upper []byte) (keys [][]byte) {
	v, err := e.Store.DB.CF(cf).NewStream(lower, upper, nil)
	must(t, err)
	for ok := v.First(); ok; ok = v.Next() {
		keys = append(keys, bytes.Clone(v.User()))
	}
	must(t, v.Close())
	return keys
}

// rowsOn returns the rows that the live regions of some stores have in a range, by key. Of several
// versions of a row, the newest counts.
func rowsOn(t testing.TB, mem *vfs.MemFS, dirs []string, r raftstate.Region) map[string]string {
	t.Helper()
	var stores []*scan.Store
	for _, dir := range dirs {
		s := open(t, mem, dir)
		defer s.Close()
		stores = append(stores, s)
	}
	return rowsIn(t, r, stores...)
}

func rowsIn(t testing.TB, r raftstate.Region, stores ...*scan.Store) map[string]string {
	t.Helper()
	out, at := map[string]string{}, map[string]mvcc.TS{}
	for _, s := range stores {
		v, err := s.NewPlainView(mvcc.MaxTS)
		must(t, err)
		rows, err := v.Rows(userKey(t, r.StartKey), userKey(t, r.EndKey))
		must(t, err)
		for rows.Next() {
			value, err := rows.Value()
			must(t, err)
			if key := string(rows.UserKey()); rows.CommitTS() >= at[key] {
				out[key], at[key] = string(value), rows.CommitTS()
			}
		}
		must(t, rows.Err())
		must(t, rows.Close())
	}
	return out
}

func wantRows(t testing.TB, got, want map[string]string) {
	t.Helper()
	right := 0
	for k, v := range want {
		right += replicastate.Btoi(got[k] == v)
	}
	if right != len(want) || len(got) != len(want) {
		t.Errorf("%d rows, %d of them right; want %d", len(got), right, len(want))
	}
}

func regionOn(t testing.TB, mem *vfs.MemFS, dir string, id uint64) raftstate.Region {
	t.Helper()
	s := open(t, mem, dir)
	defer s.Close()
	r, ok := s.Region(id)
	if !ok || !r.Live() {
		t.Fatalf("%s has no region %d", dir, id)
	}
	return r.State.Region
}

// details returns the facts of all problems of one type.
func details[P any, T interface {
	*P
	problem.Problem
}](t testing.TB, all []problem.Record) (out []P) {
	for _, p := range all {
		if p.Name == T(nil).Name() {
			out = append(out, *new(P))
			must(t, json.Unmarshal(p.Details, &out[len(out)-1]))
		}
	}
	return out
}

func storeProblems(res *repair.ClusterResult) (all []problem.Record) {
	for _, s := range res.Stores {
		all = append(all, s.Problems...)
	}
	return all
}

func wantRefusal(t testing.TB, err error, name string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), name+": ") {
		t.Fatalf("want the problem %s, got %v", name, err)
	}
}

// five are the stores of multi5-lost3. Region 61 is not on store0; store1 has 98 rows of it.
func five(t testing.TB, dirs ...string) (subset, *vfs.MemFS) {
	a := &archive{name: "multi5-lost3", mem: fixtures.Mem(t, "multi5-lost3")}
	a.read(t, nil)
	if len(dirs) == 0 {
		dirs = a.dirs
	}
	return a.survivors(dirs...), a.mem
}

func (s subset) plain() plan.Options {
	o := s.options(0)
	o.Forced = nil
	return o
}

// The old rows come back from under every kind of empty region.
func TestEmptyRegionOverOldReplicas(t *testing.T) {
	t.Parallel()
	for i, c := range []struct {
		name  string
		dirs  []string
		empty func(r *raftstate.Region)
	}{
		{"tikv-ctl", nil, func(r *raftstate.Region) { r.Epoch.ConfVer = 1 }},
		{"PD, one store returns", []string{"/store0", "/store1"}, func(r *raftstate.Region) {
			r.Epoch = raftstate.Epoch{ConfVer: 1, Version: 1}
		}},
		{"tikv-ctl, and PD has added peers", nil, func(r *raftstate.Region) {}},
		{"tikv-ctl, and the old replicas lag", nil, func(r *raftstate.Region) {
			r.Epoch = raftstate.Epoch{ConfVer: 1, Version: r.Epoch.Version + 7}
		}},
	} {
		if !fixtures.Takes(i, 2) {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			s, mem := five(t, c.dirs...)
			old := regionOn(t, mem, "/store1", 61)
			want := rowsOn(t, mem, s.survive, old)
			r := old
			r.ID, r.Epoch.Version = 2001, r.Epoch.Version+1
			c.empty(&r)
			forge(t, mem, "/store0", func(e *regionedit.Edits) { layEmpty(t, e, r) })
			res, err := together(t, fixtures.Disk(mem), s, s.plain())
			must(t, err)
			wantRows(t, rowsOn(t, mem, s.survive, old), want)
			p := details[problem.RecreatedRegion](t, res.Plan.Problems)
			if len(want) < 98 || len(p) != 1 || p[0].OldRows.Total() != int64(len(want)) {
				t.Errorf("%d rows; %+v", len(want), p)
			}
			after := s.look(t, mem, res.Plan)
			defer after.close(t)
			after.comesUp(t)
		})
	}
}

// An empty region over several old ones has taken one write. The others come back by themselves,
// and the operator chooses at the keys of that write.
func TestEmptyRegionHasTakenWrites(t *testing.T) {
	t.Parallel()
	s, base := five(t, "/store0", "/store1")
	old := regionOn(t, base, "/store1", 61)
	wide, st := old, open(t, base, "/store1")
	for _, r := range st.LiveRegions() {
		if bytes.Equal(r.State.Region.EndKey, old.StartKey) {
			wide.StartKey = r.State.Region.StartKey
		}
	}
	must(t, st.Close())
	wide.ID, wide.Epoch = 2001, raftstate.Epoch{ConfVer: 1, Version: 1}
	neighbour := raftstate.Region{StartKey: wide.StartKey, EndKey: old.StartKey}
	before, beside := rowsOn(t, base, s.survive, old), rowsOn(t, base, s.survive, neighbour)
	if len(beside) == 0 {
		t.Fatal("the neighbour has no rows")
	}
	key := append(userKey(t, old.StartKey), 1)
	forge(t, base, "/store0", func(e *regionedit.Edits) {
		layEmpty(t, e, wide)
		ts, err := e.Store.NewestCommit()
		must(t, err)
		forgeRecord(t, e, scan.CFWrite, ikey.KindPut, mvcc.DataKey(key, ts+2), mvcc.Write{
			Type: mvcc.WritePut, StartTS: ts + 1, HasShortValue: true, ShortValue: []byte("new"),
		}.Append(nil))
	})
	for _, winners := range []map[uint64]uint64{nil, {61: 8}} {
		mem, o := s.copyOf(t), s.plain()
		o.Winners = winners
		res, err := together(t, fixtures.Disk(mem), s, o)
		wantRefusal(t, err, "recreated-region")
		p := details[problem.RecreatedRegion](t, res.Plan.Problems)[0]
		if p.Own.Total() != 1 || p.OldRows.Total() != 98 || p.Winners[0] != "61=8" {
			t.Errorf("%+v", p)
		}
		o.Forced = []string{"recreated-region"}
		res, err = together(t, fixtures.Disk(mem), s, o)
		must(t, err)
		want := map[string]string{string(key): "new"}
		if winners != nil {
			want = before
		}
		wantRows(t, rowsOn(t, mem, s.survive, old), want)
		wantRows(t, rowsOn(t, mem, s.survive, neighbour), beside)
		after := s.look(t, mem, res.Plan)
		after.comesUp(t)
		after.close(t)
	}
}

// PD has merged the empty region since, so that no record tells it from an heir. The rows do,
// though they are older than the safe point. --winner keeps them.
func TestEmptyRegionLooksLikeAnHeir(t *testing.T) {
	t.Parallel()
	s, mem := five(t, "/store0", "/store1")
	old := regionOn(t, mem, "/store1", 61)
	want, r := rowsOn(t, mem, s.survive, old), old
	r.ID, r.Epoch.ConfVer, r.Epoch.Version = 2001, r.Epoch.ConfVer+6, r.Epoch.Version+5
	forge(t, mem, "/store0", func(e *regionedit.Edits) { layEmpty(t, e, r) })
	o := s.plain()
	res, err := together(t, fixtures.Disk(mem), s, o)
	wantRefusal(t, err, "rows-deleted")
	p := details[problem.RowsDeleted](t, storeProblems(res))
	// One row is only in an entry that the replica knows to be committed, and has yet to apply.
	if len(p) != 1 || p[0].Store != 8 || p[0].Rows.Total() != 99 || p[0].Rows.Tables[0].ID != 80 {
		t.Errorf("%+v", p)
	}
	o.Winners = map[uint64]uint64{61: 8}
	_, err = together(t, fixtures.Disk(mem), s, o)
	must(t, err)
	wantRows(t, rowsOn(t, mem, s.survive, old), want)
}

// A deleted write-ahead log had all region records. All rows are still there.
func TestRowsWithoutRegionRecordsAreAdopted(t *testing.T) {
	t.Parallel()
	for _, name := range fixtures.Some(2,
		[]string{"single-levels", "raw-v1", "single-titan", "raw-v2"}) {
		t.Run(name, func(t *testing.T) {
			mem := fixtures.Mem(t, name)
			s := subset{survive: []string{"/data"}}
			want := rowsOn(t, mem, s.survive, raftstate.Region{})
			forge(t, mem, "/data", func(e *regionedit.Edits) {
				for _, r := range e.Store.Regions {
					loseRecords(t, e, r.ID)
				}
			})
			res, err := together(t, fixtures.Disk(mem), s, s.options(0))
			must(t, err)
			wantRows(t, rowsOn(t, mem, s.survive, raftstate.Region{}), want)
			if p := details[problem.Hole](t, res.Plan.Problems); len(want) == 0 || len(p) != 1 ||
				p[0].Adopted.Total() < int64(len(want)) {
				t.Errorf("%d rows; %+v", len(want), p)
			}
			if c := res.Plan.Consistency; c.PartialCount > 0 {
				t.Errorf("%d transactions are called partial", c.PartialCount)
			}
		})
	}
}

// Two stores have leftovers of removed replicas in one hole. TiKV had begun to delete them: some
// values are gone, and their versions must not stay.
func TestLeftoversOfRemovedReplicasAreAdopted(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	a := &archive{name: "multi3-lost2", mem: fixtures.Mem(t, "multi3-lost2")}
	a.read(t, nil)
	s := a.survivors("/store0", "/store1")
	st := open(t, a.mem, "/store0")
	all := slices.DeleteFunc(st.LiveRegions(), func(r scan.Region) bool {
		return len(rowsIn(t, r.State.Region, st)) < 20
	})
	live := st.LiveRegions()
	must(t, st.Close())
	first, second := all[0], all[len(all)-1]
	hole := raftstate.Region{StartKey: first.State.Region.StartKey,
		EndKey: second.State.Region.EndKey}
	want := rowsOn(t, a.mem, s.survive[1:], second.State.Region)
	for i, dir := range s.survive {
		forge(t, a.mem, dir, func(e *regionedit.Edits) {
			for _, r := range live {
				q := r.State.Region
				if keyrange.Covers(hole.StartKey, hole.EndKey, q.StartKey, q.EndKey) {
					loseRecords(t, e, r.ID)
					lower, upper := r.Bounds()
					for _, cf := range []string{scan.CFDefault, scan.CFWrite, scan.CFLock} {
						if r.ID != []uint64{first.ID, second.ID}[i] ||
							i == 0 && cf == scan.CFDefault {
							eraseAll(t, e, cf, lower, upper)
						}
					}
				}
			}
		})
	}
	res, err := together(t, fixtures.Disk(a.mem), s, s.options(0))
	must(t, err)
	wantRows(t, rowsOn(t, a.mem, s.survive, second.State.Region), want)
	// rowsOn fails at a version without its value.
	if len(rowsOn(t, a.mem, s.survive, first.State.Region)) == 0 ||
		len(details[problem.Hole](t, res.Plan.Problems)) != 2 {
		t.Error("the hole is not divided between both stores")
	}
}

// On a fleet, apply refuses an empty region over rows that nobody was asked about, also on a store
// that gets no new region. With the answers, the plan keeps them.
func TestFleetKeepsRowsWithoutRecords(t *testing.T) {
	t.Parallel()
	s, mem := five(t, "/store0", "/store1")
	old := regionOn(t, mem, "/store1", 61)
	want := rowsOn(t, mem, s.survive, old)
	forge(t, mem, "/store1", func(e *regionedit.Edits) { loseRecords(t, e, 61) })
	f := &fleet{t: t, s: s, fs: mem, o: s.options(0)}
	files := f.collect(".report", collect.Options{})
	p := f.plan(files)
	res, err := f.apply(p, "/store1")
	wantRefusal(t, err, "rows-deleted")
	if d := details[problem.RowsDeleted](t, res.Problems); len(d) != 1 || !d[0].Empty ||
		d[0].Rows.Total() != 98 {
		t.Errorf("%+v", d)
	}
	p = f.plan(append(files, f.collect(".answers",
		collect.Options{Questions: p.AllQuestions(), PlanID: p.PlanID})...))
	for _, dir := range s.survive {
		_, err := f.apply(p, dir)
		must(t, err)
	}
	wantRows(t, rowsOn(t, mem, s.survive, old), want)
}

// tombstone counts the rows that it deletes, or that it cannot compare.
func TestTombstoneCountsRows(t *testing.T) {
	t.Parallel()
	_, mem := five(t)
	drop := func(dir string, id uint64) (*agent.Result, error) {
		return edits.Regions(t.Context(), fixtures.Disk(mem), dir, scan.Options{},
			regionedit.Options{
				Command: regionedit.Tombstone, Args: regionedit.Args{Regions: []uint64{id}},
				DryRun: true})
	}
	res, err := drop("/store1", 61)
	wantRefusal(t, err, "rows-not-compared")
	// 98 rows are in the data. One more is in entry 584, which may be committed.
	if p := details[problem.RowsNotCompared](t, res.Problems); len(p) != 1 ||
		p[0].Rows.Total() != 99 || len(p[0].Others) != 2 {
		t.Errorf("%+v", p)
	}
	r := regionOn(t, mem, "/store1", 61)
	forge(t, mem, "/store1", func(e *regionedit.Edits) {
		loseRecords(t, e, 61)
		r.ID = 2001
		layEmpty(t, e, r)
	})
	res, err = drop("/store1", 2001)
	wantRefusal(t, err, "last-replica")
	if p := details[problem.RowsDeleted](t, res.Problems); len(p) != 1 || p[0].Rows.Total() != 98 {
		t.Errorf("%+v", p)
	}
}

// mend relies on a majority of whole replicas. Their records are whole, but another tool has taken
// all versions but the oldest from their rows. The loss check refuses to delete the rows that only
// this store has.
func TestMendComparesRows(t *testing.T) {
	t.Parallel()
	s := damaged(t, "v857-power3", cuts(flip("/store1/db/000024.sst", .4)))
	mem := s.copyOf(t)
	run := func() (*agent.Result, error) {
		return mends.Run(t.Context(), fixtures.Disk(mem), "/store1",
			mends.Options{Stores: []string{"/store0", "/store2"}, DryRun: true})
	}
	if res, err := run(); err != nil || len(res.Problems) > 0 {
		t.Fatal(res, err)
	}
	for _, dir := range []string{"/store0", "/store2"} {
		forge(t, mem, dir, func(e *regionedit.Edits) {
			keys := keysIn(t, e, scan.CFWrite, []byte("zt"), []byte("zu"))
			row := func(key []byte) []byte { return key[:len(key)-8] }
			for i, older := range keys[1:] {
				if bytes.Equal(row(keys[i]), row(older)) {
					forgeRecord(t, e, scan.CFWrite, ikey.KindDelete, keys[i], nil)
				}
			}
		})
	}
	res, err := run()
	wantRefusal(t, err, "rows-deleted")
	if p := details[problem.RowsDeleted](t, res.Problems); len(p) != 1 || p[0].Rows.Total() == 0 {
		t.Errorf("%+v", p)
	}
}
