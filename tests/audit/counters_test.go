package audit

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// withoutT is lost without a rewind.
var withoutT = []string{"recover", "--failed-stores", "2,3,5", "--yes", "s1", "s4"}

// apartFromSchema returns the survivor that has a table and not the schema, and the other one.
func apartFromSchema(t *testing.T, dir string, table int64) (ahead, behind string) {
	for _, name := range []string{dir + "/s1", dir + "/s4"} {
		s, err := scan.Open(disk, name, scan.Options{})
		must(t, err)
		_, schema := s.RegionFinder().Find(mvcc.LockKey([]byte("m")))
		_, rows := s.RegionFinder().Find(mvcc.LockKey(row(table, 0)))
		must(t, s.Close())
		if rows && !schema {
			ahead = name
		} else {
			behind = name
		}
	}
	if ahead == "" {
		t.Fatalf("table %d is beside the schema", table)
	}
	return ahead, behind
}

func contains(t *testing.T, out string, parts ...string) {
	t.Helper()
	out = strings.Join(strings.Fields(out), " ")
	for _, part := range parts {
		if !strings.Contains(out, part) {
			t.Errorf("the output lacks %q", part)
		}
	}
}

// The region of the schema is only on the store that has stopped first. NextGlobalID is 179 there.
// The other store has rows of table 180, which was created later.
func schemaLags(t *testing.T) string {
	dir, _, _, _ := survivors(t)
	ahead, behind := apartFromSchema(t, dir, 180)
	ts := after(end, time.Minute)
	receive(t, behind, true, nil)
	receive(t, ahead, true, map[int64][]command{180: {
		prewrite(ts, row(180, 0), rows(180, 0, 50)...),
		commit(ts, ts+1, rows(180, 0, 50)...), nil}})
	return dir
}

func TestSchemaLags(t *testing.T) {
	dir := schemaLags(t)
	const raise = "yes 'CREATE DATABASE tikv_repair_ids; DROP DATABASE tikv_repair_ids;' | head -n 34"
	out := tool(t, dir, 0, append(slices.Clone(withoutT), "--verbose")...) // for the reasons
	contains(t, out, raise, "it is 179, but id 180 is in use", "replicas stopped "+
		"at different times")
	if verified(out) {
		t.Error("verified, with rows in a table whose id TiDB will give out again")
	}
	contains(t, tool(t, dir, 0, "inspect", "--pd-steps", "s1", "s4"), raise)

	tool(t, dir, 0, "undo", "--yes", "s1", "s4")
	// The schema ends with a DDL job, so T steps before it.
	out = tool(t, dir, 0, append(slices.Clone(withoutT), "--to-ts", "consistent", "--safe-point",
		"1")...)
	if n := count(tool(t, dir, 0, "dump", "--at", later, "s1", "s4"), 180); n > 0 ||
		strings.Contains(out, raise) {
		t.Errorf("the consistent T keeps %d rows of a table that the schema lacks", n)
	}
}

// counter returns a version of a counter of the database shop.
func counter(kind string, table int64, value string, ts mvcc.TS) report.Record {
	w := mvcc.Write{Type: 'P', StartTS: ts - 1, HasShortValue: true, ShortValue: []byte(value)}
	return report.Record{CF: scan.CFWrite, Value: w.Append(nil),
		Key: mvcc.DataKey(tidb.AutoID{Counter: kind}.Key(110, table), ts)}
}

// The rows are those that TiDB wrote: with shard bits, and in partitions.
func TestCountersBehindTheRowsOfTiDB(t *testing.T) {
	fixtures.Long(t)
	dir, _, _, _ := survivors(t)
	_, schema := apartFromSchema(t, dir, 180)
	must(t, many.Put(disk, schema, counter("TID", 118, "8", end), counter("TID", 165, "9", end),
		counter("TID", 128, "1", end), counter("TARID", 130, "1", end),
		counter("TID", 143, "1", end)))
	var res struct{ Plan plan.Plan }
	must(t, json.Unmarshal([]byte(quiet(t, dir, append(withoutT, "--dry-run", "--json")...)), &res))
	if res.Plan.Counters == nil {
		t.Fatal("the plan names no counter")
	}
	var got []string
	for _, c := range res.Plan.Counters.Behind {
		got = append(got, c.SQL)
	}
	want := []string{"ALTER TABLE `shop`.`documents` AUTO_INCREMENT = 10;",
		"ALTER TABLE `shop`.`key_apart` AUTO_INCREMENT = 4;",
		"ALTER TABLE `shop`.`key_random` AUTO_RANDOM_BASE = 3;",
		"ALTER TABLE `shop`.`by_hash` AUTO_INCREMENT = 6;"}
	if c := res.Plan.Counters; !slices.Equal(got, want) || c.GlobalID != nil ||
		len(c.Unchecked) != 1 || c.Unchecked[0].Table != "shop.tickets" {
		t.Errorf("%q, %+v", got, c)
	}
}

// quiet is tool for long output.
func quiet(t *testing.T, dir string, args ...string) string {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	out, err := cmd.Output()
	must(t, err)
	return string(out)
}

func TestCountersThroughFiles(t *testing.T) {
	fixtures.Long(t)
	dir := schemaLags(t)
	files := []string{"plan", "--failed-stores", "2,3,5"}
	for _, s := range []string{"s1", "s4"} {
		tool(t, dir, 0, "collect", "-o", s+".report", s)
		files = append(files, s+".report")
	}
	for round := 0; ; round++ {
		name := fmt.Sprint("plan", round)
		tool(t, dir, 0, append(files, "-o", name)...)
		b, err := os.ReadFile(filepath.Join(dir, name))
		must(t, err)
		var p plan.Plan
		must(t, json.Unmarshal(b, &p))
		if p.Counters.Unanswered != slices.Contains(p.Unchecked, plan.CheckCounters) ||
			p.Counters.Unanswered != (round < 2) {
			t.Fatalf("round %d: %+v, %v", round, p.Counters, p.Unchecked)
		}
		if !p.Counters.Unanswered {
			contains(t, tool(t, dir, 0, "apply", "--plan", name, "--yes", "s1"),
				"raise NextGlobalID")
			return
		}
		for _, s := range []string{"s1", "s4"} {
			tool(t, dir, 0, "collect", "--answer", name, "-o", s+name, s)
			files = append(files, s+name)
		}
	}
}

// The only replica loses the SST with the last value of a counter.
func TestDamageTakesACounterBack(t *testing.T) {
	for _, command := range []string{"mend", "recover"} {
		dir := fixtures.Dir(t, "tidb-tables")
		path, err := many.AddSST(disk, dir+"/data", 6, time.Unix(0, 0),
			[]report.Record{counter("TID", 167, "1999999", end)})
		must(t, err)
		must(t, many.Put(disk, dir+"/data", version(order(1_000_000), end+1, end+2)))
		b, err := os.ReadFile(path)
		must(t, err)
		b[10] ^= 1
		must(t, os.WriteFile(path, b, 0o644))
		out := tool(t, dir, 0, command, "--yes", "data")
		contains(t, out, "ALTER TABLE `shop`.`orders` AUTO_INCREMENT = 1000001;")
		if verified(out) {
			t.Errorf("%s: verified, with a counter below the rows", command)
		}
	}
}

func TestCompleteSchemaCostsNothing(t *testing.T) {
	out := tool(t, fixtures.Dir(t, "tidb-tables"), 0, "recover", "--to-ts", "471397455505915905",
		"--safe-point", "1", "--yes", "data")
	if !verified(out) || strings.Contains(out, "Before applications") {
		t.Error("a doubt about counters, although the schema is complete")
	}
}

// An import raises the counter of its table only at its end. The rewind keeps the rows, which have
// the time of its start.
func TestRewindKeepsImportedIDs(t *testing.T) {
	dir := fixtures.Dir(t, "tidb-tables")
	const at = mvcc.TS(471397455505915905)
	_, err := many.AddSST(disk, dir+"/data", 6, after(at, time.Minute).Time(),
		[]report.Record{version(order(1_000_000), at-2, at-1)})
	must(t, err)
	out := tool(t, dir, 0, rewindTo("reset", at, "data")...)
	new(story).wantCounters(t, dir+"/data", map[string]string{"DB:110 TID:167": "1000000"})
	if strings.Contains(out, "SEQUENCE") {
		t.Error("a doubt about a sequence, although the schema is complete")
	}
}
