package export

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// At T3, the keys of orders are 1, 8 and 9. TiDB has given out the numbers up to 5000.
func rowKey(t *testing.T, handle string) []byte {
	t.Helper()
	r, err := (&tidb.TableInfo{}).RowRanges(shop.Orders, tidb.Handles{From: handle})
	must(t, err)
	return r[0][0]
}

// without returns the shop, whose replicas lack the user keys in [from, to).
func without(t *testing.T, from, to []byte) *scan.Store {
	s := openShop(t)
	lost := keyrange.Span{Start: mvcc.EncodeBytes(nil, from), End: mvcc.EncodeBytes(nil, to)}
	var left []scan.Region
	for _, r := range s.LiveRegions() {
		d := &r.State.Region
		for i, span := range keyrange.Outside([]keyrange.Span{{Start: d.StartKey, End: d.EndKey}},
			[]keyrange.Span{lost}) {
			r.ID += uint64(i) * 1000
			d.ID, d.StartKey, d.EndKey = r.ID, span.Start, span.End
			left = append(left, r)
		}
	}
	s.Regions = left
	return s
}

func TestMissingRows(t *testing.T) {
	lower, upper := tidb.RowRange(shop.Orders)
	const around = "the rows around them"
	for _, c := range []struct {
		what     string
		from, to []byte
		counted  bool
		want     Estimate
		text     string
	}{
		{"the statistics know", rowKey(t, "5"), upper, true, Estimate{1200, "TiDB's statistics"},
			"the rows from table 9000 row 5 to the last row"},
		// Three rows have 4996 of 5000 numbers.
		{"two known ends", rowKey(t, "2"), rowKey(t, "6"), false, Estimate{1, around},
			"the rows from table 9000 row 2 to table 9000 row 6"},
		// One row has 5 numbers, and 4995 are missing.
		{"the last numbers", rowKey(t, "6"), upper, false, Estimate{1000, around},
			"the rows from table 9000 row 6 to the last row"},
		{"all rows", lower, upper, false, Estimate{0, around},
			"any rows with the table id 9000"},
	} {
		cluster, tables := open(t, shop.T3, without(t, c.from, c.to))
		if !c.counted {
			cluster.statistics = nil
		}
		done, err := cluster.Count(t.Context(), tables[2:3])
		must(t, err)
		if d := done[0]; len(d.Gaps) != 1 || d.Missing != c.want ||
			d.Gaps[0].String() != c.text {
			t.Errorf("%s: %+v %s", c.what, d, d.Gaps)
		}
	}
	for n, want := range map[float64]int64{0: 0, 0.2: 1, 7: 7, 99: 99, 1234: 1200, 95500: 96000} {
		if got := roundToTwoDigits(n); got != want {
			t.Errorf("%v becomes %d", n, got)
		}
	}
}

func names(tables []*Table) (out []string) {
	for _, t := range tables {
		out = append(out, t.Name())
	}
	return out
}

// Of what was dropped, the schema of an earlier time or the list of changes knows.
func TestDropped(t *testing.T) {
	c, err := openAt(t, shop.T1, openShop(t))
	must(t, err)
	now, _, err := c.Tables(t.Context())
	must(t, err)
	gone, err := c.Dropped(t.Context(), shop.T1, now)
	must(t, err)
	if got := names(gone); !slices.Equal(got, []string{"Gone.things_dropped_8100",
		"Shop.items_dropped_9103", "Shop.old_dropped_8000"}) {
		t.Errorf("%q", got)
	}
	done, err := c.Count(t.Context(), gone)
	must(t, err)
	for _, d := range done {
		if d.Rows != 1 {
			t.Errorf("%s has %d rows", d.Table.Name(), d.Rows)
		}
	}
	// Before the drop, the table is there under its name.
	c, err = openAt(t, shop.Begin, openShop(t))
	must(t, err)
	now, _, err = c.Tables(t.Context())
	must(t, err)
	if !slices.Contains(names(now), "Gone.things") {
		t.Errorf("%q", names(now))
	}
}

// Two keyspaces have a table with the same id.
func TestKeyspace(t *testing.T) {
	s := openShop(t)
	c, err := openAt(t, shop.T2, s)
	must(t, err)
	c.Members[0].Replicas[0].Region.StartKey = mvcc.EncodeBytes(nil,
		mvcc.KeyspacePrefix(shop.Keyspace))
	if ids, err := c.Keyspaces(t.Context()); err != nil || !slices.Equal(ids,
		[]uint64{shop.Keyspace}) {
		t.Errorf("keyspaces %v, %v", ids, err)
	}
	c.Keyspace(shop.Keyspace)
	tables, _, err := c.Tables(t.Context())
	must(t, err)
	if got := names(tables); !slices.Equal(got, []string{"Space.orders"}) {
		t.Fatalf("%q", got)
	}
	var out bytes.Buffer
	_, err = c.Print(t.Context(), tables[0], Options{Format: CSV, Meter: new(scan.Meter)}, &out,
		&out)
	must(t, err)
	if lines := strings.Split(out.String(), "\r\n"); len(lines) != 3 ||
		!strings.HasPrefix(lines[1], "3,-5,200,") {
		t.Errorf("%q", lines)
	}
	h, err := c.History(t.Context(), shop.Begin, shop.T2, tables, 4, 9)
	must(t, err)
	if len(h.Largest) != 1 || h.Largest[0].Puts != 1 || h.Largest[0].Bytes < 200 {
		t.Errorf("%+v", h)
	}
}

// A run that was interrupted does not go on with rows from other directories, or with other bounds.
func TestOtherSource(t *testing.T) {
	mem := memfs.New(vfs.NewMem())
	o := Options{Format: SQL, Meter: new(scan.Meter)}
	write := func(change func(*Cluster)) error {
		c, tables := open(t, shop.T1, openShop(t))
		change(c)
		_, err := c.Write(t.Context(), mem, "/out", tables, o)
		return err
	}
	must(t, write(func(*Cluster) {}))
	must(t, write(func(*Cluster) {}))
	for _, change := range []func(*Cluster){
		func(c *Cluster) { c.Lower = []byte("t") },
		func(c *Cluster) {
			other, _ := open(t, shop.T1, without(t, rowKey(t, "2"), rowKey(t, "3")))
			c.Snapshot = other.Snapshot
		},
		func(c *Cluster) { c.Keyspace(1) },
		func(c *Cluster) { c.Members[0].Files++ },
	} {
		if err := write(change); errs.Next(err) == "" {
			t.Errorf("the run goes on: %v", err)
		}
	}
}

// Damaged blocks of one store are no loss if another one has the rows.
func TestDamagedCopy(t *testing.T) {
	want, tables := open(t, shop.T2, openShop(t))
	for _, damaged := range []string{scan.CFWrite, scan.CFDefault} {
		mem := shop.Mem(t)
		s, err := scan.Open(memfs.New(mem), "/data", scan.Options{})
		must(t, err)
		var paths []string
		for _, f := range s.DB.CF(damaged).Files() {
			paths = append(paths, s.DB.TablePath(f.Number))
		}
		must(t, s.Close())
		for _, p := range paths {
			flip(t, mem, p)
		}
		s, err = scan.Open(memfs.New(mem), "/data", scan.Options{SkipDamage: true})
		must(t, err)
		c, err := openAt(t, shop.T2, s, openShop(t)) // among equals, the first one is the best
		must(t, err)
		got, unread, err := c.Tables(t.Context())
		must(t, err)
		if len(unread) > 0 || !slices.Equal(names(got[:4]), names(tables)) {
			t.Fatalf("%s: tables %q, %q", damaged, names(got), unread)
		}
		for i, x := range got[:4] {
			rows := func(c *Cluster, table *Table) []string {
				var out bytes.Buffer
				_, err := c.Print(t.Context(), table, Options{Format: CSV, Meter: new(scan.Meter)},
					&out, &out)
				must(t, err)
				return strings.Split(out.String(), "\r\n")
			}
			if a, b := rows(c, x), rows(want, tables[i]); !slices.Equal(a, b) {
				t.Errorf("%s: %s has\n%q, expected\n%q", damaged, x.Name(), a, b)
			}
		}
		if in := c.Incomplete(got); in.Has(cluster.Absent, cluster.Gaps, cluster.Unreadable) {
			t.Errorf("%s: %q", damaged, in.Lines())
		}
		must(t, s.Close())
	}
}

// A missing definition proves no drop if the replica of the schema has a gap where it would be.
func TestCatalogDoubtsGapsOfTheSchema(t *testing.T) {
	unknownRow, _ := tidb.RowRange(12345)
	for _, c := range []struct {
		what    string
		gaps    []keyrange.Span
		dropped bool
	}{
		{"at any key", nil, false},
		{"in the tables", report.DefinitionKeys()[:1], false},
		{"in the databases", report.DefinitionKeys()[1:], false},
		{"in rows", []keyrange.Span{keyrange.TableSpan(shop.Orders)}, true},
	} {
		store := rpc.NewLocal("/data")
		cluster.Attach(store, openShop(t), 1).Gaps = func(scan.Region) (string, []keyrange.Span) {
			return "an SST is missing", c.gaps
		}
		stores, err := cluster.Open(t.Context(), []rpc.Client{store}, cluster.Options{})
		must(t, err)
		catalog, err := (&Cluster{Snapshot: stores.Unresolved()}).Catalog(t.Context())
		must(t, err)
		if got := catalog.Dropped(unknownRow); got != c.dropped {
			t.Errorf("a gap %s: dropped is %v", c.what, got)
		}
	}
}

// flip changes a byte in each block of a table.
func flip(t *testing.T, mem *vfs.MemFS, path string) {
	t.Helper()
	b, err := fsys.ReadFile(memfs.New(mem), path, fsys.LargeFile)
	must(t, err)
	for at := 40; at < len(b)-3000; at += 1500 {
		b[at] ^= 0xFF
	}
	f, err := mem.Create(path, vfs.WriteCategoryUnspecified)
	must(t, err)
	_, err = f.Write(b)
	must(t, err)
	must(t, f.Close())
}
