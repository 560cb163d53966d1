package mend_test

import (
	"fmt"
	"maps"
	"path"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/mends"
	"github.com/tikv-repair/tikv-repair/tests/repairs/status"
	"github.com/tikv-repair/tikv-repair/tests/resets"
)

// read returns the rows that clients read and the locks that they meet, when TiKV has applied its
// logs.
func (w *world) read(t testing.TB) map[string]string {
	t.Helper()
	s := w.open(t)
	defer s.Close()
	_, err := replay.ReadAhead(s)
	must(t, err)
	return w.visible(t, s)
}

func (w *world) visible(t testing.TB, s *scan.Store) map[string]string {
	t.Helper()
	out := map[string]string{}
	all := func(cf, name string) {
		v, err := s.DB.CF(cf).NewStream([]byte{mvcc.DataPrefix}, nil, nil)
		must(t, err)
		for ok := v.First(); ok; ok = v.Next() {
			out[fmt.Sprintf("%s %X", name, v.User())] = string(v.Value())
		}
		must(t, v.Close())
	}
	if strings.HasPrefix(w.name, "raw") {
		all(scan.CFDefault, "raw")
		return out
	}
	all(scan.CFLock, "lock")
	v, err := s.NewPlainView(mvcc.MaxTS)
	must(t, err)
	rows, err := v.Rows(nil, nil)
	must(t, err)
	for rows.Next() {
		value, err := rows.Value()
		must(t, err)
		out[fmt.Sprintf("row %X", rows.UserKey())] = string(value)
	}
	must(t, rows.Err())
	must(t, rows.Close())
	return out
}

func sameRowsAs(t testing.TB, got, want map[string]string) {
	t.Helper()
	if maps.Equal(got, want) && len(want) > 0 {
		return
	}
	var lost, changed, back int
	for k, v := range want {
		if g, ok := got[k]; !ok {
			lost++
		} else if g != v {
			changed++
		}
	}
	for k := range got {
		if _, ok := want[k]; !ok {
			back++
		}
	}
	t.Errorf("of %d rows and locks, %d are lost and %d differ; %d others are back", len(want), lost,
		changed, back)
}

// tables returns the SSTs of the data column families.
func (w *world) tables(t testing.TB) (out []string) {
	s := w.open(t)
	defer s.Close()
	for _, cf := range []string{scan.CFWrite, scan.CFDefault, scan.CFLock} {
		for _, f := range s.DB.CF(cf).Files() {
			out = append(out, s.DB.TablePath(f.Number))
		}
	}
	return out
}

// lose deletes an SST, which may have the identity of the store, and mends the store.
func (w *world) lose(t testing.TB, file string) {
	t.Helper()
	s := w.open(t)
	args := mends.Options{Others: plan.OthersLost, StoreID: s.Ident.StoreID,
		ClusterID: s.Ident.ClusterID}
	must(t, s.Close())
	must(t, w.mem.Remove(file))
	_, err := mends.Run(t.Context(), fixtures.Disk(w.mem), w.dir, args)
	must(t, err)
}

func newWorld(t testing.TB, s store) *world { return &world{s, fixtures.Mem(t, s.name)} }

// A log cleaner has deleted the write-ahead logs, and TiKV has compacted the entries that were in
// them. mend loses no row.
func TestCompactedEntriesAreAppliedAgain(t *testing.T) {
	for _, name := range []string{"v857-levels", "single-levels"} {
		whole := newWorld(t, store{name, "/data"})
		want, logs := whole.read(t), whole.files(t, "db", ".log")
		for i := range fixtures.Every(100, 0, len(logs)-1) { // the oldest i logs are left
			t.Run(fmt.Sprint(name, "-", i), func(t *testing.T) {
				w := whole.clone(t)
				for _, file := range logs[i:] {
					must(t, w.mem.Remove(file))
				}
				// In single-levels, the apply states are newer than the oldest log.
				if res := w.mend(t, ""); res.MayLack != "" && name == "v857-levels" {
					t.Errorf("rows of %q may be lost", res.MayLack)
				}
				sameRowsAs(t, w.read(t), want)
				w.sound(t)
			})
		}
	}
}

// A young store has never flushed: its only write-ahead log had all records, also its identity.
func TestStoreComesFromItsRaftLogs(t *testing.T) {
	w := newWorld(t, store{"single-default", "/data"})
	want, s := w.read(t), w.open(t)
	args := mends.Options{StoreID: s.Ident.StoreID, ClusterID: s.Ident.ClusterID}
	must(t, s.Close())
	must(t, w.mem.Remove("/data/db/000004.log"))
	_, err := mends.Run(t.Context(), fixtures.Disk(w.mem), w.dir, args)
	must(t, err)
	sameRowsAs(t, w.read(t), want)
	w.sound(t)
}

// The lost end of the write-ahead log has splits, merges and changes of peers. Afterwards the store
// has the same rows, and each key is in one region.
func TestCatchUpThroughSplitsAndMerges(t *testing.T) {
	for _, s := range fixtures.Some(1, []store{{"multi3-merging-late", "/store0"},
		{"multi3-lost2", "/store1"}, {"single-default", "/data"}}) {
		want := newWorld(t, s).read(t)
		for _, share := range fixtures.Some(1, []float64{.02, .3, .6, .9}) {
			t.Run(fmt.Sprint(s.name, share), func(t *testing.T) {
				w := newWorld(t, s)
				inFile("db", ".log", false, cut(share))(t, w)
				if res := w.mend(t, ""); res.MayLack != "" || len(res.Lines) > 0 {
					t.Errorf("rows of %q may be lost; %+v", res.MayLack, res.Lines)
				}
				sameRowsAs(t, w.read(t), want)
				w.sound(t)
			})
		}
	}
}

// Each SST is lost in turn. The raft logs have all writes since the cluster began.
func TestLostSSTsComeFromTheLogs(t *testing.T) {
	for _, s := range fixtures.Some(2, []store{{"v857-levels", "/data"}, {"single-raftdb", "/data"},
		{"single-lz4-ranges", "/data"}, {"single-titan", "/data"}, {"raw-v1", "/data"},
		{"raw-v2", "/data"}, {"v857-power3", "/store2"}}) {
		whole := newWorld(t, s)
		want := whole.read(t)
		files := whole.tables(t)
		for j := range fixtures.Every(100, 0, (len(files)+2)/3-1) {
			file := files[3*j]
			t.Run(s.name+"-"+path.Base(file), func(t *testing.T) {
				w := newWorld(t, s)
				w.lose(t, file)
				sameRowsAs(t, w.read(t), want)
			})
		}
	}
}

func TestLostBlobsComeFromTheLogs(t *testing.T) {
	w := newWorld(t, store{"single-titan", "/data"})
	want := w.read(t)
	remove("db/titandb", ".blob")(t, w)
	if res := w.mend(t, ""); res.MayLack != "" {
		t.Errorf("rows of %q may be lost", res.MayLack)
	}
	sameRowsAs(t, w.read(t), want)
	status.CheckHeaders(t, fixtures.Disk(w.mem), w.dir)
}

// rewound returns v857-levels after a rewind. Its raft logs still have the deleted versions.
func rewound(t testing.TB, to uint64, discard bool) *world {
	t.Helper()
	w := newWorld(t, store{"v857-levels", "/data"})
	fs, never := fixtures.Disk(w.mem), mvcc.TS(0)
	_, err := resets.Run(t.Context(), fs, w.dir, scan.Options{}, resets.Options{
		SafePoint: &never, Options: rewrite.Options{T: mvcc.TS(to), Threads: 2, Now: now}})
	must(t, err)
	if discard {
		b, err := undo.Discard(fs, w.dir, undo.Options{Force: resets.WithoutRows})
		must(t, err)
		// As after a second discard, only the marks are left.
		must(t, w.mem.RemoveAll(w.path(journal.RecordPrefix+b.RepairID)))
	}
	return w
}

// No version and no lock that a rewind has deleted comes back from the logs.
func TestLogsDoNotUndoARewind(t *testing.T) {
	for _, trace := range []string{"mark", "backup", "data"} {
		whole := rewound(t, fixtures.Facts(t, "v857-levels").T2, trace == "mark")
		if trace == "data" { // TiKV has deleted the replaced files, and somebody the undo files
			repairs, err := journal.List(fixtures.Disk(whole.mem), whole.dir)
			must(t, err)
			for _, f := range repairs[0].J.Saved {
				if path.Base(f.Path) != "CURRENT" {
					must(t, whole.mem.Remove(whole.path(f.Path)))
				}
			}
			must(t, whole.mem.RemoveAll(whole.path(journal.UndoRoot)))
		}
		want, files := whole.read(t), whole.tables(t)
		for j := range fixtures.Every(100, 0, (len(files)+2)/3-1) {
			file := files[3*j]
			t.Run(trace+"-"+path.Base(file), func(t *testing.T) {
				w := whole.clone(t)
				w.lose(t, file)
				sameRowsAs(t, w.read(t), want)
			})
		}
	}
}
