package hand_test

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/kvproto/pkg/import_sstpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/pending"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	oracle "github.com/tikv-repair/tikv-repair/tests/oracle/rocksdb"
	"github.com/tikv-repair/tikv-repair/tests/resets"
	"github.com/tikv-repair/tikv-repair/tests/viewdump"
)

// importUUID names the one file that the tests here let a log ingest.
const importUUID = "0123456789abcdef"

// ingest is the request that takes that file into the write family, proposed at epoch e.
func (a *author) ingest(e raftstate.Epoch) *raft_cmdpb.Request {
	row := mvcc.DataKey([]byte(user(1)), 0)[1:]
	return &raft_cmdpb.Request{CmdType: raft_cmdpb.CmdType_IngestSST,
		IngestSst: &raft_cmdpb.IngestSSTRequest{Sst: &import_sstpb.SSTMeta{
			CfName: "write", Uuid: []byte(importUUID), RegionId: a.region.ID,
			RegionEpoch: &metapb.RegionEpoch{ConfVer: e.ConfVer, Version: e.Version},
			Range:       &import_sstpb.Range{Start: row, End: row},
		}}}
}

type record struct{ key, value []byte }

func writeRecord(user, value string, start, commit mvcc.TS) record {
	w := mvcc.Write{Type: mvcc.WritePut, StartTS: start, ShortValue: []byte(value),
		HasShortValue: true}
	return record{mvcc.DataKey([]byte(user), commit), w.Append(nil)}
}

// importFile writes the file into import/ of a store. The records have to ascend.
func importFile(t testing.TB, mem vfs.FS, dir string, recs ...record) {
	t.Helper()
	must(t, mem.MkdirAll(dir+"/import", 0o755))
	name := raftstate.ImportName{UUID: []byte(importUUID), Region: 1, CF: scan.CFWrite}
	f, err := fixtures.Disk(mem).Create(dir+"/import/"+name.String(), fsys.DiskWriteCategory)
	must(t, err)
	w := sst.NewWriter(f, sst.WriterOptions{CFName: scan.CFWrite, External: true})
	for _, r := range recs {
		must(t, w.Add(ikey.Key{User: r.key, Kind: ikey.KindPut}, r.value))
	}
	_, err = w.Finish()
	must(t, err)
	must(t, f.Close())
}

// ingestedRows are the acknowledged rows of the fixture ingest-tail that only the last entry of
// region 12 brings: rows 65536 to 65735 of table 83.
func ingestedRows(t testing.TB) []string {
	t.Helper()
	var out []string
	for line := range strings.Lines(string(fixtures.File(t, "ingest-tail", "END.tsv"))) {
		if strings.HasPrefix(line, "7480000000000000535F72800000000001") {
			out = append(out, line)
		}
	}
	if len(out) != 200 {
		t.Fatalf("%d rows, want 200", len(out))
	}
	return out
}

func missingRows(t testing.TB, s *scan.Store, want []string) (n int) {
	t.Helper()
	v, err := s.NewView(mvcc.MaxTS - 1)
	must(t, err)
	var b bytes.Buffer
	_, err = viewdump.Write(t.Context(), v, &b,
		viewdump.Options{Bad: func(err error) { t.Error(err) }})
	must(t, err)
	have := map[string]bool{}
	for line := range strings.Lines(b.String()) {
		have[line] = true
	}
	for _, w := range want {
		if !have[w] {
			n++
		}
	}
	return n
}

// Real TiKV left an ingest unapplied that clients had got an answer for. apply-tail and set-peers
// keep its rows; after set-peers TiKV itself would skip it.
func TestWaitingIngest(t *testing.T) {
	const name, dir, id = "ingest-tail", "/store1", 12
	want := ingestedRows(t)
	for verb, args := range map[regionedit.Command]regionedit.Args{
		regionedit.ApplyTail: {Regions: []uint64{id}},
		regionedit.SetPeers: {Regions: []uint64{id},
			Peers: []raftstate.Peer{{ID: 100000027, StoreID: 100000020}}},
	} {
		mem := only(t, name, dir)
		b := look(t, mem, dir)
		s := open(t, mem, dir)
		if n := missingRows(t, s, want); n != len(want) {
			t.Fatalf("%d of %d rows are missing before", n, len(want))
		}
		s.Close()
		force := []string{}
		if verb == regionedit.SetPeers {
			force = append(force, "multi-store")
		}
		res := do(t, mem, dir, verb, args, force...)
		if len(res.Lines) != 1 || res.Lines[0].Applied == nil || res.Lines[0].Applied.Files != 1 ||
			res.Lines[0].Applied.Records != 200 {
			t.Errorf("%s: %+v", verb, res.Lines)
		}
		s = open(t, mem, dir)
		if n := missingRows(t, s, want); n != 0 {
			t.Errorf("%s: %d rows are missing", verb, n)
		}
		if d := derive(t, s, regionOf(t, s, id)); d.Applied != d.Last {
			t.Errorf("%s: %+v", verb, d)
		}
		allStart(t, string(verb), s, b.broken)
		s.Close()
		sameAsRocksDB(t, mem, dir)
		nothingToDo(t, mem, dir, verb, args, force...)
		undoExactly(t, mem, dir, b.tree)
	}
	mem := only(t, name, dir)
	refused(t, mem, dir, "raft-tail", regionedit.CutTail, regionedit.Args{Regions: []uint64{id}},
		"multi-store")
}

// sameAsRocksDB lets real RocksDB open the key-value database for writing and compares every row.
func sameAsRocksDB(t *testing.T, mem vfs.FS, dir string) {
	t.Helper()
	t.Run("judge", func(t *testing.T) {
		fixtures.Long(t)
		c := contentOf(t, open(t, mem, dir))
		for _, v := range oracle.Versions() {
			oracle.Available(t, v)
			r, err := oracle.ReadFS(t, v, mem, dir+"/db",
				oracle.Options{ReadWrite: true, Opens: 2, Compact: []string{scan.CFWrite}})
			must(t, err)
			for cf, rows := range r.Rows {
				if len(rows) != len(c[cf]) {
					t.Errorf("RocksDB %s reads %d rows of %s, we %d", v, len(rows), cf, len(c[cf]))
				}
				for _, kv := range rows {
					if got := c[cf][string(kv.Key)]; !strings.HasSuffix(got, string(kv.Value)) {
						t.Errorf("RocksDB %s reads another value of %s %X", v, cf, kv.Key)
						break
					}
				}
			}
		}
	})
}

// A replica that lags takes an ingest from the log of another one: with its own file, and with a
// copy of the other's.
func TestCatchingUpThroughIngests(t *testing.T) {
	const name, lags, leads = "multi3-ingest", "/store2", "/store0"
	for _, own := range []bool{true, false} {
		mem := fixtures.Mem(t, name)
		if !own {
			must(t, mem.RemoveAll(lags+"/import"))
			// The leader has ingested the first file itself; it is a table of its database now.
			must(t, mem.MkdirAll(lags+"/import", 0o755))
			names, err := fixtures.Mem(t, name).List(lags + "/import")
			must(t, err)
			i := slices.IndexFunc(names, func(n string) bool {
				return strings.HasPrefix(n, "00000000-29b9")
			})
			must(t, copyTo(mem, fixtures.Mem(t, name), lags+"/import/"+names[i]))
		}
		before := tree(t, mem, lags)
		args := regionedit.Args{From: []string{leads}, Regions: []uint64{10}, To: 24}
		res := do(t, mem, lags, regionedit.ApplyTail, args, "not-committed")
		if l := res.Lines[0]; l.Applied.Files != 2 || l.Applied.Records != 600 ||
			l.Applied.To != 24 {
			t.Errorf("%+v", l)
		}
		s := open(t, mem, lags)
		rows := 0
		v, err := s.DB.CF(scan.CFWrite).NewStream([]byte("zt"), []byte("zu"), nil)
		must(t, err)
		for ok := v.First(); ok; ok = v.Next() {
			rows++
		}
		must(t, v.Err())
		must(t, v.Close())
		if rows != 700 {
			t.Errorf("%d rows, want 100 written and 600 ingested", rows)
		}
		s.Close()
		undoExactly(t, mem, lags, before)
	}
}

// TiKV before 5.2 wrote the sequence into the file before it ingested it. A crash in between leaves
// it there.
func TestInterruptedIngest(t *testing.T) {
	const dir = "/store1"
	mem := only(t, "ingest-tail", dir)
	s := open(t, mem, dir)
	files, err := pending.Imports(s)
	must(t, err)
	r, err := sst.Open(memFS(mem), files[0].Path, sst.ReaderOptions{LargestSeq: ikey.MaxSeq})
	must(t, err)
	at, ok := r.GlobalSeqOffset()
	if !ok || r.Close() != nil || s.Close() != nil {
		t.Fatal("no place for the sequence")
	}
	f, err := mem.OpenReadWrite(files[0].Path, vfs.WriteCategoryUnspecified)
	must(t, err)
	_, err = f.WriteAt([]byte{77}, at)
	must(t, err)
	must(t, f.Close())
	before := tree(t, mem, dir)
	do(t, mem, dir, regionedit.ApplyTail, regionedit.Args{Regions: []uint64{12}})
	s = open(t, mem, dir)
	if n := missingRows(t, s, ingestedRows(t)); n != 0 {
		t.Errorf("%d rows are missing", n)
	}
	s.Close()
	sameAsRocksDB(t, mem, dir)
	undoExactly(t, mem, dir, before)
}

// Where nothing is in its way, a file goes to the last level, beside the one that TiKV ingested
// itself.
func TestIngestGoesDeep(t *testing.T) {
	const dir = "/store0"
	mem := only(t, "multi3-ingest", dir)
	do(t, mem, dir, regionedit.ApplyTail, regionedit.Args{Regions: []uint64{10}, To: 24},
		"not-committed")
	s := open(t, mem, dir)
	if files := s.DB.State.CF(scan.CFWrite).Levels[6]; len(files) != 2 {
		t.Errorf("%d tables on level 6, want TiKV's and ours", len(files))
	}
	for _, f := range s.DB.SelfCheck(func(string, rocks.LevelFile) bool { return true }) {
		t.Error(f)
	}
	s.Close()
	sameAsRocksDB(t, mem, dir)
}

func copyTo(to, from vfs.FS, path string) error {
	_, err := vfs.Clone(from, to, path, path)
	return err
}

// An ingested file counts exactly between the entries before and behind it, also where they write
// the same database keys.
func TestIngestKeepsItsPlace(t *testing.T) {
	mem := only(t, "single-default", dataDir)
	appendLog(t, mem, dataDir, []byte(user(0)), nil, func(a *author) {
		e := a.region.Epoch
		stale := e
		stale.ConfVer--
		a.write(e, append(version(user(1), "older", 10, 11),
			version(user(2), "older", 10, 11)...)...)
		a.write(e, a.ingest(stale)) // a no-op
		a.write(e, version(user(5), "older", 10, 11)...)
		a.write(e, a.ingest(e))
		a.write(e, version(user(2), "newer", 10, 11)...)
		a.write(e, delRange("write", mvcc.LockKey([]byte(user(3))), mvcc.LockKey([]byte(user(4)))))
	})
	var recs []record
	for n := 1; n <= 4; n++ {
		recs = append(recs, writeRecord(user(n), "ingested", 10, 11))
	}
	importFile(t, mem, dataDir, recs...)
	before := tree(t, mem, dataDir)
	res := do(t, mem, dataDir, regionedit.ApplyTail, regionedit.Args{})
	if l := res.Lines[0].Applied; l.Files != 1 || l.NoOps != 1 || l.Stopped != nil {
		t.Errorf("%+v", l)
	}
	s := open(t, mem, dataDir)
	for n, want := range map[int]string{1: "ingested", 2: "newer", 3: "", 4: "ingested",
		5: "older"} {
		if got := rowAt(t, s, user(n), 1000); got != want {
			t.Errorf("row %d is %q, want %q", n, got, want)
		}
	}
	for _, f := range s.DB.SelfCheck(func(string, rocks.LevelFile) bool { return true }) {
		t.Error(f)
	}
	// RocksDB 8.10 sorts level 0 by epoch, as Levels does; 6.4 and 6.29 sort it by sequence.
	if !slices.IsSortedFunc(s.DB.State.CF(scan.CFWrite).Levels[0],
		func(a, b *manifest.FileMeta) int { return cmp.Compare(b.LargestSeq, a.LargestSeq) }) {
		t.Error("old and new RocksDB order the tables differently")
	}
	s.Close()
	sameAsRocksDB(t, mem, dataDir)
	undoExactly(t, mem, dataDir, before)
}

// A rewind keeps what an unapplied ingest holds at or below T, and removes the rest of it.
func TestResetWithIngest(t *testing.T) {
	const name = "single-default"
	T := mvcc.TS(fixtures.Facts(t, name).T2)
	mem := only(t, name, dataDir)
	appendLog(t, mem, dataDir, []byte(user(0)), nil, func(a *author) {
		a.write(a.region.Epoch, a.ingest(a.region.Epoch))
	})
	importFile(t, mem, dataDir, writeRecord(user(1), "after", T+1, T+2),
		writeRecord(user(1), "before", T-2, T-1),
		writeRecord(user(2), "after", T-1, T+1))
	before := tree(t, mem, dataDir)
	safe := mvcc.TS(1)
	res, err := resets.Run(t.Context(), memFS(mem), dataDir, scan.Options{},
		resets.Options{SafePoint: &safe, Force: map[string]bool{"ingested-after-t": true},
			Options: rewrite.Options{T: T, Now: now, Threads: 2}})
	if err != nil || res.State != commit.StateDone {
		t.Fatalf("%+v, %v", res, err)
	}
	s := open(t, mem, dataDir)
	if one, two := rowAt(t, s, user(1), mvcc.MaxTS),
		rowAt(t, s, user(2), mvcc.MaxTS); one != "before" || two != "" {
		t.Errorf("%q, %q", one, two)
	}
	s.Close()
	sameAsRocksDB(t, mem, dataDir)
	undoExactly(t, mem, dataDir, before)
}
