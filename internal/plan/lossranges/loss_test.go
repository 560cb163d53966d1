package lossranges

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

func encoded(key string) []byte { return mvcc.EncodeBytes(nil, []byte(key)) }

func rowKey(table, handle int64) []byte {
	key := binary.BigEndian.AppendUint64([]byte("t"), uint64(table)^1<<63)
	key = binary.BigEndian.AppendUint64(append(key, "_r"...), uint64(handle)^1<<63)
	return encoded(string(key))
}

func finding(start, end []byte, fate plan.Fate, rows int64) Finding {
	return Finding{Span: keyrange.Span{Start: start, End: end},
		MissingWrites: plan.MissingWrites{Fate: fate, Cause: replicastate.LossSST, Rows: rows}}
}

func shop() *Catalog {
	return NewCatalog(map[int64]report.TableName{10: {DB: "shop", Name: "orders"},
		12: {DB: "shop", Name: "items"}, 14: {DB: "shop", Name: "users"}})
}

func lines(l *plan.Losses) string {
	var out []string
	for _, t := range l.Tables {
		out = append(out, fmt.Sprintf("%s: %s (%d)", t.Fate, t.Label(), t.Rows))
	}
	return strings.Join(append(out, fmt.Sprint(l.CompleteTables, " complete")), "; ")
}

func TestLabels(t *testing.T) {
	shared := finding(rowKey(10, 5), rowKey(12, 7), plan.FateLost, 900)
	shared.Shared = true
	v2, bank := shop(), NewCatalog(nil, 70)
	partitioned := NewCatalog(map[int64]report.TableName{10: {DB: "d", Name: "t"},
		11: {DB: "d", Name: "t", Partition: "p0"}})
	v2.Keyspaces, bank.NoTiDB = true, true
	mixed := shop()
	mixed.OtherData = []keyrange.Span{{Start: encoded("b"), End: encoded("c")},
		{Start: encoded("r1"), End: encoded("r2")}}
	between := func(start, end string, fate plan.Fate, cause replicastate.LossCause) Finding {
		f := finding(encoded(start), encoded(end), fate, 0)
		f.Cause = cause
		return f
	}
	for _, c := range []struct {
		catalog *Catalog
		found   []Finding
		want    string
	}{
		{shop(), nil, "3 complete"},
		{partitioned, []Finding{{Span: keyrange.TableSpan(10),
			MissingWrites: plan.MissingWrites{Fate: plan.FateIdle}}},
			"no-recent-write: d.t (any global index) (0); 1 complete"},
		{shop(), []Finding{finding(rowKey(10, 41000), rowKey(10, 50000), plan.FateLost, 9),
			finding(rowKey(10, 50000), rowKey(10, 59000), plan.FateLost, 8)},
			"lost: shop.orders (rows 41000..58999) (17); 2 complete"},
		{shop(), []Finding{finding(nil, rowKey(12, 7), plan.FatePossible, 0)},
			"possibly-lost: TiDB's schema (0); possibly-lost: shop.orders (0); " +
				"possibly-lost: shop.items (indexes, and below row 7) (0); 1 complete"},
		{shop(), []Finding{shared, finding(rowKey(12, 0), nil, plan.FateIdle, 0)},
			"lost: shop.orders, shop.items (900); no-recent-write: shop.items (from row 7) (0); " +
				"no-recent-write: shop.users (0); 0 complete"},
		{v2, []Finding{finding(encoded("r\x00\x00\x01a"), encoded("r\x00\x00\x01b"),
			plan.FateLost, 0)},
			`lost: keys from keyspace 1 raw "a" to keyspace 1 raw "b" (0); 3 complete`},
		{NewCatalog(nil), []Finding{finding(encoded("mail"), encoded("total/\x1b[0m"),
			plan.FatePossible, 0), finding(encoded("\xfe\x01"), nil, plan.FateLost, 0)},
			`lost: keys from FE01 (0); possibly-lost: keys from "mail" to "total/\x1B[0m" (0); ` +
				"0 complete"},
		{bank, []Finding{finding(nil, encoded("r\x00\x00\x01"), plan.FatePossible, 0)},
			`possibly-lost: keys up to "r\x00\x00\x01" (0); 1 complete`},
		// Beside TiDB, keys outside of tables count only if another client has written there.
		{mixed, []Finding{between("a", "d", plan.FateIdle, replicastate.LossEntries),
			between("p", "q", plan.FateLost, replicastate.LossNoReplica),
			between("r", "s", plan.FateLost, replicastate.LossNoReplica)},
			`lost: keys from "r" to "s" (0); no-recent-write: keys from "a" to "d" (0); 3 complete`},
		// Neither another cause nor a lost key ends a range. Complete keys do.
		{NewCatalog(nil), []Finding{between("a", "c", plan.FatePossible, replicastate.LossSST),
			between("c", "f", plan.FatePossible, replicastate.LossEntries),
			between("d", "e", plan.FateLost, replicastate.LossSST),
			between("g", "h", plan.FatePossible, replicastate.LossSST)},
			`lost: keys from "d" to "e" (0); possibly-lost: keys from "a" to "f" (0); ` +
				`possibly-lost: keys from "g" to "h" (0); 0 complete`},
		{NewCatalog(nil), []Finding{between("vol"+strings.Repeat("\xfd", 20)+"a",
			"vol"+strings.Repeat("\xfd", 20)+"b", plan.FateLost, replicastate.LossSST)},
			`lost: keys from "vol\xFD…a" to "vol\xFD…b" (0); 0 complete`},
		{NewCatalog(nil), []Finding{between(strings.Repeat("dir\x00", 20)+"a",
			strings.Repeat("dir\x00", 20)+"b", plan.FateLost, replicastate.LossSST)},
			`lost: some keys "` + strings.Repeat(`dir\x00`, 6) + `dir…" (0); 0 complete`},
	} {
		if got := lines(c.catalog.OfCluster(c.found)); got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}

func TestRowsOfSeveralStoresCountOnce(t *testing.T) {
	p := &plan.Plan{Losses: shop().OfCluster(nil)}
	for range 3 {
		AddDeleted(p, &problem.RowsDeleted{
			Rows:   problem.Rows{Tables: []problem.TableRows{{ID: 12, Name: "shop.items"}}},
			Ranges: []problem.KeyRows{{Start: rowKey(10, 1), Table: 12, Rows: 184}}})
	}
	if got := lines(p.Loss()); got != "lost: shop.items (184); 2 complete" {
		t.Error(got)
	}
}

// Each key has the worst fate of the findings there, and the time of all that may lose a write.
func TestOverlappingFindings(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	key := func(i int) []byte { return rowKey(int64(9+i/4), int64(i%4)) }
	for range 300 {
		var found []Finding
		for range r.IntN(7) {
			a := r.IntN(24)
			f := finding(key(a), key(a+1+r.IntN(12)), fates[r.IntN(3)], 0)
			f.Since, f.Shared = mvcc.TS(r.IntN(9)), r.IntN(4) == 0
			if r.IntN(6) == 0 {
				f.End = nil
			}
			found = append(found, f)
		}
		l := shop().OfCluster(found)
		for i := range 40 {
			got, want := l.At(key(i)), len(fates)
			for _, f := range found {
				if !keyrange.HasKey([]keyrange.Span{f.Span}, key(i)) {
					continue
				}
				want = min(want, slices.Index(fates, f.Fate))
				if f.Fate != plan.FateIdle && got.Since > f.Since {
					t.Fatalf("key %d has %+v of %+v", i, got, found)
				}
			}
			if got.Fate != append(slices.Clone(fates), plan.FateComplete)[want] {
				t.Fatalf("key %d has %+v of %+v", i, got, found)
			}
		}
	}
}
