package quorum

import (
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
	"github.com/tikv-repair/tikv-repair/tests/viewdump"
)

// shortBy cuts the last n bytes off a file.
func shortBy(path string, n int) func(testing.TB, *vfs.MemFS) {
	return func(t testing.TB, mem *vfs.MemFS) {
		change(t, mem, path, func(b []byte) []byte { return b[:len(b)-n] })
	}
}

// zeroed overwrites the end of the data in a preallocated raft log.
func zeroed(path string, n int) func(testing.TB, *vfs.MemFS) {
	return func(t testing.TB, mem *vfs.MemFS) { shorten(t, mem, path, n, true) }
}

// damages are damaged clusters that one recover repairs.
var damages = []struct {
	what, name string
	accept     string // the problems that have to be accepted, by name
	lost       int    // rows that are on no disk any more
	do         []func(testing.TB, *vfs.MemFS)
}{
	{"a block of a table", "v857-power3", "", 0, cuts(flip("/store1/db/000024.sst", .4))},
	{"a block of region records", "v857-power3", "", 0, cuts(flip("/store1/db/000033.sst", .3))},
	{"a table on two stores", "v857-power3", "", 0,
		cuts(gone("/store0/db/000024.sst"), gone("/store1/db/000024.sst"))},
	{"a write-ahead log", "v857-power3", "", 0, cuts(flip("/store1/db/000004.log", .9))},
	{"a table here and a write-ahead log there", "v857-power3", "", 0,
		cuts(flip("/store0/db/000024.sst", .4), flip("/store1/db/000004.log", .9))},
	// The whole copies lag behind. They get the last entries from the logs of the others.
	{"two write-ahead logs", "multi3-merging-late", "", 0,
		cuts(flip("/store0/db/000004.log", .8), flip("/store1/db/000004.log", .8))},
	// The raft logs begin behind the data, but their files still have the compacted entries.
	{"the ends of all write-ahead logs", "multi3-merging-late", "", 0,
		cuts(shortBy("/store0/db/000004.log", 137379), shortBy("/store1/db/000004.log", 137775),
			shortBy("/store2/db/000004.log", 137036))},
	{"raft logs on two stores", "v857-power3", "", 0,
		cuts(zeroed("/store1/raft-engine/0000000000000001.raftlog", 3000),
			zeroed("/store2/raft-engine/0000000000000001.raftlog", 2800))},
	{"a MANIFEST and a table", "v857-power3", "", 0, cuts(gone("/store0/db/CURRENT"),
		flip("/store1/db/000024.sst", .4))},
	// One region lacks rows on each store. The three copies have all of them.
	{"another block on each store", "v857-power3", "", 0,
		cuts(flip("/store0/db/000024.sst", .1), flip("/store1/db/000024.sst", .7),
			flip("/store2/db/000027.sst", .4))},
	// Only the raft logs have the rows.
	{"a table on all stores", "v857-power3", "", 0,
		cuts(gone("/store0/db/000024.sst"), gone("/store1/db/000024.sst"),
			gone("/store2/db/000024.sst"))},
	{"the same block on all stores", "v857-power3", "", 0,
		cuts(flip("/store0/db/000024.sst", .4), flip("/store1/db/000024.sst", .4),
			flip("/store2/db/000024.sst", .4))},
	{"a MANIFEST", "multi3-merging-late", "", 0, cuts(gone("/store0/db/MANIFEST-000005"))},
}

// damaged is a cluster that was read before its files were damaged.
func damaged(t testing.TB, name string, damage []func(testing.TB, *vfs.MemFS)) subset {
	t.Helper()
	a := undamaged(t, name)
	for _, d := range damage {
		d(t, a.mem)
	}
	return a.survivors(a.dirs...)
}

// One command repairs damaged stores together with the others: TiKV starts on all of them, and
// clients find every row. Then undo gives each damaged file back.
func TestRecoverHealsDamagedStores(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	served := map[string]map[row]bool{}
	for _, c := range damages {
		t.Run(strings.ReplaceAll(c.what, " ", "-"), func(t *testing.T) {
			if served[c.name] == nil {
				served[c.name], _ = servedAfter(t, c.name, "", nil)
			}
			want := served[c.name]
			s := damaged(t, c.name, c.do)
			mem := s.copyOf(t)
			o := s.options(0)
			o.Forced = nil
			res, accepted, err := accept(t, mem, s, o)
			must(t, err)
			if got := strings.Join(accepted, " "); got != c.accept {
				t.Errorf("the problems %q had to be accepted, want %q", got, c.accept)
			}
			r := s.look(t, mem, res.Plan)
			r.comesUp(t)
			got, lost := r.served(t), 0
			r.close(t)
			for x := range want {
				if got[x] {
					continue
				}
				lost++
				if lossAt(res.Plan, x.key, 0) == "" {
					t.Errorf("the row %X is lost without a word", x.key)
				}
			}
			if named := res.Plan.Loss(); lost == 0 && len(named.Of(plan.FateLost)) > 0 ||
				c.accept == "" && len(named.Of(plan.FatePossible)) > 0 &&
					!strings.Contains(c.what, "raft logs") {
				t.Errorf("%d rows are lost, and the plan names %+v", lost, named.Tables)
			}
			if lost != c.lost {
				t.Errorf("%d of %d rows are lost, want %d", lost, len(want), c.lost)
			}
			again, err := together(t, fixtures.Disk(mem), s, o)
			if err != nil || again.State != commit.StateUnchanged {
				t.Errorf("a second run: %+v, %v", again, err)
			}
			s.undo(t, mem, res.Plan)
		})
	}
}

// older replaces the write-ahead logs of a store by their state some seconds before.
func older(dir string) func(testing.TB, *vfs.MemFS) {
	return func(t testing.TB, mem *vfs.MemFS) {
		for _, n := range []string{"28", "31"} {
			name := dir + "/db/0000" + n + ".log"
			change(t, mem, name, func([]byte) []byte {
				return fixtures.File(t, "v857-power3-nosst", name[1:])
			})
		}
	}
}

// A store has lost the records of its regions with the end of its write-ahead log, and still has
// their raft logs. TiKV would stop when it creates new replicas.
func TestLogsWithoutReplicas(t *testing.T) {
	for _, c := range []struct {
		name, store string
		damage      []func(testing.TB, *vfs.MemFS)
	}{
		{"multi5-lost3", "/store0", cuts(shortBy("/store0/db/000004.log", 5000))},
		// An unapplied split would create the region, but the plan deletes the replica that splits.
		{"v857-power3", "/store2", cuts(older("/store1"), older("/store2"))},
	} {
		s := damaged(t, c.name, c.damage)
		mem := s.copyOf(t)
		o := s.options(0)
		o.Forced = nil
		_, _, err := accept(t, mem, s, o)
		must(t, err)
		st := open(t, mem, c.store)
		defer st.Close()
		logged, err := st.Raft.Regions()
		must(t, err)
		for _, id := range logged {
			if !slices.ContainsFunc(st.Regions, func(r scan.Region) bool { return r.ID == id }) {
				t.Errorf("%s: region %d has a log, and no record", c.name, id)
			}
		}
	}
}

// Two stores have lost a split with the ends of their write-ahead logs. TiKV splits again, and goes
// on with the log that the new region has already: only there are its rows.
func TestLogBehindALostSplit(t *testing.T) {
	s := damaged(t, "multi3-lagging", cuts(shortBy("/store0/db/000020.log", 148414),
		shortBy("/store1/db/000020.log", 148240)))
	mem := s.copyOf(t)
	o := s.options(0)
	o.Forced = nil
	_, _, err := accept(t, mem, s, o)
	must(t, err)
	for _, dir := range []string{"/store0", "/store1"} {
		st := open(t, mem, dir)
		first, last, _, err := st.Raft.Bounds(65)
		must(t, err)
		if first != 6 || last < 35 {
			t.Errorf("%s has entries %d to %d of region 65", dir, first, last)
		}
		must(t, st.Close())
	}
}

// With --quick, a damaged block may not be seen, and the result says so. A missing table always is.
func TestQuickRecover(t *testing.T) {
	for _, c := range []struct {
		damage []func(testing.TB, *vfs.MemFS)
		state  string
		unread bool
	}{
		{nil, commit.StateUnchanged, true},
		// After any damage, all stores are read again, and all their files.
		{cuts(flip("/store1/db/000024.sst", .4)), commit.StateDryRun, false},
		{cuts(gone("/store1/db/000024.sst")), commit.StateDryRun, false},
	} {
		s := damaged(t, "v857-power3", c.damage)
		o := s.options(0)
		o.Forced = nil
		res, err := repair.Cluster(t.Context(),
			repairs.Local(fixtures.Disk(s.mem), s.survive, scan.Options{}),
			repair.ClusterOptions{Command: "recover", Now: now, Threads: 2, Version: "test",
				Plan: o, DryRun: true, Quick: true})
		if err != nil || res.State != c.state || res.Unread != c.unread {
			t.Errorf("want %s: %+v, %v", c.state, res, err)
		}
	}
}

// The power goes off while damaged stores are repaired together. The same command then finishes, or
// undo gives the damaged files back.
func TestHealingInterrupted(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	t.Run("one store is whole", func(t *testing.T) {
		interruptHealing(t, damaged(t, "v857-power3", cuts(flip("/store0/db/000024.sst", .4),
			flip("/store1/db/000004.log", .9), gone("/store1/db/000024.sst"))))
	})
	t.Run("region records are borrowed", func(t *testing.T) {
		interruptHealing(t, damaged(t, "v857-power3", cuts(flip("/store2/db/000033.sst", .3))))
	})
	t.Run("copies complete each other", func(t *testing.T) {
		interruptHealing(t, damaged(t, "v857-power3", cuts(flip("/store0/db/000024.sst", .1),
			flip("/store1/db/000024.sst", .7), flip("/store2/db/000027.sst", .4))),
			"unreadable-keys")
	})
}

func interruptHealing(t *testing.T, s subset, accept ...string) {
	o := s.options(0)
	o.Forced = accept
	durable := func() *vfs.MemFS {
		mem := vfs.NewCrashableMem()
		for _, d := range s.survive {
			_, err := vfs.Clone(s.mem, mem, d, d, vfs.CloneSync)
			must(t, err)
			must(t, fsys.SyncDir(fixtures.Disk(mem), d))
		}
		must(t, fsys.SyncDir(fixtures.Disk(mem), "/"))
		return mem
	}
	var writes atomic.Int64
	whole := durable()
	before := s.trees(t, whole, false)
	res, err := together(t, fixtures.FailFrom(whole, 0, &writes), s, o)
	must(t, err)
	rows := func(mem *vfs.MemFS, p *plan.Plan) map[row]bool {
		r := s.look(t, mem, p)
		defer r.close(t)
		r.comesUp(t)
		return r.served(t)
	}
	want := rows(whole, res.Plan)
	step := writes.Load()/60 + 1
	for n := int64(1); n <= writes.Load(); n += step {
		if !fixtures.Takes(int(n/step), 7) {
			continue
		}
		mem := durable()
		if _, err := together(t, fixtures.FailFrom(mem, n, new(atomic.Int64)), s, o); err == nil {
			continue // a write that does not matter, such as a note
		}
		again := mem.CrashClone(vfs.CrashCloneCfg{})
		res, err := together(t, fixtures.Disk(again), s, o)
		if err != nil {
			t.Errorf("again after write %d: %v\nnext: %s", n, err, errs.Next(err))
			continue
		}
		if !maps.Equal(rows(again, res.Plan), want) {
			t.Errorf("again after write %d: other rows are served", n)
		}
		back := mem.CrashClone(vfs.CrashCloneCfg{})
		for _, dir := range s.survive {
			txs, err := journal.List(fixtures.Disk(back), dir)
			must(t, err)
			if slices.ContainsFunc(txs, func(tx *journal.Tx) bool { return tx.J.State != "" }) {
				if _, err := undo.Undo(fixtures.Disk(back), dir,
					undo.Options{}); err != nil {
					t.Errorf("undo of %s after write %d: %v\nnext: %s", dir, n, err,
						errs.Next(err))
				}
			}
		}
		same(t, "undo", s.trees(t, back, false), before)
	}
}

// The raft directory of a store is missing. Only the operator knows whether it is lost for good.
func TestLostRaftDirectory(t *testing.T) {
	fixtures.Long(t)
	s := damaged(t, "v857-power3", nil)
	mem := s.copyOf(t)
	must(t, mem.RemoveAll("/store1/raft-engine"))
	o := s.options(0)
	o.Forced = nil
	to := repair.ClusterOptions{Command: "recover", Now: now, Threads: 2, Version: "test", Plan: o}
	var so scan.Options
	_, err := repair.Cluster(t.Context(), repairs.Local(fixtures.Disk(mem), s.survive, so), to)
	if next := errs.Next(err); !strings.Contains(next, "the same command with --raft-lost") {
		t.Errorf("%v; next: %s", err, next)
	}
	so.Overrides.RaftLost = true
	res, err := repair.Cluster(t.Context(), repairs.Local(fixtures.Disk(mem), s.survive, so), to)
	must(t, err)
	r := s.look(t, mem, res.Plan)
	defer r.close(t)
	r.comesUp(t)
	want, _ := servedAfter(t, "v857-power3", "", nil)
	got := r.served(t)
	for x := range want {
		if !got[x] {
			t.Errorf("the row %X is lost", x.key)
		}
	}
}

// Damage has taken locks of an async commit that had begun at other keys. If its primary lock
// stayed, every client that meets the transaction would fail: "commit TS mismatch in async commit
// recovery".
func TestHalfCommittedTransactions(t *testing.T) {
	const log = "/raft-engine/0000000000000001.raftlog"
	s := damaged(t, "multi3-lost2", cuts(zeroed("/store0"+log, 9000), zeroed("/store2"+log, 9000),
		shortBy("/store0/db/000004.log", 380291), shortBy("/store1/db/000004.log", 1063951),
		shortBy("/store2/db/000004.log", 1056990)))
	mem := s.copyOf(t)
	o := s.options(0)
	o.Forced = nil
	res, _, err := accept(t, mem, s, o)
	must(t, err)
	r := s.look(t, mem, res.Plan)
	defer r.close(t)
	leaders, _ := r.after.leaders()
	r.settle(t, leaders)
	evidence := func(user []byte) *scan.Evidence {
		for _, h := range leaders {
			if h.covers(string(user)) {
				ev, err := r.stores[h.store].Evidence()
				must(t, err)
				return ev
			}
		}
		t.Fatalf("nobody leads the key %X", user)
		return nil
	}
	seen := 0
	for _, h := range leaders {
		locks, err := viewdump.Locks(r.stores[h.store])
		must(t, err)
		for _, at := range locks {
			if !h.covers(string(at.User)) || len(at.Locks) != 1 || !at.Locks[0].AsyncCommit {
				continue
			}
			ended, lost := 0, 0
			for _, key := range at.Locks[0].Secondaries {
				ev := evidence(key)
				_, _, found, err := ev.WriteByStart(key, at.Locks[0].StartTS)
				must(t, err)
				own, err := ev.LockOf(key)
				must(t, err)
				must(t, ev.Close())
				if found {
					ended++
				} else if !slices.ContainsFunc(own, func(l mvcc.Lock) bool {
					return l.StartTS == at.Locks[0].StartTS
				}) {
					lost++
				}
			}
			seen++
			if ended > 0 && lost > 0 {
				t.Errorf("nobody can end the transaction of %X: %d keys committed, %d are lost",
					at.User, ended, lost)
			}
		}
	}
	if seen == 0 {
		t.Log("no async commit is left")
	}
}
