package rewrite

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/scan"
)

const (
	// aheadLevels is how many levels ahead follows. A shard reads one table of each level at a
	// time, and nearly all data are in the lowest two.
	aheadLevels = 2
	// aheadSpace is how much free space there must be, as a multiple of the tables that change: the
	// logs and new records need space, too.
	aheadSpace = 4
)

// ahead writes changed tables during the logical pass, so that they are read only once. The
// physical pass takes them. Until then they are in the spill directory: before the fence, no other
// directory of the store may change.
//
// ahead takes the tables that surely change. One of the lowest levels is written by the shard in
// which it begins. Those of the upper levels are in many shards: ahead reads them by itself, while
// the logical pass keeps the processors busy. The physical pass writes all other tables, and those
// that ahead could not write. So ahead has no errors.
type ahead struct {
	p       *physical // its sink is ahead itself
	fs      base.FS
	certain map[uint64]rocks.LevelFile
	failed  atomic.Bool // a table could not be written: write no more
	ending  *base.Group
	upper   *base.Group
	stop    context.CancelFunc // ends upper

	mu   sync.Mutex
	open map[*replacement]bool // incomplete tables
	// done has the new forms by old number; nil if no record is left.
	done map[uint64]*manifest.FileMeta
}

// newAhead returns nil if no table can be written ahead.
func (w *Rewriter) newAhead(ctx context.Context) *ahead {
	s := w.store
	if !w.o.Ahead || w.spill.Dir == "" || w.o.Damaged != nil {
		return nil
	}
	for _, name := range []string{crypt.FileDict, crypt.KeyDict} {
		// A new file of an encrypted store changes the dictionary.
		if there, err := base.Exists(s.FS, s.FS.PathJoin(s.Layout.Dir, name)); there || err != nil {
			return nil
		}
	}
	bounds, err := s.TimeBounds(scan.CFWrite)
	if err != nil {
		return nil
	}
	a := &ahead{p: &physical{w: w, ctx: ctx, d: newDraft()}, fs: base.Intact(s.FS),
		certain: map[uint64]rocks.LevelFile{}, open: map[*replacement]bool{},
		done: map[uint64]*manifest.FileMeta{}}
	a.p.sink = a
	a.ending, _ = base.NewGroup(ctx)
	a.ending.SetLimit(w.writers())
	files := s.DB.CF(scan.CFWrite).Files()
	var size uint64
	var upper []rocks.LevelFile
	for _, f := range files {
		switch b := bounds.Of(f.Number); {
		case !b.Trust || b.Max <= w.o.T:
			continue
		case f.Level > max(0, files[len(files)-1].Level-aheadLevels):
			a.certain[f.Number] = f
		case b.Min > w.o.T: // see onlyAbove
			continue
		default:
			upper = append(upper, f)
		}
		size += f.Size
	}
	if a.p.numbers, _, err = w.numbers(); err != nil || size == 0 ||
		a.fs.MkdirAll(w.spill.Dir, 0o700) != nil || !engine.SameDisk(s.FS, w.spill.Dir, s.DB.Dir) {
		return nil
	}
	if free, err := engine.FreeSpace(s.FS, w.spill.Dir); err == nil && free < aheadSpace*size {
		return nil
	}
	ctx, a.stop = context.WithCancel(ctx)
	a.upper, _ = base.NewGroup(ctx)
	workers := (w.Threads() + 1) / 2
	for first := range workers {
		a.upper.Go(func() error {
			for i := first; i < len(upper) && !a.failed.Load(); i += workers {
				now, err := a.write(ctx, upper[i])
				a.ended(upper[i].Number, now, err == nil)
			}
			return nil
		})
	}
	return a
}

// write reads a table and writes its new form.
func (a *ahead) write(ctx context.Context, f rocks.LevelFile) (*manifest.FileMeta, error) {
	w := a.p.w
	r, done, err := w.store.DB.CF(scan.CFWrite).Table(f.FileMeta)
	if err != nil {
		return nil, err
	}
	defer done()
	w.expect(dataSize(r))
	return a.p.filtered(ctx, scan.CFWrite, f, a.p.numbers[f.Number], r, each(w.rule(scan.CFWrite)))
}

// follow returns the function that takes the batches of a shard, see rocks.Follow.
func (a *ahead) follow(p *pass, lower, upper []byte) rocks.Follow {
	if a == nil {
		return nil
	}
	return func(f *manifest.FileMeta, r *sst.Reader) func(*sst.Batches) {
		old, certain := a.certain[f.Number]
		if !certain || a.failed.Load() || bytes.Compare(f.Smallest.User, lower) < 0 {
			return nil
		}
		t, err := a.p.replace(scan.CFWrite, old, a.p.numbers[f.Number], r)
		if err != nil {
			return nil
		}
		a.begin(t)
		left := r.Props().NumEntries - r.Props().NumRangeDels // records
		rule := each(a.p.w.rule(scan.CFWrite))
		return func(b *sst.Batches) {
			if t == nil {
				return
			}
			if b != nil {
				left -= uint64(b.Len())
				now := a.p.w.dropAbove
				// Below upper, the pass has seen all records of the batch.
				if p.e.gcFenced[f.Number] || bytes.Compare(b.User(b.Len()-1), upper) >= 0 {
					now = rule
				}
				if err = t.batch(b, now); err == nil {
					return
				}
			}
			a.end(t, err == nil && left == 0)
			t = nil
		}
	}
}

func (a *ahead) begin(t *replacement) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.open[t] = true
}

// end completes a table if whole is set. Otherwise it deletes the table.
func (a *ahead) end(t *replacement, whole bool) {
	a.ending.Go(func() error {
		var now *manifest.FileMeta
		var err error
		if whole {
			now, err = t.end()
		}
		t.abandon()
		a.mu.Lock()
		delete(a.open, t)
		a.mu.Unlock()
		a.ended(t.old.Number, now, whole && err == nil)
		return nil
	})
}

// ended notes the new form of a table if ok is set. Otherwise it deletes the new file.
func (a *ahead) ended(old uint64, now *manifest.FileMeta, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if ok {
		a.done[old] = now
		return
	}
	a.failed.Store(true)
	a.remove(manifest.TableName(a.p.numbers[old]))
}

// remove deletes a file that nobody needs any more: the disk may be full. If it cannot, the file is
// deleted with the spill directory.
func (a *ahead) remove(final string) { _ = a.fs.Remove(a.Staged(final)) }

// wait returns when all tables are complete or given up. If the logical pass has failed, it gives
// up as early as possible.
func (a *ahead) wait(failed bool) {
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

// has tells whether the new form of a table is complete. A table does not count if its properties
// were wrong, so that it does not change.
func (a *ahead) has(old uint64) bool {
	if a == nil {
		return false
	}
	_, ok := a.done[old]
	return ok && a.p.w.changed[old] > 0
}

// take moves a table that was written ahead to its place. It returns false if there is no such
// table, or if the file cannot be moved. Then the table must be written again.
func (p *physical) take(f rocks.LevelFile) (bool, error) {
	a := p.w.ahead
	if !a.has(f.Number) {
		return false, nil
	}
	now := a.done[f.Number]
	if now != nil {
		final := a.p.d.Outputs[now.Number]
		if now.Number != p.numbers[f.Number] ||
			a.fs.Rename(a.Staged(final), p.sink.Staged(final)) != nil {
			a.remove(final)
			return false, nil
		}
		if err := p.staged(now.Number, final, p.w.store.DB.TablePath(f.Number),
			now.Size); err != nil {
			return false, err
		}
	}
	p.mu.Lock()
	p.d.BytesRead += int64(f.Size)
	if now != nil {
		p.d.checked[now.Number] = true
	}
	p.mu.Unlock()
	p.replaced(scan.CFWrite, f, now)
	p.w.progress(int64(f.Size))
	return true, nil
}

// Create opens a file in the spill directory. ahead is the Sink of its own tables.
func (a *ahead) Create(final string) (vfs.File, error) {
	return a.fs.Create(a.Staged(final), base.DiskWriteCategory)
}

// Staged returns the path in the spill directory.
func (a *ahead) Staged(final string) string {
	return a.fs.PathJoin(a.p.w.spill.Dir, a.fs.PathBase(final))
}

// Add does nothing: take gives the file its owner and mode.
func (a *ahead) Add(string, string) error { return nil }

// Link is not used: no table is ingested during the logical pass.
func (a *ahead) Link(string, string, string) (bool, error) { return false, nil }
