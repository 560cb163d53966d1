package sst

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// WriterOptions describe the table to write. The zero value is an uncompressed table without
// filter.
type WriterOptions struct {
	// Compression is the type code of the blocks: 0, 1, 4, 5 or 7. Its name becomes a property.
	Compression byte
	// Quick compresses the blocks of an LZ4 table with Snappy, which is twice as fast here and
	// makes blocks of the same size. Each block has its own type, and every TiKV reads Snappy.
	// For ZSTD tables, see Writer.Allow.
	Quick bool
	// BlockSize is the size at which a data block ends, in bytes before compression; default 32
	// KiB.
	BlockSize int
	// Checksum is the checksum type of the blocks. ChecksumNone means ChecksumCRC32C: the writer
	// never leaves out checksums.
	Checksum ChecksumType
	// Filter adds a Bloom filter. It has the user keys, or their prefixes by PrefixExtractor.
	Filter bool
	// CFID and CFName of the column family.
	CFID   uint32
	CFName string
	// PrefixExtractor is the extractor name in the properties. If it is empty, the property is left
	// out.
	PrefixExtractor string
	// Collectors of user properties, in the order in which their names are listed.
	Collectors []Collector
	// CreationTime, OldestKeyTime, FileCreationTime are unix seconds.
	CreationTime, OldestKeyTime, FileCreationTime uint64
	// FileNumber is the number of the file. If it is 0, the property is left out.
	FileNumber uint64
	// External makes a table for ingestion. Its records have sequence 0, and the MANIFEST gives
	// them their sequence.
	External bool
}

// DefaultBlockSize is TiKV's block size for the default and write CF since v7.1.
const DefaultBlockSize = 32 << 10

const (
	// writerVersion is the format version of the footer. RocksDB 6.4 to 8.10 read it. The
	// properties say that index separators are entire internal keys and that handles are not delta
	// encoded.
	writerVersion   = 2
	restartInterval = 16 // of data blocks
	flushAt         = 256 << 10
	// maxRecord is the largest record. A block with only this record is still small enough for the
	// reader.
	maxRecord = maxBlock - 1<<20
)

// errEmpty is returned by Finish if the table has neither records nor range tombstones. RocksDB
// keeps no such file.
var errEmpty = errors.New("table has no records")

// Meta has the facts about a written table that the MANIFEST needs. Smallest and Largest cover the
// range tombstones too. The start of a tombstone is a boundary with its own sequence. Its end is an
// exclusive boundary with the trailer ikey.RangeDelSentinel.
//
// Invariant: Smallest <= Largest by ikey.Compare, SmallestSeq <= LargestSeq, RangeDels <= Deletions
// <= Entries.
type Meta struct {
	Size                    uint64 // of the file, bytes
	Smallest, Largest       ikey.Key
	SmallestSeq, LargestSeq uint64
	// Entries and Deletions count range tombstones, as the properties do
	Entries, Deletions, RangeDels uint64
	Props                         *Properties
}

// Writer writes one table. After an error every later call returns that error.
type Writer struct {
	f      vfs.File
	o      WriterOptions
	out    []byte // bytes that are not yet written to f
	off    uint64 // file offset of the next block
	allow  uint64 // set by Allow: up to this offset, Snappy may replace ZSTD
	data   blockBuilder
	index  blockBuilder
	comp   compressor
	filter filterBuilder
	dels   []ikey.RangeDel // from AddRangeDel; Finish writes them
	last   []byte          // encoded internal key of the last record
	handle []byte          // encoded handle of the last data block
	titan  bool            // leave blob indexes out of raw.value.size, as Titan does
	// props and meta accumulate with each record. Finish completes them.
	props Properties
	meta  Meta
	err   error
}

// NewWriter starts a table in f, which must be empty. The writer neither syncs nor closes f.
func NewWriter(f vfs.File, o WriterOptions) *Writer {
	if o.BlockSize <= 0 {
		o.BlockSize = DefaultBlockSize
	}
	if o.Checksum == ChecksumNone {
		o.Checksum = ChecksumCRC32C
	}
	w := &Writer{
		f: f, o: o,
		data:  blockBuilder{interval: restartInterval},
		index: blockBuilder{interval: 1},
		comp:  compressor{code: o.Compression},
	}
	if o.Quick && (o.Compression == CompressionLZ4 || o.Compression == CompressionLZ4HC) {
		w.comp.code = CompressionSnappy
	}
	if o.Filter {
		w.filter.extract = filterKeyFunc(o.PrefixExtractor)
	}
	switch o.Compression {
	case CompressionNone, CompressionSnappy, CompressionLZ4, CompressionLZ4HC, CompressionZSTD:
	default:
		w.err = fmt.Errorf("write table: %w", errCompression(o.Compression))
	}
	if o.Checksum > ChecksumXXH3 {
		w.err = fmt.Errorf("write table: %v is not known", o.Checksum)
	}
	for _, c := range o.Collectors {
		w.titan = w.titan || c.Name() == BlobCollectorName
	}
	return w
}

// Add appends a record. Keys must be strictly ascending by ikey.Compare; kinds are Put, Delete,
// SingleDelete, BlobIndex.
func (w *Writer) Add(k ikey.Key, value []byte) error {
	if w.err != nil {
		return w.err
	}
	switch k.Kind {
	case ikey.KindPut, ikey.KindDelete, ikey.KindSingleDelete, ikey.KindBlobIndex:
	default:
		return w.fail(fmt.Errorf("write table: record %v has a kind that no table may hold", k))
	}
	if k.Seq > ikey.MaxSeq {
		return w.fail(fmt.Errorf("write table: record %v has a sequence number above 2^56-1", k))
	}
	if uint64(len(k.User))+uint64(len(value)) > maxRecord {
		return w.fail(fmt.Errorf("write table: record of %d bytes is larger than %d", len(k.User)+
			len(value), maxRecord))
	}
	if err := w.checkOrder(k); err != nil {
		return err
	}
	if w.shouldCutBefore(len(k.User)+8, len(value)) {
		if err := w.flushData(); err != nil {
			return err
		}
	}
	w.last = k.Append(w.last[:0])
	w.data.add(w.last, value)
	w.count(k, value)
	return nil
}

// Allow lets a ZSTD table store its next blocks with Snappy, as long as they end within size bytes.
// Snappy is several times as fast as ZSTD, and its blocks are larger.
func (w *Writer) Allow(size int64) { w.allow = uint64(size) }

// checkOrder checks that k comes after the last record. If k is the first, it becomes
// meta.Smallest.
func (w *Writer) checkOrder(k ikey.Key) error {
	n := len(w.last) - 8
	if n < 0 {
		w.meta.Smallest = k.Clone()
		return nil
	}
	c := bytes.Compare(w.last[:n], k.User)
	badTrailerOrder := c == 0 && binary.LittleEndian.Uint64(w.last[n:]) <= ikey.Pack(k.Seq, k.Kind)
	if c > 0 || badTrailerOrder {
		prev, _ := ikey.Decode(w.last)
		return w.fail(fmt.Errorf("write table: record %v does not come after %v", k, prev))
	}
	return nil
}

// count adds a record to filter, properties and sequence range.
func (w *Writer) count(k ikey.Key, value []byte) {
	w.filter.add(k.User)
	w.props.RawKeySize += uint64(len(k.User)) + 8
	if !w.titan || k.Kind != ikey.KindBlobIndex {
		w.props.RawValueSize += uint64(len(value))
	}
	if k.Kind == ikey.KindDelete || k.Kind == ikey.KindSingleDelete {
		w.props.NumDeletions++
	}
	w.countSeq(k.Seq)
	for _, c := range w.o.Collectors {
		c.Add(k.User, byte(k.Kind), value)
	}
}

// countSeq counts an entry and extends the sequence range.
func (w *Writer) countSeq(s uint64) {
	if w.props.NumEntries == 0 || s < w.meta.SmallestSeq {
		w.meta.SmallestSeq = s
	}
	w.meta.LargestSeq = max(w.meta.LargestSeq, s)
	w.props.NumEntries++
}

// shouldCutBefore tells whether a new block starts before the record. It is RocksDB's flush policy,
// so a rewritten table has the same block boundaries. Source: tikv/rocksdb 8.10.tikv
// table/block_based/flush_block_policy.cc (FlushBlockBySizePolicy; deviation 10 percent).
func (w *Writer) shouldCutBefore(key, value int) bool {
	if w.data.n == 0 {
		return false
	}
	size := w.data.size()
	if size >= w.o.BlockSize {
		return true
	}
	almostFull := size > (w.o.BlockSize*90+99)/100
	return almostFull && w.data.sizeAfter(key, value) > w.o.BlockSize
}

// AddRangeDel adds a range tombstone, at any time before Finish and in any order.
func (w *Writer) AddRangeDel(d ikey.RangeDel) error {
	if w.err != nil {
		return w.err
	}
	if string(d.Start) >= string(d.End) {
		return w.fail(fmt.Errorf("write table: range tombstone [%X, %X) is empty", d.Start, d.End))
	}
	if d.Seq > ikey.MaxSeq {
		return w.fail(
			fmt.Errorf("write table: range tombstone at %X has a sequence number above 2^56-1",
				d.Start))
	}
	w.dels = append(w.dels, ikey.RangeDel{Start: slices.Clone(d.Start), End: slices.Clone(d.End),
		Seq: d.Seq})
	return nil
}

func (w *Writer) fail(err error) error {
	w.err = err
	return err
}

// Arguments of writeBlock.
const tryCompression, noCompression = true, false

// writeBlock appends payload with its trailer; compress tries the table's compression.
func (w *Writer) writeBlock(payload []byte, compress bool) (handle, error) {
	stored, code := payload, CompressionNone
	if compress {
		var err error
		if stored, code, err = w.comp.compressWithin(payload,
			int(w.allow)-int(w.off)-trailerSize); err != nil {
			return handle{}, w.fail(fmt.Errorf("write table: %w", err))
		}
	}
	h := handle{w.off, uint64(len(stored))}
	start := len(w.out)
	w.out = append(append(w.out, stored...), code)
	w.out = binary.LittleEndian.AppendUint32(w.out, checksum(w.o.Checksum, w.out[start:]))
	w.off += h.size + trailerSize
	if len(w.out) < flushAt {
		return h, nil
	}
	return h, w.flushOut()
}

// flushOut writes the buffer to the file. Write may change the bytes of the buffer.
func (w *Writer) flushOut() error {
	if _, err := w.f.Write(w.out); err != nil {
		return w.fail(errs.IO("write table", "", err))
	}
	w.out = w.out[:0]
	return nil
}

// flushData ends and writes the data block. Its index key is its entire last key. A shortened
// separator would need the pseudo kind for seeks, which differs between RocksDB releases.
func (w *Writer) flushData() error {
	if w.data.n == 0 {
		return nil
	}
	h, err := w.writeBlock(w.data.finish(), tryCompression)
	if err != nil {
		return err
	}
	w.data.reset()
	w.addIndexEntry(h)
	return nil
}

// addIndexEntry adds a data block to the index. The last record must be the last one of the block.
func (w *Writer) addIndexEntry(h handle) {
	w.handle = appendHandle(w.handle[:0], h)
	w.index.add(w.last, w.handle)
	w.props.NumDataBlocks++
}

// Finish writes the rest of the table and returns the facts for the MANIFEST. For an empty table it
// returns errEmpty.
func (w *Writer) Finish() (Meta, error) {
	if w.err != nil {
		return Meta{}, w.err
	}
	w.err = errors.New("write table: already finished")
	m, err := w.finish()
	if err != nil {
		w.err = err
	}
	return m, err
}

func (w *Writer) finish() (Meta, error) {
	if err := w.flushData(); err != nil {
		return Meta{}, err
	}
	w.props.DataSize = w.off
	if w.props.NumEntries > 0 {
		k, _ := ikey.Decode(w.last)
		w.meta.Largest = k.Clone()
	}
	dels := w.finishRangeDels()
	if w.props.NumEntries == 0 {
		return Meta{}, errEmpty
	}
	meta := blockBuilder{interval: 1}
	if filter := w.filter.finish(); filter != nil {
		h, err := w.writeBlock(filter, noCompression)
		if err != nil {
			return Meta{}, err
		}
		w.props.FilterSize, w.props.NumFilterEntries = h.size, uint64(len(w.filter.hashes))
		meta.add([]byte(metaFullFilter+filterPolicy), appendHandle(nil, h))
	}
	raw := w.index.finish()
	w.props.IndexSize = uint64(len(raw)) + trailerSize
	index, err := w.writeBlock(raw, tryCompression)
	if err != nil {
		return Meta{}, err
	}
	props, err := w.properties()
	if err != nil {
		return Meta{}, err
	}
	var delHandle handle
	if dels != nil {
		if delHandle, err = w.writeBlock(dels, noCompression); err != nil {
			return Meta{}, err
		}
	}
	h, err := w.writeBlock(encodeProperties(props), noCompression)
	if err != nil {
		return Meta{}, err
	}
	meta.add([]byte(metaProperties), appendHandle(nil, h))
	if dels != nil {
		meta.add([]byte(metaRangeDel), appendHandle(nil, delHandle))
	}
	if h, err = w.writeBlock(meta.finish(), noCompression); err != nil {
		return Meta{}, err
	}
	w.out = append(w.out, encodeFooter(writerVersion, w.o.Checksum, h, index)...)
	w.meta.Size = w.off + footerSize
	if err := w.flushOut(); err != nil {
		return Meta{}, err
	}
	w.meta.Entries, w.meta.Deletions, w.meta.RangeDels = w.props.NumEntries, w.props.NumDeletions,
		w.props.NumRangeDels
	if w.meta.Props, err = decodeProperties("", 0, encodeProperties(props)); err != nil {
		return Meta{}, err
	}
	return w.meta, nil
}

// finishRangeDels returns the block of the range tombstones, nil if there are none. It also counts
// them and extends the boundaries of the table.
func (w *Writer) finishRangeDels() []byte {
	if len(w.dels) == 0 {
		return nil
	}
	slices.SortStableFunc(w.dels, func(a, b ikey.RangeDel) int {
		if c := ikey.Compare(startKey(a), startKey(b)); c != 0 {
			return c
		}
		return strings.Compare(string(a.End), string(b.End))
	})
	b := blockBuilder{interval: 1}
	for _, d := range w.dels {
		k := startKey(d)
		b.add(k.Encode(), d.End)
		if w.props.NumEntries == 0 || ikey.Compare(k, w.meta.Smallest) < 0 {
			w.meta.Smallest = k
		}
		end := ikey.Key{User: d.End, Seq: ikey.MaxSeq, Kind: ikey.KindRangeDelete}
		if w.props.NumEntries == 0 || ikey.Compare(end, w.meta.Largest) > 0 {
			w.meta.Largest = end
		}
		w.props.RawKeySize += uint64(len(d.Start)) + 8
		w.props.RawValueSize += uint64(len(d.End))
		w.props.NumDeletions++
		w.props.NumRangeDels++
		w.countSeq(d.Seq)
		for _, c := range w.o.Collectors {
			c.Add(d.Start, byte(ikey.KindRangeDelete), d.End)
		}
	}
	return b.finish()
}

func startKey(d ikey.RangeDel) ikey.Key {
	return ikey.Key{User: d.Start, Seq: d.Seq, Kind: ikey.KindRangeDelete}
}
