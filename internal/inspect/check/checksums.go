package check

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// Verified counts what a check of the checksums has read. It does not include WALs and MANIFESTs:
// their checksums were verified when the store was opened.
type Verified struct {
	Files   int     `json:"files"` // SSTs and blob files
	Bytes   int64   `json:"bytes"` // that were read; reading a file ends at its first damage
	Seconds float64 `json:"seconds"`
}

// chooseChecksumSteps returns the steps of CheckOptions.Checksums. While a store has the undo files
// of a repair, they also check its rows, in the same pass. That makes up for recover --quick beside
// a running TiKV: a missing value has no bad checksum.
func (c *checker) chooseChecksumSteps() []checkStep {
	s := c.store
	repairs, _ := journal.List(s.FS, s.Layout.Dir) // status reports the error
	if s.DB == nil || !slices.ContainsFunc(repairs, (*journal.Tx).InPlace) {
		return []checkStep{c.checkMarkFiles, c.verifyChecksums}
	}
	if s.Titan != nil {
		s.Titan.ReadDamaged = true // as in checkBlobFiles
	}
	checkSSTs := func(ctx context.Context) error {
		defer c.noteDamagedRanges()
		return c.checkAllSSTs(ctx, s.DB)
	}
	return []checkStep{c.checkMarkFiles, checkSSTs, c.checkRegions, c.checkRecords,
		c.verifyChecksums}
}

// verifyChecksums verifies all checksums in parallel, with large sequential reads. It covers every
// block of every SST (data, index, filter, properties, range tombstones, metaindex), every record
// of every blob file, and every block of entries of raft-engine. Reading a file ends at its first
// damage.
func (c *checker) verifyChecksums(ctx context.Context) error {
	began := time.Now()
	var read atomic.Int64
	step := func(n int) error {
		read.Add(int64(n))
		c.options.Meter.Done.Add(int64(n))
		return errs.Interrupted(ctx)
	}
	type task struct {
		size int64
		run  func() error
	}
	var tasks []task
	for _, db := range c.store.Databases() {
		for cf, f := range sstsOf(db, db.Names()...) {
			c.result.Counts.Files++
			if db == c.store.DB && c.goodSSTs[f.Number] { // an earlier step has read it
				continue
			}
			tasks = append(tasks, task{int64(f.Size), func() error {
				return c.reportFileDamage(db.TablePath(f.Number), cf.Meta.Name,
					verifySST(db, cf, f, step))
			}})
		}
	}
	if t := c.store.Titan; t != nil {
		for _, f := range t.Manifest().Sorted() {
			tasks = append(tasks, task{int64(f.Size), func() error {
				defer c.store.DB.Budget.Hold(sst.MemoryFor(f.MeanRecord()))()
				return c.verifyBlobFile(f.Number, step)
			}})
			c.result.Counts.BlobFiles++
		}
	}
	v := &Verified{Files: len(tasks)}
	for _, t := range tasks {
		c.options.Meter.Total.Add(t.size)
	}
	if e, ok := c.store.Raft.(*raftlog.Engine); ok {
		// The huge size makes this task start first. It does not count for the progress.
		tasks = append(tasks, task{1 << 62, func() error { return c.verifyRaftEngine(ctx, e) }})
	}
	// Start with the largest files, so that no thread has a long task left at the end.
	slices.SortStableFunc(tasks, func(a, b task) int { return cmp.Compare(b.size, a.size) })
	g, _ := fsys.NewGroup(ctx)
	g.SetLimit(c.options.Threads)
	for _, t := range tasks {
		g.Go(t.run)
	}
	if err := g.Wait(); err != nil {
		return err
	}
	v.Bytes, v.Seconds = read.Load(), time.Since(began).Seconds()
	c.result.Counts.Bytes, c.result.Verified = v.Bytes, v
	unchecked := "decoding of raft log entries, snapshots and uploaded tables"
	if !c.regionsRead {
		unchecked = "regions, order and meaning of the records, " + unchecked
	}
	c.noteUnchecked(unchecked + ": left out by a check of the checksums")
	return nil
}

// reportFileDamage reports the error of reading a file, which may be nil. It returns only an
// interruption.
func (c *checker) reportFileDamage(path, cf string, err error) error {
	if err == nil || errs.IsInterrupted(err) {
		return err
	}
	c.reportFileError(&problem.DamagedFile{Store: c.storeID(), Path: path, CF: cf}, err)
	return nil
}

// verifySST verifies the checksums of one SST. step gets the numbers of bytes read.
func verifySST(db *rocks.DB, cf *rocks.CF, f rocks.LevelFile, step func(n int) error) error {
	r, done, err := cf.Table(f.FileMeta)
	if err != nil {
		return err
	}
	defer db.Budget.Hold(r.Memory())()
	err = r.VerifySteps(step)
	return errors.Join(err, done())
}

// verifyBlobFile verifies a blob file of Titan, and reports damage as a problem.
func (c *checker) verifyBlobFile(number uint64, step func(n int) error) error {
	err := c.store.Titan.Walk(number, func(_, size int64, _, _ []byte) error {
		return step(int(size))
	})
	if errors.Is(err, errs.ErrUnsupported) {
		c.noteUnchecked(c.store.Titan.Path(number) + ": " + errs.Reason(err))
		return nil
	}
	return c.reportFileDamage(c.store.Titan.Path(number), "", err)
}

// verifyRaftEngine verifies all blocks of entries, and reports damage as problems. The only error
// is an interruption.
func (c *checker) verifyRaftEngine(ctx context.Context, e *raftlog.Engine) error {
	err := e.VerifyBlocks(nil, func(_ uint64, err error) error {
		c.reportRaftDamage(err)
		return errs.Interrupted(ctx)
	})
	return c.reportUnlessInterrupted("raft store", err)
}
