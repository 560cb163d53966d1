package rewrite

import (
	"context"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// sstOut is a new SST. Its file is created with the first record.
type sstOut struct {
	p *physical
	o sst.WriterOptions
	// final is the path that the SST has once it is published.
	final string
	// file is nil before open, and again after finish or abandon.
	file vfs.File
	// fates is the buffer that writeBatch reuses for each batch.
	fates fates
	// read is the size of the old SST's blocks before the current batch. The new SST may take
	// as much: the room of deleted versions pays for a faster compression.
	read int64
	*sst.Writer
}

func (p *physical) newSST(o sst.WriterOptions) *sstOut {
	fs := p.w.store.FS
	o.Quick = true
	return &sstOut{p: p, o: o,
		final: fs.PathJoin(p.w.store.DB.Dir, manifest.TableName(o.FileNumber))}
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
		t.p.w.reportBytes(in.Loaded() - reported)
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
	f, room := &t.fates, t.read
	t.read = in.Loaded()
	f.reset(in.Len())
	if err := rule(&in.Batch, f); err != nil {
		return err
	}
	if f.dropped == in.Len() {
		return nil
	}
	if err := t.open(); err != nil {
		return err
	}
	t.Allow(room) // use a faster compression while the new SST is no larger than the old one
	if f.dropped+len(f.changed) == 0 && !t.p.w.o.NoBlockCopy {
		if done, err := t.CopyBlock(in); done || err != nil {
			return err
		}
	}
	changed := f.changed
	if len(changed) == 0 {
		return t.AddBatch(&in.Batch, f.drop)
	}
	for i, drop := range f.drop {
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

// finish completes an SST and hands it to the sink. It returns nil if the SST would be empty.
// The SST gets the owner and mode of the file like.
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
		if like, err = base.Like(p.w.store.FS, p.w.store.DB.State.Path); err != nil {
			return nil, err
		}
	}
	return &meta, p.addToSink(t.o.FileNumber, t.final, like, meta.Size)
}

// addToSink hands a complete SST to the sink.
func (p *physical) addToSink(number uint64, final, like string, size uint64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.sink.Add(final, like); err != nil {
		return err
	}
	p.d.BytesWritten += int64(size)
	p.d.Outputs[number] = final
	return nil
}
