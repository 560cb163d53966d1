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
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
)

// Verified counts what a check of the checksums has read. It does not include WALs and MANIFESTs:
// their checksums were verified when the store was opened.
type Verified struct {
	Files   int     `json:"files"` // SSTs and blob files
	Bytes   int64   `json:"bytes"` // that were read; reading a file ends at its first damage
	Seconds float64 `json:"seconds"`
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
	v := &Verified{}
	for _, db := range c.store.Databases() {
		for _, name := range db.Names() {
			cf := db.CF(name)
			for _, f := range cf.Files() {
				tasks = append(tasks, task{int64(f.Size), func() error {
					return c.verifySST(cf, f, step)
				}})
			}
		}
	}
	c.result.Counts.Files = len(tasks)
	if t := c.store.Titan; t != nil {
		for _, f := range t.Manifest().Sorted() {
			tasks = append(tasks, task{int64(f.Size), func() error {
				return c.verifyBlobFile(f.Number, step)
			}})
			c.result.Counts.BlobFiles++
		}
	}
	const hugeSize = 1 << 62
	if e, ok := c.store.Raft.(*raftlog.Engine); ok {
		// The huge size makes this task start first. It does not count for the progress.
		tasks = append(tasks, task{hugeSize, func() error { return c.verifyRaftEngine(ctx, e) }})
	}
	for _, t := range tasks {
		if t.size < hugeSize {
			c.options.Meter.Total.Add(t.size)
			v.Files++
		}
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
	c.noteUnchecked("regions, order and meaning of the records, decoding of raft log entries, snapshots " +
		"and uploaded tables: left out by a check of the checksums")
	return nil
}

// verifySST verifies the checksums of one SST, and reports damage as a problem. step gets the
// numbers of bytes read. The only error is an interruption.
func (c *checker) verifySST(cf *rocks.CF, f rocks.LevelFile, step func(n int) error) error {
	err := verifySSTBlocks(cf, f, step)
	if err == nil || errs.IsInterrupted(err) {
		return err
	}
	c.reportFileError(&problem.DamagedFile{Store: c.storeID(), Path: sstPath(c.store, cf, f),
		CF: cf.Meta.Name}, err)
	return nil
}

func verifySSTBlocks(cf *rocks.CF, f rocks.LevelFile, step func(n int) error) error {
	r, done, err := cf.Table(f.FileMeta)
	if err != nil {
		return err
	}
	err = r.VerifySteps(step)
	return errors.Join(err, done())
}

// verifyBlobFile is verifySST for a blob file of Titan.
func (c *checker) verifyBlobFile(number uint64, step func(n int) error) error {
	err := c.store.Titan.Walk(number, func(_, size int64, _, _ []byte) error {
		return step(int(size))
	})
	if err == nil || errs.IsInterrupted(err) {
		return err
	}
	if errors.Is(err, errs.ErrUnsupported) {
		c.noteUnchecked(c.store.Titan.Path(number) + ": " + errs.Reason(err))
		return nil
	}
	c.reportFileError(&problem.DamagedFile{Store: c.storeID(), Path: c.store.Titan.Path(number)},
		err)
	return nil
}

// verifyRaftEngine verifies all blocks of entries, and reports damage as problems. The only error
// is an interruption.
func (c *checker) verifyRaftEngine(ctx context.Context, e *raftlog.Engine) error {
	err := e.VerifyBlocks(nil, func(_ uint64, err error) error {
		c.reportRaftDamage(err)
		return errs.Interrupted(ctx)
	})
	if err == nil || errs.IsInterrupted(err) {
		return err
	}
	c.reportError("raft store", err)
	return nil
}
