package export

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/records"
	"github.com/tikv-repair/tikv-repair/tests/shop"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openShop(t testing.TB) *scan.Store {
	t.Helper()
	s, err := scan.Open(memfs.New(shop.Mem(t)), "/data", scan.Options{})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

func openAt(t testing.TB, at mvcc.TS, stores ...*scan.Store) (*Cluster, error) {
	t.Helper()
	var all []rpc.Client
	for _, s := range stores {
		l := rpc.NewLocal(s.Layout.Dir)
		cluster.Attach(l, s, 2)
		all = append(all, l)
	}
	c, err := cluster.Open(t.Context(), all, cluster.Options{})
	must(t, err)
	return Open(t.Context(), Stores{Cluster: c}, at)
}

// open returns the tables both, items, orders and tickets.
func open(t testing.TB, at mvcc.TS, s *scan.Store) (*Cluster, []*Table) {
	t.Helper()
	c, err := openAt(t, at, s)
	must(t, err)
	tables, unread, err := c.Tables(t.Context())
	must(t, err)
	if len(unread) > 0 || len(tables) != 6 || tables[4].Name() != "mysql.stats_meta" {
		t.Fatal(tables, unread)
	}
	return c, tables[:4]
}

// The folder is the one of a dump at this time. A second run keeps what is there.
func TestWrite(t *testing.T) {
	s := openShop(t)
	mem := memfs.New(vfs.NewMem())
	must(t, mem.MkdirAll("/out", 0o755)) // a run that was interrupted at its beginning
	must(t, fsys.WriteFileSync(mem, "/out/metadata"+partSuffix, nil, ""))
	o := Options{Format: SQL, Threads: 2, Meter: new(scan.Meter),
		ChunkSize: 1 << 30}
	c, tables := open(t, shop.T3, s)
	tables = tables[2:3]
	tables[0].Info.AutoRandomBits = 5
	done, err := c.Write(t.Context(), mem, "/out", tables, o)
	must(t, err)
	if d := done[0]; d.Rows != 2 || d.Unfit != 1 || len(d.Gaps) != 0 || d.Newest != shop.T2 {
		t.Errorf("%+v", d)
	}
	names, err := mem.List("/out")
	must(t, err)
	slices.Sort(names)
	want := []string{"Shop-schema-create.sql", "Shop-use.txt", "Shop.orders-import.txt",
		"Shop.orders-schema.sql", "Shop.orders.000000000.sql", "Shop.orders.000000000.unfit.tsv",
		"load.sh", "metadata"}
	if !slices.Equal(names, want) {
		t.Errorf("files %q, expected %q", names, want)
	}
	use, err := fsys.ReadFile(mem, "/out/Shop-use.txt", fsys.LargeFile)
	if err != nil || string(use) != "/*! USE `Shop` */;\n" { // the client must pass it on
		t.Errorf("%s, %v", use, err)
	}
	rows, err := fsys.ReadFile(mem, "/out/Shop.orders.000000000.sql", fsys.LargeFile)
	must(t, err)
	before, _, _ := bytes.Cut(rows, []byte("INSERT"))
	for line := range bytes.Lines(before) {
		if !bytes.HasPrefix(line, []byte("/*")) || !bytes.HasSuffix(line, []byte("*/;\n")) {
			t.Errorf("Lightning does not take %s", line)
		}
	}
	if n := bytes.Count(rows, []byte("\n(")); n != 2 {
		t.Errorf("%d rows in\n%s", n, rows)
	}
	again, err := c.Write(t.Context(), mem, "/out", tables, o)
	must(t, err)
	if again[0].Kept != 1 || again[0].Rows != 0 {
		t.Errorf("the second run: %+v", again[0])
	}
	c, _ = open(t, shop.T3-1, s)
	if _, err := c.Write(t.Context(), mem, "/out", tables, o); errs.Next(err) == "" {
		t.Errorf("a dump of another time goes into the same folder: %v", err)
	}
}

func TestCSV(t *testing.T) {
	c, tables := open(t, shop.T1, openShop(t))
	var out, unfit bytes.Buffer
	done, err := c.Print(t.Context(), tables[2], Options{Format: CSV, Meter: new(scan.Meter)}, &out,
		&unfit)
	must(t, err)
	lines := strings.Split(out.String(), "\r\n")
	if done.Rows != 2 || len(lines) != 4 || !strings.HasPrefix(lines[0], `"id","tiny",`) ||
		!strings.HasPrefix(lines[1], `-7,-5,200,`) ||
		!strings.Contains(lines[1], `"2026-02-03 04:05:06+00:00"`) ||
		!strings.HasSuffix(lines[1], `,\N,7`) {
		t.Errorf("%+v\n%s", done, out.String())
	}
}

// One row is changed, one is deleted, one is new, and one does not decode.
func TestDiff(t *testing.T) {
	s := openShop(t)
	from, _ := open(t, shop.T1, s)
	to, tables := open(t, shop.T3, s)
	var text bytes.Buffer
	c, err := PrintChanges(t.Context(), from, to, tables[2], &text)
	must(t, err)
	if c.Added != 2 || c.Changed != 1 || c.Deleted != 1 || c.Unfit != 1 {
		t.Errorf("%+v", c)
	}
	if !strings.Contains(text.String(), "~ Shop.orders, id=1: plain 70000 -> 5\n") {
		t.Error(text.String())
	}
	// No statement can revert the row that does not decode, so its transaction would stay in part.
	if sql := undoText(t, from, to, tables[2]); strings.Contains(sql, "UPDATE") ||
		!strings.Contains(sql, "-- INCOMPLETE: Shop.orders: 1 row does not match the schema\n") {
		t.Error(sql)
	}
	to, tables = open(t, shop.T2, s)
	sql := undoText(t, from, to, tables[2])
	comments, statements, ok := strings.Cut(sql, rowsql.Head)
	if !ok || !strings.Contains(comments, "-- Shop.orders: 1 row is deleted, ") {
		t.Errorf("the statements do not set the time zone, or say something else:\n%s", sql)
	}
	_, statements, _ = strings.Cut(statements, "@tikv_repair_was=0;\n")
	lines := slices.DeleteFunc(strings.Split(statements, "\n"),
		func(line string) bool { return strings.HasPrefix(line, "SET @") }) // the checks
	for i, want := range []string{"DELETE FROM `Shop`.`orders` WHERE `id`=8 AND `tiny`<=>-5",
		"UPDATE `Shop`.`orders` SET `plain`=70000 WHERE `id`=1 AND `tiny`<=>-5",
		"INSERT INTO `Shop`.`orders` (`id`,"} {
		if i >= len(lines) || !strings.HasPrefix(lines[i], want) {
			t.Errorf("statement %d is not %q:\n%s", i, want, sql)
		}
	}
}

// A time before the GC safe point is noticed, also if the schema of that time is gone.
func TestSafePoint(t *testing.T) {
	for at, want := range map[mvcc.TS]mvcc.TS{shop.Begin - 1: shop.Begin, shop.Begin: 0,
		shop.T3: 0} {
		c, err := openAt(t, at, openShop(t))
		must(t, err)
		v, err := c.Judge(t.Context(), nil)
		must(t, err)
		var got mvcc.TS
		for _, d := range v.Doubts {
			if d.Reason == beforeSafePoint {
				got = d.TS
			}
		}
		if got != want {
			t.Errorf("at %s: %+v", at, v)
		}
	}
}

func TestHistory(t *testing.T) {
	c, tables := open(t, mvcc.MaxTS, openShop(t))
	h, err := c.History(t.Context(), shop.T1, shop.T2, tables, 4, 9)
	must(t, err)
	if len(h.Largest) != 1 || h.Largest[0].Puts != 2 || h.Largest[0].Deletes != 1 ||
		h.Largest[0].Commit != shop.T2 || h.Buckets[3].Puts != 2 || h.Buckets[0].Puts != 0 {
		t.Errorf("%+v", h)
	}
}

// The commit of an asynchronous transaction can be in its locks only.
func TestHistoryOfLocks(t *testing.T) {
	mem := shop.Mem(t)
	const start = shop.T2 + 100
	key := handleKey(shop.Orders, 77)
	shop.Write(t, memfs.New(mem), "/data", func(_ *scan.Store, ov *rocks.Overlay) {
		lock := mvcc.Lock{Type: mvcc.LockPut, Primary: key, StartTS: start, TTL: 3000,
			HasShortValue: true, ShortValue: row(2, 1), AsyncCommit: true, MinCommitTS: start + 5}
		must(t, ov.Add(scan.CFLock, ikey.KindPut, mvcc.LockKey(key), records.Lock(lock)))
	})
	s, err := scan.Open(memfs.New(mem), "/data", scan.Options{})
	must(t, err)
	defer s.Close()
	c, tables := open(t, mvcc.MaxTS, s)
	h, err := c.History(t.Context(), shop.T2, shop.T3-1, tables, 4, 9)
	must(t, err)
	if len(h.Largest) != 1 || h.Largest[0].Start != start || h.Largest[0].Commit != start+5 ||
		h.Largest[0].Puts != 1 {
		t.Errorf("%+v", h)
	}
	if one, err := c.Find(t.Context(), start+5, tables, false); err != nil ||
		one.Start != start {
		t.Errorf("%+v, %v", one, err)
	}
}

// Each of two stores has a part of the regions. Together they have all rows. One alone names what
// is missing.
func TestSeveralStores(t *testing.T) {
	a, b := openShop(t), openShop(t)
	rows := func(r scan.Region) bool { // the region with the rows of the table
		lower, upper := r.Bounds()
		key, _ := tidb.RowRange(shop.Orders)
		return bytes.Compare(lower, mvcc.LockKey(key)) <= 0 &&
			bytes.Compare(mvcc.LockKey(key), upper) < 0
	}
	a.Regions = slices.DeleteFunc(a.Regions, rows)
	b.Regions = slices.DeleteFunc(b.Regions, func(r scan.Region) bool { return !rows(r) })
	for _, x := range []struct {
		stores []*scan.Store
		rows   int64
		gaps   int
	}{{[]*scan.Store{a, b}, 2, 0}, {[]*scan.Store{b, a}, 2, 0}, {[]*scan.Store{a}, 0, 1}} {
		c, err := openAt(t, shop.T1, x.stores...)
		must(t, err)
		tables, _, err := c.Tables(t.Context())
		must(t, err)
		done, err := c.Count(t.Context(), tables[2:3])
		must(t, err)
		if len(done) != 1 || done[0].Rows != x.rows || len(done[0].Gaps) != x.gaps {
			t.Errorf("%d stores: %+v", len(x.stores), done[0])
		}
	}
	c, err := openAt(t, shop.T1, b)
	must(t, err)
	if _, _, err := c.Tables(t.Context()); errs.Next(err) == "" {
		t.Errorf("the store without the schema: %v", err)
	}
}

// Without its counter, a loaded table or sequence would give out old numbers again.
func TestUnreadableCounterIsNamed(t *testing.T) {
	_, s := storeWith(t, define(60, "log", column(2, 1, "n", intType, ""), "", shop.Begin),
		put{metaKey("DB:50", "TID:60"), []byte("3x000"), shop.Begin},
		put{metaKey("DB:50", "TID:61"), []byte("of a dropped table"), shop.Begin})
	c, err := openAt(t, mvcc.MaxTS, s)
	must(t, err)
	tables, unread, err := c.Tables(t.Context())
	must(t, err)
	if len(unread) != 1 || !strings.HasPrefix(unread[0], "the counter of Audit.log: ") {
		t.Errorf("unread: %q", unread)
	}
	if tables[0].Name() != "Audit.log" || tables[0].Last != nil {
		t.Errorf("first table: %s, counter %v", tables[0].Name(), tables[0].Last)
	}
}
