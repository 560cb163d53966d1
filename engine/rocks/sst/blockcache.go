package sst

import (
	"bytes"
	"sync"
)

// BlockCache keeps the last data blocks that seeks have needed more than once. Lookups of
// neighbouring keys then read, verify and decompress a block twice, and not once for each key.
// Scans do not use it. Several readers and goroutines may share one. The zero value is empty.
type BlockCache struct {
	mu sync.Mutex
	// blocks is a ring, in which next is the oldest element. A lookup needs a block of each level,
	// and of each SST of level 0.
	blocks [32]cachedBlock
	next   int
}

// maxCachedBlock limits the cache to 8 MiB. TiKV's blocks have at most 64 KiB, plus one record.
const maxCachedBlock = 128 << 10

// cachedBlock is a block of a reader. stored and payload never change, and are nil until the
// second seek: most blocks get only one, and are not worth a copy.
type cachedBlock struct {
	r               *Reader
	number          int
	stored, payload []byte
}

// find returns the element of a block; nil if there is none. The caller must hold c.mu.
func (c *BlockCache) find(r *Reader, number int) *cachedBlock {
	for i := range c.blocks {
		if b := &c.blocks[i]; b.r == r && b.number == number {
			return b
		}
	}
	return nil
}

// get returns a block as it is in the file, and decompressed; nil if the cache does not have it.
func (c *BlockCache) get(r *Reader, number int) (stored, payload []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if b := c.find(r, number); b != nil {
		return b.stored, b.payload
	}
	return nil, nil
}

// offer tells the cache that a seek has read and verified a block.
func (c *BlockCache) offer(r *Reader, number int, stored, payload []byte) {
	if max(len(stored), len(payload)) > maxCachedBlock {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if b := c.find(r, number); b != nil {
		b.stored, b.payload = bytes.Clone(stored), bytes.Clone(payload)
		return
	}
	c.blocks[c.next] = cachedBlock{r: r, number: number}
	c.next = (c.next + 1) % len(c.blocks)
}
