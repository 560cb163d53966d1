package rewrite

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A rewind to T saves time by not reading old SSTs of the write column family. An SST is "settled"
// if it was written so long before T that the rewind cannot change it.
//
// A rewind deletes versions newer than T, and edits older records whose gc_fence is newer than T.
// TiKV stores a gc_fence in the value of a record: it is the commit_ts of the next version. The
// properties of an SST show its newest version, but no gc_fence. So only its age can rule one out.

// SettledBefore is how many seconds before T an SST must have been written to be settled. It covers
// the defaults of two limits:
//   - An operator can set the clock of PD ahead by a day (max-gap-reset-ts).
//   - TiDB lets a transaction live for a day (tidb_gc_max_wait_time).
const SettledBefore = 24 * 60 * 60

// sstFacts has the facts about one SST that settledSSTs and rowsOf need. Max is its newest version,
// and is valid only if Trust is set. Created is its creation time in seconds; 0 if it is unknown.
type sstFacts struct {
	number uint64
	level  int
	scan.TimeBound
}

// settledSSTs returns the numbers of the SSTs that hold neither a version nor a gc_fence newer than
// t. A rewind to t changes nothing in them.
//
// A gc_fence names a commit that existed when the gc_fence was written. So an SST that was written
// before t cannot hold a gc_fence newer than t, unless a clock was wrong:
//   - If TiKV's clock was behind that of PD, an SST has commits newer than its creation time. The
//     largest such difference of all SSTs is added to each creation time.
//   - If TiKV's clock was set back, an SST looks older than one that was written before it. File
//     numbers ascend, so each SST counts as no older than those with smaller numbers.
//   - SettledBefore covers what the SSTs do not show.
//
// The rule also holds for a reason that needs no clock. A gc_fence belongs to a transaction that
// was rolled back at the commit timestamp of the record, after another commit. The versions of a
// settled SST are older than t by SettledBefore, and no transaction lives that long.
//
// RocksDB gives no creation time to received, restored and other ingested SSTs. They are never
// settled, because their records come from another machine.
func settledSSTs(ssts []sstFacts, t mvcc.TS) map[uint64]bool {
	ssts = slices.SortedFunc(slices.Values(ssts), func(a, b sstFacts) int {
		return cmp.Compare(a.number, b.number)
	})
	seconds := func(ts mvcc.TS) uint64 { return uint64(ts.Physical()) / 1000 }
	var clockLag, latest uint64
	for _, f := range ssts {
		if newest := seconds(f.Max); f.Trust && f.Created != 0 && newest > f.Created {
			clockLag = max(clockLag, newest-f.Created)
		}
	}
	out := map[uint64]bool{}
	for _, f := range ssts {
		latest = max(latest, f.Created)
		if f.Trust && f.Created != 0 && f.Max <= t && latest+clockLag+SettledBefore <= seconds(t) {
			out[f.number] = true
		}
	}
	return out
}

// findSettled sets w.settled. The rewind will not count the rows of these SSTs, so findSettled
// estimates them from the properties. No SST is settled with ReadAll, or if the store has damaged
// files or a damaged MANIFEST (Rebuilt, Mended): its SSTs then prove less.
func (w *Rewriter) findSettled() error {
	db := w.store.DB
	if w.options.ReadAll || w.options.Damaged != nil || db.Rebuilt != nil || db.Mended != nil {
		return nil
	}
	bounds, err := w.store.TimeBounds(scan.CFWrite)
	if err != nil {
		return err
	}
	var ssts []sstFacts
	for _, f := range db.CF(scan.CFWrite).Files() {
		ssts = append(ssts, sstFacts{f.Number, f.Level, bounds.Of(f.Number)})
	}
	w.settled = settledSSTs(ssts, w.options.T)
	var all, served []sstFacts
	share := w.servedShare()
	for i, f := range db.CF(scan.CFWrite).Files() {
		if t := ssts[i]; w.settled[t.number] {
			all = append(all, t)
			t.Rows = int64(float64(t.Rows) * share(f.Smallest.User, f.Largest.User))
			served = append(served, t)
		}
	}
	w.settledRows, w.settledServed = rowsOf(all), rowsOf(served)
	return nil
}

// servedShare returns a function that estimates which fraction of an SST's rows is served. The
// served keys (Options.Served) are those of which this store has the best replica. The estimate
// counts regions: if the SST spans four regions, and one is served, the result is 0.25.
func (w *Rewriter) servedShare() func(first, last []byte) float64 {
	starts := make([][]byte, 0, len(w.store.Regions)) // of the regions
	// served[i] counts the served regions among the first i.
	served := []int{0}
	for start := range w.store.RegionFinder().Ranges() {
		served = append(served, served[len(starts)]+
			replicastate.Btoi(keyrange.HasKey(w.options.Served, start)))
		starts = append(starts, start)
	}
	startsUpTo := func(dataKey []byte) int {
		key := bytes.TrimPrefix(dataKey, []byte("z"))
		return sort.Search(len(starts), func(i int) bool {
			return bytes.Compare(starts[i], key) > 0
		})
	}
	return func(first, last []byte) float64 {
		from, to := max(startsUpTo(first)-1, 0), startsUpTo(last)
		return float64(served[to]-served[from]) / float64(max(to-from, 1))
	}
}

// rowsOf estimates how many different rows some SSTs hold. From level 1 on, the SSTs of one level
// do not overlap, so their rows add up. Different levels, and the SSTs of level 0, can have the
// same rows. So the result is the largest count of one such level, or of one SST of level 0.
func rowsOf(ssts []sstFacts) (rows int64) {
	byLevel := map[int]int64{}
	for _, f := range ssts {
		if f.level == 0 {
			rows = max(rows, f.Rows)
			continue
		}
		byLevel[f.level] += f.Rows
		rows = max(rows, byLevel[f.level])
	}
	return rows
}

// addSettled corrects the row counts for the settled SSTs, which have about this many rows.
// Rewriter.Read may have counted the same rows in other SSTs. So RowsAtT is only raised to rows, if
// it is lower. RowsNow grows by the same number, so the difference of the two stays exact.
func (t *Tally) addSettled(rows int64) {
	if more := rows - t.RowsAtT; more > 0 {
		t.RowsNow += more
		t.RowsAtT += more
	}
	t.Below = t.Below || rows > 0 // some row has a version at or below T
	t.Estimated = true
}

// isSettled tells whether Read skips an SST.
func (w *Rewriter) isSettled(f rocks.LevelFile) bool { return w.settled[f.Number] }
