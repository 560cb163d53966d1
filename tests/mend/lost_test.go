package mend_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/edits"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/mends"
)

// After a power failure, the tables with the records of all regions are gone, and the MANIFEST
// names older ones. The records are still in write-ahead logs that the tables had replaced.
// But nothing shows what the empty SST beside them had, so mend asks about the other replicas.
func TestLostTablesAreStillInTheLogs(t *testing.T) {
	for _, dir := range []string{"/store0", "/store2"} {
		w := &world{store{"v857-power3-nosst", dir}, fixtures.Mem(t, "v857-power3-nosst")}
		_, err := mends.Run(t.Context(), fixtures.Disk(w.mem), dir, mends.Options{})
		if err == nil || !strings.Contains(err.Error(), "other-replicas") {
			t.Fatalf("%s: mend does not ask about the other replicas: %v", dir, err)
		}
		_, err = mends.Run(t.Context(), fixtures.Disk(w.mem), dir,
			mends.Options{Others: plan.OthersLost})
		must(t, err)
		s, err := scan.Open(fixtures.Disk(w.mem), dir, scan.Options{})
		must(t, err)
		ids, err := s.Raft.Regions()
		must(t, err)
		known := map[uint64]bool{}
		for _, r := range s.Regions {
			known[r.ID] = true
		}
		for _, id := range ids {
			if !known[id] {
				t.Errorf("%s: region %d has a raft log and no record", dir, id)
			}
		}
		must(t, s.Close())
		w.sound(t)
	}
}

// The newest records of the regions are lost, and those from before a split are back. PD knows the
// regions: none may keep the range that it had before.
func TestOldRegionRecords(t *testing.T) {
	const name, dir = "multi3-lost2", "/store1"
	run := func(w *world, o mends.Options) {
		t.Helper()
		_, err := mends.Run(t.Context(), fixtures.Disk(w.mem), dir, o)
		must(t, err)
		must(t, w.mem.RemoveAll(w.path(journal.UndoRoot)))
	}
	before := &world{store{name, dir}, fixtures.Mem(t, name)}
	log := before.files(t, "db", ".log")[0]
	before.edit(t, log, func(b []byte) []byte { return b[:2500] }) // the split comes later
	_, err := edits.Regions(t.Context(), fixtures.Disk(before.mem), dir, scan.Options{},
		regionedit.Options{Command: regionedit.ApplyTail,
			Args: regionedit.Args{Regions: []uint64{2}}, Now: now,
			Force: map[string]bool{"tail-stops": true, "multi-store": true, "not-committed": true}})
	must(t, err)
	old, err := fsys.ReadFile(fixtures.Disk(before.mem), before.table(t, scan.CFRaft),
		fsys.LargeFile)
	must(t, err)

	w := &world{store{name, dir}, fixtures.Mem(t, name, fixtures.WithPD())}
	remove("db", "CURRENT")(t, w)
	o := mends.Options{Others: plan.OthersLost}
	run(w, o) // all records are in tables now
	newest := w.table(t, scan.CFRaft)
	for _, part := range []string{"CURRENT", "MANIFEST", ".log"} {
		remove("db", part)(t, w)
	}
	w.edit(t, newest, cut(0.3))
	must(t, fsys.WriteFileSync(fixtures.Disk(w.mem), w.path("db/000015.sst"), old, ""))
	o.PD = "/pd"
	run(w, o)

	s, err := scan.Open(fixtures.Disk(w.mem), dir, scan.Options{})
	must(t, err)
	defer s.Close()
	rs := slices.DeleteFunc(slices.Clone(s.Regions), func(r scan.Region) bool { return !r.Live() })
	slices.SortFunc(rs, func(a, b scan.Region) int {
		return strings.Compare(string(a.State.Region.StartKey), string(b.State.Region.StartKey))
	})
	for i, r := range rs[1:] {
		if string(rs[i].State.Region.EndKey) != string(r.State.Region.StartKey) {
			t.Errorf("region %d does not end where region %d begins", rs[i].ID, r.ID)
		}
	}
	if len(rs) != 16 {
		t.Errorf("%d regions, want 16", len(rs))
	}
	w.sound(t)
}

// The write-ahead log loses its end, and TiKV would ingest a file again that it has deleted since.
func TestLostIngest(t *testing.T) {
	const name, dir = "multi3-ingest", "/store1"
	for _, c := range []struct {
		others plan.OtherReplicas
		says   string
	}{{"", "other-replicas"}, {plan.OthersLost, "ingest-file"}, {plan.OthersIntact, ""}} {
		w := &world{store{name, dir}, fixtures.Mem(t, name)}
		inFile("db", ".log", false, cut(0.5))(t, w)
		fs := fixtures.Disk(w.mem)
		_, err := mends.Run(t.Context(), fs, dir,
			mends.Options{Others: c.others})
		if c.says == "" {
			must(t, err)
			w.sound(t)
		} else if err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("with other replicas %q: %v, want %s", c.others, err, c.says)
		}
	}
}

// GC deletes the value of an old version a moment before the version. If only the MANIFEST is lost,
// such versions are no damage: mend changes no region, and needs no other replica.
func TestOldVersionsWithoutValues(t *testing.T) {
	w := collecting(t)
	if res := w.mend(t, ""); res.MayLack != "" || len(res.Gaps) > 0 || res.Locks > 0 {
		t.Errorf("%+v", res)
	}
}

// Nor are they a loss if other damage makes mend look for missing values.
func TestCollectedValuesAreNoLoss(t *testing.T) {
	w := collecting(t)
	must(t, fsys.WriteFileSync(fixtures.Disk(w.mem), w.options(t)[0], nil, ""))
	if res := w.mend(t, plan.OthersLost); res.MayLack != "" || len(res.Gaps) > 0 {
		t.Errorf("%+v", res)
	}
}

// collecting returns a store without a MANIFEST, in which the value of an old version is deleted.
// Its info log shows that no SST is missing.
func collecting(t *testing.T) *world {
	w := &world{store{"multi3-lost2", "/store1"}, fixtures.Mem(t, "multi3-lost2")}
	s := w.open(t)
	v, err := s.DB.CF(scan.CFWrite).NewStream(nil, nil, nil)
	must(t, err)
	var value, last []byte // of an old version
	for ok := v.First(); ok && value == nil; ok = v.Next() {
		prefix, _, _ := mvcc.SplitKey(v.User())
		r, err := mvcc.ParseWrite(v.Value())
		must(t, err)
		if string(prefix) == string(last) && r.NeedsDefault() {
			value = mvcc.AppendTS(bytes.Clone(prefix), r.StartTS)
		}
		last = bytes.Clone(prefix)
	}
	v.Close()
	seq := s.DB.LastSeq + 1
	must(t, s.Close())
	f, err := w.mem.Create(w.path("db/900000.sst"), vfs.WriteCategoryUnspecified)
	must(t, err)
	out := sst.NewWriter(f, sst.WriterOptions{CFName: scan.CFDefault})
	must(t, out.Add(ikey.Key{User: value, Seq: seq, Kind: ikey.KindDelete}, nil))
	_, err = out.Finish()
	must(t, err)
	must(t, f.Close())
	const flush = `EVENT_LOG_v1 {"cf_name": "default", "job": 1, "event": "table_file_creation", ` +
		`"file_number": 900000}` + "\n"
	must(t, fsys.WriteFileSync(fixtures.Disk(w.mem), w.path("rocksdb.info"), []byte(flush), ""))
	remove("db", "MANIFEST")(t, w)
	return w
}
