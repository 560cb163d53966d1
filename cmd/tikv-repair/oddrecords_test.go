package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// oddT is a time in the middle of the fixture v857-levels.
const oddT mvcc.TS = 471206504004845581

var (
	resetOdd = []string{"reset", "--yes", "--safe-point", "1", "--force=most-rows-lost",
		"--to-ts", oddT.String(), "/data"}
	advisedMend = regexp.MustCompile(`tikv-repair (mend[^;\n]* /data)`)
)

// withRecords returns a fixture into which another program has written records.
func withRecords(t *testing.T, name, dir string, records ...report.Record) *vfs.MemFS {
	t.Helper()
	mem := fixtures.Mem(t, name)
	if err := many.Put(memfs.New(mem), dir, records...); err != nil {
		t.Fatal(err)
	}
	return mem
}

// followAdvice runs the last mend that an output names.
func followAdvice(t *testing.T, mem *vfs.MemFS, output string) string {
	t.Helper()
	all := advisedMend.FindAllStringSubmatch(output, -1)
	if all == nil {
		t.Fatalf("no mend is advised:\n%s", output)
	}
	out, _ := runOn(t, mem, 0, append(strings.Fields(all[len(all)-1][1]), "--yes")...)
	return out
}

func rowsOf(t *testing.T, mem *vfs.MemFS) string {
	t.Helper()
	// An SST that a repair has rewritten looks like the work of GC, and there is no PD to ask.
	got := read(t, mem, "dump --at "+oddT.String(), "/data")
	if got.status != 0 && !strings.Contains(got.talk, "incomplete (unknown-safe-point)") {
		t.Fatalf("dump: exit status %d\n%s", got.status, got.talk)
	}
	return got.out
}

// A record with a good checksum does not decode. check and reset name the mend that deletes it.
// Then both work, and no row has changed.
func TestUndecodableRecords(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	want := rowsOf(t, fixtures.Mem(t, "v857-levels"))
	user, junk := []byte("t\x80odd"), []byte{'P', 1}
	all := []report.Record{
		{CF: "write", Key: []byte("zt\x80\x00\x00\x00\x00\x00\x00\x06F\xF9"), Value: junk},
		{CF: "lock", Key: mvcc.LockKey(user), Value: []byte{'?'}},
		{CF: "write", Key: mvcc.DataKey(user, oddT-1), Value: []byte{'?'}},
		{CF: "write", Key: mvcc.DataKey(user, oddT+1), Value: []byte{'?'}},
		{CF: "write", Key: mvcc.LockKey(user), Value: junk},
		{CF: "write", Key: append(mvcc.DataKey(user, oddT), 0), Value: junk},
		{CF: "lock", Key: []byte("ztodd"), Value: junk},
	}
	for _, r := range fixtures.Some(2, all) {
		t.Run(r.CF+" "+humanize.Hex(r.Key), func(t *testing.T) {
			mem := withRecords(t, "v857-levels", "/data", r)
			advice, _ := runOn(t, mem, 1, "check", "/data")
			_, refusal := runOn(t, mem, 1, resetOdd...)
			if !strings.Contains(refusal, "unreadable-keys") {
				t.Errorf("reset does not name the loss:\n%s", refusal)
			}
			if out := followAdvice(t, mem, advice); !strings.Contains(out, humanize.Hex(r.Key)) {
				t.Errorf("mend does not name the record:\n%s", out)
			}
			runOn(t, mem, 0, resetOdd...)
			runOn(t, mem, 0, "check", "/data")
			if rowsOf(t, mem) != want {
				t.Error("the rows have changed")
			}
		})
	}
	t.Run("by key, in SSTs", func(t *testing.T) {
		mem := fixtures.Mem(t, "v857-levels")
		args := []string{"mend", "--yes", "/data"}
		for _, r := range all {
			if _, err := many.AddSST(memfs.New(mem), "/data", 0, oddT.Time(),
				[]report.Record{r}); err != nil {
				t.Fatal(err)
			}
			args = append(args, "--key", humanize.Hex(r.Key))
		}
		runOn(t, mem, 0, args...)
		runOn(t, mem, 0, resetOdd...)
		runOn(t, mem, 0, "check", "/data")
		if rowsOf(t, mem) != want {
			t.Error("the rows have changed")
		}
	})
}

// Whatever check finds in records with good checksums, recover cures it, with a rewind or without.
func TestRecoverCuresOddRecords(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	user := []byte("t\x80odd")
	all := []report.Record{
		{CF: "write", Key: mvcc.DataKey(user, 9),
			Value: mvcc.Write{Type: mvcc.WritePut, StartTS: 8}.Append(nil)}, // without its value
		{CF: "write", Key: mvcc.DataKey(user, 9), Value: []byte{'?'}},
		{CF: "write", Key: []byte("ztodd"), Value: []byte{'P', 1}},
		{CF: "lock", Key: mvcc.LockKey(user), Value: []byte{'?'}},
		{CF: "lock", Key: []byte("ztodd"), Value: []byte{'?'}},
		{CF: "lock", Key: mvcc.LockKey(user),
			Value: records.Lock(mvcc.Lock{Type: mvcc.LockPut, Primary: user, StartTS: 8})},
	}
	want := rowsOf(t, fixtures.Mem(t, "v857-levels"))
	for _, r := range fixtures.Some(1, all) {
		t.Run(r.CF+" "+humanize.Hex(r.Key), func(t *testing.T) {
			for _, more := range [][]string{nil, resetOdd[2 : len(resetOdd)-1]} {
				mem := withRecords(t, "v857-levels", "/data", r)
				runOn(t, mem, 1, "check", "/data")
				args := append([]string{"recover", "--yes", "/data"}, more...)
				_, refusal := runOn(t, mem, 1, args...) // this is the only replica
				contains(t, refusal, "--force=unreadable-keys")
				runOn(t, mem, 0, append(args, "--force=unreadable-keys")...)
				runOn(t, mem, 0, "check", "/data")
				if rowsOf(t, mem) != want {
					t.Error("the rows have changed")
				}
			}
			mem := withRecords(t, "multi3-lost2", "/store0", r)
			runOn(t, mem, 0, "recover", "--yes", "/store0", "/store1", "/store2")
			runOn(t, mem, 0, "check", "/store0", "/store1", "/store2")
		})
	}
}

// mend deletes a record from one of several replicas only if the others show that they lack it.
func TestUndecodableRecordOnOneReplica(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	mem := withRecords(t, "multi3-lost2", "/store0",
		report.Record{CF: "lock", Key: []byte("ztodd"), Value: []byte{'?'}})
	mend := []string{"mend", "--yes", "--key", "all", "/store0"}
	runOn(t, mem, 1, mend...)
	out, _ := runOn(t, mem, 0, append(mend, "--other-store", "/store1", "--other-store",
		"/store2")...)
	contains(t, out, "Plan: change the damaged files")
	runOn(t, mem, 0, "check", "/store0", "/store1", "/store2")
}

func TestUndecodableRawValues(t *testing.T) {
	t.Parallel()
	for name, key := range map[string][]byte{"raw-v1ttl": []byte("zodd"),
		"raw-v2": mvcc.DataKey([]byte("r\x00\x00\x00odd"), 7)} {
		mem := withRecords(t, name, "/data", report.Record{CF: "default", Key: key,
			Value: []byte{1}})
		advice, _ := runOn(t, mem, 1, "check", "/data")
		followAdvice(t, mem, advice)
		runOn(t, mem, 0, "check", "/data")
	}
}

// A record of a region that does not decode is a lost record: other stores give the region back.
func TestUndecodableRegionRecords(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	advised := map[string]string{
		string(raftstate.RegionStateKey(8)):       "mend /store0",
		string(raftstate.ApplyStateKey(8)):        "mend --other-replicas=whole /store0",
		string(raftstate.SnapshotRaftStateKey(8)): "mend /store0",
	}
	commands := [][]string{{"recover", "--yes", "/store0", "/store1", "/store2"},
		{"mend", "--yes", "--other-replicas=whole", unverified, "/store0"}}
	for key, mend := range advised {
		for _, command := range commands {
			mem := withRecords(t, "multi3-lost2", "/store0",
				report.Record{CF: "raft", Key: []byte(key), Value: []byte{0xFF}})
			advice, _ := runOn(t, mem, 1, "check", "--quick", "/store0")
			contains(t, advice, "tikv-repair "+mend)
			runOn(t, mem, 0, command...)
			runOn(t, mem, 0, "check", "--quick", "/store0", "/store1", "/store2")
		}
	}
}

// A RawKV client has written once into a store with transactions.
func TestStrayRawKey(t *testing.T) {
	t.Parallel()
	raw := report.Record{CF: "default", Key: []byte("zcfg"), Value: []byte("v")}
	there := func(mem *vfs.MemFS) bool {
		s, err := scan.Open(memfs.New(mem), "/data", scan.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		_, _, found, err := s.DB.CF(raw.CF).Get(raw.Key)
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	mem := withRecords(t, "v857-levels", "/data", raw)
	_, refusal := runOn(t, mem, 1, resetOdd...)
	runOn(t, mem, 0, append(resetOdd, "--force=raw-data")...)
	runOn(t, mem, 0, "mend", "--yes", "--key", "all", "/data")
	if !there(mem) {
		t.Error("the raw key is gone")
	}
	followAdvice(t, mem, refusal) // the key is in an SST now
	if there(mem) {
		t.Error("the raw key is still there")
	}
	later := site{T: t, mem: mem, runs: 1} // at the same time, the id would repeat
	later.run(0, strings.Join(resetOdd, " "))

	mem = withRecords(t, "v857-levels", "/data", raw)
	runOn(t, mem, 0, "mend", "--yes", "--key", "636667", "/data")
	if there(mem) {
		t.Error("the named key is still there")
	}
	if out, _ := runOn(t, fixtures.Mem(t, "raw-v1"), 0, "mend", "--yes", "--key", "raw",
		"/data"); !strings.Contains(out, "Nothing to do") {
		t.Errorf("a store with only raw data:\n%s", out)
	}
}
