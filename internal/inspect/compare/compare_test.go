package compare

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/records"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

func openAll(t *testing.T, fs fsys.FS, dirs ...string) (out []*scan.Store) {
	t.Helper()
	for _, dir := range dirs {
		s, err := scan.Open(fs, dir, scan.Options{Mode: fsys.LockShared})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close() })
		out = append(out, s)
	}
	return out
}

// copies opens one store several times, as stores 1, 2, 3.
func copies(t *testing.T, fs fsys.FS, n int) []*scan.Store {
	t.Helper()
	all := openAll(t, fs, []string{"/data", "/data", "/data"}[:n]...)
	for i, s := range all {
		s.Ident.StoreID = uint64(i + 1)
	}
	return all
}

func attached(s *scan.Store) rpc.Client {
	l := rpc.NewLocal(s.Layout.Dir)
	Attach(l, s, 2)
	return l
}

func run(t *testing.T, stores []*scan.Store, o Options) *Result {
	t.Helper()
	o.Threads = 2
	if o.Now.IsZero() {
		o.Now = time.Unix(1_800_000_000, 0)
	}
	var all []rpc.Client
	for _, s := range stores {
		all = append(all, attached(s))
	}
	c, err := cluster.Open(t.Context(), all, cluster.Options{Applied: true})
	if err != nil {
		t.Fatal(err)
	}
	catalog, err := (&export.Cluster{Snapshot: c.Unresolved()}).Catalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if catalog != nil {
		o.Schema = func(context.Context, mvcc.TS, []report.RegionStore) (Schema, error) {
			return catalog, nil
		}
	}
	r, err := compareCluster(t.Context(), c, o)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// Stores of real clusters, killed at different moments, have equal replicas, down to each old
// version: garbage collection had not run.
func TestUntouchedReplicasAreEqual(t *testing.T) {
	wants := map[string]struct{ equal, unclear int }{
		"multi3-lost2": {16, 0}, "multi5-lost3": {28, 0}, "multi3-dr-autosync": {12, 0},
		"multi4-dr-learner": {14, 0}, "multi3-ingest": {5, 0}, "multi3-merging-late": {13, 0},
		// Replicas lag behind splits and merges.
		"multi3-merging-early": {40, 0}, "v857-power3": {20, 0},
		// The other stores have truncated their logs too far.
		"multi3-lagging": {12, 4}, "v857-restored3": {21, 9}, "lost-promise": {15, 1},
	}
	for _, name := range fixtures.Some(2, slices.Sorted(maps.Keys(wants))) {
		want := wants[name]
		fs := memfs.New(fixtures.Mem(t, name))
		r := run(t, openAll(t, fs, fixtures.Stores(t, name)...), Options{SafePoint: 1})
		count := map[Outcome]int{}
		for _, g := range r.Regions {
			count[g.Verdict]++
			if g.Verdict == Differs {
				t.Errorf("%s: %+v", name, g)
			}
		}
		if count[Equal] != want.equal || count[Unclear] != want.unclear {
			t.Errorf("%s: %v, want %v", name, count, want)
		}
	}
}

// edit changes records of one store in memory.
type edit struct {
	t  *testing.T
	s  *scan.Store
	ov *rocks.Overlay
}

func (e edit) get(cf string, key []byte) []byte {
	v, _, ok, err := e.s.DB.CF(cf).Get(key)
	if !ok || err != nil {
		e.t.Fatalf("%s %X: %v, %v", cf, key, ok, err)
	}
	return v
}

func (e edit) put(cf string, key, value []byte) {
	if err := e.ov.Add(cf, ikey.KindPut, key, value); err != nil {
		e.t.Fatal(err)
	}
}

func (e edit) drop(cf string, key []byte) {
	if err := e.ov.Add(cf, ikey.KindDelete, key, nil); err != nil {
		e.t.Fatal(err)
	}
}

func short(value string, start mvcc.TS) []byte {
	return mvcc.Write{Type: mvcc.WritePut, StartTS: start, ShortValue: []byte(value),
		HasShortValue: true}.Append(nil)
}

// times names the timestamps of the tests.
var times = strings.NewReplacer(shop.Begin.String(), "T0", shop.T1.String(), "T1",
	shop.T2.String(), "T2", shop.T3.String(), "T3")

// summary has a line for each region that is not equal: the odd stores, and the copies of each key.
func summary(r *Result) string {
	var out []string
	for _, g := range r.Regions {
		if g.Verdict == Equal && g.Dropped == 0 {
			continue
		}
		s := string(g.Verdict)
		for _, o := range g.Odd {
			s += fmt.Sprintf(" %d×%d", o.Keys, o.StoreID)
		}
		if g.Undecided > 0 {
			s += fmt.Sprintf(" %d×?", g.Undecided)
		}
		if g.Dropped > 0 {
			s += fmt.Sprintf(" %d dropped", g.Dropped)
		}
		for _, row := range g.Rows {
			s += strings.TrimRight(": "+row.Table+" "+row.Row, " ")
			for _, c := range row.Copies {
				s += fmt.Sprintf(" %d", c.StoreIDs)
				switch {
				case len(c.Lock) > 0:
					s += "lock"
				case c.Version != nil:
					s += c.Version.Type + "@" + times.Replace(c.Version.CommitTS.String())
				case c.Value != nil:
					s += "value"
				}
				if len(c.Columns) > 0 && len(c.Columns) < 30 {
					s += " " + c.Columns
				}
			}
		}
		out = append(out, s)
	}
	return strings.Join(out, "\n")
}

// Three stores have the same data. Then store 2 is changed.
func TestDifferences(t *testing.T) {
	row := func(handle int64, ts mvcc.TS) []byte {
		return mvcc.DataKey(describe.TableRowKey(shop.Orders, handle), ts)
	}
	change := func(e edit) {
		e.put(scan.CFDefault, row(1, shop.T2-1), e.get(scan.CFDefault, row(1, shop.T1-1)))
	}
	dropped := mvcc.DataKey(describe.TableRowKey(8000, 5), shop.Begin)
	fs := memfs.New(shop.Mem(t))
	for _, c := range []struct {
		name      string
		safePoint mvcc.TS // 0: unknown
		stores    int
		change    func(e edit)
		want      string
	}{
		{"a changed value", 0, 3, change,
			"differs 1×2: Shop.orders id=1 [1 3]put@T2 plain=5 [2]put@T2 plain=70000"},
		{"two stores have no majority", 0, 2, change,
			"differs 1×?: Shop.orders id=1 [1]put@T2 plain=5 [2]put@T2 plain=70000"},
		{"a lost row", 0, 3, func(e edit) { e.drop(scan.CFWrite, row(8, shop.T2)) },
			"differs 1×2: Shop.orders id=8 [1 3]put@T2 [2]"},
		{"a lost change", 0, 3, func(e edit) { e.drop(scan.CFWrite, row(1, shop.T2)) },
			"differs 1×2: Shop.orders id=1 [1 3]put@T2 plain=5 [2]put@T1 plain=70000"},
		{"a lost deletion", 0, 3, func(e edit) { e.drop(scan.CFWrite, row(-7, shop.T2)) },
			"differs 1×2: Shop.orders id=-7 [1 3]delete@T2 [2]put@T1"},
		{"a lost value", 0, 3, func(e edit) { e.drop(scan.CFDefault, row(8, shop.T2-1)) },
			"differs 1×2: Shop.orders id=8 [1 3]put@T2 [2]put@T2"},
		{"an additional row", 0, 3, func(e edit) {
			e.put(scan.CFWrite, row(77, shop.T3), short("x", shop.T3-1))
		}, "differs 1×2: Shop.orders [1 3] [2]put@T3"},
		{"a lock", 0, 3, func(e edit) {
			e.put(scan.CFLock, mvcc.LockKey(describe.TableRowKey(shop.Orders, 8)),
				records.Lock(mvcc.Lock{Type: mvcc.LockDelete, StartTS: shop.T3}))
		}, "differs 1×2: Shop.orders [1 3] [2]lock"},
		{"an old version that was changed", 0, 3, func(e edit) {
			e.put(scan.CFWrite, row(1, shop.T1), short("x", shop.T1-1))
		}, "differs 1×2: Shop.orders id=1 [1 3]put@T1 [2]put@T1"},
		// Garbage collection works on each store by itself, up to the safe point.
		{"a collected version", 0, 3, func(e edit) {
			e.drop(scan.CFWrite, row(1, shop.T1))
			e.drop(scan.CFDefault, row(1, shop.T1-1))
		}, ""},
		{"the value of a version that is being collected", shop.T2, 3, func(e edit) {
			e.drop(scan.CFDefault, row(1, shop.T1-1))
		}, ""},
		{"a lost version above the safe point", shop.Begin, 3, func(e edit) {
			e.drop(scan.CFWrite, row(1, shop.T1))
		}, "differs 1×2: Shop.orders id=1 [1 3]put@T1 [2]"},
		{"a collected deletion", 0, 3, func(e edit) {
			e.drop(scan.CFWrite, row(-7, shop.T1))
			e.drop(scan.CFWrite, row(-7, shop.T2))
		}, ""},
		// TiKV also deletes the rows of a dropped table on each store by itself.
		{"a dropped table", 0, 3, func(e edit) { e.drop(scan.CFWrite, dropped) },
			"equal 1 dropped"},
		{"a dropped table above the safe point", 1, 3, func(e edit) {
			e.drop(scan.CFWrite, dropped)
		}, "differs 1×2: [1 3]put@T0 [2]"},
	} {
		stores := copies(t, fs, c.stores)
		ov := stores[1].DB.NewOverlay()
		c.change(edit{t, stores[1], ov})
		ov.Close()
		got := summary(run(t, stores, Options{SafePoint: cmp.Or(c.safePoint, mvcc.MaxTS), Rows: 3}))
		if got != c.want {
			t.Errorf("%s:\n%s\nwant\n%s", c.name, got, c.want)
		}
	}
}

// Raw data has no locks. Stores delete expired pairs by themselves.
func TestRawDifferences(t *testing.T) {
	for name, now := range map[string]int64{"raw-v1": 0, "raw-v1ttl": 0, "raw-v2": 0,
		"raw-v1ttl, expired": 1 << 40} {
		fixture, _, expired := strings.Cut(name, ",")
		stores := copies(t, memfs.New(fixtures.Mem(t, fixture)), 3)
		in, err := stores[1].DB.CF(scan.CFDefault).NewStream([]byte("z"), []byte("{"), nil)
		if err != nil {
			t.Fatal(err)
		}
		var key []byte // with a value that expires, if the test needs one
		for ok := in.First(); ok && key == nil; ok = in.Next() {
			_, expire, err := mvcc.ParseRawV1TTL(in.Value())
			if !expired || err == nil && expire != 0 {
				key = bytes.Clone(in.User())
			}
		}
		in.Close()
		ov := stores[1].DB.NewOverlay()
		edit{t, stores[1], ov}.drop(scan.CFDefault, key)
		ov.Close()
		want := "differs 1×2: [1 3]value [2]"
		switch {
		case expired:
			want = ""
		case fixture == "raw-v2":
			want += "value" // an older one
		}
		r := run(t, stores, Options{SafePoint: mvcc.MaxTS, Rows: 1, Now: time.Unix(now, 0)})
		if got := summary(r); key == nil || got != want {
			t.Errorf("%s: %q; want %q", name, got, want)
		}
	}
}

// Store 4 is far behind, and the logs of the others begin too late. They must have every row of
// store 4. A row that it lacks may be a newer one.
func TestReplicaBehind(t *testing.T) {
	const id = 10
	fs := memfs.New(fixtures.Mem(t, "multi3-lagging"))
	change := func(e edit, key, value []byte) {
		w, err := mvcc.ParseWrite(value)
		if err != nil {
			t.Fatal(err)
		}
		w.ShortValue = []byte("x")
		e.put(scan.CFWrite, key, w.Append(nil))
	}
	for _, c := range []struct {
		name   string
		store  uint64
		change func(e edit, key, value []byte)
		want   string
	}{
		// TiKV would replace the replica with a snapshot. It counts although the other two agree.
		{"a changed value", 4, change, "differs 1×4"},
		// Only the version on store 4 shows which of the other two is right.
		{"a changed value on another store", 1, change, "differs 1×1"},
		{"an additional row", 4, func(e edit, key, value []byte) {
			prefix, ts, _ := mvcc.SplitKey(key)
			user, _ := mvcc.UserKey(prefix)
			e.put(scan.CFWrite, mvcc.DataKey(append(user, 1), ts), value)
		}, "unclear"},
		{"an additional version", 4, func(e edit, key, value []byte) {
			prefix, _, _ := mvcc.SplitKey(key)
			e.put(scan.CFWrite, mvcc.AppendTS(prefix, mvcc.MaxTS-1), value)
		}, "differs 1×4"},
		{"a lost row", 4, func(e edit, key, _ []byte) { e.drop(scan.CFWrite, key) }, "unclear"},
	} {
		stores := openAll(t, fs, fixtures.Stores(t, "multi3-lagging")...)
		by := func(id uint64) *scan.Store {
			return stores[slices.IndexFunc(stores, func(s *scan.Store) bool {
				return s.Ident.StoreID == id
			})]
		}
		key, value := firstPut(t, by(4), id)
		ov := by(c.store).DB.NewOverlay()
		c.change(edit{t, by(c.store), ov}, key, value)
		ov.Close()
		got := summary(run(t, stores, Options{SafePoint: mvcc.MaxTS, Regions: []uint64{id}}))
		if got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

// firstPut returns the first version of a region with a short value.
func firstPut(t *testing.T, s *scan.Store, region uint64) (key, value []byte) {
	t.Helper()
	i := slices.IndexFunc(s.Regions, func(r scan.Region) bool { return r.ID == region })
	lower, upper := s.Regions[i].Bounds()
	in, err := s.DB.CF(scan.CFWrite).NewStream(lower, upper, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	for ok := in.First(); ok; ok = in.Next() {
		if w, err := mvcc.ParseWrite(in.Value()); err == nil && w.HasShortValue &&
			w.Type == mvcc.WritePut {
			return bytes.Clone(in.User()), bytes.Clone(in.Value())
		}
	}
	t.Fatalf("region %d has no such version", region)
	return nil, nil
}

func TestRegionRecords(t *testing.T) {
	fs := memfs.New(shop.Mem(t))
	for n, odd := range map[int]int{2: 0, 3: 1} {
		stores := copies(t, fs, n)
		r := &stores[0].Regions[0]
		r.State.Region.Epoch.Version++
		r.State.Raw = append(bytes.Clone(r.State.Raw), 0)
		g := run(t, stores, Options{SafePoint: mvcc.MaxTS}).Regions[0]
		if !strings.HasPrefix(g.Record, "the epoch of the region on store ") ||
			g.Verdict != Differs || len(g.Odd) != odd || odd > 0 && g.Odd[0].StoreID != 1 {
			t.Errorf("%d stores: %+v", n, g)
		}
	}
}

// counting counts the bytes of the records that a store sends.
type counting struct {
	rpc.Client
	sent *atomic.Int64
}

func (c counting) Ask(ctx context.Context, call rpc.Call) error {
	if q, ok := call.Arg.(Query); ok && call.Name == "compare/records" {
		var b bytes.Buffer
		_ = askRecords.Copy(ctx, c.Client, q, &b)
		c.sent.Add(int64(b.Len()))
	}
	return c.Client.Ask(ctx, call)
}

// One store has collected all its garbage. That is no difference. With a safe point, no records
// travel.
func TestGarbageDoesNotTravel(t *testing.T) {
	stores := copies(t, memfs.New(fixtures.Mem(t, "single-default")), 2)
	in, err := stores[0].DB.CF(scan.CFWrite).NewStream([]byte("z"), []byte("{"), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	ov, dropped := stores[1].DB.NewOverlay(), 0
	var visible []byte // the last key whose newest Put or Delete has come
	for ok := in.First(); ok; ok = in.Next() {
		key, _, _ := mvcc.SplitKey(in.User())
		if bytes.Equal(key, visible) {
			edit{t, stores[1], ov}.drop(scan.CFWrite, bytes.Clone(in.User()))
			dropped++
		} else if kind := in.Value()[0]; kind == mvcc.WritePut || kind == mvcc.WriteDelete {
			visible = bytes.Clone(key)
		}
	}
	ov.Close()
	var sent atomic.Int64
	c, err := cluster.Open(t.Context(), []rpc.Client{counting{attached(stores[0]), &sent},
		counting{attached(stores[1]), &sent}}, cluster.Options{Applied: true})
	if err != nil {
		t.Fatal(err)
	}
	for _, safePoint := range []mvcc.TS{mvcc.MaxTS - 1, mvcc.MaxTS} {
		r, err := compareCluster(t.Context(), c, Options{SafePoint: safePoint, Rows: 1})
		if err != nil || summary(r) != "" || dropped == 0 ||
			(sent.Load() > 0) != (safePoint == mvcc.MaxTS) {
			t.Errorf("at %s: %q, %v; %d bytes for %d versions", safePoint, summary(r), err,
				sent.Load(), dropped)
		}
	}
}

// Raw pairs count beside transactions, wherever they are between the long values.
func TestRawPairsBesideTransactions(t *testing.T) {
	fs := memfs.New(fixtures.Mem(t, "single-titan"))
	long, _ := firstRecord(t, openAll(t, fs, "/data")[0], scan.CFDefault)
	for _, key := range []string{"za", string(long) + "!", "zz"} {
		for values, want := range map[[3]string]string{
			{"v", "v", "v"}: "",
			{"v", "w", "v"}: "differs 1×2: [1 3]value [2]value",
			{"v", "v", ""}:  "differs 1×3: [1 2]value [3]",
			{"v", "", ""}:   "differs 1×1: [1]value [2 3]",
		} {
			stores := copies(t, fs, 3)
			for i, value := range values {
				if value != "" {
					ov := stores[i].DB.NewOverlay()
					edit{t, stores[i], ov}.put(scan.CFDefault, []byte(key), []byte(value))
					ov.Close()
				}
			}
			if got := summary(run(t, stores, Options{SafePoint: 1, Rows: 1})); got != want {
				t.Errorf("%q, %q: %q; want %q", key, values, got, want)
			}
		}
	}
}
