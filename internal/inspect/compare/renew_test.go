package compare

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// twinStores are two views of one store. Only the first caches its sums.
type twinStores struct {
	t             *testing.T
	cached, fresh *scan.Store
	rule          scan.SumRule
	// versions has the keys of the write column family.
	versions [][]byte
}

// openTwins opens a fixture with a safe point in the middle of its versions.
func openTwins(t *testing.T, name string) *twinStores {
	fs := memfs.New(fixtures.Mem(t, name))
	w := &twinStores{t: t, fresh: openAll(t, fs, "/data")[0]}
	in, err := w.fresh.DB.CF(scan.CFWrite).NewStream([]byte("z"), []byte("{"), nil)
	must(t, err)
	var times []mvcc.TS
	for ok := in.First(); ok; ok = in.Next() {
		w.versions, times = append(w.versions, bytes.Clone(in.User())),
			append(times, mvcc.KeyTS(in.User()))
	}
	must(t, in.Close())
	slices.Sort(times)
	w.rule.SafePoint = times[len(times)/2]
	w.cached, err = scan.Open(fs, "/data", scan.Options{Mode: fsys.LockShared, Threads: 2,
		Sums: &scan.Sums{Rule: w.rule}})
	must(t, err)
	t.Cleanup(func() { w.cached.Close() })
	_, err = check.Records(t.Context(), w.cached, 2, nil)
	must(t, err)
	return w
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// compare demands equal sums, and tells whether the cache has saved all passes over a replica.
func (w *twinStores) compare(rule scan.SumRule) (isSaved bool) {
	w.t.Helper()
	sums := func(s *scan.Store, m *scan.Meter) map[uint64][2]uint64 {
		regions := s.LiveRegions()
		all, err := check.Sums(w.t.Context(), s, 1, rule, regions, m)
		must(w.t, err)
		out := map[uint64][2]uint64{}
		for i, sum := range all {
			out[regions[i].ID] = [2]uint64{sum.Kept, sum.Garbage}
		}
		return out
	}
	var meter scan.Meter
	if got, want := sums(w.cached, &meter), sums(w.fresh, new(scan.Meter)); !maps.Equal(got, want) {
		w.t.Fatalf("the cached sums are %v, and the true ones %v", got, want)
	}
	return meter.Rows.Load() == 0
}

// change writes or deletes a record of a row in both views, as a log entry could.
func (w *twinStores) change(rng *rand.Rand, ts mvcc.TS) {
	row, _, _ := mvcc.SplitKey(w.versions[rng.IntN(len(w.versions))%8*len(w.versions)/8])
	start := ts - mvcc.TS(rng.IntN(3))
	cf, key := scan.CFWrite, mvcc.AppendTS(bytes.Clone(row), ts)
	value := mvcc.Write{Type: "PPDLR"[rng.IntN(5)], StartTS: start}.Append(nil)
	switch rng.IntN(4) {
	case 0:
		cf, key = scan.CFLock, row
		value = records.Lock(mvcc.Lock{Type: mvcc.LockPut, Primary: row, StartTS: start})
	case 1:
		cf, value = scan.CFDefault, []byte{byte(rng.Uint32())}
	}
	if rng.IntN(10) == 0 {
		value = []byte("?")
	}
	deletes := rng.IntN(4) == 0
	for _, s := range []*scan.Store{w.cached, w.fresh} {
		e := edit{w.t, s, s.DB.NewOverlay()}
		if deletes {
			e.drop(cf, key)
		} else {
			e.put(cf, key, value)
		}
		e.ov.Close()
	}
}

// The cache always has the sums of a full read. After a change of recent records, it needs none.
func TestRenewedSumsAreTrue(t *testing.T) {
	for _, name := range []string{"single-default", "single-titan"} {
		w, rng := openTwins(t, name), rand.New(rand.NewPCG(1, 2))
		border, regions := w.rule.SafePoint, w.cached.Regions
		for step := range uint64(150) {
			var rollBacks []func() error
			if rng.IntN(3) == 0 { // the replicas apply entries for a while
				rollBacks = append(rollBacks, w.cached.Savepoint(), w.fresh.Savepoint())
				for i := range regions {
					regions[i].Apply = &raftstate.RaftApplyState{AppliedIndex: 1000 + step}
				}
			}
			// The values of a recent change begin after the border, too.
			isRecent, first := rng.IntN(3) > 0, border-2
			if isRecent {
				first = border + 3
			}
			for range 1 + rng.IntN(8) {
				w.change(rng, first+mvcc.TS(rng.IntN(5)))
			}
			if isSaved := w.compare(w.rule); isRecent && !isSaved {
				t.Fatalf("%s, step %d: the old rows are read again", name, step)
			}
			for _, rollBack := range rollBacks {
				must(t, rollBack())
			}
			if step%50 == 49 {
				w.compare(scan.SumRule{SafePoint: []mvcc.TS{1, mvcc.MaxTS}[step/50%2]})
			}
			w.compare(w.rule)
		}
	}
}

// replaceSST publishes a copy of the first SST of the write column family. The copy lacks the first
// record that lost selects.
func replaceSST(t *testing.T, s *scan.Store, lost func(mvcc.TS) bool) (old uint64) {
	db, cf := s.DB, s.DB.CF(scan.CFWrite)
	f := cf.Files()[0]
	number, err := db.FreeNumber()
	must(t, err)
	in, done, err := cf.Table(f.FileMeta)
	must(t, err)
	file, err := s.FS.Create(db.TablePath(number), fsys.DiskWriteCategory)
	must(t, err)
	out, it, hasLost := sst.NewWriter(file, sst.OptionsLike(in)), in.NewIter(), false
	for ok := it.First(); ok; ok = it.Next() {
		if !hasLost && lost(mvcc.KeyTS(it.Key().User)) {
			hasLost = true
		} else {
			must(t, out.Add(it.Key(), it.Value()))
		}
	}
	meta, err := out.Finish()
	must(t, errors.Join(err, it.Close(), done(), file.Close()))
	_, edits, err := db.Draft(rocks.Change{LastSeq: db.State.LastSeq, NextNumber: number + 2,
		Delete: []rocks.Deleted{{CF: scan.CFWrite, LevelFile: f}},
		Add: []rocks.Added{{CF: scan.CFWrite, Level: f.Level,
			Meta: rocks.MetaOf(number, meta, f.FileMeta, time.Unix(1, 0))}}}, number+1)
	must(t, err)
	name := manifest.ManifestName(number + 1)
	must(t, manifest.Write(s.FS, s.FS.PathJoin(db.Dir, name), edits, db.State.Path))
	must(t, fsys.WriteFileSync(s.FS, s.FS.PathJoin(db.Dir, "CURRENT"), []byte(name+"\n"), ""))
	return f.Number
}

// A replaced SST costs a pass over its replicas only if it has lost an old record.
func TestSumsAfterReplacedSST(t *testing.T) {
	for _, lost := range []string{"none", "recent", "old"} {
		w := openTwins(t, "single-levels")
		old := replaceSST(t, w.cached, func(ts mvcc.TS) bool {
			return lost != "none" && (ts > w.rule.SafePoint) == (lost == "recent")
		})
		must(t, errors.Join(w.cached.Reopen(old), w.fresh.Reopen()))
		if isSaved := w.compare(w.rule); isSaved != (lost != "old") {
			t.Errorf("%s is lost: the pass is saved: %v", lost, isSaved)
		}
	}
}

// With RecentFirst, only a difference in the recent records makes a comparison read the old ones.
// Equal recent records do not pass for equal replicas.
func TestRecentFirst(t *testing.T) {
	for _, changed := range [][]string{{}, {"old"}, {"recent"}, {"old", "recent"}} {
		w := openTwins(t, "single-default")
		stores := copies(t, memfs.New(fixtures.Mem(t, "single-default")), 3)
		row, _, _ := mvcc.SplitKey(w.versions[0])
		e := edit{t, stores[2], stores[2].DB.NewOverlay()}
		for _, age := range changed {
			ts := map[string]mvcc.TS{"old": w.rule.SafePoint, "recent": w.rule.SafePoint + 1}[age]
			e.put(scan.CFWrite, mvcc.AppendTS(bytes.Clone(row), ts), short("other", ts-1))
		}
		e.ov.Close()
		o := Options{SafePoint: w.rule.SafePoint, RecentFirst: true}
		for _, r := range run(t, stores, o).Regions {
			differs := r.RegionID == stores[2].RegionOf(row) && slices.Contains(changed, "recent")
			if (r.Verdict == Differs) != differs || r.OnlyRecent == differs ||
				r.OnlyRecent && r.SameSums.Stores != nil {
				t.Errorf("%v changed: %+v", changed, r)
			}
		}
	}
}
