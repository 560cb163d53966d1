package quorum

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/losscheck"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// lossChecked plans as the scripts of a fleet do: again and again, until no question is left.
func (f *fleet) lossChecked() (p *plan.Plan, rounds int) {
	f.t.Helper()
	ctx, fs := f.t.Context(), fixtures.Disk(f.fs)
	var in report.Input
	for o := (agent.CollectOptions{Threads: 2, Say: f.t.Logf}); ; rounds++ {
		o.Now, o.ToTS, o.SafePoint = now, f.o.ToTS, f.o.SafePoint
		for _, dir := range f.s.survive {
			must(f.t, collect.WriteFile(fs, "/lines", func(w io.Writer) error {
				s, err := agent.Collect(ctx, w, scan.Options{}, o,
					func(so scan.Options) (*scan.Store, error) { return scan.Open(fs, dir, so) })
				must(f.t, err)
				return s.Close()
			}))
			must(f.t, collect.ReadFile(fs, "/lines", &in))
		}
		must(f.t, in.Close())
		sum, err := repair.PlanReports(ctx, &in, f.o, deletedrows.Options{})
		must(f.t, err)
		must(f.t, agent.WritePlan(fs, "/plan.json", sum.Plan))
		p, err := agent.ReadPlan(fs, "/plan.json")
		must(f.t, err)
		if len(p.AllQuestions()) == 0 || rounds > 8 {
			return p, rounds
		}
		o.Plan, o.PlanID, o.Questions = p, p.PlanID, p.AllQuestions()
	}
}

// layHeir lays an empty region over region 61 that no record tells from its heir.
func layHeir(t *testing.T, mem *vfs.MemFS) {
	r := regionOn(t, mem, "/store1", 61)
	r.ID, r.Epoch.ConfVer, r.Epoch.Version = 2001, r.Epoch.ConfVer+6, r.Epoch.Version+5
	forge(t, mem, "/store0", func(e *regionedit.Edits) { layEmpty(t, e, r) })
}

// A fleet gets the verdict of recover, before any store is changed.
func TestFleetComparesRows(t *testing.T) {
	t.Parallel()
	for i, c := range []struct {
		name    string
		dirs    []string
		hurt    func(*testing.T, *vfs.MemFS)
		winners map[uint64]uint64
		lost    int64
	}{
		{"an empty region looks like an heir", []string{"/store0", "/store1"}, layHeir, nil, 99},
		{"the old replica wins", []string{"/store0", "/store1"}, layHeir,
			map[uint64]uint64{61: 8}, 0},
		{"stores are lost", []string{"/store0", "/store1", "/store2"},
			func(*testing.T, *vfs.MemFS) {}, nil, 0},
	} {
		if !fixtures.Takes(i, 3) {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			s, mem := five(t, c.dirs...)
			c.hurt(t, mem)
			f := &fleet{t: t, s: s, fs: s.copyOf(t), o: s.plain()}
			f.o.Winners = c.winners
			p, rounds := f.lossChecked()
			got := details[problem.RowsDeleted](t, p.Problems)
			res, _ := together(t, fixtures.Disk(mem), s, f.o)
			want := details[problem.RowsDeleted](t, storeProblems(res))
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("recover and plan differ:\n%s", diff)
			}
			if !p.RowsCompared || rounds > 4 || len(got) != replicastate.Btoi(c.lost > 0) ||
				c.lost > 0 && got[0].Rows.Total() != c.lost {
				t.Fatalf("compared: %v, after %d rounds; %+v", p.RowsCompared, rounds, got)
			}
			for _, dir := range s.survive {
				if res, err := f.apply(p, dir); (err != nil) != (c.lost > 0) {
					t.Errorf("apply on %s: %v", dir, err)
				} else if err == nil && len(res.Problems) > 0 {
					t.Errorf("apply on %s: %+v", dir, res.Problems)
				}
			}
		})
	}
}

// The reports give the loss check a packed region if it asks for one of its keys.
func TestLossCheckGetsPackedRegions(t *testing.T) {
	t.Parallel()
	fs, in := fixtures.Disk(fixtures.Mem(t, "multi3-lost2")), new(report.Input)
	s, err := agent.Collect(t.Context(), &report.LineWriter{Add: in.Add}, scan.Options{},
		agent.CollectOptions{Threads: 1, Say: t.Logf},
		func(so scan.Options) (*scan.Store, error) { return scan.Open(fs, "/store0", so) })
	must(t, err)
	must(t, errors.Join(s.Close(), in.Close()))
	if in.Packed.Len() == 0 {
		t.Fatal("no region is packed")
	}
	for r := range in.Packed.Regions() {
		has := func(keys ...raftstate.Key) bool {
			return slices.ContainsFunc(losscheck.Affected(in, new(plan.Plan), keys).Peers,
				func(p *report.PeerReport) bool { return p.RegionID == r.ID })
		}
		keys := r.Live[0].Region
		_, hasSchema := report.DefinitionKeys()[0].Cut(keys.StartKey, keys.EndKey)
		if has() != hasSchema || !has(keys.StartKey) {
			t.Errorf("region %d: %v without a key, or missing with its first one", r.ID, has())
		}
	}
}

// A store returns after the cluster was repaired without it. The operator has to accept that only
// if it has rows that the others lack.
func TestReturnedStore(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	for _, c := range []struct {
		kept, returns string
		loses         bool
	}{{"/store0", "/store2", false}, {"/store2", "/store0", true}} { // store2 died first
		a := &archive{name: "multi3-lost2", mem: fixtures.Mem(t, "multi3-lost2")}
		a.read(t, nil)
		first := a.survivors(c.kept)
		_, err := together(t, fixtures.Disk(a.mem), first, first.options(0))
		must(t, err)
		s := a.survivors(c.kept, c.returns)
		want := rowsOn(t, a.mem, first.survive, raftstate.Region{})
		f := &fleet{t: t, s: s, fs: s.copyOf(t), o: s.plain()}
		f.o.PlanID = "second"
		p, _ := f.lossChecked()
		res, err := together(t, fixtures.Disk(a.mem), s, f.o)
		for _, p := range []*plan.Plan{p, res.Plan} {
			x := details[problem.ReturnedStore](t, p.Problems)
			if len(x) != 1 || x[0].RowsKept == c.loses || (len(p.Blocking()) > 0) != c.loses {
				t.Errorf("%s returns: %+v; %+v", c.returns, x,
					details[problem.RowsDeleted](t, p.Problems))
			}
		}
		if c.loses {
			wantRefusal(t, err, "returned-store")
			continue
		}
		must(t, err)
		wantRows(t, rowsOn(t, a.mem, s.survive, raftstate.Region{}), want)
	}
}

// twin is a store under another id. It counts the questions about rows, and the rows that it sends.
type twin struct {
	rpc.Client
	id          uint64
	behind      bool
	calls, rows int
	wanted      []raftstate.Key // of the last Describe
}

func (s *twin) Ask(ctx context.Context, c rpc.Call) error {
	if _, aboutRows := c.Arg.(report.RowQuery); aboutRows {
		s.calls++
	}
	c.Out = io.MultiWriter(&report.LineWriter{Add: func([]byte) error { s.rows++; return nil }},
		c.Out)
	err := s.Client.Ask(ctx, c)
	if d, ok := c.Answer.(*losscheck.Description); ok {
		d.StoreID, d.Partial, s.wanted = s.id, true, c.Arg.([]raftstate.Key)
		for i := range d.Replicas {
			if r := &d.Replicas[i]; s.behind {
				r.Applied--
				r.Last = r.Applied
			}
			d.Replicas[i].Commit = d.Replicas[i].Applied
		}
	}
	return err
}

// twins are two copies of one store. A plan deletes all replicas of /old, and keeps those of /new.
type twins struct {
	t         *testing.T
	mem       *vfs.MemFS
	toTS      mvcc.TS
	safePoint mvcc.TS
	behind    bool    // /new has not applied the last entry of /old
	schema    []int64 // the tables that both stores know
	onlyOld   []int64 // more tables of /old
	partial   bool    // damage may hide other tables
	// split is the share of each store in a schema of several regions, and losses that of the plan.
	split  *report.SplitSchema
	losses *plan.Losses
	// firstKey, if set, cuts the start off the first region of both stores.
	firstKey raftstate.Key
}

func newTwins(t *testing.T) *twins {
	w := &twins{t: t, mem: fixtures.Mem(t, "multi3-lost2"), safePoint: 1}
	must(t, w.mem.Rename("/store0", "/old"))
	_, err := vfs.Clone(w.mem, w.mem, "/old", "/new")
	must(t, err)
	return w
}

// lost returns how many rows the loss check misses, and what it has asked of /new.
func (w *twins) lost() (rows int64, kept *twin) {
	answering := func(store *scan.Store, tables []int64) losscheck.Local {
		s := losscheck.Schema{Partial: w.partial, Split: w.split}
		for _, id := range tables {
			s.Tables = append(s.Tables, report.TableName{ID: id})
		}
		for i, r := range store.Regions {
			if len(r.State.Region.StartKey) == 0 {
				store.Regions[i].State.Region.StartKey = w.firstKey
			}
		}
		return losscheck.Local{Store: store,
			Schema: func(context.Context) (losscheck.Schema, error) { return s, nil }}
	}
	const old = 900
	gone, stays := open(w.t, w.mem, "/old"), open(w.t, w.mem, "/new")
	defer gone.Close()
	defer stays.Close()
	stores := []*twin{
		{Client: rpc.NewLocal("/old", answering(gone, slices.Concat(w.schema, w.onlyOld))),
			id: old},
		{Client: rpc.NewLocal("/new", answering(stays, w.schema)),
			id: stays.Ident.StoreID, behind: w.behind}}
	var drop []plan.Action
	for _, r := range gone.LiveRegions() {
		drop = append(drop, plan.Action{Kind: plan.ActionTombstone, RegionID: r.ID})
	}
	found, err := losscheck.Check(w.t.Context(), losscheck.Repair{SafePoint: w.safePoint,
		Plan:   &plan.Plan{ToTS: w.toTS, Losses: w.losses},
		Stores: []losscheck.Member{{Store: stores[0], Actions: drop}, {Store: stores[1]}}})
	must(w.t, err)
	for _, p := range found[old] {
		rows += p.(*problem.RowsDeleted).Rows.Total()
	}
	return rows, stores[1]
}

func (w *twins) put(dir, cf string, key, value []byte) {
	forge(w.t, w.mem, dir, func(e *regionedit.Edits) {
		forgeRecord(w.t, e, cf, ikey.KindPut, key, value)
	})
}

func (w *twins) commit(dir string, key []byte, start, commit mvcc.TS) {
	w.put(dir, scan.CFWrite, mvcc.DataKey(key, commit), mvcc.Write{Type: mvcc.WritePut,
		StartTS: start, HasShortValue: true, ShortValue: []byte("v")}.Append(nil))
}

func (w *twins) want(what string, rows int64) {
	w.t.Helper()
	if got, _ := w.lost(); got != rows {
		w.t.Errorf("%s: %d rows are missed, want %d", what, got, rows)
	}
}

// rowOf returns a row key of table 7.
func rowOf(handle byte) []byte {
	return slices.Concat([]byte("t\x80\x00\x00\x00\x00\x00\x00\x07_r\x80"), make([]byte, 6),
		[]byte{handle})
}

// Equal replicas cost one call, whatever their number. One changed row costs the rows of a digest.
func TestLossCheckSendsFewRows(t *testing.T) {
	t.Parallel()
	w := newTwins(t)
	w.behind = true // neither store's unapplied entries count
	if rows, s := w.lost(); rows != 0 || s.calls != 1 || s.rows != 0 {
		t.Errorf("equal: %d rows are missed, after %d calls and %d rows", rows, s.calls, s.rows)
	}
	w.commit("/old", rowOf(1), 10, 11)
	w.commit("/new", rowOf(1), 8, 9)
	if rows, s := w.lost(); rows != 1 || s.calls != 2 || s.rows != 1 {
		t.Errorf("%d rows are missed, after %d calls and %d rows", rows, s.calls, s.rows)
	}
}

// Readers get more than the newest committed version of a row.
func TestLossCheckKeepsOlderVersions(t *testing.T) {
	t.Parallel()
	w := newTwins(t)
	w.commit("/old", rowOf(1), 10, 11)
	w.commit("/new", rowOf(1), 20, 21)
	w.want("the same log: the safe point may be higher than known", 0)
	w.behind = true
	w.want("a read at 15", 1)
	w.toTS = 15
	w.want("a rewind to 15", 1)
	w.toTS, w.safePoint = 0, 21
	w.want("no read before 21", 0)
}

func TestLossCheckKeepsCommittedLocks(t *testing.T) {
	t.Parallel()
	w := newTwins(t)
	w.behind = true
	w.put("/old", scan.CFLock, mvcc.LockKey(rowOf(2)), records.Lock(mvcc.Lock{Type: mvcc.LockPut,
		Primary: rowOf(1), StartTS: 10, HasShortValue: true, ShortValue: []byte("v")}))
	w.want("the transaction has not committed", 0)
	w.commit("/new", rowOf(1), 10, 11)
	w.want("its primary key has", 1)
	// Reports describe a healthy region only if the loss check asks for one of its keys.
	primary := []raftstate.Key{mvcc.EncodeBytes(nil, rowOf(1))}
	if _, s := w.lost(); !cmp.Equal(s.wanted, primary) {
		t.Errorf("the loss check has asked for the replicas of %s, want %s", s.wanted, primary)
	}
	w.toTS = 10
	w.want("after T", 0)
	w.toTS = 0
	w.commit("/new", rowOf(2), 10, 11)
	w.want("the other replica has resolved the lock", 0)
}

// TiKV deletes the rows of a dropped table without a trace. Only a newer schema without the table
// shows that, and only for rows below the safe point.
func TestLossCheckKnowsDroppedTables(t *testing.T) {
	t.Parallel()
	w := newTwins(t)
	w.behind, w.safePoint = true, 100
	w.commit("/old", rowOf(1), 10, 11)
	for _, c := range []struct {
		what   string
		schema []int64
		lost   int64
	}{
		{"no schema", nil, 1},
		{"the table is in the schema", []int64{7, 8}, 1},
		{"the schema is older than the table", []int64{6, 1<<48 - 2}, 1},
		{"dropped", []int64{6, 8}, 0},
	} {
		w.schema = c.schema
		w.want(c.what, c.lost)
	}
	w.onlyOld = []int64{7}
	w.want("the other store has missed a FLASHBACK TABLE", 1)
	w.onlyOld, w.firstKey = nil, raftstate.Key("mDB:5")
	w.want("a report of 0.5.0 does not say that it has only a part of the schema", 1)
	w.firstKey, w.partial = nil, true
	w.want("its definition may be unreadable", 1)
	w.partial, w.safePoint = false, 5
	w.want("FLASHBACK TABLE can bring it back", 1)
}

// In a schema of several regions, a table is dropped only if all these regions were read, and none
// of them may end before the rows.
func TestLossCheckDoubtsASplitSchema(t *testing.T) {
	t.Parallel()
	w := newTwins(t)
	w.behind, w.safePoint, w.schema = true, 100, []int64{6, 8}
	w.commit("/old", rowOf(1), 10, 11)
	all, border := report.DefinitionKeys(), raftstate.Key("mDB:5")
	secondRegion, _ := all[0].Cut(border, nil)
	complete := plan.MissingWrites{Fate: plan.FateComplete}
	for _, c := range []struct {
		what   string
		read   []keyrange.Span
		second plan.MissingWrites // what the second region may lack
		lost   int64
	}{
		{"all was read", all, complete, 0},
		{"the first region is elsewhere", []keyrange.Span{secondRegion, all[1]}, complete, 1},
		{"the databases are elsewhere", all[:1], complete, 1},
		{"a region ends after the row", all, plan.MissingWrites{Fate: plan.FatePossible, Since: 20},
			0},
		{"a region ends before the row", all, plan.MissingWrites{Fate: plan.FatePossible, Since: 5},
			1},
	} {
		w.split = &report.SplitSchema{Read: c.read}
		w.losses = &plan.Losses{Ranges: []plan.LossRange{
			{Span: keyrange.Span{End: border}, MissingWrites: complete},
			{Span: keyrange.Span{Start: border}, MissingWrites: c.second}}}
		w.want(c.what, c.lost)
	}
}
