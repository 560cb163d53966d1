package raftlog

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/base"
)

func errIndex(want, got uint64) error {
	return fmt.Errorf("the entry stored under index %d says that it is %d", want, got)
}

// blockCursor holds one open file and one decoded block: entries that follow each other mostly
// share them.
type blockCursor struct {
	e    *Engine
	file vfs.File
	open uint32 // index of file in e.files
	data []byte
	at   uint32 // index of data in e.blocks
	have bool
}

// cursor returns the cursor that was closed last, or a new one.
func (e *Engine) cursor() (c *blockCursor) {
	e.idleMu.Lock()
	defer e.idleMu.Unlock()
	n := len(e.idle)
	if n == 0 {
		return &blockCursor{e: e}
	}
	c, e.idle = e.idle[n-1], e.idle[:n-1]
	return c
}

func (c *blockCursor) close() {
	c.closeFile()
	c.e.idleMu.Lock()
	defer c.e.idleMu.Unlock()
	c.e.idle = append(c.e.idle, c)
}

func (c *blockCursor) closeFile() {
	if c.file != nil {
		c.file.Close()
		c.file = nil
	}
}

// load returns the decoded entries block i, valid until the next call.
func (c *blockCursor) load(i uint32) ([]byte, error) {
	if c.have && c.at == i {
		return c.data, nil
	}
	c.at, c.have = i, false
	raw, err := c.stored(i)
	if _, bad := err.(*badBatch); bad {
		return nil, c.corrupt(err)
	}
	if err != nil {
		return nil, err
	}
	data, err := DecodeBlock(raw, c.e.blocks[i].compression)
	if err != nil {
		return nil, c.corrupt(err)
	}
	c.data, c.have = data, true
	return data, nil
}

// stored returns block i as it is in its file.
func (c *blockCursor) stored(i uint32) ([]byte, error) {
	if raw := c.e.kept.get(i); raw != nil {
		return raw, nil
	}
	ref := c.e.blocks[i]
	lf := &c.e.files[ref.file]
	if c.file == nil || c.open != ref.file {
		c.closeFile()
		f, err := c.e.fs.Open(lf.path)
		if err != nil {
			return nil, base.IO("open", lf.path, err)
		}
		c.file, c.open = f, ref.file
	}
	raw, err := readBlock(newWindow(c.file, lf.path, lf.size), ref, nil)
	if err == nil {
		c.e.kept.offer(i, raw)
	}
	return raw, err
}

// keptBlocks has the first entries blocks that were read. Later views of the same files share it.
type keptBlocks struct {
	stored []atomic.Pointer[[]byte] // by index in Engine.blocks; each view reads later ones back
	room   atomic.Int64             // bytes
}

// get returns a block, or nil. k may be nil.
func (k *keptBlocks) get(i uint32) []byte {
	if k != nil && int(i) < len(k.stored) {
		if raw := k.stored[i].Load(); raw != nil {
			return *raw
		}
	}
	return nil
}

// offer keeps a block if there is room. k may be nil.
func (k *keptBlocks) offer(i uint32, raw []byte) {
	const overhead = 32 // bytes
	if k == nil || int(i) >= len(k.stored) {
		return
	}
	size := int64(len(raw) + overhead)
	if k.room.Add(-size) < 0 || !k.stored[i].CompareAndSwap(nil, &raw) {
		k.room.Add(size)
	}
}

// corrupt places an error at the block that was loaded last.
func (c *blockCursor) corrupt(err error) error {
	ref := c.e.blocks[c.at]
	return base.Corruptf(c.e.files[ref.file].path, ref.off, "%v", err)
}

// VerifyBlocks reads every entries block that holds a live entry, in file order, and every live
// entry in it, and calls fn for each block or entry that is broken. dead says which entries do not
// count (at or below the truncated index, above last_index); nil counts all. It returns I/O errors
// and those of fn.
func (e *Engine) VerifyBlocks(dead func(region, index uint64) bool,
	fn func(region uint64, err error) error) error {
	c := e.cursor()
	defer c.close()
	for file := range e.files {
		if err := e.verifyFile(c, uint32(file), dead, fn); err != nil {
			return err
		}
	}
	return nil
}

// verifyFile looks through all groups for the entries of one file: the list of them is bounded by
// the file, not by the store.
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
		data, err := c.load(l.block)
		if err != nil {
			if !isCorrupt(err) {
				return err
			}
			broken = int64(l.block)
		} else if _, cerr := cutEntry(data, l.span, l.index); cerr != nil {
			err = c.corrupt(cerr)
		}
		if err != nil {
			if err := fn(l.region, withRegion(err, l.region)); err != nil {
				return err
			}
		}
	}
	return nil
}

var _ Store = (*Engine)(nil)
