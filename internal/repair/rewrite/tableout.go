package rewrite

import (
	"context"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// sstOut writes one new SST. Typically it replaces an old SST: filter copies the records that
// survive the rewind, and finish completes the file. After an error, call abandon. The file is
// created only with the first record, so no file appears if all records are deleted.
type sstOut struct {
	// owner is shared by all new SSTs of the rewind. Its sink stages the files, or only counts
	// their bytes. Its draft lists the finished files.
	owner   *draftWriter
	options sst.WriterOptions
	// final is the path that the SST has once it is published.
	final string
	// file is nil before open, and again after finish or abandon.
	file vfs.File
	// edits says which records of the current batch to drop, and which get a new value. writeBatch
	// reuses it for each batch.
	edits fates
	// read is the stored size of the old SST's blocks before the current batch.
	read int64
	*sst.Writer
}

// newSST prepares an SST with the codec o.Compression. Each block names its own codec, so the
// writer can use the faster Snappy instead:
//   - for LZ4 always (o.Quick), because the blocks have about the same size;
//   - for ZSTD only while the new SST stays within grownSize of the old one (Allow).
func (p *draftWriter) newSST(o sst.WriterOptions) *sstOut {
	fs := p.rewriter.store.FS
	o.Quick = true
	return &sstOut{owner: p, options: o,
		final: fs.PathJoin(p.rewriter.store.DB.Dir, manifest.TableName(o.FileNumber))}
}

// grownSize returns the size to which the copy of an SST, or of its first blocks, may grow. Snappy
// is six times as fast as ZSTD, so a little room saves much time, above all if few blocks change.
func grownSize(old int64) int64 { return old + old/8 }

// open creates the file, unless that is done.
func (out *sstOut) open() (err error) {
	if out.Writer != nil {
		return nil
	}
	out.file, err = out.owner.sink.Create(out.final)
	if err != nil {
		return err
	}
	out.file = fsys.WriteDirect(out.file)
	out.Writer = sst.NewWriter(out.file, out.options)
	return nil
}

// abandon closes the file of an incomplete SST.
func (out *sstOut) abandon() {
	if out.file != nil {
		out.file.Close()
		out.file = nil
	}
}

// filter adds the records of r that the rule keeps or changes.
func (out *sstOut) filter(ctx context.Context, r *sst.Reader, rule batchRule) error {
	in := r.NewBatches()
	defer in.Close()
	var reported int64
	for in.Next() {
		out.owner.rewriter.reportBytes(in.Loaded() - reported)
		reported = in.Loaded()
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := out.writeBatch(in, rule); err != nil {
			return err
		}
	}
	return in.Err()
}

// writeBatch adds the records of a batch that the rule keeps or changes. If it keeps all of them,
// writeBatch copies the block.
func (out *sstOut) writeBatch(in *sst.Batches, rule batchRule) error {
	decided, oldBytes := &out.edits, out.read
	out.read = in.Loaded()
	decided.reset(in.Len())
	if err := rule(&in.Batch, decided); err != nil {
		return err
	}
	if decided.dropped == in.Len() {
		return nil
	}
	if err := out.open(); err != nil {
		return err
	}
	out.Allow(grownSize(oldBytes)) // for the part of the old SST that is replaced so far
	if decided.dropped+len(decided.changed) == 0 && !out.owner.rewriter.options.NoBlockCopy {
		if done, err := out.CopyBlock(in); done || err != nil {
			return err
		}
	}
	// changed has the new values, sorted by the position i of their records in the batch.
	changed := decided.changed
	if len(changed) == 0 {
		return out.AddBatch(&in.Batch, decided.drop)
	}
	for i, drop := range decided.drop {
		if drop {
			continue
		}
		v := in.Value(i)
		if len(changed) > 0 && changed[0].i == i {
			v, changed = changed[0].value, changed[1:]
		}
		if err := out.Add(in.Key(i), v); err != nil {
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
func (out *sstOut) finish(dels []ikey.RangeDel, like string) (*sst.Meta, error) {
	p := out.owner
	if out.Writer == nil && len(dels) == 0 {
		return nil, nil
	}
	if err := out.open(); err != nil {
		return nil, err
	}
	for _, d := range dels {
		if err := out.AddRangeDel(d); err != nil {
			return nil, err
		}
	}
	meta, err := out.Finish()
	if err != nil {
		return nil, err
	}
	if err = out.file.Sync(); err != nil {
		return nil, errs.IO("sync", out.final, err)
	}
	err = out.file.Close()
	out.file = nil
	if err != nil {
		return nil, errs.IO("close", out.final, err)
	}
	if like == likeManifest {
		if like, err = fsys.Like(p.rewriter.store.FS, p.rewriter.store.DB.State.Path); err != nil {
			return nil, err
		}
	}
	return &meta, p.addToSink(out.options.FileNumber, out.final, like, meta.Size)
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
