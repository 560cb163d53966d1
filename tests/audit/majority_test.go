package audit

import (
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

// oldRow returns another record for an old version of v857-power3, which all its stores have.
func oldRow(t *testing.T) (key []byte, wrong report.Record) {
	key, err := hex.DecodeString("7480000000000000595F72800000000000005B")
	must(t, err)
	return key, version(key, 471206263813832706, 471206263868620801)
}

// valueOf returns the line that dump prints for a key of v857-power3.
func valueOf(t *testing.T, dir string, key []byte, stores string) string {
	out, _ := run(t, dir, "dump --at 471206273762459649 "+stores)
	return regexp.MustCompile(fmt.Sprintf("(?m)^%X\t.*", key)).FindString(out)
}

// shorten cuts each file of a pattern down to some percent.
func shorten(t *testing.T, pattern string, percent int64) {
	names, err := filepath.Glob(pattern)
	must(t, err)
	for _, name := range names {
		info, err := os.Stat(name)
		must(t, err)
		must(t, os.Truncate(name, info.Size()*percent/100))
	}
}

// A power failure has cut the write-ahead logs of store0 and store1. Both have an old row. store2
// has lost that row at some time, or has another value. The two outvote it.
func TestTwoDamagedOneWrong(t *testing.T) {
	const stores = "store0 store1 store2"
	for _, fault := range []string{"row", "value"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			dir := fixtures.Dir(t, "v857-power3", fixtures.WithPD())
			key, record := oldRow(t)
			right := valueOf(t, dir, key, stores)
			if fault == "row" {
				remove(t, dir+"/store2", []report.Record{record})
			} else {
				put(t, []string{dir + "/store2"}, record)
			}
			shorten(t, dir+"/store[01]/db/*.log", 99)
			if got := valueOf(t, dir, key, stores); right == "" || got != right {
				t.Errorf("dump has %.60q, want %.60q", got, right)
			}
			want(t, dir, 0, "recover --yes --pd pd --safe-point 471206264863719427 "+stores,
				"odd-replica")
			if got := valueOf(t, dir, key, stores); got != right {
				t.Errorf("the row is %.60q, and was %.60q", got, right)
			}
		})
	}
}

// One transaction has written 50 rows to each of two tables. A store has lost those of one table,
// and has sent a snapshot of that region to a second store. The third store has all rows.
func TestMajorityLacksRows(t *testing.T) {
	t.Parallel()
	dir, stores := copies(t, "tidb-tables")
	ts := after(end, time.Minute)
	put(t, stores, versions(rows(112, 0, 50), ts)...)
	put(t, stores[2:], versions(rows(114, 0, 50), ts)...)
	want(t, dir, 2, "dump --at "+ts.String()+" s1 s2 s3", "store 3 has 50 committed rows")

	recover := "recover --yes --safe-point " + end.String() + " s1 s2 s3"
	out := want(t, dir, 1, recover, "rows-deleted", "is missing 50 rows",
		"table 114 row 4294967296",
		"--force=rows-deleted")
	wantNoClaim(t, out)
	winner := regexp.MustCompile(`--winner\s+\d+=3`).FindString(out)

	wantNoClaim(t, want(t, dir, 0, recover+" --force=rows-deleted",
		"(rows 4294967296..4294967345): about 50 rows"))
	wantRows(t, dir, 114, 0, "s1 s2 s3")
	want(t, dir, 0, "undo --yes s1 s2 s3")

	wantNoClaim(t, want(t, dir, 0, recover+" "+winner, "only your --winner says"))
	wantRows(t, dir, 114, 50, "s1 s2 s3")
}

// Two replicas lack rows, and the raft logs still have the entry that has committed them.
func TestLogConfirmsRows(t *testing.T) {
	t.Parallel()
	dir, stores := copies(t, "tidb-tables")
	start, ts, keys := after(end, time.Minute), after(end, 2*time.Minute), rows(114, 0, 50)
	for _, store := range stores {
		receive(t, store, true, map[int64][]command{114: {commit(start, ts, keys...)}})
	}
	for _, store := range stores[:2] {
		remove(t, store, versions(keys, ts))
	}
	wantRows(t, dir, 114, 50, "s1 s2 s3")
	want(t, dir, 0, "recover --yes --safe-point "+end.String()+" s1 s2 s3", "Data loss: none")
	wantRows(t, dir, 114, 50, "s1 s2 s3", "s3")
}

// Each replica lacks another row. None is right, and together they have all.
func TestReplicasLackDifferentRows(t *testing.T) {
	t.Parallel()
	dir, stores := copies(t, "tidb-tables")
	put(t, stores, versions(rows(114, 0, 3), after(end, time.Minute))...)
	for i, store := range stores {
		remove(t, store, versions(rows(114, i, i+1), after(end, time.Minute)))
	}
	want(t, dir, 0, "recover --yes --safe-point "+end.String()+" s1 s2 s3", "Data loss: none")
	wantRows(t, dir, 114, 3, "s1 s2 s3")
}

// One of three stores is lost, and the survivors have different values of one version.
func TestGuessIsNoProof(t *testing.T) {
	t.Parallel()
	dir, stores := copies(t, "tidb-tables")
	ts := after(end, time.Minute)
	put(t, stores[:1], valued(row(114, 7), ts, "right"))
	put(t, stores[1:2], valued(row(114, 7), ts, "rigHt"))
	const recover = "recover --yes --failed-stores 3 s1 s2"
	out := want(t, dir, 1, recover, "no-majority")
	region := regexp.MustCompile(`--winner\s+(\d+)=STORE`).FindStringSubmatch(out)[1]
	for flag, cause := range map[string]string{
		"--force=no-majority":       "no majority shows which one is right",
		"--winner " + region + "=1": "only your --winner says which one is right",
	} {
		wantNoClaim(t, want(t, dir, 0, recover+" "+flag,
			"(row 4294967303): about 1 row; replicas differ, and "+cause))
		want(t, dir, 0, "undo --yes s1 s2")
	}
}

// A quick repair reads no rows. The full one afterwards must not take its work for done.
func TestRecoverAfterQuickRecover(t *testing.T) {
	t.Parallel()
	dir := fixtures.Dir(t, "v857-power3", fixtures.WithPD())
	key, _ := oldRow(t)
	key = append(key, 0) // a row that no raft log has
	const start, commit = 471206263813832706, 471206263868620801
	put(t, []string{dir + "/store1", dir + "/store2"}, version(key, start, commit))
	right := valueOf(t, dir, key, "store1")
	put(t, []string{dir + "/store0"}, version(key, start-1, commit))
	const recover = "recover --yes --to-ts 471206273762459649 --deleted-rows none --pd pd " +
		"store0 store1 store2"
	want(t, dir, 0, recover+" --quick", "Old data was not read")
	want(t, dir, 0, recover, "odd-replica")
	if got := valueOf(t, dir, key, "store0 store1 store2"); got != right {
		t.Errorf("the row is %.60q, and was %.60q", got, right)
	}
}

// A build of the program drops the rows of one table when it turns a write-ahead log into SSTs.
// The second examination must read what it has written, and nothing may start such stores.
func TestLossyWriter(t *testing.T) {
	t.Parallel()
	lossy := buildWith(t, "../../internal/repair/rewrite/fold.go",
		"			if err := add(it.Key(), it.Value()); err != nil {\n",
		`if cf.Meta.Name == scan.CFWrite && bytes.Contains(it.Key().User, []byte("\xffV_r")) {
			continue
		}
		`)
	dir := fixtures.Dir(t, "v857-power3", fixtures.WithPD())
	const stores = " store0 store1 store2"
	_, record := oldRow(t)
	remove(t, dir+"/store2", []report.Record{record}) // so that the repair writes this store
	out, status := runWith(t, lossy, dir, "recover --yes --pd pd"+stores)
	if status != 3 || !strings.Contains(out, "table 86") {
		t.Fatalf("status %d, want 3 for rows of table 86", status)
	}
	plans, err := filepath.Glob(dir + "/store0/tikv-repair/*/plan.json")
	must(t, err)
	want(t, dir, 12, "release --yes --plan "+plans[0]+stores, "has failed a check")
	want(t, dir, 0, "status"+stores, "must not be used", "revert the repair: tikv-repair undo")
	want(t, dir, 0, "undo --yes"+stores)
	want(t, dir, 0, "recover --yes --pd pd"+stores, "Done and verified")
}

// buildWith builds the program with some more code before a line of a source file.
func buildWith(t *testing.T, file, line, code string) string {
	file, err := filepath.Abs(file)
	must(t, err)
	source, err := os.ReadFile(file)
	must(t, err)
	if n := strings.Count(string(source), line); n != 1 {
		t.Fatalf("%s has this line %d times: %s", file, n, line)
	}
	dir := t.TempDir()
	changed := strings.Replace(string(source), line, code+line, 1)
	must(t, os.WriteFile(dir+"/changed.go", []byte(changed), 0o644))
	overlay := fmt.Sprintf(`{"Replace": {%q: %q}}`, file, dir+"/changed.go")
	must(t, os.WriteFile(dir+"/overlay.json", []byte(overlay), 0o644))
	must(t, build(dir+"/tikv-repair", "-overlay", dir+"/overlay.json"))
	return dir + "/tikv-repair"
}

// Two stores lack the same version, and one of them also has half of an SST of locks. To list that
// row must not end the repair.
func TestDifferenceBesideDamagedLocks(t *testing.T) {
	t.Parallel()
	dir, stores := copies(t, "tidb-tables")
	put(t, stores[2:], versions(rows(114, 0, 1), after(end, time.Minute))...)
	sst, err := many.AddSST(disk, stores[0], 0, end.Time(), prewrite(end, row(114, 0), row(114, 0)))
	must(t, err)
	shorten(t, sst, 50)
	want(t, dir, 1, "recover --yes --safe-point "+end.String()+" s1 s2 s3", "--winner")
}
