package check

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file checks the rows of a store in parallel. It splits the key space into shards. Each shard
// walks the write, default and lock column families side by side, one user key at a time. That
// shows, for example, a version whose value is missing.
//
// Check runs shards in two passes:
//   - The first pass (shard.reads is set) verifies the SSTs and checks their rows in a single read.
//   - Spans that the first pass has left are read after the SSTs are verified (runSecondPass).
//
// In a survey (checker.survey), the results are for a caller such as a repair, and not for Check. A
// survey also checks the rows outside of live regions, which Check only counts.

// shardsPerThread is more than 1, so that threads with small shards can take further ones.
const shardsPerThread = 4

// splitIntoShards splits the spans into shards with about the same number of bytes. All versions of
// a user key are in the same shard. A span without a live region is not split, because Check
// reports it as one problem. The spans must not overlap.
func (c *checker) splitIntoShards(spans []checkSpan, mode scan.RawMode) []*shard {
	slices.SortFunc(spans, func(a, b checkSpan) int { return bytes.Compare(a.Lower, b.Lower) })
	var out []*shard
	var last *shard
	// add appends a span to the last shard. With cut, it begins a new shard first.
	add := func(s checkSpan, cut bool) {
		if bytes.Compare(s.Lower, s.Upper) >= 0 {
			return
		}
		if last == nil || cut {
			last = &shard{checker: c, store: c.store, mode: mode,
				stray: problem.StrayKeys{CF: scan.CFDefault}}
			out = append(out, last)
		}
		last.spans = append(last.spans, s)
	}
	// Only the SSTs that overlap a span count for the sizes.
	wanted := func(f rocks.LevelFile) bool {
		smallest, largest := f.Smallest.User, f.Largest.User
		after := sort.Search(len(spans),
			func(i int) bool { return bytes.Compare(spans[i].Lower, largest) > 0 })
		return after > 0 && bytes.Compare(spans[after-1].Upper, smallest) > 0
	}
	cuts := c.store.Cuts(shardsPerThread*c.options.Threads, mode, wanted, scan.CFWrite,
		scan.CFDefault)
	// cuts are the sorted keys at which a new shard should begin. Use up those below the end of
	// each span. If a cut cannot split the span, the new shard begins at the start of the span.
	for _, s := range spans {
		cut := false
		for len(cuts) > 0 && bytes.Compare(cuts[0], s.Upper) < 0 {
			// A survey checks the rows outside of live regions like all others, so it splits there,
			// too.
			maySplit := s.live || c.survey
			at := cuts[0]
			if maySplit && bytes.Compare(at, s.Lower) > 0 {
				add(checkSpan{scan.Span{Lower: s.Lower, Upper: at}, s.live}, cut)
				s.Lower = at
			}
			cut, cuts = true, cuts[1:]
		}
		add(s, cut)
	}
	return out
}

// shard checks the three data column families together over some spans, which are in key order. It
// must be used by one goroutine only. commit adds its problems to the result.
type shard struct {
	checker *checker
	store   *scan.Store
	// spans are the spans to check, from splitIntoShards.
	spans []checkSpan
	mode  scan.RawMode // which kind of RawKV data the store has, if any
	reads *sstReads    // the SSTs to check in the same pass; nil: they were checked before

	span checkSpan // the current part
	// the cursors in the column families write, default and lock
	writes, defaults, locks *rocks.Stream
	// track reports the progress by the current key; nil in the first pass.
	track         *scan.Track
	bytesReported int64 // bytes that the meter has counted
	// recordsRead is the total of countRecords.
	recordsRead uint64
	// counts, stray, sum and problems are the results of run. stray has the keys of the default
	// column family that are not transactional. sum computes the checksums of the replicas.
	counts   CheckCounts
	stray    problem.StrayKeys
	sum      summer
	problems []problem.Problem
	// gaps are the undecodable records and missing values. noteGap adds them, only in a survey.
	gaps []rocks.Gap
	// doubts are the rows that a repair must read again. noteDoubt adds them.
	doubts scan.RowSet
	// countByName counts the problems of each name, including those that add has not kept.
	countByName map[string]uint64
	// retryReason is set if the shard fails in the first pass. Check then reads its parts again,
	// after all SSTs.
	retryReason error
	finished    bool // run has read all parts

	// key is the current key, with 'z' and without a timestamp. The fields from here to keyLocks
	// describe it, and change while its records are read, newest first.
	key []byte
	// needed are the values that the key's versions and locks refer to, and that the cursor of the
	// default column family has not reached yet.
	needed []neededValue
	// optionalValues has the start_ts of its locks that may have a default row, but need none.
	optionalValues []mvcc.TS
	awaitsNewest   bool // the key had no Put or Delete yet
	// supersededAt is the commit_ts of the last Put or Delete of the key; it supersedes the next
	// version
	supersededAt mvcc.TS
	// lastCommitTS is the commit_ts of the last record that checkPlainRecord has read.
	lastCommitTS mvcc.TS
	// hasBadRecord is set if a lock or version is unreadable or invalid. Its default row is then
	// unknown, so no row of the key is reported as an orphan.
	hasBadRecord bool

	// keyLocks is set by checkLock. The slices inside the locks are no longer valid.
	keyLocks []mvcc.Lock
	// staleLocks is set once reportStaleLocks finds a prewritten lock in a live region.
	staleLocks bool
}

// neededValue is a default row that must exist.
type neededValue struct {
	start, commit mvcc.TS
	supersededAt  mvcc.TS // commit_ts of the version that supersedes this one
	// newest: the key's newest Put or Delete needs the row. lock: a lock needs it.
	newest, lock bool
	// sum is the part of the replica's sum to which the value's hash is added; nil: none.
	sum *uint64
}

// runSecondPass checks spans after all their SSTs were read. It returns an error only if it was
// interrupted.
func (w *shard) runSecondPass(ctx context.Context) error {
	err := w.run(ctx)
	if err == nil || base.IsInterrupted(err) {
		w.submitResults()
		return err
	}
	// Drop the results of the failed run, and check each part in a shard of its own. An unreadable
	// part then does not hide the problems of the others.
	for _, part := range w.spans {
		single := &shard{checker: w.checker, store: w.store, spans: []checkSpan{part}, mode: w.mode,
			stray: problem.StrayKeys{CF: scan.CFDefault}}
		err := single.run(ctx)
		single.submitResults()
		if base.IsInterrupted(err) {
			return err
		}
		if err != nil {
			w.checker.reportError("data", err)
			w.checker.noteUnchecked(
				"some of the keys " + text.Hex(part.Lower) + " to " + text.Hex(part.Upper))
		}
	}
	return nil
}

// run checks all parts.
func (w *shard) run(ctx context.Context) error {
	w.problems, w.countByName, w.sum = nil, map[string]uint64{}, summer{summing: w.checker.summing}
	defer w.close()
	if err := w.open(); err != nil {
		return err
	}
	for _, part := range w.spans {
		w.span = part
		for _, it := range []*rocks.Stream{w.writes, w.defaults, w.locks} {
			it.SeekGE(w.span.Lower)
		}
		checkPart := w.reportOutsideData
		if w.span.live || w.checker.survey { // a repair may give these rows a region
			checkPart = w.checkSpanByKey
		}
		checkErr := checkPart(ctx)
		if err := errors.Join(checkErr, w.err()); err != nil {
			return err
		}
	}
	w.finished = true
	return nil
}

// open opens the three cursors. The first pass reports its progress through w.reads. Any other pass
// gets a w.track for that.
func (w *shard) open() (err error) {
	lower, upper := w.spans[0].Lower, w.spans[len(w.spans)-1].Upper
	newCursor := func(cf string) (*rocks.Stream, error) {
		return w.store.DB.CF(cf).NewStream(lower, upper, w.reads.watch())
	}
	if w.writes, err = newCursor(scan.CFWrite); err != nil {
		return err
	}
	if w.defaults, err = newCursor(scan.CFDefault); err != nil {
		return err
	}
	if w.locks, err = newCursor(scan.CFLock); err != nil {
		return err
	}
	if w.reads != nil {
		return nil
	}
	cf := scan.CFWrite
	if w.mode == scan.RawV1 || w.mode == scan.RawV1TTL {
		cf = scan.CFDefault
	}
	w.track = scan.NewTrack(w.store.DB.CF(cf), lower, upper, w.checker.options.Meter)
	return nil
}

// close closes the cursors.
func (w *shard) close() {
	w.reportProgress()
	w.track.End()
	for _, it := range []*rocks.Stream{w.writes, w.defaults, w.locks} {
		if it != nil {
			_ = it.Close() // run has already checked Err
		}
	}
	w.writes, w.defaults, w.locks = nil, nil, nil
}

// addProblem keeps a problem for commit. If there are maxAlike problems of that name, add only
// counts it. A survey, the pass that a repair makes, ignores the problems outside of live regions.
func (w *shard) addProblem(p problem.Problem) {
	if w.checker.survey && !w.span.live {
		return
	}
	w.countByName[p.Name()]++
	if w.countByName[p.Name()] <= maxAlike {
		w.problems = append(w.problems, p)
	}
}

// submitResults adds the problems and the counts of the shard to the result.
func (w *shard) submitResults() {
	w.checker.mu.Lock()
	defer w.checker.mu.Unlock()
	if w.finished {
		w.checker.finished = append(w.checker.finished, w)
	}
	res := w.checker.result
	for _, p := range w.problems {
		w.checker.addLocked(p)
	}
	for name, n := range w.countByName {
		if n > maxAlike {
			res.More[name] += n - maxAlike
		}
	}
	res.Counts.Writes += w.counts.Writes
	res.Counts.Values += w.counts.Values
	res.Counts.Locks += w.counts.Locks
	if w.stray.Records > 0 {
		allStray := &w.checker.strayRawKeys
		allStray.CF = scan.CFDefault
		if allStray.Records == 0 || w.stray.First < allStray.First {
			allStray.First = w.stray.First
		}
		allStray.Records += w.stray.Records
	}
}

// countRecords counts n records. After about 1,000 records it reports the progress and checks
// whether ctx was cancelled.
func (w *shard) countRecords(ctx context.Context, n int, key []byte) error {
	// passed is the number of chunks that these records have begun.
	const chunk = 1024
	before := (w.recordsRead + chunk - 1) / chunk
	w.recordsRead += uint64(n)
	passed := (w.recordsRead+chunk-1)/chunk - before
	if passed == 0 {
		return nil
	}
	w.track.At(key)
	w.reportProgress()
	w.checker.options.Meter.Rows.Add(int64(passed) * chunk)
	return base.Interrupted(ctx)
}

// reportProgress reports the bytes read to the meter, if the SSTs are read for the first time.
func (w *shard) reportProgress() {
	if w.reads == nil {
		return
	}
	n := int64(0)
	for _, it := range []*rocks.Stream{w.writes, w.defaults, w.locks} {
		if it != nil {
			n += it.Read()
		}
	}
	w.reads.reportProgress(w.checker.options.Meter, n-w.bytesReported)
	w.bytesReported = n
}

func (w *shard) err() error {
	return errors.Join(w.writes.Err(), w.defaults.Err(), w.locks.Err(), w.retryReason)
}

// isInSpan reports whether a cursor is inside the current part.
func (w *shard) isInSpan(it *rocks.Stream) bool {
	return it.Valid() && bytes.Compare(it.User(), w.span.Upper) < 0
}

// reportOutsideData counts the records of a span without a live region.
func (w *shard) reportOutsideData(ctx context.Context) error {
	found := map[string]uint64{}
	for _, o := range []struct {
		cf string
		it *rocks.Stream
	}{{scan.CFWrite, w.writes}, {scan.CFDefault, w.defaults}, {scan.CFLock, w.locks}} {
		for ; w.isInSpan(o.it); o.it.Next() {
			if err := w.countRecords(ctx, 1, o.it.User()); err != nil {
				return err
			}
			found[o.cf]++
		}
	}
	if len(found) > 0 {
		w.addProblem(&problem.OutsideData{Store: w.checker.storeID(), Start: text.Hex(w.span.Lower),
			End: text.Hex(w.span.Upper), Records: found})
	}
	return nil
}

// checkSpanByKey checks the current part key by key. RawKV of API V1 has no versions, and gets a
// check of its own. In API V2, the prefix of each key tells raw from transactional data.
func (w *shard) checkSpanByKey(ctx context.Context) error {
	if w.mode == scan.RawV1 || w.mode == scan.RawV1TTL {
		return w.checkRawV1Pairs(ctx)
	}
	for {
		if w.mode == scan.RawNone && !w.checker.options.twoPasses {
			// Fast path: check rows in batches, up to the next row that needs more, such as one
			// with a lock or a value in the default column family. Only tests set twoPasses.
			if err := w.checkPlainRows(ctx); err != nil {
				return err
			}
		}
		key, ok := w.findNextKey()
		if !ok {
			return nil
		}
		w.key = append(w.key[:0], key...)
		w.sum.begin(w.key)
		checkKey := w.checkKey
		if w.mode == scan.RawV2 && mvcc.IsRawV2Prefix(w.key) {
			checkKey = w.checkRawV2Key
		}
		if err := checkKey(ctx); err != nil {
			return err
		}
	}
}
