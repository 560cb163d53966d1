package rewrite

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/scan"
)

const (
	// aheadLevels is how many of the lowest levels the shards write ahead. A shard reads one SST of
	// each level at a time, and nearly all data are in the lowest two.
	aheadLevels = 2
	// aheadSpace is how much free space there must be, as a multiple of the SSTs that change: the
	// logs and new records need space, too.
	aheadSpace = 4
)

// aheadWriter saves a rewind the second read of its SSTs. A rewind has two passes. The logical pass
// (Read) reads the rows, and finds the SSTs that change. The physical pass (Write) would read these
// again, to copy them without the versions above T. aheadWriter makes the copies already during the
// logical pass, so the physical pass only renames them.
//
// The copies wait in the spill directory, which has the store's temporary files. Before the fence,
// no other directory of the store may change.
//
// It copies only SSTs of the write column family whose properties show a version above T. The
// logical pass reads key ranges, the shards, in parallel. That gives two ways to copy:
//   - An SST of the lowest levels is "followed": the shard in which it begins hands over each batch
//     of records that it has read.
//   - An SST of the upper levels spans many shards, so a separate goroutine reads it.
//
// The physical pass writes all other SSTs, and those that have failed here. So aheadWriter reports
// no errors.
type aheadWriter struct {
	writer *draftWriter // does the writing; it creates its files through this aheadWriter
	fs     fsys.FS
	// followed are the SSTs of the lowest levels that the shards write, by number. newAhead sets
	// them, and starts the two groups of goroutines below.
	followed map[uint64]rocks.LevelFile
	failed   atomic.Bool // an SST could not be written: write no more
	// ending has the goroutines that complete these SSTs, so that their shards can read on.
	ending *fsys.Group
	// upper has the goroutines that rewrite the SSTs of the upper levels.
	upper *fsys.Group
	stop  context.CancelFunc // ends upper

	mu   sync.Mutex
	open map[*replacement]bool // incomplete SSTs
	// done has the complete new SSTs by old number; nil if no record is left. recordOutcome adds
	// them.
	done map[uint64]*manifest.FileMeta
}

// newAhead chooses the SSTs to write ahead, and starts on those of the upper levels. It returns nil
// if no SST can be written ahead.
func (w *Rewriter) newAhead(ctx context.Context) *aheadWriter {
	s := w.store
	if !w.options.Ahead || w.spill.Dir == "" || w.options.Damaged != nil {
		return nil
	}
	if s.MayBeEncrypted() { // a new file of such a store changes the dictionary
		return nil
	}
	bounds, err := s.TimeBounds(scan.CFWrite)
	if err != nil {
		return nil
	}
	a := &aheadWriter{writer: &draftWriter{rewriter: w, ctx: ctx, draft: newDraft()},
		fs:       fsys.Intact(s.FS),
		followed: map[uint64]rocks.LevelFile{}, open: map[*replacement]bool{},
		done: map[uint64]*manifest.FileMeta{}}
	a.writer.sink = a
	a.ending, _ = fsys.NewGroup(ctx)
	a.ending.SetLimit(w.writers())
	// Choose the SSTs whose properties show a version above T. The shards write those of the lowest
	// levels (followed), and the goroutines below write the others (upper).
	files := s.DB.CF(scan.CFWrite).Files()
	var size uint64
	var upper []rocks.LevelFile
	for _, f := range files {
		lowestLevel := files[len(files)-1].Level
		switch b := bounds.Of(f.Number); {
		case !b.Trust || b.Max <= w.options.T: // Min and Max are timestamps from the properties
			continue
		case f.Level > max(0, lowestLevel-aheadLevels):
			a.followed[f.Number] = f
		case b.Min > w.options.T: // the physical pass drops this SST without reading it
			continue
		default:
			upper = append(upper, f)
		}
		size += f.Size
	}
	a.writer.numbers, _, err = w.assignFileNumbers()
	if err != nil || size == 0 {
		return nil
	}
	// The new files wait in the spill directory. It must be on the database's disk, and have room.
	if err := a.fs.MkdirAll(w.spill.Dir, 0o700); err != nil {
		return nil
	}
	if !engine.SameDisk(s.FS, w.spill.Dir, s.DB.Dir) {
		return nil
	}
	if free, err := engine.FreeSpace(s.FS, w.spill.Dir); err == nil && free < aheadSpace*size {
		return nil
	}
	ctx, a.stop = context.WithCancel(ctx)
	a.upper, _ = fsys.NewGroup(ctx)
	workers := (w.Threads() + 1) / 2
	for first := range workers {
		a.upper.Go(func() error {
			for i := first; i < len(upper) && !a.failed.Load(); i += workers {
				newSST, err := a.write(ctx, upper[i])
				a.recordOutcome(upper[i].Number, newSST, err == nil)
			}
			return nil
		})
	}
	return a
}

// write reads an SST and writes its new form.
func (a *aheadWriter) write(ctx context.Context, f rocks.LevelFile) (*manifest.FileMeta, error) {
	w := a.writer.rewriter
	r, done, err := w.store.DB.CF(scan.CFWrite).Table(f.FileMeta)
	if err != nil {
		return nil, err
	}
	defer done()
	w.expect(dataSize(r))
	return a.writer.writeFiltered(ctx, scan.CFWrite, f, a.writer.numbers[f.Number], r,
		eachRecord(w.rule(scan.CFWrite)))
}

// follow returns the hook by which the shard from lower to upper passes on the batches that it
// reads. The hook writes the followed SSTs that begin in the shard. A nil batch ends an SST.
func (a *aheadWriter) follow(shard *shardReader, lower, upper []byte) rocks.Follow {
	if a == nil {
		return nil
	}
	return func(f *manifest.FileMeta, r *sst.Reader) func(*sst.Batches) {
		old, followed := a.followed[f.Number]
		if !followed || a.failed.Load() || bytes.Compare(f.Smallest.User, lower) < 0 {
			return nil
		}
		out, err := a.writer.replace(scan.CFWrite, old, a.writer.numbers[f.Number], r)
		if err != nil {
			return nil
		}
		a.begin(out)
		recordsLeft := r.Props().NumEntries - r.Props().NumRangeDels
		rule := eachRecord(a.writer.rewriter.rule(scan.CFWrite))
		return func(batch *sst.Batches) {
			if out == nil { // the SST has ended
				return
			}
			if batch != nil {
				recordsLeft -= uint64(batch.Len())
				decide := a.writer.rewriter.dropAbove
				// dropAbove is the fast filter: it reads only keys. A kept record with a gc_fence
				// above T needs a new value, and so the full rule. Use that if the shard has met
				// such a record in this SST. Also use it if the batch reaches beyond the shard,
				// which has not checked those records.
				if shard.effect.gcFenced[f.Number] ||
					bytes.Compare(batch.User(batch.Len()-1), upper) >= 0 {
					decide = rule
				}
				if err = out.writeBatch(batch, decide); err == nil {
					return
				}
			}
			// The old SST is at its end, or a write has failed.
			complete := err == nil && recordsLeft == 0
			a.end(out, complete)
			out = nil
		}
	}
}

func (a *aheadWriter) begin(t *replacement) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.open[t] = true
}

// end finishes a new SST in the background if it is complete. Otherwise it deletes the SST.
func (a *aheadWriter) end(t *replacement, complete bool) {
	a.ending.Go(func() error {
		var newSST *manifest.FileMeta
		var err error
		if complete {
			newSST, err = t.end()
		}
		t.abandon()
		a.mu.Lock()
		delete(a.open, t)
		a.mu.Unlock()
		a.recordOutcome(t.old.Number, newSST, complete && err == nil)
		return nil
	})
}

// recordOutcome notes the new form of an SST if ok is set. Otherwise it deletes the new file.
func (a *aheadWriter) recordOutcome(old uint64, newSST *manifest.FileMeta, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if ok {
		a.done[old] = newSST
		return
	}
	a.failed.Store(true)
	a.remove(manifest.TableName(a.writer.numbers[old]))
}

// remove deletes a file that nobody needs any more: the disk may be full. If it cannot, the file is
// deleted with the spill directory.
func (a *aheadWriter) remove(final string) { _ = a.fs.Remove(a.Staged(final)) }

// wait returns when all SSTs are complete or given up. If the logical pass has failed, it gives
// up as early as possible.
func (a *aheadWriter) wait(failed bool) {
	if a == nil {
		return
	}
	defer a.stop()
	if failed {
		a.stop()
	}
	_ = a.upper.Wait()
	_ = a.ending.Wait()
	for t := range a.open { // the logical pass has ended with an error
		t.abandon()
	}
}

// has tells whether the physical pass can use the copy of the SST with the number old. The copy
// must be complete, and the logical pass must have found a change in the SST. It finds none if the
// SST's properties were wrong.
func (a *aheadWriter) has(old uint64) bool {
	if a == nil {
		return false
	}
	_, ok := a.done[old]
	return ok && a.writer.rewriter.changed[old] > 0
}

// takeWrittenAhead moves an SST that was written ahead to its place. It returns false if there is
// no such SST, or if the file cannot be moved. Then the SST must be written again.
func (p *draftWriter) takeWrittenAhead(f rocks.LevelFile) (bool, error) {
	a := p.rewriter.ahead
	if !a.has(f.Number) {
		return false, nil
	}
	newSST := a.done[f.Number]
	if newSST != nil {
		final := a.writer.draft.Outputs[newSST.Number]
		// The physical pass assigns the file numbers again. A copy with another number is of no
		// use.
		if newSST.Number != p.numbers[f.Number] {
			a.remove(final)
			return false, nil
		}
		if err := a.fs.Rename(a.Staged(final), p.sink.Staged(final)); err != nil {
			a.remove(final)
			return false, nil
		}
		if err := p.addToSink(newSST.Number, final, p.rewriter.store.DB.TablePath(f.Number),
			newSST.Size); err != nil {
			return false, err
		}
	}
	p.mu.Lock()
	p.draft.BytesRead += int64(f.Size)
	if newSST != nil {
		p.draft.checked[newSST.Number] = true
	}
	p.mu.Unlock()
	p.recordReplacement(scan.CFWrite, f, newSST)
	p.rewriter.reportBytes(int64(f.Size))
	return true, nil
}

// Create opens a file in the spill directory. aheadWriter is the Sink of its own SSTs.
func (a *aheadWriter) Create(final string) (vfs.File, error) {
	return a.fs.Create(a.Staged(final), fsys.DiskWriteCategory)
}

// Staged returns the path in the spill directory.
func (a *aheadWriter) Staged(final string) string {
	return a.fs.PathJoin(a.writer.rewriter.spill.Dir, a.fs.PathBase(final))
}

// Add does nothing: takeWrittenAhead gives the file its owner and mode.
func (a *aheadWriter) Add(string, string) error { return nil }

// Link is not used: no SST is ingested during the logical pass.
func (a *aheadWriter) Link(string, string, string) (bool, error) { return false, nil }
