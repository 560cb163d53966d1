package rewrite

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A rewind to T saves time by not reading old SSTs of the write column family. An SST is "settled"
// if the rewind need not search it.
//
// A rewind deletes versions newer than T, and edits older records whose gc_fence is newer than T.
// The properties of an SST show its newest version, but no gc_fence, which is in the value of a
// record. TiKV writes one in only one case: it rolls back a transaction whose start_ts is the
// commit_ts of that record. The gc_fence is then the commit_ts of the next Put or Delete of the
// row, which exists at that moment. Source: tikv src/storage/txn/actions/check_txn_status.rs
// (make_rollback), src/storage/mvcc/reader/reader.rs (get_txn_commit_record), master.
//
// Another tool can delete that next version, and leave the gc_fence. So an SST is searched unless
// one of two facts rules out a gc_fence newer than T: see settledSSTs.
//
// Without Options.Quick, the rewind does not rely on these facts while the next version or its
// tombstone exists. It meets that record in another file, and then reads the entire row, from
// settled SSTs too.

// These times are in seconds.
const (
	// longestTransaction is the default of tidb_gc_max_wait_time. After it, GC resolves the locks.
	longestTransaction = 24 * 60 * 60
	// clockMargin covers a difference between the clocks of TiKV and PD that no SST shows.
	clockMargin = 60
)

// sstFacts has the facts about one SST that settledSSTs and rowsOf need. Max is its newest version,
// and is valid only if Trust is set. Created is the time in seconds at which this store has written
// or ingested it; 0 if that is unknown.
type sstFacts struct {
	number uint64
	level  int
	scan.TimeBound
}

// settledSSTs returns the numbers of the SSTs that hold neither a version nor a gc_fence newer than
// t. Such a gc_fence is written after t, for a transaction that began at a version of the SST. So
// each of these facts rules it out:
//  1. The newest version of the SST is older than t by longestTransaction. This needs no clock, and
//     holds however the SST has come: by a compaction, a snapshot, BR or Lightning.
//  2. The store has had the SST since before t.
//
// The second fact depends on TiKV's clock, which may be wrong:
//   - If it was behind that of PD, an SST has commits newer than its creation time. The largest
//     such difference of all SSTs is added to each creation time.
//   - If it was set back, an SST looks older than one that was written before it. File numbers
//     ascend, so each SST counts as no older than those with smaller numbers.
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
		hasOnlyOldVersions := seconds(f.Max)+longestTransaction < seconds(t)
		isOlderThanT := f.Created != 0 && latest+clockLag+clockMargin < seconds(t)
		if f.Trust && f.Max <= t && (hasOnlyOldVersions || isOlderThanT) {
			out[f.number] = true
		}
	}
	return out
}

// describeSSTs returns the facts about the SSTs of the write column family, in the order of Files.
// It returns none if the MANIFEST is damaged (Rebuilt, Mended): the SSTs then prove less.
func describeSSTs(s *scan.Store) (ssts []sstFacts, _ error) {
	if s.DB.Rebuilt != nil || s.DB.Mended != nil {
		return nil, nil
	}
	bounds, err := s.TimeBounds(scan.CFWrite)
	if err != nil {
		return nil, err
	}
	// So few bytes take no time. Reading them needs no trust in a clock, and counts rows exactly.
	const few = 2 << 20
	isSmall := s.SSTBytes(scan.CFWrite) < int64(limits.Of(few))
	for _, f := range s.DB.CF(scan.CFWrite).Files() {
		b := bounds.Of(f.Number)
		b.Created = max(b.Created, f.FileCreationTime) // only the MANIFEST dates an ingested SST
		if isSmall {
			b.Created = 0
		}
		ssts = append(ssts, sstFacts{f.Number, f.Level, b})
	}
	return ssts, nil
}

// findSettled sets w.settled. The rewind will not count the rows of these SSTs, so findSettled
// estimates them from the properties. No SST is settled with ReadAll, or if the store has damaged
// files.
func (w *Rewriter) findSettled() error {
	db := w.store.DB
	if w.options.ReadAll || w.options.Damaged != nil {
		return nil
	}
	ssts, err := describeSSTs(w.store)
	if w.settled = settledSSTs(ssts, w.options.T); len(w.settled) == 0 {
		return err
	}
	const sample = 64 // lookups
	changed := int64(estimateChanged(ssts, w.options.T)) + int64(db.CF(scan.CFWrite).Log().Len())
	w.guessesPerLookup = max(1, changed/int64(limits.Of(sample)))
	if changed <= MaxSmallRecords && w.store.DataBytes() <= MaxSmallFileBytes {
		w.guessesPerLookup = 1 // a small rewind needs them all later, and the store keeps them
	}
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

// estimateChanged returns about how many rows of some SSTs have a version after t. It assumes that
// the versions of each SST are evenly spread in time.
func estimateChanged(ssts []sstFacts, t mvcc.TS) (rows float64) {
	for _, f := range ssts {
		if f.Trust && f.Max > t {
			rows += float64(f.Rows) * float64(f.Max-max(f.Min, t)+1) / float64(f.Max-f.Min+1)
		}
	}
	return rows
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
// it is lower. RowsNow grows by the same number, so the difference of the two stays.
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
