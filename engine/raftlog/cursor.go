package raftlog

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

func errIndex(want, got uint64) error {
	return fmt.Errorf("the entry stored under index %d says that it is %d", want, got)
}

// blockCursor reads raft entries from the files of raft-engine. A block has all entries of one log
// batch. The cursor caches one open file and one decoded block, because consecutive entries mostly
// share them.
type blockCursor struct {
	e *Engine
	// file is the file that readRaw has read last; nil if none is open.
	file      *window
	fileIndex uint32 // index of file in e.files
	// data is the block that load has decoded last. It is valid if hasData is set.
	data       []byte
	blockIndex uint32 // index of data in e.blocks
	hasData    bool
}

// acquireCursor returns the cursor that was closed last, or a new one.
func (e *Engine) acquireCursor() (c *blockCursor) {
	e.idleMu.Lock()
	defer e.idleMu.Unlock()
	n := len(e.idle)
	if n == 0 {
		return &blockCursor{e: e}
	}
	c, e.idle = e.idle[n-1], e.idle[:n-1]
	return c
}

// close closes the file, and returns the cursor to the engine for reuse with its decoded block.
func (c *blockCursor) close() {
	c.closeFile()
	c.e.idleMu.Lock()
	defer c.e.idleMu.Unlock()
	c.e.idle = append(c.e.idle, c)
}

func (c *blockCursor) closeFile() {
	if c.file != nil {
		c.file.f.Close()
		c.file = nil
	}
}

// find returns bytes that have an entry, and its place in them: its copy, or else its block.
func (c *blockCursor) find(p pos) (data []byte, place span, err error) {
	if raw := c.e.kept.get(p); raw != nil {
		return raw, span{0, p.len}, nil
	}
	data, err = c.load(p.block)
	return data, p.span, err
}

// load returns the decoded entries block i, valid until the next call.
func (c *blockCursor) load(i uint32) ([]byte, error) {
	if c.hasData && c.blockIndex == i {
		return c.data, nil
	}
	const readsAhead = false
	data, err := c.fetch(i, readsAhead)()
	c.data, c.blockIndex, c.hasData = data, i, err == nil
	return data, err
}

// fetch reads block i, and returns the function that decodes it, or reports the error. With
// readsAhead, one read also gets the blocks that follow.
func (c *blockCursor) fetch(i uint32, readsAhead bool) func() ([]byte, error) {
	raw, err := c.readRaw(c.e.blocks[i], readsAhead)
	return func() ([]byte, error) {
		if _, bad := err.(*badBatch); bad {
			return nil, c.e.corruptError(i, err)
		} else if err != nil {
			return nil, err
		}
		data, err := decodeBlock(raw, c.e.blocks[i].compression)
		if err != nil {
			return nil, c.e.corruptError(i, err)
		}
		return data, nil
	}
}

// readRaw returns a block as it is in its file.
func (c *blockCursor) readRaw(ref block, readsAhead bool) ([]byte, error) {
	lf := &c.e.files[ref.file]
	if c.file == nil || c.fileIndex != ref.file {
		c.closeFile()
		f, err := c.e.fs.Open(lf.path)
		if err != nil {
			return nil, errs.IO("open", lf.path, err)
		}
		c.file, c.fileIndex = newWindow(f, lf.path, lf.size), ref.file
	}
	if readsAhead && ref.len <= windowSize && ref.off+ref.len <= lf.size {
		_, _ = c.file.get(ref.off, int(ref.len)) // a bad sector may be in another block
	}
	return readBlock(c.file, ref, nil)
}

// corruptError places an error at block i.
func (e *Engine) corruptError(i uint32, err error) error {
	ref := e.blocks[i]
	return errs.Corruptf(e.files[ref.file].path, ref.off, "%v", err)
}

// VerifyBlocks reads every entries block that holds a live entry, in file order, and every live
// entry in it, and calls fn for each block or entry that is broken. dead says which entries do not
// count (at or below the truncated index, above last_index); nil counts all. It returns I/O errors
// and those of fn.
func (e *Engine) VerifyBlocks(dead func(region, index uint64) bool,
	fn func(region uint64, err error) error) error {
	c := e.acquireCursor()
	defer c.close()
	for file := range e.files {
		if err := e.verifyFile(c, uint32(file), dead, fn); err != nil {
			return err
		}
	}
	return nil
}

// verifyFile is VerifyBlocks for one file. It lists only the entries of that file, which bounds the
// memory. It reports a broken block once.
func (e *Engine) verifyFile(c *blockCursor, file uint32, dead func(region, index uint64) bool,
	fn func(region uint64, err error) error) error {
	type live struct {
		pos
		region, index uint64
	}
	var all []live
	for id, g := range e.groups {
		for i, p := range g.entries {
			index := g.first + uint64(i)
			if e.blocks[p.block].file == file && (dead == nil || !dead(id, index)) {
				all = append(all, live{p, id, index})
			}
		}
	}
	slices.SortFunc(all, func(a, b live) int {
		return cmp.Or(cmp.Compare(a.block, b.block), cmp.Compare(a.region, b.region),
			cmp.Compare(a.index, b.index))
	})
	broken := int64(-1) // block that was reported already
	for _, l := range all {
		if broken == int64(l.block) {
			continue
		}
		var damage error
		data, place, err := c.find(l.pos)
		switch {
		case isCorrupt(err):
			damage, broken = err, int64(l.block)
		case err != nil:
			return err
		default:
			_, err := cutEntry(data, place, l.index)
			if err == nil {
				continue
			}
			damage = e.corruptError(l.block, err)
		}
		if err := fn(l.region, withRegion(damage, l.region)); err != nil {
			return err
		}
	}
	return nil
}

var _ Store = (*Engine)(nil)
