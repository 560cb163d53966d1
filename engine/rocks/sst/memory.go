package sst

// usualMemory is the approximate memory for reading a table with small records in order:
// read-ahead, a decompressed block, and the keys of the block.
const usualMemory = readAhead + arenaLimit

// LargestBlock estimates the size of the largest data block after decompression. No record is
// larger than its block. The index has only stored sizes, so the estimate assumes that all blocks
// compress equally well.
func (r *Reader) LargestBlock() int64 {
	var largest, stored uint64
	for _, e := range r.index {
		largest, stored = max(largest, e.h.size), stored+e.h.size
	}
	raw := float64(r.props.RawKeySize) + float64(r.props.RawValueSize)
	expansion := max(1, raw/float64(max(1, stored)))
	return int64(min(float64(largest)*expansion, maxBlock))
}

// Memory returns the memory for reading the table in order.
func (r *Reader) Memory() int64 { return MemoryFor(r.LargestBlock()) }

// MemoryFor returns the memory for reading blocks of a size. A block is held as it is stored, and
// decompressed. Large buffers become garbage with their reader, which takes as much again.
func MemoryFor(block int64) int64 { return max(usualMemory, 4*block) }

// Inherit lets new Batches use the large buffers of closed ones, which may be nil. An SST has room
// for only a few large records, so a reader of many SSTs would otherwise make much garbage.
func (b *Batches) Inherit(closed *Batches) {
	if closed != nil && closed.large != nil {
		batchPool.Put(b.buf)
		b.buf, closed.large = closed.large, nil
	}
}
