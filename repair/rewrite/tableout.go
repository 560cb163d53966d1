package rewrite

import (
	"context"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// sstOut writes one new SST. Typically it replaces an old SST: filter copies the records that
// survive the rewind, and finish completes the file. After an error, call abandon. The file is
// created only with the first record, so no file appears if all records are deleted.
type sstOut struct {
	// p is the pass that writes all new SSTs. Its sink stages the files, or only counts their
	// bytes. p.draft collects its results.
	p *draftWriter
	o sst.WriterOptions
	// final is the path that the SST has once it is published.
	final string
	// file is nil before open, and again after finish or abandon.
	file vfs.File
	// fates says which records of the current batch to drop, and which get a new value. writeBatch
	// reuses it for each batch.
	fates fates
	// read is the stored size of the old SST's blocks before the current batch.
	read int64
	*sst.Writer
}

func (p *draftWriter) newSST(o sst.WriterOptions) *sstOut {
	fs := p.rewriter.store.FS
	o.Quick = true // compress with Snappy in place of LZ4, which is slower here
	return &sstOut{p: p, o: o,
		final: fs.PathJoin(p.rewriter.store.DB.Dir, manifest.TableName(o.FileNumber))}
}

// open creates the file, unless that is done.
func (t *sstOut) open() (err error) {
	if t.Writer != nil {
		return nil
	}
	t.file, err = t.p.sink.Create(t.final)
	if err != nil {
		return err
	}
	t.file = base.WriteDirect(t.file)
	t.Writer = sst.NewWriter(t.file, t.o)
	return nil
}

// abandon closes the file of an incomplete SST.
func (t *sstOut) abandon() {
	if t.file != nil {
		t.file.Close()
		t.file = nil
	}
}

// filter adds the records of r that the rule keeps or changes.
func (t *sstOut) filter(ctx context.Context, r *sst.Reader, rule batchRule) error {
	in := r.NewBatches()
	defer in.Close()
	var reported int64
	for in.Next() {
		t.p.rewriter.reportBytes(in.Loaded() - reported)
		reported = in.Loaded()
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := t.writeBatch(in, rule); err != nil {
			return err
		}
	}
	return in.Err()
}

// writeBatch adds the records of a batch that the rule keeps or changes. If it keeps all of them,
// writeBatch copies the block.
func (t *sstOut) writeBatch(in *sst.Batches, rule batchRule) error {
	decided, oldBytes := &t.fates, t.read
	t.read = in.Loaded()
	decided.reset(in.Len())
	if err := rule(&in.Batch, decided); err != nil {
		return err
	}
	if decided.dropped == in.Len() {
		return nil
	}
	if err := t.open(); err != nil {
		return err
	}
	// Snappy is faster than ZSTD, but needs more space. Allow Snappy as long as the new SST is no
	// larger than the part of the old SST that it replaces so far.
	t.Allow(oldBytes)
	if decided.dropped+len(decided.changed) == 0 && !t.p.rewriter.options.NoBlockCopy {
		if done, err := t.CopyBlock(in); done || err != nil {
			return err
		}
	}
	// changed has the new values, sorted by the position i of their records in the batch.
	changed := decided.changed
	if len(changed) == 0 {
		return t.AddBatch(&in.Batch, decided.drop)
	}
	for i, drop := range decided.drop {
		if drop {
			continue
		}
		v := in.Value(i)
		if len(changed) > 0 && changed[0].i == i {
			v, changed = changed[0].value, changed[1:]
		}
		if err := t.Add(in.Key(i), v); err != nil {
			return err
		}
	}
	return nil
}

// likeManifest makes finish give an SST the owner and mode of the MANIFEST.
const likeManifest = ""

// finish adds the range tombstones dels, syncs and closes the SST, and hands it to the sink. It
// returns nil if the SST would be empty. like is the path of a file whose owner and mode the SST
// gets, or likeManifest.
func (t *sstOut) finish(dels []ikey.RangeDel, like string) (*sst.Meta, error) {
	p := t.p
	if t.Writer == nil && len(dels) == 0 {
		return nil, nil
	}
	if err := t.open(); err != nil {
		return nil, err
	}
	for _, d := range dels {
		if err := t.AddRangeDel(d); err != nil {
			return nil, err
		}
	}
	meta, err := t.Finish()
	if err != nil {
		return nil, err
	}
	if err = t.file.Sync(); err != nil {
		return nil, base.IO("sync", t.final, err)
	}
	err = t.file.Close()
	t.file = nil
	if err != nil {
		return nil, base.IO("close", t.final, err)
	}
	if like == likeManifest {
		if like, err = base.Like(p.rewriter.store.FS, p.rewriter.store.DB.State.Path); err != nil {
			return nil, err
		}
	}
	return &meta, p.addToSink(t.o.FileNumber, t.final, like, meta.Size)
}

// addToSink hands a complete SST to the sink.
func (p *draftWriter) addToSink(number uint64, final, like string, size uint64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.sink.Add(final, like); err != nil {
		return err
	}
	p.draft.BytesWritten += int64(size)
	p.draft.Outputs[number] = final
	return nil
}
