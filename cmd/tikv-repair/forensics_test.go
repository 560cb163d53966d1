package main

import (
	"encoding/hex"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/records"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// In the fixture tidb-mistakes, only store1 has farRow. All three have the other rows.
var (
	storeTrio       = []string{"/store0", "/store1", "/store2"}
	farRow, nearRow = describe.TableRowKey(112, 105), describe.TableRowKey(121, 7)
	lockedRow       = describe.TableRowKey(119, 45)
)

const lockStart mvcc.TS = 471501380000000000

func putInto(t *testing.T, mem *vfs.MemFS, dirs []string, records ...report.Record) {
	t.Helper()
	for _, dir := range dirs {
		if err := many.Put(memfs.New(mem), dir, records...); err != nil {
			t.Fatal(err)
		}
	}
}

// prewrite locks a row of shop.notes with amount=14.
func prewrite(user, primary []byte) report.Record {
	return report.Record{CF: "lock", Key: mvcc.LockKey(user),
		Value: records.Lock(mvcc.Lock{Type: mvcc.LockPut,
			Primary: primary, StartTS: lockStart, HasShortValue: true,
			ShortValue: []byte{0x80, 0, 1, 0, 0, 0, 1, 1, 0, 14}})}
}

func writeRecord(user []byte, kind byte, start, commit mvcc.TS) report.Record {
	return report.Record{CF: "write", Key: mvcc.DataKey(user, commit),
		Value: mvcc.Write{Type: kind, StartTS: start}.Append(nil)}
}

// withOthers adds a store to a command, and each other one after a flag.
func withOthers(dir, flag string, args ...string) []string {
	for _, other := range storeTrio {
		if other != dir {
			args = append(args, flag, other)
		}
	}
	return append(args, "--yes", dir)
}

func TestMendResolvesALockOnlyByItsOutcome(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		primary      []byte
		records      []report.Record // of the primary key
		on           []string
		decidesAlone bool // store0 does
		outcome      string
	}{
		"far commit": {farRow, []report.Record{writeRecord(farRow, mvcc.WriteLock, lockStart,
			lockStart+1)}, storeTrio[1:2], false, "committed"},
		"far without a record": {farRow, nil, nil, false, "rolled back"},
		"near rollback": {nearRow, []report.Record{writeRecord(nearRow, mvcc.WriteRollback,
			lockStart,
			lockStart)}, storeTrio, true, "rolled back"},
		"near without a record": {nearRow, nil, nil, false, "rolled back"},
	} {
		t.Run(name, func(t *testing.T) {
			mem := fixtures.Mem(t, "tidb-mistakes", fixtures.WithPD())
			putInto(t, mem, storeTrio, prewrite(lockedRow, c.primary))
			putInto(t, mem, c.on, c.records...)
			look := append([]string{"mvcc", "--key", "t_119_r_45"}, storeTrio...)
			out, _ := runOn(t, mem, 0, look...)
			contains(t, out, "is "+c.outcome, "shop.notes", "amount=14")

			mend := []string{"mend", "--key", "t_119_r_45", "--force=multi-store"}
			if c.decidesAlone {
				runOn(t, mem, 0, append(mend, "--dry-run", "/store0")...)
			} else {
				_, refusal := runOn(t, mem, 1, append(mend, "--yes", "/store0")...)
				contains(t, refusal, "unresolved-locks", "--other-store DIR2 /store0")
				out, _ = runOn(t, mem, 0,
					append(mend, "--force=unresolved-locks", "--dry-run", "/store0")...)
				contains(t, out, "Data loss", "table 119 row 45")
			}
			for _, dir := range storeTrio {
				out, _ = runOn(t, mem, 0, withOthers(dir, "--other-store", mend...)...)
				contains(t, out, "1 lock "+c.outcome)
			}
			out, _ = runOn(t, mem, 0, look...)
			if strings.Count(out, ": equal") != 2 && c.outcome == "committed" ||
				strings.Contains(out, "amount=14") != (c.outcome == "committed") {
				t.Errorf("after the mend:\n%s", out)
			}
		})
	}
}

// No other store is left to tell whether the transaction has committed.
func TestMendOfALastReplicaNamesAnUndecidedLock(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "tidb-mistakes", fixtures.WithPD())
	putInto(t, mem, storeTrio[:1], prewrite(lockedRow, farRow))
	hurt(t, mem, "/store0/db/000054.sst", flipMiddle)
	out, _ := runOn(t, mem, 0, "mend", "--other-replicas=lost", "--dry-run", "--json", "/store0")
	contains(t, out, "lost-versions", "table 119 row 45")
}

func TestMendRollsBackThePrimaryKeyFirst(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "tidb-mistakes", fixtures.WithPD())
	putInto(t, mem, storeTrio, prewrite(lockedRow, nearRow), prewrite(nearRow, nearRow))
	mend := func(status int, dir string, key []byte) (_, _ string) {
		return runOn(t, mem, status, withOthers(dir, "--other-store", "mend", "--json",
			"--force=multi-store", "--key", humanize.Hex(key))...)
	}
	out, _ := mend(1, "/store0", lockedRow)
	contains(t, out, "primary-open", "--key "+humanize.Hex(nearRow))
	for _, key := range [][]byte{nearRow, lockedRow} {
		for _, dir := range storeTrio {
			out, _ = mend(0, dir, key)
			contains(t, out, `"rolled_back": 1`)
		}
	}
	runOn(t, mem, 0, append([]string{"compare", "--pd", "/pd"}, storeTrio...)...)
}

// Two stores have the lock only in their raft logs, which also resolve it.
func TestMendWaitsForTheRaftLog(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "v857-power3", fixtures.WithPD())
	mend := []string{"mend", "--key", "t_86_r_10", "--force=multi-store"}
	for _, dir := range storeTrio[1:] {
		runOn(t, mem, 1, withOthers(dir, "--other-store", mend...)...)
	}
	_, refusal := runOn(t, mem, 1, withOthers("/store0", "--other-store", mend...)...)
	contains(t, refusal, "apply-tail --from /store1 --from /store2 /store0")
	for _, dir := range storeTrio {
		runOn(t, mem, 0, withOthers(dir, "--from", "apply-tail")...)
	}
	for _, dir := range storeTrio {
		out, _ := runOn(t, mem, 0, withOthers(dir, "--other-store", mend...)...)
		contains(t, out, "Nothing to do")
	}
	runOn(t, mem, 0, append([]string{"compare", "--pd", "/pd"}, storeTrio...)...)
}

func TestMVCCComparesReplicas(t *testing.T) {
	t.Parallel()
	for _, odd := range storeTrio {
		mem := fixtures.Mem(t, "tidb-mistakes", fixtures.WithPD())
		look := append([]string{"mvcc", "--key", "t_121_r_7"}, storeTrio...)
		putInto(t, mem, []string{odd}, writeRecord(nearRow, mvcc.WriteDelete, 7, 8))
		out, _ := runOn(t, mem, 0, look...)
		contains(t, out, "only older versions differ")
		putInto(t, mem, []string{odd},
			writeRecord(nearRow, mvcc.WriteDelete, lockStart, lockStart+1))
		out, _ = runOn(t, mem, 1, look...)
		contains(t, out, "DIFFERS", (lockStart + 1).String())
	}
}

func TestAnswersNameTables(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "tidb-mistakes", fixtures.WithPD())
	for _, c := range []struct {
		status     int
		args, want string // the arguments have | between them
	}{
		{0, "mvcc|--key|t_121_r_7", "id=7 price=0"},
		{0, "mvcc|--key|{tableID=121, indexID=1, indexValues={0, 7, }}", "shop.items index price"},
		{16, "mvcc|--key|{tableID=121, indexID=1, indexValues={5, 7, }}", "originalKey"},
		{16, "region|--key|{tableID=121, indexID=1, indexValues={0, 7, }}", "originalKey"},
		{16, "region|--key|7480000000000000FF795F728000000000FF00", "its end is missing"},
		{16, "region|--key|t_112_r_105", "(table 112 row 105)"},
		{0, "region|--key|t_121_r_7", "shop.items"},
		{0, "scan|--cf|write|--from|t_121_r_7|--limit|1", "shop.items"},
		{0, "raft-log|--region|1261", "shop.items"},
		{2, "tables|--table|119,121", "shop.items"}, // one store of three may be missing rows
	} {
		out, said := runOn(t, mem, c.status, append(strings.Split(c.args, "|"), "/store0")...)
		contains(t, out+said, c.want)
	}
	if out, _ := runOn(t, mem, 0, "inspect", "/pd"); strings.Contains(out, "unknown key") {
		t.Error(out)
	}
}

func TestAnswersWithADamagedSchema(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "tidb-mistakes", fixtures.WithPD())
	const newest mvcc.TS = 471501392000000000
	rows, _ := runOn(t, mem, 0, append([]string{"dump", "--at", "consistent"}, storeTrio...)...)
	for row := range strings.Lines(rows) {
		key, _ := hex.DecodeString(strings.Fields(row)[0])
		if _, id, _ := tidb.TableKey(key); id == 121 { // its newest definition gets no value
			putInto(t, mem, storeTrio, writeRecord(key, mvcc.WritePut, newest-1, newest))
		}
	}
	for _, line := range []string{"mvcc --key t_121_r_7", "region --key t_121_r_7",
		"scan --cf write --from t_121_r_7 --limit 1", "raft-log --region 1261"} {
		out, _ := runOn(t, mem, 0, append(strings.Fields(line), "/store0")...)
		if !strings.Contains(out, "table 121") || strings.Contains(out, "shop.items") {
			t.Errorf("%s must show the id of the table, and no name:\n%s", line, out)
		}
	}
}

// 2,000 rows of 200 random bytes are deleted in another SST. The first is deleted 50 times.
func TestSizeOfDeletedRows(t *testing.T) {
	t.Parallel()
	const rows, rowSize = 2000, 200
	mem := fixtures.Mem(t, "tidb-mistakes", fixtures.WithPD())
	var puts, deletes []report.Record
	random := rand.NewChaCha8([32]byte{})
	for i := range int64(rows) {
		key, value := describe.TableRowKey(121, 1e6+i), make([]byte, rowSize)
		random.Read(value)
		puts = append(puts, report.Record{CF: "write", Key: mvcc.DataKey(key, 2), Value: mvcc.Write{
			Type: mvcc.WritePut, StartTS: 1, HasShortValue: true, ShortValue: value}.Append(nil)})
		for ts := mvcc.TS(102); i == 0 && ts > 4; ts -= 2 {
			deletes = append(deletes, writeRecord(key, mvcc.WriteDelete, ts-1, ts))
		}
		deletes = append(deletes, writeRecord(key, mvcc.WriteDelete, 3, 4))
	}
	number := func(field string, args ...string) int {
		out, _ := runOn(t, mem, 0, append(args, "--json", "/store0")...)
		n, _ := strconv.Atoi(regexp.MustCompile(field + `": ?"?(\d+)`).FindStringSubmatch(out)[1])
		return n
	}
	measure := func() [2]int {
		return [2]int{number("approximate_bytes", "region", "--region", "1261"),
			number("kept_version_bytes", "inspect", "--space", "/pd")}
	}
	before := measure()
	for _, records := range [][]report.Record{puts, deletes} {
		_, err := many.AddSST(memfs.New(mem), "/store0", 0, lockStart.Time(), records)
		if err != nil {
			t.Fatal(err)
		}
	}
	for i, after := range measure() {
		if grown := after - before[i]; grown < rows*rowSize*3/4 || grown > rows*rowSize*3/2 {
			t.Errorf("estimate %d has grown by %d bytes, want about %d", i, grown, rows*rowSize)
		}
	}
	out, _ := runOn(t, mem, 0, "region", "--region", "1261", "--verbose", "/store0")
	contains(t, out, "2,000 deleted", "51  table 121 row 1000000 (shop.items)")
}

func TestSSTOfAnotherStore(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "v857-power3", fixtures.WithPD())
	if err := vfs.Copy(mem, "/store2/db/000033.sst", "/store0/db/000033.sst"); err != nil {
		t.Fatal(err)
	}
	check := []string{"check", "/pd", "/store0", "/store1", "/store2"}
	out, _ := runOn(t, mem, 1, check...)
	contains(t, out, "damaged-file", "unique id")
	runOn(t, mem, 0, append([]string{"recover", "--yes", "--pd"}, check[1:]...)...)
	runOn(t, mem, 0, check...)
}
