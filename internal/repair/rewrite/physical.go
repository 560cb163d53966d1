package rewrite

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sync/semaphore"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file writes the new SSTs of a store. A rewind to T rewrites only candidates, the SSTs that
// may have a record newer than T, and damaged SSTs. It has two passes:
//   - The logical pass (Read) has run before. For each candidate of the write column family, it has
//     counted the records to delete or change, in Rewriter.changed.
//   - The physical pass (Write) keeps an SST without such records, and drops an SST of which no
//     record remains. It replaces each other SST by a filtered copy on the same level. A damaged
//     SST is never kept.
//
// The old files are not touched. The new files go to a Sink, and a Draft lists the changes for the
// MANIFEST. The calls of expect and reportBytes only feed the progress display.

// Sink receives new files: a journal.Tx stages them, a CountingSink discards them.
type Sink interface {
	Create(final string) (vfs.File, error)
	// Add registers a complete, synced file that gets the owner and mode of like.
	Add(final, like string) error
	// Link gives the file at path the second name final. If the file system cannot do that, Link
	// copies the file.
	Link(path, final, like string) (copied bool, err error)
	// Staged is the path of a file until it is published; "" if the sink discards files.
	Staged(final string) string
}

// CountingSink discards all files: for dry runs.
type CountingSink struct{}

func (CountingSink) Create(string) (vfs.File, error) { return &nullFile{}, nil }
func (CountingSink) Add(string, string) error        { return nil }
func (CountingSink) Staged(string) string            { return "" }

func (CountingSink) Link(string, string, string) (bool, error) { return false, nil }

// nullFile discards what is written to it.
type nullFile struct{ vfs.File }

func (*nullFile) Write(p []byte) (int, error)       { return len(p), nil }
func (*nullFile) Fd() uintptr                       { return vfs.InvalidFd }
func (*nullFile) Sync() error                       { return nil }
func (*nullFile) SyncData() error                   { return nil }
func (*nullFile) Close() error                      { return nil }
func (*nullFile) Preallocate(int64, int64) error    { return nil }
func (*nullFile) ReadAt([]byte, int64) (int, error) { return 0, io.EOF }

// Draft is the new RocksDB version, the set of SSTs, that Write has written into a sink.
type Draft struct {
	Change rocks.Change
	// Rewritten, Dropped and Kept count the old SSTs.
	Rewritten, Dropped, Kept int
	BytesRead, BytesWritten  int64
	// Outputs are the paths of the new SSTs, ingested ones included, by file number.
	Outputs map[uint64]string
	// Verifying is the time that it took to read the staged SSTs back.
	Verifying time.Duration

	checked map[uint64]bool // outputs that have been read back
}

func newDraft() *Draft { return &Draft{Outputs: map[uint64]string{}, checked: map[uint64]bool{}} }

// Write runs the physical pass, and writes the new SSTs into sink. e is the result of the logical
// pass. raft has new records for the raft column family, or is nil.
func (w *Rewriter) Write(ctx context.Context, sink Sink, e *Effect, raft *rocks.Run) (*Draft,
	error) {
	defer w.Phase("writing new SSTs")()
	w.expect(w.candidateBytes())
	return w.physicalPass(ctx, sink, e, raft)
}

// physicalPass writes the new version. It replaces every SST that changes by a new one on the
// same level. The records of the WAL and the new records become L0 SSTs, so that RocksDB has no
// WAL to replay.
func (w *Rewriter) physicalPass(ctx context.Context, sink Sink, e *Effect,
	raft *rocks.Run) (*Draft, error) {
	db := w.store.DB
	numbers, next, err := w.assignFileNumbers()
	if err != nil {
		return nil, err
	}
	p := &draftWriter{rewriter: w, sink: sink, ctx: ctx, draft: newDraft(), numbers: numbers,
		filters: semaphore.NewWeighted(int64(w.maxFilterKeys()))}
	p.number, p.seq = next, db.LastSeq+1
	// Queue all jobs, with their file numbers, before any of them runs. fold queues the new L0
	// SSTs, which go first because they are large.
	for _, name := range db.Names() {
		if err := p.fold(db.CF(name), e, raft); err != nil {
			return nil, err
		}
	}
	for _, name := range db.Names() {
		p.addRewriteJobs(db.CF(name))
	}
	g, ctx := fsys.NewGroup(ctx)
	g.SetLimit(w.writers())
	for _, job := range p.jobs {
		g.Go(func() error { return job(ctx) })
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	if p.seq > ikey.MaxSeq {
		return nil, &errs.Error{Class: errs.ErrUnsupported, Op: "number new records", Path: db.Dir,
			Reason: "the sequence numbers are used up"}
	}
	if w.ahead != nil {
		p.draft.Verifying += w.ahead.writer.draft.Verifying
	}
	// If both passes read an SST, count it only once.
	p.draft.BytesRead = max(p.draft.BytesRead, e.bytesRead)
	p.draft.Change.LastSeq = p.seq - 1
	p.draft.Change.FoldLogs = true
	p.draft.Change.NextNumber = p.number
	p.draft.Change.Sort()
	return p.draft, nil
}

// draftWriter is the state of the physical pass, which writes the new SSTs. The logical pass (Read)
// has found before which SSTs of the write column family change.
type draftWriter struct {
	rewriter *Rewriter
	// sink gets the new files: it is the argument of Write, or an aheadWriter.
	sink    Sink
	ctx     context.Context
	numbers map[uint64]uint64 // new file numbers, by old number
	number  uint64            // next free file number
	seq     uint64            // next free sequence number
	// jobs each write at most one SST. fold and addRewriteJobs add them; then they run in parallel.
	jobs []func(context.Context) error
	// filters limits the number of keys for which the jobs build SST filters at the same time.
	filters *semaphore.Weighted

	// mu guards draft, to which the jobs add their results.
	mu    sync.Mutex
	draft *Draft
}

// assignFileNumbers gives a new file number to each SST that may change, by its old number. It also
// returns the next free number. Two runs over the same store give the same numbers, and so the same
// files.
func (w *Rewriter) assignFileNumbers() (numbers map[uint64]uint64, next uint64, err error) {
	if next, err = w.store.DB.FreeNumber(); err != nil {
		return nil, 0, err
	}
	numbers = map[uint64]uint64{}
	for _, name := range w.store.DB.Names() {
		hasRule := w.rule(name) != nil
		for _, f := range w.store.DB.CF(name).Files() {
			mayChange := hasRule && w.isCandidate(name, f.Number)
			if mayChange || w.options.Damaged[f.Number] {
				numbers[f.Number] = next
				next++
			}
		}
	}
	return numbers, next, nil
}

// addRewriteJobs adds a job for each SST of a column family that may change. These are the SSTs to
// which assignFileNumbers has given a new number.
func (p *draftWriter) addRewriteJobs(cf *rocks.CF) {
	for _, f := range cf.Files() {
		number, ok := p.numbers[f.Number]
		if !ok {
			p.draft.Kept++
			continue
		}
		p.jobs = append(p.jobs, func(ctx context.Context) error {
			// To save a read, the logical pass may have written the filtered copy already
			// (Rewriter.ahead). That file then only needs a rename.
			if done, err := p.takeWrittenAhead(f); done || err != nil {
				return err
			}
			return p.rewrite(ctx, cf, f, number, p.rewriter.rule(cf.Meta.Name))
		})
	}
}

// ruleFunc, a rule, decides whether the rewind keeps, drops or changes one record. For a changed
// record, it also returns the new value.
type ruleFunc func(ikey.Key, []byte) (fate, []byte, error)

// rewrite keeps, drops or replaces one SST, as the rule requires. number is that of the new file.
func (p *draftWriter) rewrite(ctx context.Context, cf *rocks.CF, f rocks.LevelFile, number uint64,
	rule ruleFunc) error {
	r, done, err := cf.Table(f.FileMeta)
	if err != nil {
		return err
	}
	defer done()
	// The writer holds a block three times: while it is built, compressed, and written.
	defer p.rewriter.store.DB.Budget.Hold(r.Memory() + 3*r.LargestBlock())()
	changed, err := p.mustChange(ctx, cf, f, rule)
	if err != nil {
		return err
	}
	p.mu.Lock()
	p.draft.BytesRead += r.Size()
	if !changed {
		p.draft.Kept++
	}
	p.mu.Unlock()
	if !changed {
		if cf.Meta.Name != scan.CFWrite || p.rewriter.changed == nil {
			p.rewriter.reportBytes(int64(f.Size)) // candidateBytes counts it
		}
		return nil
	}
	if p.rewriter.isAllAboveT(cf.Meta.Name, f, r) {
		p.rewriter.reportBytes(int64(f.Size))
		p.recordReplacement(cf.Meta.Name, f, nil)
		return nil
	}
	// Data blocks are counted while they are read, the rest of the SST here.
	defer p.rewriter.reportBytes(int64(f.Size) - dataSize(r))
	newSST, err := p.writeFiltered(ctx, cf.Meta.Name, f, number, r,
		p.rewriter.batchRule(cf.Meta.Name, f, rule))
	if err != nil {
		return err
	}
	p.recordReplacement(cf.Meta.Name, f, newSST)
	return nil
}

// writeFiltered writes the filtered copy of an SST and reads it back. It returns nil if no record
// is left.
func (p *draftWriter) writeFiltered(ctx context.Context, cf string, old rocks.LevelFile,
	number uint64,
	r *sst.Reader, rule batchRule) (*manifest.FileMeta, error) {
	t, err := p.replace(cf, old, number, r)
	if err != nil {
		return nil, err
	}
	defer t.abandon()
	if err := t.filter(ctx, r, rule); err != nil {
		return nil, err
	}
	return t.end()
}

// isAllAboveT tells whether all records of an SST are newer than T, so that it can be dropped
// unread. The logical pass must have counted each record as changed, and the oldest timestamp in
// the SST properties must be after T. An SST in gcFenced does not qualify: it has a record that
// counts as changed, but is kept with its gc_fence cleared.
func (w *Rewriter) isAllAboveT(cf string, f rocks.LevelFile, r *sst.Reader) bool {
	props := r.Props()
	if cf != scan.CFWrite || w.options.Damaged[f.Number] || w.gcFenced[f.Number] ||
		w.changed[f.Number] != props.NumEntries {
		return false
	}
	oldest, _, trust := mvcc.PropTS(props.All, props.NumRangeDels)
	return trust && oldest > w.options.T
}

// replacement is the filtered copy of an old SST, while it is being written.
type replacement struct {
	*sstOut
	cf   string
	old  rocks.LevelFile
	like string // path of the old SST, whose owner and mode the copy gets
	dels []ikey.RangeDel
}

// replace begins the copy of the SST old, which r reads. The copy gets the same options and range
// tombstones. The caller adds the records, and calls end.
func (p *draftWriter) replace(cf string, old rocks.LevelFile, number uint64, r *sst.Reader) (
	*replacement, error) {
	o := sst.OptionsLike(r)
	o.FileNumber = number
	o.FileCreationTime = uint64(p.rewriter.options.Now.Unix())
	o.Collectors = p.rewriter.collectors(cf, collectorNames(r.Props().Collectors), r.Props().User)
	dels, err := r.RangeDels()
	return &replacement{p.newSST(o), cf, old, r.Path(), dels}, err
}

// end completes the filtered copy and reads it back. It returns nil if no record is left.
func (t *replacement) end() (*manifest.FileMeta, error) {
	meta, err := t.finish(t.dels, t.like)
	if meta == nil || err != nil {
		return nil, err
	}
	if len(t.dels) > 0 {
		// Keep the old boundaries, because they cut off the range tombstones
		// (rocks.TableRangeDels). They may lie between two versions of one user key, where no
		// tombstone can end.
		meta.Smallest, meta.Largest = t.old.Smallest, t.old.Largest
	}
	newSST := rocks.MetaOf(t.options.FileNumber, *meta, t.old.FileMeta,
		t.owner.rewriter.options.Now)
	return newSST, t.owner.readBack(t.cf, rocks.LevelFile{Level: t.old.Level, FileMeta: newSST})
}

// recordReplacement adds the filtered copy of an SST to the draft; nil if no record is left.
func (p *draftWriter) recordReplacement(cf string, old rocks.LevelFile, newSST *manifest.FileMeta) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.draft.Change.Delete = append(p.draft.Change.Delete, rocks.Deleted{CF: cf, LevelFile: old})
	if newSST == nil {
		p.draft.Dropped++
		return
	}
	p.draft.Rewritten++
	p.draft.Change.Add = append(p.draft.Change.Add,
		rocks.Added{CF: cf, Level: old.Level, Meta: newSST})
}

// dataSize is the size of the data blocks of an SST.
func dataSize(r *sst.Reader) int64 {
	var n uint64
	for _, b := range r.BlockBounds() {
		n += b.Size
	}
	return int64(n)
}

// readBack reads a staged SST completely and verifies it: the SST must follow the rules of
// RocksDB, and have no record that the rule would delete or change. This happens while other SSTs
// are written, so that the processor does not wait for the disk.
func (p *draftWriter) readBack(cf string, f rocks.LevelFile) error {
	final := p.rewriter.store.FS.PathJoin(p.rewriter.store.DB.Dir, manifest.TableName(f.Number))
	path := p.sink.Staged(final)
	if path == "" {
		return nil
	}
	began := time.Now()
	finder := &leftoverFinder{w: p.rewriter, ctx: p.ctx}
	p.rewriter.expect(int64(f.Size))
	defer p.rewriter.reportBytes(int64(f.Size))
	found := rocks.CheckTable(p.rewriter.store.FS, path, cf, f, finder.checkBatch)
	p.mu.Lock()
	defer p.mu.Unlock()
	// The writers run in parallel, so divide by their number to estimate the elapsed time.
	p.draft.Verifying += time.Since(began) / time.Duration(p.rewriter.writers())
	p.draft.checked[f.Number] = true
	return p.rewriter.stagedError(found)
}

// mustChange tells whether a candidate has to be rewritten. The logical pass has found this out for
// the write column family.
func (p *draftWriter) mustChange(ctx context.Context, cf *rocks.CF, f rocks.LevelFile,
	rule ruleFunc) (bool, error) {
	if p.rewriter.options.Damaged[f.Number] {
		return true, nil
	}
	if cf.Meta.Name == scan.CFWrite && p.rewriter.changed != nil {
		return p.rewriter.changed[f.Number] > 0, nil
	}
	r, done, err := cf.Table(f.FileMeta)
	if err != nil {
		return false, err
	}
	defer done()
	return p.hasChanges(ctx, r, rule)
}

// hasChanges tells whether the rule deletes or changes any record of an SST.
func (p *draftWriter) hasChanges(ctx context.Context, r *sst.Reader, rule ruleFunc) (bool, error) {
	it := r.NewIter()
	defer it.Close()
	n := 0
	for ok := it.First(); ok; ok = it.Next() {
		f, _, err := rule(it.Key(), it.Value())
		if err != nil || f != recordKept {
			return f != recordKept, err
		}
		n++
		if n%interruptInterval == 0 && ctx.Err() != nil {
			return false, context.Cause(ctx)
		}
	}
	return false, it.Err()
}
