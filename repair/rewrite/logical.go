package rewrite

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Read is the first half of a rewind, the logical pass. It counts, row by row, what readers lose,
// and marks (Touch) the files that must change. The physical pass then writes these files again.
func (w *Rewriter) Read(ctx context.Context) (*Effect, error) {
	e, err := w.logicalPass(ctx)
	if err != nil {
		return nil, err
	}
	return e, w.countRawKV(ctx, e)
}

// logicalPass computes the effect on the write column family. It skips the settled SSTs, which are
// too old to change, except for the rows that have newer records elsewhere.
//
// It reads all other SSTs completely, even those without a version above T. An older record can
// have a gc_fence above T, which would hide its row after the rewind. Only the record itself shows
// that gc_fence. The version that it points to may be gone: tikv-ctl reset-to-version and BR delete
// such versions, and leave the gc_fence.
func (w *Rewriter) logicalPass(ctx context.Context) (_ *Effect, err error) {
	total := NewEffect()
	shards := w.shards()
	parts := make([]*Effect, len(shards))
	// Tell the progress display how many bytes the pass will read.
	for _, f := range w.store.DB.CF(scan.CFWrite).Files() {
		if !w.isSettled(f) {
			w.expect(int64(f.Size))
		}
	}
	if w.options.Values && len(w.settled) == 0 {
		for _, f := range w.store.DB.CF(scan.CFDefault).Files() {
			w.expect(int64(f.Size))
		}
	}
	// With Options.Ahead, SSTs that are sure to change are already written again during this pass.
	w.ahead = w.newAhead(ctx)
	defer func() { w.ahead.wait(err != nil) }()
	g, ctx := base.NewGroup(ctx)
	g.SetLimit(w.parallelShards())
	for i, sh := range shards {
		g.Go(func() error {
			p := w.newShardReader(ctx, i)
			parts[i] = p.effect
			if err := p.run(sh.Lower, sh.Upper); err != nil {
				return err
			}
			const shardEnded = true
			return p.limitMemory(shardEnded)
		})
	}
	if err := g.Wait(); err != nil {
		if errors.Is(err, base.ErrCorrupt) && base.Next(err) == "" {
			err = &base.Error{Class: base.ErrCorrupt, Op: "read the write records", Err: err,
				Advice: advice.Say("to list the damage: `check %D`; another replica may be "+
					"undamaged", w.store.Layout.Dir)}
		}
		return nil, err
	}
	for _, p := range parts {
		total.merge(p)
	}
	if len(w.settled) > 0 {
		total.addSettled(w.settledRows)
		total.Served.addSettled(w.settledServed)
	}
	w.changed, w.gcFenced = total.changed, total.gcFenced
	return total, nil
}

// shardReader is the logical pass over one shard, a range of keys. It collects its result in e.
type shardReader struct {
	rewriter *Rewriter
	effect   *Effect
	ctx      context.Context
	// records yields the write records of the shard, hidden ones included. run opens it.
	records *rocks.Pass

	tallies tallies
	// writes collects write records without their gc_fence, and defaults the deletions of values.
	writes, defaults *rocks.Spool

	row    []byte         // prefix of the current row
	rewind mvcc.RowRewind // what a reader finds in the current row, Before and After
	values *valueChecker  // nil without Options.Values
	// rowTable counts the loss in the SQL table of the current row, and tally has the row's other
	// counts. beginRow clears table. countRemoved sets both at the first deleted version.
	rowTable          *TableLoss
	names             tableNames
	removedData       bool // the rewind deletes a Put or a Delete of the current row
	rowCounter        *counter
	rowChanged        bool   // the rewind deletes or changes a record of the current row
	lastKey           []byte // user key of the record in the last call of isVisible
	unreportedRecords int    // records since the last call of reportBytes
	rows              int    // rows handled so far
	reportedBytes     int64  // bytes that were reported to the progress display

	// defaultKey is the buffer in which countRemoved builds the key of a value.
	defaultKey []byte
}

func (w *Rewriter) newShardReader(ctx context.Context, shard int) *shardReader {
	p := &shardReader{rewriter: w, effect: NewEffect(), ctx: ctx,
		tallies:  tallies{spans: w.options.Served},
		writes:   rocks.NewSpool(w.store.FS, w.spill, fmt.Sprintf("write-%06d", shard)),
		defaults: rocks.NewSpool(w.store.FS, w.spill, fmt.Sprintf("default-%06d", shard))}
	p.effect.writeRecords, p.effect.defaultRecords = rocks.Spools{p.writes},
		rocks.Spools{p.defaults}
	return p
}

// rowsBetweenChecks is the number of rows after which a pass checks its memory.
const rowsBetweenChecks = 256

// run handles all rows from lower to upper, and leaves the result in p.e.
func (p *shardReader) run(lower, upper []byte) (err error) {
	cf := p.rewriter.store.DB.CF(scan.CFWrite)
	if p.records, err = cf.NewPassWithout(p.rewriter.settled, lower, upper,
		p.rewriter.ahead.follow(p, lower, upper)); err != nil {
		return err
	}
	if p.rewriter.options.Values {
		p.values = newValueChecker(p.rewriter.store, upper, &p.effect.Unreadable)
	}
	defer func() {
		p.reportBytes()
		if err == nil {
			// An SST that w.ahead is writing again may reach beyond upper. Give it the rest.
			p.records.FollowRest()
		}
		err = cmp.Or(err, p.records.Close(), p.values.close())
		p.tallies.addTo(p.effect)
		p.effect.bytesRead = p.reportedBytes
		p.effect.changed, p.effect.logChanged = p.records.Touched(), p.records.LogTouched()
	}()
	for checkedAt := 0; p.records.Valid(); {
		if err := p.handlePlainRows(checkedAt + rowsBetweenChecks); err != nil {
			return err
		}
		if p.rows < checkedAt+rowsBetweenChecks {
			p.rows++
			if err := p.handleNextRow(); err != nil {
				return err
			}
		}
		if p.rows >= checkedAt+rowsBetweenChecks {
			checkedAt = p.rows
			const shardEnded = false
			if err := p.limitMemory(shardEnded); err != nil {
				return err
			}
		}
	}
	return p.records.Err()
}

// limitMemory writes new records to disk if they need too much memory. Running shards share one
// half of the memory, finished shards the other. It must be called between two rows.
func (p *shardReader) limitMemory(ended bool) error {
	w := p.rewriter
	if w.spill.Dir == "" { // there is no directory for temporary files
		return nil
	}
	used := p.writes.Used() + p.defaults.Used()
	full := used > w.spill.Limit/int64(2*w.parallelShards())
	if ended {
		full = w.finishedBytes.Add(used) > w.spill.Limit/2
	}
	if !full {
		return nil
	}
	if ended {
		w.finishedBytes.Add(-used)
	}
	if err := p.writes.Flush(); err != nil {
		return err
	}
	return p.defaults.Flush()
}

// beginRow resets the state for the row with a key prefix.
func (p *shardReader) beginRow(prefix []byte) {
	p.row = append(p.row[:0], prefix...)
	p.removedData, p.rowChanged, p.rowTable = false, false, nil
	p.rewind = mvcc.NewRowRewind(p.rewriter.options.T)
}

// countRow counts one row. now is the result of a read today, and then that of a read at T. Ended
// means that the reader has met a deciding version, and Found that this version gives it a row.
//
// With Options.Values, count also checks that the long value at T is readable; then.Start is 0 if
// there is none. If the pass skips settled SSTs (p.in.Whole is false), it checks only changed rows.
func (p *shardReader) countRow(row []byte, now, then *mvcc.Reading, changed bool) error {
	t := p.tallies.of(row)
	if now.Found {
		t.RowsNow++
	}
	t.Below = t.Below || then.Ended // some row has a version at or below T
	if !then.Found {
		return nil
	}
	t.RowsAtT++
	if then.Start == 0 || p.values == nil {
		return nil
	}
	if !changed && !p.records.Whole() {
		return nil
	}
	return p.values.check(row, then.Start)
}

// handlePlainRows handles the next rows as long as they are simple, as most rows are, and until it
// has counted limit rows. handleNextRow handles all others. Both do the same to a row, but
// handlePlainRows does not merge the SSTs record by record.
func (p *shardReader) handlePlainRows(limit int) (err error) {
	n := p.records.Groups(func(row []rocks.Part) (plain bool) {
		if p.rows >= limit || err != nil {
			return false
		}
		if prefix, _, ok := mvcc.SplitKey(row[0].User(row[0].From)); ok {
			plain, err = p.handlePlainRow(row, prefix)
		}
		if plain {
			p.rows++
		}
		return plain
	})
	return cmp.Or(err, p.countProgress(n))
}

// handlePlainRow is the fast way to count one row. It returns false, and does nothing, if the row
// needs handleNextRow:
//   - The row has a gc_fence above T, a blob index, or a record that does not decode.
//   - The row has a record above T, and a skipped SST may have older versions of it.
func (p *shardReader) handlePlainRow(row []rocks.Part, prefix []byte) (bool, error) {
	// First only read: find the version that a reader gets at T, and whether any record is above T.
	atT, above := mvcc.Reading{T: p.rewriter.options.T}, false
	var w mvcc.Peeked
	for i := range row {
		part := &row[i]
		for k := part.From; k < part.To; k++ {
			kind := ikey.Kind(part.Trailer(k))
			if kind == ikey.KindBlobIndex {
				return false, nil
			}
			if mvcc.KeyTS(part.User(k)) > atT.T {
				above = true
				continue
			}
			value := part.Value(k)
			// Once the reader has its version (Ended), an older record matters only for its
			// gc_fence. A bare record has none.
			if kind != ikey.KindPut {
				continue
			}
			if atT.Ended && mvcc.IsBareWrite(value) {
				continue
			}
			if err := w.Read(value); err != nil || w.GCFence > atT.T {
				return false, nil
			}
			if !atT.Ended && !part.Hidden(k) {
				atT.See(w)
			}
		}
	}
	if !above {
		return true, p.countRow(prefix, &atT, &atT, above)
	}
	if !p.records.Whole() { // the pass leaves out settled SSTs
		return false, nil
	}
	// Count the records above T. If none of them decides today's row, that row is the one at T.
	p.beginRow(prefix)
	for i := range row {
		if err := p.countRemovedIn(&row[i]); err != nil {
			return false, err
		}
	}
	now := &p.rewind.Before
	if !now.Ended {
		now = &atT
	}
	return true, p.countRow(prefix, now, &atT, above)
}

// countRemovedIn counts the records of a part that are above T.
func (p *shardReader) countRemovedIn(part *rocks.Part) error {
	for k := part.From; k < part.To && mvcc.KeyTS(part.User(k)) > p.rewriter.options.T; k++ {
		part.Touch()
		if part.Hidden(k) || ikey.Kind(part.Trailer(k)) != ikey.KindPut {
			continue
		}
		if err := p.countRemoved(part.User(k), part.Value(k)); err != nil {
			return err
		}
	}
	return nil
}

// handleNextRow handles the next row record by record.
func (p *shardReader) handleNextRow() error {
	prefix, _, ok := mvcc.SplitKey(p.records.User())
	if !ok {
		keyErr := p.handleNonTxnKey()
		stepErr := p.step()
		return cmp.Or(keyErr, stepErr)
	}
	p.beginRow(prefix)
	p.lastKey = p.lastKey[:0]
	// Until Leave, read the settled SSTs, too: they may have older versions of this row.
	p.records.Join(p.row)
	for p.records.Valid() && bytes.HasPrefix(p.records.User(), p.row) {
		handle := p.handleRecord
		if len(p.records.User()) != len(p.row)+timestampBytes {
			handle = p.handleNonTxnKey
		}
		if err := handle(); err != nil {
			return err
		}
		if err := p.step(); err != nil {
			return err
		}
	}
	p.records.Leave()
	if err := p.records.Err(); err != nil {
		return err
	}
	return p.countRow(p.row, &p.rewind.Before, &p.rewind.After, p.rowChanged)
}

// handleRecord handles the current record of handleNextRow.
func (p *shardReader) handleRecord() error {
	key, visible := p.records.User(), p.isVisible()
	ts := mvcc.KeyTS(key)
	above := ts > p.rewriter.options.T
	if above {
		p.records.Touch() // the rewind deletes every record above T, also one that no reader finds
		p.rowChanged = true
	}
	switch {
	case p.records.Kind() != ikey.KindPut && visible:
		return p.blobError()
	case p.records.Kind() != ikey.KindPut, above && !visible:
		return nil
	case above:
		return p.countRemoved(key, p.records.Value())
	}
	var w mvcc.Peeked
	err := p.peek(&w, key, p.records.Value())
	if err != nil && !visible {
		return nil // mend has deleted it
	}
	if err != nil {
		return err
	}
	if visible {
		p.rewind.See(ts, w)
	}
	if w.Rewind(p.rewriter.options.T, ts) == mvcc.ClearGCFence {
		p.rowChanged = true
		p.clearGCFence(w, visible)
	}
	return nil
}

// handleNonTxnKey handles a record whose key is not transactional. It is an error until mend has
// deleted it.
func (p *shardReader) handleNonTxnKey() error {
	if !p.isVisible() {
		return nil
	}
	// The deletion may be in an SST that the pass leaves out.
	if _, _, there, err := p.rewriter.store.DB.CF(scan.CFWrite).Get(p.records.User()); !there {
		return err
	}
	return p.rewriter.store.BadRecord("read write record", scan.CFWrite, p.records.User(),
		scan.ErrNotTxn)
}

// isVisible tells whether a reader would find the current record. It must be called for every
// record, in order.
func (p *shardReader) isVisible() bool {
	u := p.records.User()
	if bytes.Equal(u, p.lastKey) {
		return false
	}
	p.lastKey = append(p.lastKey[:0], u...)
	switch p.records.Kind() {
	case ikey.KindDelete, ikey.KindSingleDelete:
		return false
	}
	return !p.records.Covered()
}

func (p *shardReader) step() error {
	p.records.Next()
	return p.countProgress(1)
}

// countProgress notes that the pass has moved on by n records. After every 4096, it updates the
// progress display and checks for an interruption.
func (p *shardReader) countProgress(n int) error {
	if p.unreportedRecords += n; p.unreportedRecords >= 4096 {
		p.unreportedRecords = 0
		p.reportBytes()
		if p.ctx.Err() != nil {
			return context.Cause(p.ctx)
		}
	}
	return p.records.Err()
}

// reportBytes reports the bytes that the pass has read since the last call.
func (p *shardReader) reportBytes() {
	read := p.records.Read() + p.values.bytesRead()
	p.rewriter.reportBytes(read - p.reportedBytes)
	p.reportedBytes = read
}

func (p *shardReader) peek(w *mvcc.Peeked, user, value []byte) error {
	if err := w.Read(value); err != nil {
		return p.rewriter.store.BadRecord("read write record", scan.CFWrite, user, err)
	}
	return nil
}

// blobError returns the error for a write record in a Titan blob file.
func (p *shardReader) blobError() error {
	return &base.Error{Class: base.ErrUnsupported, Op: "rewind",
		Path: p.rewriter.store.Layout.KVDir,
		CF:   scan.CFWrite, Key: bytes.Clone(p.records.User()),
		Reason: "a write record is in a Titan blob file, although TiKV writes none there",
		Advice: advice.Words("commands that only read still work on this store")}
}

// countRemoved counts a visible record of the current row that is above T.
func (p *shardReader) countRemoved(u, value []byte) error {
	var d mvcc.Peeked
	if err := p.peek(&d, u, value); err != nil {
		return err
	}
	if p.rowTable == nil {
		p.rowCounter = p.tallies.of(p.row)
		p.rowTable = p.rowCounter.table(p.names.of(p.row))
	}
	t, ts := p.rowCounter, mvcc.KeyTS(u)
	if !p.rewind.Before.Ended {
		p.rewind.Before.See(d)
	}
	t.countRemoved(ts, int64(len(u)+len(value)), p.rowTable)
	if d.Type == mvcc.WritePut || d.Type == mvcc.WriteDelete {
		if !p.removedData {
			t.RowsChanged++
			p.rowTable.Rows++
		}
		p.removedData = true
	}
	if d.NeedsDefault() {
		p.effect.DefaultRows++
		p.defaultKey = mvcc.AppendTS(append(p.defaultKey[:0], p.row...), d.StartTS)
		p.defaults.Add(ikey.Key{User: p.defaultKey, Kind: ikey.KindDelete}, nil)
	}
	return nil
}

// clearGCFence arranges that the current record loses its gc_fence above T. seen tells whether a
// reader finds the record.
//
// If the record is in the WAL (f is nil), or in an SST that may be rewritten (a candidate), Touch
// marks that file as changed. The physical pass then removes the gc_fence. Any other SST stays as
// it is. For a visible record there, a new record without the gc_fence overwrites the old one.
func (p *shardReader) clearGCFence(w mvcc.Peeked, seen bool) {
	if seen {
		p.effect.GCFencesCleared++
	}
	f := p.records.File()
	if f == nil || p.rewriter.candidates[f.Number] {
		p.records.Touch()
		if f != nil {
			p.effect.gcFenced[f.Number] = true
		}
		return
	}
	if !seen {
		return
	}
	p.writes.Add(ikey.Key{User: p.records.User(), Kind: ikey.KindPut},
		w.WithoutGCFence(p.records.Value()))
}
