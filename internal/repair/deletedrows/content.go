package deletedrows

import (
	"context"
	"io"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file turns the versions into lines on several threads, and keeps their order:
//
//	newer.List ──► batches of versions ──► one goroutine for each batch ──► one writer

// Content describes the lines of one rewind.
type Content struct {
	T      mvcc.TS
	Schema Schema
	// Reported names the tables that Schema is missing: only a replica that lags may know them.
	Reported map[int64]report.TableName
	// Partial has the start_ts of the transactions that are known to be partially committed.
	Partial map[mvcc.TS]bool
	// OnlyIndexesMissing is true for those of them whose known missing keys are all index entries.
	OnlyIndexesMissing map[mvcc.TS]bool
	// Doubts returns those for the last line, when all others are encoded.
	Doubts func(Marked) []Doubt
	// Threads and Memory limit the encoding. A Memory of 0 is no limit.
	Threads int
	Memory  int64
}

const (
	// batchWeight is the weight at which a batch is full.
	batchWeight = 64 << 10
	// lineWeight is the weight of a version without its key and its value.
	lineWeight = 64
	// batchMemory is the approximate memory of a full batch with its lines.
	batchMemory = 8 * batchWeight
)

// encode writes the versions that list passes to add: by key, the newest first. It calls wrote with
// the number of lines after each write.
func (c *Content) encode(ctx context.Context, w io.Writer, wrote func(lines int64),
	list func(ctx context.Context, add func(*cluster.Row) error) error) error {
	// The spare batches let the stores and the encoders continue while the disk is busy.
	const spare = 30
	batches := int64(max(c.Threads, 1) + spare)
	if c.Memory > 0 { // the stores of this machine need most of it
		batches = max(1, min(batches, c.Memory/16/batchMemory))
	}
	p := &pipeline{Content: c, ordered: make(chan *batch, batches),
		room: fsys.NewBudget(batches * batchWeight)}
	p.workers, ctx = fsys.NewGroup(ctx)
	p.workers.Go(func() error {
		defer close(p.ordered)
		p.filling = p.newBatch()
		if err := list(ctx, func(v *cluster.Row) error { return p.add(ctx, v) }); err != nil {
			return err
		}
		p.filling.add(&cluster.Row{Deleted: true}) // the last line has no previous version
		return p.start(ctx, p.filling)
	})
	p.workers.Go(func() error { return p.writeInOrder(ctx, w, wrote) })
	if err := p.workers.Wait(); err != nil || p.lines == 0 {
		return err
	}
	return writeAll(w, c.encodeEnd(p.lines, p.marked))
}

func writeAll(w io.Writer, parts ...[]byte) error {
	for _, part := range parts {
		if _, err := w.Write(part); err != nil {
			return errs.IO("write", "the deleted rows", err)
		}
	}
	return nil
}

// pipeline is one call of Content.encode.
type pipeline struct {
	*Content
	workers *fsys.Group
	// filling is the batch that takes the next version. ordered has the batches that were started.
	filling *batch
	ordered chan *batch
	// room bounds the weight of the batches that were started, but are not written yet.
	room *fsys.Budget
	// written has batches for reuse.
	written sync.Pool
	// lines and marked count the lines that writeInOrder has written.
	lines  int64
	marked Marked
}

// batch has consecutive versions, and their lines. The line of a version needs the next one, so the
// last version gets no line here. It is also the first one of the next batch.
type batch struct {
	versions []cluster.Row
	data     []byte // their keys and values
	encoder  *lineEncoder

	// encoded is closed when text has the lines.
	encoded chan struct{}
	text    []byte
	lines   int64
}

func (p *pipeline) newBatch() *batch {
	b, _ := p.written.Get().(*batch)
	if b == nil {
		b = &batch{encoder: newLineEncoder(p.Content)}
	}
	b.versions, b.data, b.text, b.lines = b.versions[:0], b.data[:0], b.text[:0], 0
	b.encoded, b.encoder.marked = make(chan struct{}), Marked{}
	return b
}

// add copies a version into the batch. If b.data grows, the earlier versions keep its old array.
func (b *batch) add(v *cluster.Row) {
	key := len(b.data)
	value := key + len(v.Key)
	b.data = append(append(b.data, v.Key...), v.Value...)
	copied := *v
	copied.Key, copied.Value = b.data[key:value], b.data[value:]
	b.versions = append(b.versions, copied)
}

func (b *batch) weight() int64 { return int64(len(b.data) + len(b.versions)*lineWeight) }

// add takes the next version, and starts the batch if that fills it.
func (p *pipeline) add(ctx context.Context, v *cluster.Row) error {
	full := p.filling
	full.add(v)
	if full.weight() < batchWeight || len(full.versions) == 1 {
		return nil
	}
	p.filling = p.newBatch()
	if v.CommitTS > p.T { // a previous version has no line of its own
		p.filling.add(v)
	}
	return p.start(ctx, full)
}

// start waits for room, and lets a goroutine encode a batch.
func (p *pipeline) start(ctx context.Context, b *batch) error {
	if err := p.room.Take(ctx, b.weight()); err != nil {
		return err
	}
	p.workers.Go(func() error {
		// A line has each value as columns, and in hex.
		b.text = slices.Grow(b.text, 3*int(b.weight())+batchWeight)
		for i := range b.versions[1:] {
			if v := &b.versions[i]; v.CommitTS > p.T {
				b.text = b.encoder.appendLine(b.text, v, &b.versions[i+1])
				b.lines++
			}
		}
		close(b.encoded)
		return nil
	})
	p.ordered <- b // it has a place for each batch that room admits
	return nil
}

// writeInOrder writes the lines of each batch, as soon as they are encoded. It holds back the
// lineEnd of the latest line, because the last line of the file gets one more field.
func (p *pipeline) writeInOrder(ctx context.Context, w io.Writer, wrote func(lines int64)) error {
	var heldBack []byte
	for b := range p.ordered {
		select {
		case <-b.encoded:
		case <-ctx.Done():
			return errs.Interrupted(ctx)
		}
		if b.lines > 0 {
			if err := writeAll(w, heldBack, b.text[:len(b.text)-len(lineEnd)]); err != nil {
				return err
			}
			heldBack, p.lines = []byte(lineEnd), p.lines+b.lines
			p.marked.Unreadable += b.encoder.marked.Unreadable
			p.marked.Disputed += b.encoder.marked.Disputed
		}
		wrote(b.lines)
		p.room.Release(b.weight())
		if b.weight() <= 4*batchWeight { // large buffers would stay in the pool, outside of room
			p.written.Put(b)
		}
	}
	return nil
}
