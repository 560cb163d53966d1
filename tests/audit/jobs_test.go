package audit

import (
	"encoding/binary"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

const refused = 1

// tryReset previews the rewind of tidb-tables.
func tryReset(t *testing.T, dir string, status int, at mvcc.TS, flags ...string) string {
	t.Helper()
	return tool(t, dir, status, append([]string{"reset", "--dry-run", "--to-ts", at.String(),
		"--safe-point", "1", "data"}, flags...)...)
}

// valued returns a version of a key; a deletion without a value.
func valued(key []byte, commit mvcc.TS, value string) report.Record {
	w := mvcc.Write{Type: 'P', StartTS: commit - 1, HasShortValue: true, ShortValue: []byte(value)}
	if value == "" {
		w = mvcc.Write{Type: 'D', StartTS: commit - 1}
	}
	return report.Record{CF: scan.CFWrite, Key: mvcc.DataKey(key, commit), Value: w.Append(nil)}
}

func metaKey(name string, kind uint64) []byte {
	return binary.BigEndian.AppendUint64(mvcc.EncodeBytes([]byte("m"), []byte(name)), kind)
}

// queued is the first element of a job queue of TiDB up to v6.1.
var queued = binary.BigEndian.AppendUint64(metaKey("DDLJobAddIdxList", 'l'), 1<<63)

const addIndex = `{"id":500,"type":7,"schema_name":"shop","table_name":"orders"}`

// textRow returns a row of the first format, with texts by the ids of their columns.
func textRow(columns map[int64]string) string {
	var b []byte
	for id, s := range columns {
		b = binary.AppendVarint(append(binary.AppendVarint(append(b, 8), id), 2), int64(len(s)))
		b = append(b, s...)
	}
	return string(b)
}

// A real TiDB was creating a table at T.
func TestRewindIntoDDL(t *testing.T) {
	dir := fixtures.Dir(t, "tidb-tables")
	const before, at, behind = mvcc.TS(471397435936866306), 471397435989295105, 471397436041461762
	contains(t, tool(t, dir, refused, "reset", "--yes", "--to-ts", mvcc.TS(at).String(),
		"--safe-point", "1", "data"),
		"job-at-t", "DDL job 113 (CREATE TABLE) on shop.numbers",
		"which deletes about 928 commits", "--to-ts "+before.String(),
		"which deletes about 920 commits",
		"--to-ts "+mvcc.TS(behind).String())
	contains(t, tool(t, dir, 0, "inspect", "--limits", "--verbose", "data"), before.String()+" = "+
		before.RFC3339()+" "+mvcc.TS(behind).String()+" DDL job 113")
	contains(t, tryReset(t, dir, refused, at, "--safe-point", (before+1).String()),
		"before: none, because it would be below the GC safe point")
	tryReset(t, dir, 0, at, "--force=job-at-t")

	t.Run("nearest", func(t *testing.T) {
		fixtures.Long(t)
		for ts, status := range map[mvcc.TS]int{before: 0, before + 1: refused, behind - 1: refused,
			behind: 0} {
			tryReset(t, dir, status, ts, "--force=most-rows-lost")
		}
	})
	t.Run("files", func(t *testing.T) {
		fixtures.Long(t)
		args := []string{"plan", "--to-ts", mvcc.TS(at).String(), "--safe-point", "1", "-o", "plan",
			"report"}
		tool(t, dir, 0, "collect", "-o", "report", "--to-ts", mvcc.TS(at).String(), "data")
		for _, answers := range []string{"schema", "jobs"} {
			contains(t, tool(t, dir, 0, args...), "unchecked whether T is inside a DDL job")
			tool(t, dir, 0, "collect", "--answer", "plan", "-o", answers, "data")
			args = append(args, answers)
		}
		contains(t, tool(t, dir, refused, args...), "job-at-t", "DDL job 113")
	})
}

// Each kind of job is open for one second. The last ones never end.
func TestKindsOfJobs(t *testing.T) {
	dir := fixtures.Dir(t, "tidb-tables")
	const imports, tasks = 86, 82 // mysql.tidb_import_jobs, mysql.tidb_global_task
	importRow := func(status string) string {
		return textRow(map[int64]string{6: "shop", 7: "orders", 12: status})
	}
	taskRow := func(state string) string {
		return textRow(map[int64]string{3: "ImportInto", 5: state})
	}
	table := func(state string) string {
		return `{"id":99,"name":"t","state":5,"index_info":[{"id":1,"state":` + state + `}]}`
	}
	const checkpoint = "__TiDB_BR_Temporary_Snapshot_Restore_Checkpoint"
	var records []report.Record
	jobs := []struct {
		key                  []byte
		open, closed, saying string
	}{
		{queued, addIndex, "", "DDL job 500 (ADD INDEX) on shop.orders"},
		{row(imports, 0), importRow("running"), importRow("finished"),
			"IMPORT INTO job 4294967296 on shop.orders"},
		{row(tasks, 0), taskRow("paused"), taskRow("succeed"),
			"distributed task 4294967296 (ImportInto)"},
		{mvcc.EncodeBytes(metaKey("DB:2", 'h'), []byte("Table:99")), table("3"), table("5"),
			"a schema change on t"},
		{mvcc.EncodeBytes(metaKey("DBs", 'h'), []byte("DB:98")),
			`{"id":98,"db_name":"` + checkpoint + `"}`, "", "a BR restore (database " + checkpoint},
	}
	begin := func(i int) mvcc.TS { return after(end, time.Duration(2*i+1)*time.Second) }
	for i, j := range jobs {
		records = append(records, valued(j.key, begin(i), j.open),
			valued(j.key, after(begin(i), time.Second), j.closed))
	}
	last := begin(len(jobs))
	must(t, many.Put(disk, dir+"/data", append(records, valued(queued, last, addIndex),
		valued(queued, last+9, addIndex))...))
	limits := tool(t, dir, 0, "inspect", "--limits", "data")
	for i, j := range jobs {
		contains(t, limits,
			(begin(i)-1).RFC3339()+" "+after(begin(i), time.Second).String()+" "+j.saying)
	}
	contains(t, tryReset(t, dir, refused, begin(1)), jobs[1].saying)
	contains(t, tryReset(t, dir, refused, begin(4)), "before: none, because restored rows")
	contains(t, tryReset(t, dir, refused, last), "after: none, because a job is still open")
	tryReset(t, dir, 0, last+9) // the state of a crash
}

// One survivor stops 10 s before the other, in a stream of writes. A DDL job is open by then.
func TestConsistentTimeInJob(t *testing.T) {
	for name, begin := range map[string]mvcc.TS{"cheap": after(end, 44*time.Second),
		"costly": after(end, 20*time.Second)} {
		t.Run(name, func(t *testing.T) {
			dir, only1, only4, _ := survivors(t)
			for store, stream := range map[string]struct {
				table int64
				n     int
			}{"/s1": {only1, 300}, "/s4": {only4, 250}} {
				var log []command
				for i := range stream.n {
					ts := after(end, time.Duration(i+1)*200*time.Millisecond) +
						mvcc.TS(2*stream.table)
					key, primary := row(stream.table, i), row(stream.table, i)
					if i == 250 { // this transaction is partial, and so proves the lag
						primary = row(only4, i)
					}
					log = append(log, prewrite(ts, primary, key), commit(ts, ts+1, key))
				}
				s, err := scan.Open(disk, dir+store, scan.Options{})
				must(t, err)
				_, schema := s.RegionFinder().Find(mvcc.LockKey(queued))
				must(t, s.Close())
				if schema {
					must(t, many.Put(disk, dir+store, valued(queued, begin, addIndex)))
				}
				receive(t, dir+store, true, map[int64][]command{stream.table: log})
			}
			if name == "costly" {
				contains(t, tool(t, dir, refused, lost...), "job-at-t",
					"--to-ts "+(begin-1).String(), "which deletes about 353 commits")
				return
			}
			contains(t, tool(t, dir, 0, lost...), "T is just before DDL job 500",
				(begin - 1).String(), "112 rows of your tables")
			dump := tool(t, dir, 0, "dump", "--at", later, "s1", "s4")
			if a, b := count(dump, only1), count(dump, only4); a != 219 || b != 219 {
				t.Errorf("%d and %d rows, want the 219 from before the job", a, b)
			}
		})
	}
}

// BR restores a table after T, with the timestamps of its backup. And a table has entries of an
// index that it does not have at T.
func TestRewindOverRestore(t *testing.T) {
	dir := fixtures.Dir(t, "tidb-tables")
	const at, truncated = mvcc.TS(471397455505915905), 171
	old := after(at, -24*time.Hour)
	entry := binary.BigEndian.AppendUint64(append(row(truncated, 0)[:9], "_i"...), 1<<63+3)
	restored := []report.Record{version(append(entry, 1), old, old+1)}
	for _, k := range rows(177, 0, 50) {
		restored = append(restored, version(k, old, old+1))
	}
	_, err := many.AddSST(disk, dir+"/data", 6, time.Unix(0, 0), restored)
	must(t, err)
	args := []string{"reset", "--to-ts", at.String(), "--safe-point", "1", "--yes", "data"}
	contains(t, tool(t, dir, refused, args...), "reused-ids",
		"table 177, index 3 of shop.truncated", "NextGlobalID is 176")
	args = append(args, "--force=reused-ids", "--verbose") // a full screen omits the reasons
	contains(t, tool(t, dir, 0, args...), "reused-ids, accepted", "it is 176, but id 177 is in use")
}

// Tables 90 and 91 were ingested 10 s after the last commit, with older timestamps. No store has
// applied the second ingest.
func TestRewindOverIngests(t *testing.T) {
	dir := fixtures.Dir(t, "multi3-ingest", fixtures.WithPD())
	const beforeCommits, ofRows = mvcc.TS(471206267020902400), mvcc.TS(471206253409337344)
	afterCommits := after(beforeCommits, 2*time.Second)
	reset := func(status int, at mvcc.TS, flags ...string) string {
		return tool(t, dir, status, append([]string{"reset", "--dry-run", "--to-ts", at.String(),
			"--safe-point", "1", "store0", "store1", "store2"}, flags...)...)
	}
	const both = "rows of table 90, table 91 were"
	contains(t, reset(refused, beforeCommits), "ingested-after-t", both)
	// Only the times of the files tell.
	contains(t, reset(refused, afterCommits), "ingested-after-t", both)
	out := reset(0, ofRows-1, "--force=nothing-left", "--force=most-rows-lost")
	if strings.Contains(out, "ingested-after-t") {
		t.Error("the rewind deletes the ingested rows, and says that it keeps them")
	}

	// The log of the only survivor has lost the ingest.
	ts, key := after(afterCommits, time.Minute), row(300, 0)
	receive(t, dir+"/store1", false,
		map[int64][]command{90: {prewrite(ts, key, key), commit(ts, ts+1, key), nil}})
	contains(t, tool(t, dir, 0, "recover", "--dry-run", "--failed-stores", "4,5", "--to-ts",
		afterCommits.String(), "--safe-point", "1", "store1"),
		"SSTs with rows of table 90 came after T")
}

// A raft snapshot leaves the same SST as an ingest, but only on one replica.
func TestSnapshotIsNoIngest(t *testing.T) {
	fixtures.Long(t)
	dir, _, _, both := survivors(t)
	for n, onS4 := range []time.Duration{-time.Minute, time.Minute} {
		for store, came := range map[string]time.Duration{"/s1": time.Minute, "/s4": onS4} {
			_, err := many.AddSST(disk, dir+store, 6, after(end, came).Time(),
				[]report.Record{version(row(both, n), end-2, end-1)})
			must(t, err)
		}
		out := tool(t, dir, 0, "recover", "--dry-run", "--failed-stores", "2,3,5", "--to-ts",
			end.String(), "--safe-point", "1", "s1", "s4")
		if named := strings.Contains(out, "ingested-after-t"); named != (onS4 > 0) {
			t.Errorf("%d of 2 replicas got the SST after T, and it is named: %v", n+1, named)
		}
	}
}
