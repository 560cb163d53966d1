package rocks

import (
	"container/list"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// tableCache shares the readers of SSTs ("tables") among goroutines, and counts their users. A
// reader without users stays open in an LRU list of at most limit readers. The limit is needed
// because a reader holds a file descriptor and its index block, and a store can have 100,000 files.
type tableCache struct {
	fs   fsys.FS
	path func(number uint64) string
	// skip makes the readers skip damaged blocks. It returns the callback to which the reader of f
	// reports each skipped part. If skip is nil, damage is an error.
	skip func(cf string, f *manifest.FileMeta) func(sst.Gap)
	// onDamage is Options.OnDamage.
	onDamage func(error)
	// clip hides the records outside the key range in a table's FileMeta. It is for a view that
	// joins several databases, and takes only one range of keys from each.
	clip bool
	// salvaged is set once a table has opened that would have failed to open without skip.
	salvaged atomic.Bool
	blocks   sst.BlockCache

	mu    sync.Mutex
	open  map[uint64]*cachedTable // all readers, used or idle, by file number
	idle  *list.List              // *cachedTable without users, the longest unused first
	limit int
}

// cachedTable is a reader that its users share. The first acquire opens it, and sets r or err.
type cachedTable struct {
	number uint64
	r      *sst.Reader
	users  int           // calls of acquire without a release; tableCache.mu guards it
	elem   *list.Element // element of tableCache.idle
	ready  chan struct{} // closed when r or err is set
	err    error
}

func newTableCache(fs fsys.FS, limit int, path func(uint64) string) *tableCache {
	return &tableCache{fs: fs, path: path, open: map[uint64]*cachedTable{}, idle: list.New(),
		limit: limit}
}

// acquire opens a table, or shares an open one. Every acquire needs a release.
func (c *tableCache) acquire(cf string, f *manifest.FileMeta) (*cachedTable, error) {
	c.mu.Lock()
	t := c.open[f.Number]
	if t != nil {
		if t.users == 0 {
			c.idle.Remove(t.elem)
		}
		t.users++
		c.mu.Unlock()
		<-t.ready
		if t.err != nil {
			return nil, t.err // the goroutine that opened t has removed it from c.open
		}
		return t, nil
	}
	t = &cachedTable{number: f.Number, users: 1, ready: make(chan struct{})}
	c.open[f.Number] = t
	c.mu.Unlock()
	// Open without the lock, so that other goroutines can open other tables meanwhile.
	//
	// Numbers from firstIngested on belong to SSTs that are ingested only in the overlay, and are
	// not in the MANIFEST. An interrupted ingest may have left a stale sequence number in such a
	// file.
	fromOverlay := f.Number >= firstIngested
	o := sst.ReaderOptions{CF: cf, Size: int64(f.Size), LargestSeq: f.LargestSeq,
		IgnoreStoredSeq: fromOverlay, IsForeign: foreignTo(f), Cache: &c.blocks}
	if c.skip != nil {
		o.Skip = c.skip(cf, f)
	}
	if !fromOverlay {
		o.OnDamage = c.onDamage
		if c.clip {
			o.Lower, o.Upper = clipBounds(f)
		} else {
			// A block counts as damaged if it has a key outside of these bounds.
			o.Smallest, o.Largest = f.Smallest.User, f.Largest.User
		}
	}
	t.r, t.err = sst.Open(c.fs, c.path(f.Number), o)
	if t.err != nil {
		if o.OnDamage != nil && errs.Unreadable(t.err) {
			o.OnDamage(t.err)
		}
		c.mu.Lock()
		delete(c.open, f.Number)
		c.mu.Unlock()
		close(t.ready)
		return nil, t.err
	}
	if t.r.Salvaged() {
		c.salvaged.Store(true)
	}
	close(t.ready)
	return t, nil
}

// release ends one use of t. If too many readers are idle then, it closes the least recently used.
func (c *tableCache) release(t *cachedTable) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	t.users--
	if t.users > 0 {
		return nil
	}
	t.elem = c.idle.PushBack(t)
	if c.idle.Len() <= c.limit {
		return nil
	}
	old := c.idle.Remove(c.idle.Front()).(*cachedTable)
	delete(c.open, old.number)
	return old.r.Close()
}

// closeIdle closes the tables without users.
func (c *tableCache) closeIdle() (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.idle.Len() > 0 {
		t := c.idle.Remove(c.idle.Front()).(*cachedTable)
		delete(c.open, t.number)
		err = errors.Join(err, t.r.Close())
	}
	return err
}

func (c *tableCache) close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var first error
	for n, t := range c.open {
		if err := t.r.Close(); err != nil && first == nil {
			first = err
		}
		delete(c.open, n)
	}
	c.idle.Init()
	return first
}

// tableIter is an iterator that releases its table when it is closed.
type tableIter struct {
	ikey.Iter
	c *tableCache
	t *cachedTable // nil after Close
}

func (it *tableIter) Close() error {
	err := it.Iter.Close()
	if it.t != nil {
		if e := it.c.release(it.t); err == nil {
			err = e
		}
		it.t = nil
	}
	return err
}
