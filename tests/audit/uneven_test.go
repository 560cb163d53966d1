package audit

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// belowSafePoint are the flags of a rewind that accepts that GC may have deleted rows of T.
var belowSafePoint = fmt.Sprintf("--safe-point %s --force=safe-point-above-t ",
	after(end, 5*time.Minute))

// rewindUneven rewinds s1 and s2 after the loss of store 3, in each way. Together they have all 50
// rows of table 114 at T. thin takes some of them from the stores.
func rewindUneven(t *testing.T, thin func(t *testing.T, stores []string)) {
	at := after(end, 2*time.Minute)
	for _, way := range []string{"recover", "recover --quick", "files"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			dir, stores := copies(t, "tidb-tables")
			put(t, stores, versions(rows(114, 0, 50), after(end, time.Minute))...)
			thin(t, stores)
			want(t, dir, 0, "compare --safe-point "+after(end, 5*time.Minute).String()+" s1 s2")
			if way == "files" {
				name := rewindThroughFiles(t, dir, at, belowSafePoint)
				want(t, dir, 0, "release --yes --plan "+name+" s1 s2")
			} else {
				out := want(t, dir, 0, fmt.Sprint(way, " --yes --failed-stores 3 --to-ts ", at, " ",
					belowSafePoint, "s1 s2"))
				if strings.Contains(out, "odd-replica") || strings.Contains(out, "certain") {
					t.Error("healthy replicas cause an alarm, or a certain loss")
				}
			}
			wantRows(t, dir, 114, 50, "s1 s2")
		})
	}
}

// The rows are updated after T. GC has removed the old versions on one store, or some on each.
func TestUnevenGC(t *testing.T) {
	for name, from := range map[string][3]int{"one store": {0, 50, 50}, "both": {0, 20, 50}} {
		t.Run(name, func(t *testing.T) {
			rewindUneven(t, func(t *testing.T, stores []string) {
				put(t, stores, versions(rows(114, 0, 50), after(end, 3*time.Minute))...)
				for i, store := range stores[:2] {
					thinned := rows(114, from[i], from[i+1])
					remove(t, store, versions(thinned, after(end, time.Minute)))
				}
			})
		})
	}
}

// The table is dropped after T. GC has destroyed its rows on s1, and has not reached s2.
func TestUnevenDrop(t *testing.T) {
	rewindUneven(t, func(t *testing.T, stores []string) {
		table := tidb.AutoID{Counter: "Table"}.Key(110, 114)
		put(t, stores, deletion(table, after(end, 3*time.Minute)))
		remove(t, stores[0], versions(rows(114, 0, 50), after(end, time.Minute)))
	})
}

// PD's directory is 30 minutes older than the stores. Since then three rows were updated, and each
// store has collected the old version of another one.
func TestOldPD(t *testing.T) {
	t.Parallel()
	dir := fixtures.Dir(t, "v857-power3", fixtures.WithPD())
	ts := after(471206273762459649, 30*time.Minute)
	for i := range 3 {
		store := []string{fmt.Sprint(dir, "/store", i)}
		put(t, store, versions(slices.Delete(rows(89, 0, 3), i, i+1), ts)...)
		put(t, store, versions(rows(89, 0, 3), ts+2)...)
	}
	const stores = " store0 store1 store2"
	want(t, dir, 0, "check pd"+stores, "warning pd-behind-store", "hold the same data")
	want(t, dir, 0, "compare --pd pd"+stores, "pd-behind-store", " 0 different")
	want(t, dir, 1, "recover --yes --pd pd"+stores, "--force=pd-behind-store")
	want(t, dir, 0, "recover --yes --force=pd-behind-store --pd pd"+stores, "Nothing to do")
}
