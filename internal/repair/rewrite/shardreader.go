package rewrite

import (
	"cmp"
	"context"
	"fmt"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// shardReader reads the write records of one shard, a range of keys, and counts the effect of the
// rewind on them. This file has its main loop, its memory limit and its progress. plainrows.go and
// rowrecords.go handle the rows.
type shardReader struct {
	rewriter *Rewriter
	effect   *Effect // the result
	ctx      context.Context
	// records yields the write records of the shard, hidden ones included. run opens it.
	records *rocks.Pass
	values  *valueChecker

	// tallies counts rows and deleted versions. finish adds the numbers to effect.
	tallies tallies
	names   tableNames
	// New records: writes collects write records without their gc_fence, and defaults the deletions
	// of values.
	writes, defaults *rocks.Spool

	// The current row.
	row         []byte         // its key prefix
	rewind      mvcc.RowRewind // the results of a read, Before and After the rewind
	rowChanged  bool           // the rewind deletes or changes one of its records
	removedData bool           // the rewind deletes a Put or a Delete
	// rowCounter and rowTable point into tallies, at the numbers to which the row adds.
	// handleRemovedRecord looks them up at the first deleted version; until then, rowTable is nil.
	rowCounter *counter
	rowTable   *TableTally
	lastKey    []byte // user key in the last call of trackVisibility

	// These are for guessExisted.
	rowsAtT    *scan.RowProbe
	guessed    int64
	hasExisted bool

	// Progress.
	rows              int // handled so far
	unreportedRecords int
	reportedBytes     int64
}

func (w *Rewriter) newShardReader(ctx context.Context, shard int) *shardReader {
	r := &shardReader{rewriter: w, effect: w.newEffect(), ctx: ctx,
		rowsAtT:  w.store.NewRowProbe(w.options.T),
		tallies:  tallies{spans: w.options.Served},
		writes:   rocks.NewSpool(w.store.FS, w.spill, fmt.Sprintf("write-%06d", shard)),
		defaults: rocks.NewSpool(w.store.FS, w.spill, fmt.Sprintf("default-%06d", shard))}
	r.effect.writeRecords, r.effect.defaultRecords = rocks.Spools{r.writes},
		rocks.Spools{r.defaults}
	return r
}

// rowsBetweenChecks is the number of rows after which a shardReader checks its memory.
const rowsBetweenChecks = 256

// run handles all rows from lower to upper, and leaves the result in r.effect.
func (r *shardReader) run(lower, upper []byte) (err error) {
	if err := r.open(lower, upper); err != nil {
		return err
	}
	defer func() { err = r.finish(err) }()
	nextCheck := rowsBetweenChecks
	for r.records.Valid() {
		if err := r.handleSomeRows(nextCheck); err != nil {
			return err
		}
		if r.rows >= nextCheck {
			nextCheck = r.rows + rowsBetweenChecks
			if err := r.limitMemoryWhileRunning(); err != nil {
				return err
			}
		}
	}
	return r.records.Err()
}

// open begins to read the shard, without the settled SSTs: these are too old to change.
func (r *shardReader) open(lower, upper []byte) (err error) {
	w := r.rewriter
	cf := w.store.DB.CF(scan.CFWrite)
	// With Options.Ahead, a follower writes SSTs again while the shard reads them.
	follower := w.ahead.follow(r, lower, upper)
	if r.records, err = cf.NewPassWithout(w.settled, lower, upper, follower); err != nil {
		return err
	}
	r.values = w.newValueChecker(upper, r.effect)
	return nil
}

// skipsSSTs tells whether r.records leaves out settled SSTs.
func (r *shardReader) skipsSSTs() bool { return !r.records.ReadsAll() }

// joinsSSTs tells whether the pass reads the changed rows from these SSTs, too. guessesRows tells
// whether it leaves them unread.
func (r *shardReader) joinsSSTs() bool   { return r.skipsSSTs() && !r.rewriter.options.Quick }
func (r *shardReader) guessesRows() bool { return r.skipsSSTs() && r.rewriter.options.Quick }

// handleSomeRows takes the fast path for as many rows as possible, and then the slow path for one
// row. Each row raises r.rows, at most to limit.
func (r *shardReader) handleSomeRows(limit int) error {
	if err := r.handlePlainRows(limit); err != nil {
		return err
	}
	if r.rows >= limit {
		return nil
	}
	r.rows++
	return r.handleNextRow()
}

// finish closes the iterators, and completes r.effect. It returns readErr, or else its own error.
func (r *shardReader) finish(readErr error) error {
	r.reportBytes()
	if readErr == nil {
		// An SST that the follower is writing may reach beyond the shard. Give it the rest.
		r.records.FollowRest()
	}
	err := cmp.Or(readErr, r.records.Close(), r.values.in.Close(), r.rowsAtT.Close())
	r.tallies.addTo(r.effect)
	r.effect.bytesRead = r.reportedBytes
	r.effect.changed, r.effect.logChanged = r.records.Touched(), r.records.LogTouched()
	return err
}

// limitMemoryWhileRunning writes the new records to disk if they exceed the share of this shard.
// The running shards share one half of the memory. It must be called between two rows.
func (r *shardReader) limitMemoryWhileRunning() error {
	w := r.rewriter
	if !w.canSpill() || r.memoryUsed() <= w.spill.Limit/int64(2*w.parallelShards()) {
		return nil
	}
	return r.spillRecords()
}

// limitMemoryWhenFinished writes the new records to disk, unless they fit into the other half of
// the memory. All finished shards share that half.
func (r *shardReader) limitMemoryWhenFinished() error {
	w := r.rewriter
	if !w.canSpill() {
		return nil
	}
	used := r.memoryUsed()
	if total := w.finishedBytes.Add(used); total <= w.spill.Limit/2 {
		return nil
	}
	w.finishedBytes.Add(-used)
	return r.spillRecords()
}

// canSpill tells whether there is a directory for temporary files.
func (w *Rewriter) canSpill() bool { return w.spill.Dir != "" }

func (r *shardReader) memoryUsed() int64 {
	return r.writes.Used() + r.defaults.Used()
}

func (r *shardReader) spillRecords() error {
	for _, s := range []*rocks.Spool{r.writes, r.defaults} {
		if err := s.Flush(); err != nil {
			return err
		}
	}
	return nil
}

// countProgress notes that the reader has moved on by n records. After every 4096, it updates the
// progress display and checks for an interruption.
func (r *shardReader) countProgress(n int) error {
	if r.unreportedRecords += n; r.unreportedRecords >= 4096 {
		r.unreportedRecords = 0
		r.reportBytes()
		if r.ctx.Err() != nil {
			return context.Cause(r.ctx)
		}
	}
	return r.records.Err()
}

// reportBytes reports the bytes that the reader has read since the last call.
func (r *shardReader) reportBytes() {
	read := r.records.Read() + r.values.in.Read()
	r.rewriter.reportBytes(read - r.reportedBytes)
	r.reportedBytes = read
}
