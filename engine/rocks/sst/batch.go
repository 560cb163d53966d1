package sst

import (
	"bytes"
	"cmp"
	"sort"
	"sync"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// Batches reads the point records of an SST in key order, one decoded data block at a time. After
// each successful Next or SeekGE, the embedded Batch has the records 0 to Len()-1. Like an
// iterator, Batches verifies the checksums and the order of the keys. It is for one goroutine and
// must be closed.
//
// A block is read (read), verified and decompressed (load), decoded (decode), and cut to the bounds
// of the Reader (clip). r.index has, for each block, its place in the file (h) and its separator
// (sep). The separator is at or above all keys of the block, and below those of the next block.
type Batches struct {
	Batch
	// Watch, unless nil, is called for every decoded batch, also for those that SeekGE skips. Its
	// arguments are the number of the block, whether the batch ends the block, and the batch.
	Watch func(block int, end bool, b *Batch)
	// Until, unless nil, is a user key after which the caller reads little: nothing is read ahead
	// there.
	Until []byte

	r   *Reader
	buf *batchBuffers // from batchPool; nil after Close
	// large is buf after Close, if it is too large for the pool.
	large *batchBuffers
	blk   int // number of the loaded block, -1 if there is none
	// ahead holds entire blocks of the file, from offset aheadOff on.
	ahead    []byte
	aheadOff uint64
	// sinceSeek is the number of bytes that were read since the last seek; 0 without a seek.
	sinceSeek uint64

	block   block  // the loaded block, decompressed
	off     int    // offset of the next entry in the block
	last    []byte // encoded key of the last record before the batch
	ordered bool   // last is the direct predecessor of the next entry
	jumped  bool   // the next block is read because of a seek, not in order
	sought  []byte // the user key of that seek
	loaded  int64  // stored bytes of all blocks loaded so far
	err     error  // once set, every move returns false
}

// Batch holds the records of one step of Batches: all records of a block, or a part of them. A
// block is split if its keys share so many bytes that they would take too much memory. A batch is
// valid until the next step.
type Batch struct {
	recs    []batchRec
	arena   []byte // encoded keys
	payload []byte // of the block
	stored  []byte // the block as it is in the file, with its trailer
	// entireBlock is set by decode if the batch has all records of its block. clip may clear it.
	entireBlock bool
}

// batchRec locates one record of a Batch. Its "effective" sequence number is the stored one, except
// in an ingested SST: there the global sequence number of the file replaces it.
type batchRec struct {
	trailer   uint64 // with the effective sequence
	key, klen uint32 // in the arena, without trailer
	val, vlen uint32 // in payload
	// shared is the length of the prefix that the user key has in common with the one before it.
	shared uint32
}

// batchBuffers is the memory of one Batches. It is reused after Close.
type batchBuffers struct {
	ahead, dec, arena, last []byte
	recs                    []batchRec
}

var batchPool = sync.Pool{New: func() any { return new(batchBuffers) }}

const (
	// arenaLimit limits the memory for the keys of one batch. The last key may exceed it.
	arenaLimit = 256 << 10
	// readAhead is the number of bytes that one read takes if a table is read in order, unless
	// ReaderOptions.ReadAhead says otherwise.
	readAhead = 256 << 10
	// maxReadGap is the distance in bytes from which two blocks are not taken with one read.
	maxReadGap = 4096
)

// NewBatches returns Batches before the first record.
func (r *Reader) NewBatches() *Batches {
	return &Batches{r: r, buf: batchPool.Get().(*batchBuffers), blk: -1}
}

// Len is the number of records.
func (b *Batch) Len() int { return len(b.recs) }

// User is the user key of record i.
func (b *Batch) User(i int) []byte {
	r := &b.recs[i]
	return b.arena[r.key : r.key+r.klen : r.key+r.klen]
}

// Shares tells whether the user keys of record i and of the record before it share their first n
// bytes. i must be above 0.
func (b *Batch) Shares(i, n int) bool { return int(b.recs[i].shared) >= n }

// Trailer is sequence << 8 | kind of record i, with the effective sequence.
func (b *Batch) Trailer(i int) uint64 { return b.recs[i].trailer }

// Key is the internal key of record i.
func (b *Batch) Key(i int) ikey.Key {
	t := b.recs[i].trailer
	return ikey.Key{User: b.User(i), Seq: t >> 8, Kind: ikey.Kind(t)}
}

// Value is the value of record i.
func (b *Batch) Value(i int) []byte {
	r := &b.recs[i]
	return b.payload[r.val : r.val+r.vlen : r.val+r.vlen]
}

// Search returns the first record, from record from on, whose user key is >= user. It returns Len
// if there is none.
func (b *Batch) Search(from int, user []byte) int {
	// Most searches end near, so start with small steps.
	step := 1
	for from+step < len(b.recs) && bytes.Compare(b.User(from+step), user) < 0 {
		from += step
		step *= 2
	}
	hi := min(from+step, len(b.recs))
	return from + sort.Search(hi-from, func(i int) bool {
		return bytes.Compare(b.User(from+i), user) >= 0
	})
}

// Reset empties a batch that is filled with Append.
func (b *Batch) Reset() { b.recs, b.arena, b.payload = b.recs[:0], b.arena[:0], b.payload[:0] }

// Append copies a record from outside of a table to the end of the batch.
func (b *Batch) Append(k ikey.Key, value []byte) {
	r := batchRec{trailer: ikey.Pack(k.Seq, k.Kind), key: uint32(len(b.arena)),
		klen: uint32(len(k.User)), val: uint32(len(b.payload)), vlen: uint32(len(value))}
	if n := len(b.recs); n > 0 {
		r.shared = uint32(commonPrefix(b.User(n-1), k.User))
	}
	b.recs, b.arena, b.payload = append(b.recs, r), k.Append(b.arena), append(b.payload, value...)
}

// Next decodes the next batch. If it returns false, Err is the error, or nil at the end.
func (b *Batches) Next() bool {
	if b.err != nil {
		return false
	}
	b.saveLastKey()
	b.recs = b.recs[:0]
	for len(b.recs) == 0 {
		blockEnded := b.off >= len(b.block.entries)
		if blockEnded && b.blk+1 >= len(b.r.index) {
			return false
		}
		if ok := b.decodeNext(blockEnded); !ok {
			if skipped := b.skipDamagedBlock(); !skipped {
				return false
			}
			continue
		}
		if b.Watch != nil {
			b.Watch(b.blk, b.off >= len(b.block.entries), &b.Batch)
		}
		b.clip()
	}
	return true
}

// decodeNext decodes and checks one batch, from the next block if blockEnded is set. A step that
// fails sets b.err and returns false.
func (b *Batches) decodeNext(blockEnded bool) bool {
	if blockEnded {
		if ok := b.load(b.blk + 1); !ok {
			return false
		}
		if ok := b.beginBlock(); !ok {
			return false
		}
	}
	from := b.off
	if ok := b.decode(); !ok {
		return false
	}
	if b.r.o.Skip == nil {
		return b.r.o.OnDamage == nil || b.checkPlausible(from)
	}
	// If the reader skips damaged blocks, vet checks the entire block before the caller sees any of
	// its records.
	return b.vet()
}

// skipDamagedBlock gives up the loaded block after an error, if the reader continues after damage.
func (b *Batches) skipDamagedBlock() bool {
	b.recs = b.recs[:0]
	if !b.r.trySkipBlock(b.blk, b.err) {
		return false
	}
	b.err, b.block, b.off, b.sought = nil, block{}, 0, nil
	return true
}

// saveLastKey keeps the key of the last record, before which the next batch must not begin.
func (b *Batches) saveLastKey() {
	if n := len(b.recs); n > 0 {
		r := &b.recs[n-1]
		// Copy the key with its stored trailer of 8 bytes. That trailer orders the keys, even in a
		// file with a global sequence number.
		b.buf.last = append(b.buf.last[:0], b.arena[r.key:r.key+r.klen+8]...)
		b.last, b.ordered = b.buf.last, true
	}
}

// clip removes the records outside the bounds of the reader from the batch. After the upper bound
// the table ends.
func (b *Batches) clip() {
	lower, upper := b.r.o.Lower, b.r.o.Upper
	if lower != nil && len(b.recs) > 0 && bytes.Compare(b.User(0), lower) < 0 {
		b.saveLastKey()
		b.recs, b.entireBlock = b.recs[b.Search(0, lower):], false
	}
	if n := len(b.recs); upper != nil && n > 0 && bytes.Compare(b.User(n-1), upper) >= 0 {
		b.recs, b.entireBlock = b.recs[:b.Search(0, upper)], false
		// Move to the end of the last block, so that there is no next batch.
		b.blk, b.block, b.off = len(b.r.index)-1, block{}, 0
	}
}

// SeekGE decodes the batch with the first record whose user key is >= user. The batch may start
// before that record. A seek forward within the loaded batch decodes nothing.
func (b *Batches) SeekGE(user []byte) bool {
	if b.err != nil {
		return false
	}
	if bytes.Compare(user, b.r.o.Lower) < 0 {
		user = b.r.o.Lower
	}
	// If the key is not before the batch, search on in the loaded block.
	for n := len(b.recs); n > 0 && bytes.Compare(b.User(0), user) <= 0; n = len(b.recs) {
		if bytes.Compare(b.User(n-1), user) >= 0 {
			return true
		}
		if b.off >= len(b.block.entries) {
			break
		}
		if !b.Next() {
			return false
		}
	}
	// Find block i, the first whose separator is >= user. A seek forward starts after the loaded
	// block, and tries the next block before a binary search.
	index, form := b.r.index, b.r.form
	lo := 0
	if n := len(b.recs); n > 0 && bytes.Compare(b.User(n-1), user) < 0 {
		lo = b.blk + 1
	}
	i := lo
	if lo == len(index) || bytes.Compare(form.user(index[lo].sep), user) < 0 {
		i = lo + sort.Search(len(index)-lo, func(i int) bool {
			return bytes.Compare(form.user(index[lo+i].sep), user) >= 0
		})
	}
	if i == len(index) {
		b.recs, b.blk, b.off, b.block = b.recs[:0], len(index)-1, 0, block{}
		return false
	}
	// Unless block i follows the loaded one, drop the position, so that Next loads block i.
	if i != b.blk+1 || i == 0 {
		b.ordered, b.recs, b.block, b.off = false, b.recs[:0], block{}, 0
		b.blk, b.jumped, b.sought = i-1, true, user
	}
	for b.Next() {
		if bytes.Compare(b.User(len(b.recs)-1), user) >= 0 {
			return true
		}
	}
	return false
}

// failCorrupt sets b.err to a corruption of the loaded block, and returns false.
func (b *Batches) failCorrupt(why string, args ...any) bool {
	h := b.r.index[b.blk].h
	b.err = b.r.corruptError(h.off, "data block of %d bytes: "+why,
		append([]any{h.size}, args...)...)
	return false
}

// load makes block i the loaded one.
func (b *Batches) load(i int) bool {
	afterSeek := b.jumped
	b.blk, b.jumped = i, false
	b.loaded += int64(b.r.index[i].h.size) + trailerSize
	if b.err = b.fetch(i, afterSeek); b.err != nil {
		return false
	}
	var bad string
	if b.block, bad = parseBlock(b.payload); bad != "" {
		return b.failCorrupt("%s", bad)
	}
	b.off = 0
	return true
}

// fetch reads, verifies and decompresses block i, or takes it from the cache after a seek.
func (b *Batches) fetch(i int, afterSeek bool) (err error) {
	h, cache := b.r.index[i].h, b.r.o.Cache
	if afterSeek {
		b.sinceSeek = 1 // not 0, which means that there was no seek
	}
	usesCache := afterSeek && cache != nil
	if usesCache {
		if b.stored, b.payload = cache.get(b.r, i); b.stored != nil {
			return nil
		}
	}
	if b.stored, err = b.read(i, !afterSeek); err != nil {
		return err
	}
	if err := b.r.checksumError(h, b.stored); err != nil {
		return err
	}
	b.payload, b.buf.dec, err = b.r.decompressBlock(h, b.stored, b.buf.dec)
	if err == nil && usesCache {
		cache.offer(b.r, i, b.stored, b.payload)
	}
	return err
}

// beginBlock checks that the loaded block begins above the separator of the previous block. After a
// seek, it moves b.off to the last restart point below the sought key, to decode less. With Watch,
// it skips nothing, so that Watch sees the entire block.
func (b *Batches) beginBlock() bool {
	user := b.sought
	b.sought = nil
	if len(b.block.entries) == 0 {
		return true
	}
	c := cursor{block: b.block}
	if b.blk > 0 {
		first, ok := c.restartKey(0)
		if !ok {
			return b.failCorrupt("%s", c.bad)
		}
		if !b.r.aboveSeparator(first, b.blk-1) {
			return b.failCorrupt("first record is not above the separator of the block before")
		}
	}
	if user == nil || b.Watch != nil {
		return true
	}
	at, ok := c.restartBelow(user)
	b.off = at
	if !ok {
		return b.failCorrupt("%s", c.bad)
	}
	return true
}

// read returns the stored bytes of block i. If sequential is set, it reads the next blocks ahead.
// After a seek, it reads at most half as many bytes at once as were used since the seek, but at
// least one block. The reason is that most lookups end in the next block.
func (b *Batches) read(i int, sequential bool) ([]byte, error) {
	r := b.r
	h := r.index[i].h
	if bad := r.foot.check(h); bad != "" {
		return nil, r.corruptError(min(h.off, uint64(r.size)), "%s", bad)
	}
	end := h.off + h.size + trailerSize
	limit := uint64(cmp.Or(r.o.ReadAhead, readAhead))
	if sequential && b.sinceSeek > 0 {
		limit = min(limit, b.sinceSeek/2)
		b.sinceSeek += h.size
	}
	if b.ahead == nil || h.off < b.aheadOff || end > b.aheadOff+uint64(len(b.ahead)) {
		// The block is not in the buffer. Extend the read over the next blocks, while they lie
		// close together and fit into the limit.
		to := end
		for j := i + 1; sequential && j < len(r.index) && to < h.off+limit; j++ {
			if b.Until != nil && bytes.Compare(r.form.user(r.index[j-1].sep), b.Until) >= 0 {
				break
			}
			next := r.index[j].h
			nextEnd := next.off + next.size + trailerSize
			near := next.off >= to && next.off-to < maxReadGap
			if !near || nextEnd > h.off+limit || r.foot.check(next) != "" {
				break
			}
			to = nextEnd
		}
		n := int(to - h.off)
		if cap(b.buf.ahead) < n {
			b.buf.ahead = make([]byte, max(n, min(2*n, int(limit))))
		}
		b.ahead, b.aheadOff = b.buf.ahead[:n], h.off
		if err := r.readAt(b.ahead, h.off); err != nil {
			b.ahead = nil
			return nil, err
		}
	}
	return b.ahead[h.off-b.aheadOff : end-b.aheadOff], nil
}

// Loaded is the number of stored bytes that have been read.
func (b *Batches) Loaded() int64 { return b.loaded }

// Err is the error that ended the walk, or nil.
func (b *Batches) Err() error { return b.err }

// Close releases the memory for the next Batches.
func (b *Batches) Close() {
	buf := b.buf
	if buf == nil {
		return
	}
	b.buf = nil
	if cap(buf.ahead) <= maxPooled && cap(buf.dec) <= maxPooled && cap(buf.arena) <= maxPooled {
		batchPool.Put(buf)
	} else {
		b.large = buf
	}
	b.Batch, b.ahead, b.last, b.block = Batch{}, nil, nil, block{}
}
