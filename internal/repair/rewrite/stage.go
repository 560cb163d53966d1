package rewrite

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// Stage prepares the switch of RocksDB to a new set of SSTs. Write has already written the new SSTs
// under temporary names, and d lists the SSTs to add and to delete.
//
// Stage verifies the new SSTs, stages a new MANIFEST and CURRENT, and saves the replaced files in
// the undo files. RocksDB sees no change until the caller publishes tx. The MANIFEST takes its file
// number from d.Change.NextNumber, which Stage advances.
func (w *Rewriter) Stage(ctx context.Context, tx *journal.Tx, d *Draft) error {
	s, db := w.store, w.store.DB
	manifestNumber := d.Change.NextNumber
	d.Change.NextNumber++
	after, records, err := db.Draft(d.Change, manifestNumber)
	if err != nil {
		return &errs.Error{Class: errs.ErrCorrupt, Op: "draft the new MANIFEST", Path: db.Dir,
			Err: err, Advice: hint.Say("`undo %D`", s.Layout.Dir)}
	}
	began := time.Now()
	defer progress.Begin(s.FS, "reading the new SSTs back").End()
	if err := w.checkStaged(ctx, after, d); err != nil {
		return err
	}
	d.Verifying += time.Since(began)
	// like is a file whose owner and mode the new MANIFEST gets: usually the old MANIFEST.
	like, err := fsys.Like(s.FS, db.State.Path)
	if err != nil {
		return err
	}
	manifestPath := s.FS.PathJoin(db.Dir, manifest.ManifestName(manifestNumber))
	if err := manifest.Write(s.FS, manifestPath+journal.StagedSuffix, records, like); err != nil {
		return err
	}
	if err := tx.Add(manifestPath, like); err != nil {
		return err
	}
	current := s.FS.PathJoin(db.Dir, "CURRENT")
	if err := tx.Replace(current, []byte(manifest.ManifestName(manifestNumber)+"\n")); err != nil {
		return err
	}
	save := []string{current, db.State.Path}
	// List the added and the deleted SSTs in the journal. The deleted ones stay on disk until TiKV
	// starts, and a rebuild of a lost MANIFEST must not bring them back. Next is the lowest file
	// number that this repair uses.
	tx.J.Replaced = &manifest.Replaced{Next: manifestNumber}
	for _, add := range d.Change.Add {
		tx.J.Replaced.Added = append(tx.J.Replaced.Added, add.Meta.Number)
		tx.J.Replaced.Next = min(tx.J.Replaced.Next, add.Meta.Number)
	}
	for _, del := range d.Change.Delete {
		tx.J.Replaced.Tables = append(tx.J.Replaced.Tables, del.Number)
		save = append(save, db.TablePath(del.Number))
	}
	slices.Sort(tx.J.Replaced.Tables)
	slices.Sort(tx.J.Replaced.Added)
	if w.options.Damaged != nil { // a damaged store may lack some of these files
		if save, err = fsys.Existing(s.FS, save); err != nil {
			return err
		}
	}
	// The new SSTs replace the write-ahead logs, too.
	for _, l := range db.Log.Logs {
		save = append(save, l.Path)
	}
	phase := progress.Begin(s.FS, "saving the replaced files").Items(len(save), "files")
	defer phase.End()
	for _, p := range save {
		if err := phase.Did(1); err != nil {
			return err
		}
		if err := tx.Save(p); err != nil {
			return err
		}
	}
	return nil
}

// checkStaged verifies the new version before it is published: it must follow the rules of
// rocks.SelfCheck, and no staged SST may have a record that the rewind would delete or change.
func (w *Rewriter) checkStaged(ctx context.Context, after *manifest.State, d *Draft) error {
	s := w.store
	// Open the database as the new MANIFEST describes it. The new SSTs still have their temporary
	// names. For all other SSTs, "" selects the usual path.
	db, err := rocks.Open(s.FS, s.Layout.KVDir,
		rocks.Options{WALDir: s.Layout.KVWALDir, State: after, TablePath: func(n uint64) string {
			if p, ok := d.Outputs[n]; ok {
				return p + journal.StagedSuffix
			}
			return ""
		}})
	if err != nil {
		return err
	}
	defer db.Close()
	// Read each new SST completely, unless it has been read back already (d.checked). The old SSTs
	// only have to exist with their sizes.
	unread := func(_ string, f rocks.LevelFile) bool {
		_, ours := d.Outputs[f.Number]
		return ours && !d.checked[f.Number]
	}
	others := func(_ string, f rocks.LevelFile) bool {
		_, ours := d.Outputs[f.Number]
		return !ours
	}
	finder := &leftoverFinder{w: w, ctx: ctx}
	if err := w.stagedError(db.SelfCheckWith(rocks.SelfCheckOptions{Deep: unread, Skip: others,
		Seen: s.DB, Batch: finder.checkBatch, Threads: w.Threads()})); err != nil {
		return err
	}
	// Emitted counts the records that this open has taken from the write-ahead logs.
	if db.Log.Emitted > 0 {
		return w.stagedError([]rocks.Violation{
			{Path: db.WALDir, Reason: "RocksDB would still replay the write-ahead logs"}})
	}
	return nil
}

// stagedError returns the first violation in staged SSTs as an error; nil if there is none.
func (w *Rewriter) stagedError(found []rocks.Violation) error {
	if len(found) == 0 {
		return nil
	}
	if err := found[0].Err; errors.Is(err, errs.ErrIO) || errors.Is(err, context.Canceled) {
		return err
	}
	return &errs.Error{Class: errs.ErrCorrupt, Op: "check the new SSTs", Path: found[0].Path,
		Reason: found[0].String(), Advice: hint.Say("`undo %D`", w.store.Layout.Dir)}
}

// leftoverFinder looks for records that the rewind would delete or change. It gets the batches that
// another check of the SST reads anyway.
type leftoverFinder struct {
	w     *Rewriter
	ctx   context.Context
	rules sync.Map // by file number: one goroutine reads a file, and a rule is for one goroutine
}

var errLeftover = errors.New("it contains a record above T, or a gc_fence above T")

// checkBatch fails if a batch of an SST has a record that the rewind would delete or change. n is 0
// for the first batch of the SST.
func (l *leftoverFinder) checkBatch(cf string, f rocks.LevelFile, n int, b *sst.Batches) error {
	var rule ruleFunc
	if n == 0 {
		rule = l.w.rule(cf)
		l.rules.Store(f.Number, rule)
	} else if v, ok := l.rules.Load(f.Number); ok {
		rule = v.(ruleFunc)
	}
	if l.ctx.Err() != nil {
		return context.Cause(l.ctx)
	}
	if rule == nil {
		return nil
	}
	for i := range b.Len() {
		fate, _, err := rule(b.Key(i), b.Value(i))
		if err != nil {
			return err
		}
		if fate != recordKept {
			return fmt.Errorf("%w: %s", errLeftover, b.Key(i))
		}
	}
	return nil
}
