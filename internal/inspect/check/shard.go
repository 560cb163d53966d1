package check

import (
	"bytes"
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// The rows of a store are checked in parallel, by shards. Each shard has some spans of keys. It
// walks the write, default and lock column families side by side, one user key at a time. That
// shows, for example, a version whose value is missing.
//
// Check runs shards in two passes:
//   - The first pass (shard.reads is set) verifies the SSTs and checks their rows in a single read.
//   - Spans that the first pass has left are read after the SSTs are verified (runSecondPass).
//
// In a survey (checker.survey), the results are for a caller such as a repair, and not for Check. A
// survey also checks the rows outside of live regions, which Check only counts.

// shard checks the three data column families over some spans. Only one goroutine may use it.
type shard struct {
	checker *checker
	store   *scan.Store
	spans   []checkSpan  // in key order
	mode    scan.RawMode // which kind of RawKV data the store has, if any
	reads   *sstReads    // the SSTs to check in the same pass; nil: they were checked before

	// The position: the current span, a cursor in each column family, and the current user key.
	span                    checkSpan
	writes, defaults, locks *rocks.Stream
	keyState

	// The progress, for the meter.
	track         *scan.Track // estimates it from the current key; nil in the first pass
	bytesReported int64
	recordsRead   uint64

	shardResults
	// retryReason is set if the shard fails in the first pass. The second pass then reads its
	// spans.
	retryReason error
}

// shardResults are the results of shard.run.
type shardResults struct {
	finished    bool // all spans were read
	counts      CheckCounts
	problems    []problem.Problem
	countByName map[string]uint64 // counts all problems, also those that were too many to keep
	stray       problem.StrayKeys // keys of the default column family that are not transactional
	sum         summer            // the checksums of the replicas

	// These are for a repair.
	gaps        []rocks.Gap // undecodable records and missing values; only in a survey
	undecodable bool        // gaps has a record that does not decode
	doubts      scan.RowSet // rows that the repair must read again
	staleLocks  bool        // a live region has a prewritten lock of a committed key
	// unknown counts the undecodable records whose type a newer TiKV may have.
	unknown []replicastate.UnknownRecords
}

func (c *checker) newShard(spans []checkSpan, mode scan.RawMode) *shard {
	w := &shard{checker: c, store: c.store, spans: spans, mode: mode}
	w.stray.CF = scan.CFDefault
	return w
}

// run checks all spans.
func (w *shard) run(ctx context.Context) error {
	w.problems, w.countByName, w.sum = nil, map[string]uint64{}, summer{summing: w.checker.summing}
	keys := make([]scan.Span, len(w.spans))
	for i, span := range w.spans {
		keys[i] = span.Span
	}
	defer w.store.Reserve(keys, scan.CFWrite, scan.CFDefault, scan.CFLock)()
	defer w.close()
	if err := w.open(); err != nil {
		return err
	}
	for _, span := range w.spans {
		w.span = span
		for _, it := range []*rocks.Stream{w.writes, w.defaults, w.locks} {
			it.SeekGE(w.span.Start)
		}
		check := w.reportOutsideData
		if w.span.live || w.checker.survey { // a repair may give these rows a region
			check = w.checkSpanByKey
		}
		checkErr := check(ctx)
		readErr := errors.Join(w.writes.Err(), w.defaults.Err(), w.locks.Err(), w.retryReason)
		if err := errors.Join(checkErr, readErr); err != nil {
			return err
		}
	}
	w.finished = true
	return nil
}

// checkSpanByKey checks the current span key by key. RawKV of API V1 has no versions, and gets a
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
		w.addProblem(&problem.OutsideData{Store: w.checker.storeID(),
			Start: humanize.Hex(w.span.Start),
			End:   humanize.Hex(w.span.End), Records: found})
	}
	return nil
}

// runSecondPass checks spans after all their SSTs were read. It returns an error only if it was
// interrupted.
func (w *shard) runSecondPass(ctx context.Context) error {
	err := w.run(ctx)
	if err == nil || errs.IsInterrupted(err) {
		w.submitResults()
		return err
	}
	// Drop the results of the failed run, and check each span in a shard of its own. An unreadable
	// span then does not hide the problems of the others.
	for _, span := range w.spans {
		single := w.checker.newShard([]checkSpan{span}, w.mode)
		err := single.run(ctx)
		single.submitResults()
		if errs.IsInterrupted(err) {
			return err
		}
		if err != nil {
			w.checker.reportError("data", err)
			w.checker.noteUnchecked(
				"some of the keys " + humanize.Hex(span.Start) + " to " + humanize.Hex(span.End))
		}
	}
	return nil
}

// open opens the three cursors. The first pass reports its progress through w.reads. Any other pass
// gets a w.track for that.
func (w *shard) open() (err error) {
	lower, upper := w.spans[0].Start, w.spans[len(w.spans)-1].End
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
	if w.isFirstPass() {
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

// addProblem keeps up to maxAlike problems of each name, and only counts the others. A survey
// ignores the problems outside of live regions.
func (w *shard) addProblem(p problem.Problem) {
	if w.checker.survey && !w.span.live {
		return
	}
	w.countByName[p.Name()]++
	if w.countByName[p.Name()] <= uint64(limits.Of(maxAlike)) {
		w.problems = append(w.problems, p)
	}
}

// submitResults adds the problems and the counts of the shard to the checker's result.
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
		if kept := uint64(limits.Of(maxAlike)); n > kept {
			res.More[name] += n - kept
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
	const chunk = 1024
	before := (w.recordsRead + chunk - 1) / chunk
	w.recordsRead += uint64(n)
	chunksBegun := (w.recordsRead+chunk-1)/chunk - before
	if chunksBegun == 0 {
		return nil
	}
	w.track.At(key)
	w.reportProgress()
	w.checker.options.Meter.Rows.Add(int64(chunksBegun) * chunk)
	return errs.Interrupted(ctx)
}

// reportProgress reports the bytes read to the meter, if the SSTs are read for the first time.
func (w *shard) reportProgress() {
	if !w.isFirstPass() {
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

// isInSpan reports whether a cursor is inside the current span.
func (w *shard) isInSpan(it *rocks.Stream) bool {
	return it.Valid() && bytes.Compare(it.User(), w.span.End) < 0
}
