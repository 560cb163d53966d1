package rewrite

import (
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Read is the first half of a rewind, the logical pass. It counts, row by row, what readers lose,
// and finds the files that must change. The physical pass then writes these files again.
func (w *Rewriter) Read(ctx context.Context) (*Effect, error) {
	e, err := w.logicalPass(ctx)
	if err != nil {
		return nil, err
	}
	return e, w.countRawKV(ctx, e) // RawKV data has no write records
}

// logicalPass computes the effect on the write column family. It skips the settled SSTs, which are
// too old to change, except for the rows that have newer records elsewhere.
//
// It reads all other SSTs completely, even those without a version above T. An older record can
// have a gc_fence above T, which would hide its row after the rewind. Only the record itself shows
// that gc_fence. The version that it points to may be gone: tikv-ctl reset-to-version and BR delete
// such versions, and leave the gc_fence.
func (w *Rewriter) logicalPass(ctx context.Context) (_ *Effect, err error) {
	shards := w.shards()
	w.absentRoom.Store(int64(limits.Of(int(w.memoryShare(32)))))
	w.expectLogicalPassBytes()
	if len(w.settled) > 0 { // the deleted-rows file and the undo files need the same old rows
		w.store.RememberLookups(w.memoryShare(16))
	}
	// With Options.Ahead, SSTs that are sure to change are already written again during this pass.
	w.ahead = w.newAhead(ctx)
	defer func() {
		failed := err != nil
		w.ahead.wait(failed)
	}()
	effects, err := w.readShards(ctx, shards)
	if err != nil {
		return nil, w.adviseOnDamage(err)
	}
	total := w.sumEffects(effects)
	w.changed, w.gcFenced = total.changed, total.gcFenced // the SSTs for the physical pass
	return total, nil
}

// expectLogicalPassBytes tells the progress display how many bytes the pass will read.
func (w *Rewriter) expectLogicalPassBytes() {
	for _, f := range w.store.DB.CF(scan.CFWrite).Files() {
		if !w.isSettled(f) {
			w.expect(int64(f.Size))
		}
	}
	// Options.Values asks to check that long values are readable. If SSTs are skipped, only the
	// values of changed rows are checked.
	readsAllValues := w.options.Values && len(w.settled) == 0
	if readsAllValues {
		for _, f := range w.store.DB.CF(scan.CFDefault).Files() {
			w.expect(int64(f.Size))
		}
	}
}

// readShards reads ranges of keys in parallel, and returns the effect of the rewind on each.
func (w *Rewriter) readShards(ctx context.Context, shards []shard) ([]*Effect, error) {
	effects := make([]*Effect, len(shards))
	families := []string{scan.CFWrite}
	if w.options.Values || w.rawV2 { // measuring it reads the index of each SST
		families = append(families, scan.CFDefault)
	}
	g, ctx := fsys.NewGroup(ctx)
	g.SetLimit(w.parallelShards())
	for i, shard := range shards {
		g.Go(func() error {
			defer w.store.Reserve([]scan.Span{shard}, families...)()
			reader := w.newShardReader(ctx, i)
			effects[i] = reader.effect
			if err := reader.run(shard.Start, shard.End); err != nil {
				return err
			}
			return reader.limitMemoryWhenFinished()
		})
	}
	return effects, g.Wait()
}

// adviseOnDamage adds a next step to an error about damaged data, unless the error has one.
func (w *Rewriter) adviseOnDamage(err error) error {
	if !errors.Is(err, errs.ErrCorrupt) || errs.Advice(err) != nil {
		return err
	}
	return &errs.Error{Class: errs.ErrCorrupt, Op: "read the write records", Err: err,
		Advice: hint.Say("to list the damage: `check %D`; another replica may be "+
			"undamaged", w.store.Layout.Dir)}
}

// sumEffects adds up the effects of the shards, and the estimated rows of the skipped SSTs.
func (w *Rewriter) sumEffects(effects []*Effect) *Effect {
	total := w.newEffect()
	for _, effect := range effects {
		total.merge(effect)
	}
	w.answerExistedAt(total)
	if len(w.settled) > 0 {
		total.addSettled(w.settledRows)
		// Served has separate numbers for the key ranges that the caller has named in its options.
		total.Served.addSettled(w.settledServed)
	}
	return total
}
