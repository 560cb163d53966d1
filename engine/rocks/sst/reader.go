package sst

import (
	"errors"
	"io"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// ReaderOptions has the facts that the MANIFEST gives about a table.
type ReaderOptions struct {
	// CF is the column family's name, for errors.
	CF string
	// Size is the size in the MANIFEST, in bytes. If the file has another size, it is corrupt. 0
	// accepts any size.
	Size int64
	// LargestSeq is the largest sequence number in the MANIFEST. In a file made for ingestion
	// (external_sst_file.version >= 2) every record has this sequence. ikey.MaxSeq means unknown:
	// the property of the file counts.
	LargestSeq uint64
	// Smallest and Largest are the user keys of the boundaries in the MANIFEST; nil: unknown. With
	// Skip or OnDamage, a block is damaged if it has a record outside of them, or above LargestSeq.
	Smallest, Largest []byte
	// IsForeign tells by the properties that the file is not the table of the MANIFEST; it may be
	// nil. Such a file is corrupt, and none of its records is salvaged.
	IsForeign func(*Properties) bool
	// IgnoreStoredSeq ignores the sequence number that is stored in a file made for ingestion. An
	// ingest that a crash interrupted leaves one there.
	IgnoreStoredSeq bool
	// Skip is called for each data block that cannot be read, and iterators continue after the
	// block. If a table has lost its index, its blocks are found by their checksums. If Skip is
	// nil, damage is an error.
	// Several goroutines may call Skip.
	Skip func(Gap)
	// OnDamage gets the error of each data block that cannot be read, with or without Skip. It may
	// be nil. Several goroutines may call it.
	OnDamage func(error)
	// Lower and Upper bound the user keys of the records that iterators and batches return; nil is
	// open. Range tombstones are not cut to these bounds.
	Lower, Upper []byte
	// ReadAhead is the number of bytes that one read takes if the table is read in order; 0 means
	// the usual number.
	ReadAhead int
	// Cache keeps blocks for the seeks of Batches; it may be nil.
	Cache *BlockCache
}

// Reader reads one table. Its methods may be called from several goroutines, each with its own
// iterators.
type Reader struct {
	path string
	f    vfs.File
	o    ReaderOptions
	// Open sets the fields from size to salvaged. They do not change afterwards.
	size  int64
	tail  []byte // the end of the file, only while Open reads footer, metaindex and properties
	foot  footer
	meta  map[string]handle // the metaindex: meta blocks by name
	props *Properties
	form  indexForm
	index []indexEntry // one entry for each data block
	// partitions are the top level of a partitioned index.
	partitions []indexEntry
	// global tells that every record has the sequence number globalSeq.
	global    bool
	globalSeq uint64
	// foundAllData: salvage has found every data block, so the table has no gap at its end.
	foundAllData bool
	// salvaged: the normal open has failed, and salvage has rebuilt the index from the data blocks.
	salvaged bool
	// vetted has the data blocks that have passed vet, so that they need no second check.
	vetted blockSet
}

// Keys of the metaindex. Source: tikv/rocksdb 8.10.tikv
// table/block_based/block_based_table_reader.cc, table/meta_blocks.cc.
const (
	metaProperties       = "rocksdb.properties"
	metaPropertiesLegacy = "rocksdb.stats"
	metaRangeDel         = "rocksdb.range_del"
	metaCompressionDict  = "rocksdb.compression_dict"
	metaIndex            = "rocksdb.index"
	metaFullFilter       = "fullfilter."
	metaPartFilter       = "partitionedfilter."
)

// Gone returns the error for a live table that is missing.
func Gone(path, cf string) error { return openError(path, cf, os.ErrNotExist) }

// openError returns ErrCorrupt if the table is missing, and ErrIO if it exists but cannot be
// opened.
func openError(path, cf string, err error) error {
	if !errors.Is(err, os.ErrNotExist) {
		return errs.IO("open", path, err)
	}
	return &errs.Error{Class: errs.ErrCorrupt, Op: "open", Path: path, CF: cf,
		Reason: "the MANIFEST names this SST", Err: os.ErrNotExist}
}

// Open opens a table and checks footer, metaindex, properties and index. Errors have class
// ErrCorrupt for damaged bytes, ErrUnsupported for refused features, and ErrIO for errors of the
// file system. With o.Skip, Open salvages the data blocks of a damaged or refused table. A damaged
// table without readable blocks opens as an empty one, and is reported as a gap.
func Open(fs fsys.FS, path string, o ReaderOptions) (*Reader, error) {
	r, err := open(fs, path, o)
	if err == nil && o.IsForeign != nil && o.IsForeign(r.props) {
		r.Close()
		err := r.corruptError(0, "its unique id is not that in the MANIFEST: it is another file, "+
			"perhaps of another store")
		err.Undecodable = false // the operator can use this reason
		if o.Skip == nil {
			return nil, err
		}
		return newLostReader(path, o, err), nil
	}
	maySalvage := errs.Unreadable(err) || errors.Is(err, errs.ErrUnsupported)
	if o.Skip == nil || !maySalvage {
		return r, err
	}
	r, salvageErr := salvage(fs, path, o, err)
	if salvageErr == nil {
		return r, nil
	}
	if errors.Is(salvageErr, errs.ErrIO) { // no damage: another attempt may read the blocks
		return nil, salvageErr
	}
	if !errs.Unreadable(err) {
		return nil, err
	}
	return newLostReader(path, o, err), nil
}

func open(fs fsys.FS, path string, o ReaderOptions) (*Reader, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, openError(path, o.CF, err)
	}
	r := &Reader{path: path, f: f, o: o}
	if err := r.open(fs); err != nil {
		f.Close()
		if e, ok := errors.AsType[*errs.Error](err); ok && e.CF == "" {
			e.CF = o.CF
		}
		return nil, err
	}
	return r, nil
}

// readEndAndProperties reads footer, metaindex and properties through a pooled buffer.
func (r *Reader) readEndAndProperties(fs fsys.FS) error {
	buf := headPool.Get().(*[]byte)
	defer func() {
		r.tail = nil
		headPool.Put(buf)
	}()
	if err := r.readEnd(fs, *buf); err != nil {
		return err
	}
	return r.readProperties()
}

func (r *Reader) open(fs fsys.FS) error {
	if err := r.readEndAndProperties(fs); err != nil {
		return err
	}
	if err := r.readGlobalSeq(); err != nil {
		return err
	}
	index := r.foot.index
	if r.foot.version >= 6 {
		h, ok := r.meta[metaIndex]
		if !ok {
			return r.corruptError(r.foot.meta.off, "metaindex does not name the index")
		}
		index = h
	}
	return r.readIndex(index)
}

func (r *Reader) readAt(b []byte, off uint64) error {
	n, err := r.f.ReadAt(b, int64(off))
	if n == len(b) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return r.corruptError(off, "file ends within a block: %d of %d bytes", n, len(b))
	}
	return errs.IO("read", r.path, err)
}

// rawBlock reads the stored payload with type byte and checksum. It uses the memory of buf if that
// is large enough.
func (r *Reader) rawBlock(h handle, buf []byte) ([]byte, error) {
	if bad := r.foot.check(h); bad != "" {
		return nil, r.corruptError(min(h.off, uint64(r.size)), "%s", bad)
	}
	n := int(h.size) + trailerSize
	if cap(buf) < n {
		buf = make([]byte, n, n+n/4)
	}
	buf = buf[:n]
	if start := uint64(r.size) - uint64(len(r.tail)); h.off >= start && len(r.tail) > 0 {
		copy(buf, r.tail[h.off-start:])
		return buf, nil
	}
	return buf, r.readAt(buf, h.off)
}

// checksumError returns an error if the checksum of a raw block is wrong.
func (r *Reader) checksumError(h handle, raw []byte) error {
	stored, got := r.foot.checksums(h, raw)
	if got != stored {
		return r.corruptError(h.off, "checksum (%v) of a block of %d bytes is %08x, computed %08x",
			r.foot.checksum, h.size, stored, got)
	}
	return nil
}

// readBlock reads, verifies and decompresses a block. raw and dec are memory to use. It returns the
// payload, which aliases one of them, and both buffers for the next call.
func (r *Reader) readBlock(h handle, raw, dec []byte) (payload, raw2, dec2 []byte, err error) {
	b, err := r.rawBlock(h, raw)
	if err != nil {
		return nil, raw, dec, err
	}
	if err := r.checksumError(h, b); err != nil {
		return nil, b, dec, err
	}
	payload, dec, err = r.decompressBlock(h, b, dec)
	return payload, b, dec, err
}

// decompressBlock returns the payload of a raw block. It uses the memory of dec if that is large
// enough, and returns the buffer for the next call.
func (r *Reader) decompressBlock(h handle, raw, dec []byte) (payload, dec2 []byte, err error) {
	code, stored := raw[h.size], raw[:h.size]
	payload, err = decompress(code, r.foot.version, stored, dec)
	if err != nil {
		if u, ok := errors.AsType[errCompression](err); ok {
			return nil, dec, r.unsupportedError("%v (block at offset %d)", u, h.off)
		}
		return nil, dec,
			r.corruptError(h.off, "%s block does not decompress: %v", compressionName(code),
				err)
	}
	if code != CompressionNone && cap(payload) > cap(dec) {
		dec = payload
	}
	return payload, dec, nil
}

// metaBlock reads a block into memory of its own.
func (r *Reader) metaBlock(h handle) ([]byte, error) {
	b, _, _, err := r.readBlock(h, nil, nil)
	return b, err
}

// readMetaindex decodes the metaindex: an ordinary block, key = name, value = handle, names
// ascending.
func (r *Reader) readMetaindex() error {
	b, err := r.metaBlock(r.foot.meta)
	if err != nil {
		return err
	}
	r.meta = map[string]handle{}
	prev := ""
	bad := eachEntry(b, func(key, value []byte, _ int) string {
		h, _, ok := decodeHandle(value)
		if !ok {
			return "entry " + string(key) + " has no valid block handle"
		}
		if bad := r.foot.check(h); bad != "" {
			return string(key) + ": " + bad
		}
		if len(r.meta) > 0 && string(key) <= prev {
			return "names are not in ascending order"
		}
		prev = string(key)
		r.meta[prev] = h
		return ""
	})
	if bad != "" {
		return r.corruptError(r.foot.meta.off, "metaindex: %s", bad)
	}
	if _, ok := r.meta[metaCompressionDict]; ok {
		return r.unsupportedError("blocks are compressed with a dictionary (%s)",
			metaCompressionDict)
	}
	return nil
}

// readProperties reads, verifies and decodes the properties block.
func (r *Reader) readProperties() error {
	payload, err := r.propertiesBlock()
	if err != nil {
		return err
	}
	h := r.propertiesHandle()
	if r.props, err = decodeProperties(r.path, int64(h.off), payload); err != nil {
		return err
	}
	if c := r.props.Comparator; c != "" && c != comparatorName {
		return r.unsupportedError("comparator %s", c)
	}
	return nil
}

// propertiesHandle returns the handle of the properties block. It is zero if the metaindex has
// none.
func (r *Reader) propertiesHandle() handle {
	if h, ok := r.meta[metaProperties]; ok {
		return h
	}
	return r.meta[metaPropertiesLegacy]
}

// propertiesBlock reads and verifies the properties block. Old releases changed the global sequence
// number in place and did not update the checksum. So if the checksum is wrong, it tries again with
// these 8 bytes zeroed, as RocksDB does. Source: tikv/rocksdb 8.10.tikv table/meta_blocks.cc
// (ReadTablePropertiesHelper).
func (r *Reader) propertiesBlock() ([]byte, error) {
	h := r.propertiesHandle()
	if h == (handle{}) {
		return nil, r.corruptError(r.foot.meta.off, "metaindex does not name a properties block")
	}
	raw, err := r.rawBlock(h, nil)
	if err != nil {
		return nil, err
	}
	payload := raw[:h.size]
	if err := r.checksumError(h, raw); err != nil {
		if !r.hasPatchedGlobalSeq(h, raw) {
			return nil, err
		}
	}
	if raw[h.size] != CompressionNone {
		if payload, err = decompress(raw[h.size], r.foot.version, payload, nil); err != nil {
			return nil, r.corruptError(h.off, "properties block does not decompress: %v", err)
		}
	}
	return payload, nil
}

// Format returns the version of the table format, and the kind of its checksums.
func (r *Reader) Format() (version uint32, checksum ChecksumType) {
	return r.foot.version, r.foot.checksum
}

// Props returns the decoded properties. Do not change them.
func (r *Reader) Props() *Properties { return r.props }

// RangeDels returns the range tombstones in the order of the block, with their effective sequence
// numbers.
//
//	entry : key = begin | u64 LE (sequence << 8 | 0x0F), value = end, exclusive
//
// Source: tikv/rocksdb 8.10.tikv table/block_based/block_based_table_builder.cc
// (BlockBasedTableBuilder::Add).
func (r *Reader) RangeDels() ([]ikey.RangeDel, error) {
	h, ok := r.meta[metaRangeDel]
	if !ok {
		return nil, nil
	}
	out, err := r.rangeDels(h)
	if r.o.Skip != nil && errs.Unreadable(err) {
		r.o.Skip(Gap{Err: err})
		return nil, nil
	}
	return out, err
}

func (r *Reader) rangeDels(h handle) ([]ikey.RangeDel, error) {
	b, err := r.metaBlock(h)
	if err != nil {
		return nil, err
	}
	var out []ikey.RangeDel
	bad := eachEntry(b, func(key, value []byte, _ int) string {
		k, ok := ikey.Decode(key)
		if !ok || k.Kind != ikey.KindRangeDelete {
			return "entry is no range tombstone"
		}
		if r.global {
			if k.Seq != 0 {
				return "range tombstone has a sequence number of its own in a file with a global one"
			}
			k.Seq = r.globalSeq
		}
		k = k.Clone()
		out = append(out, ikey.RangeDel{Start: k.User, End: append([]byte(nil), value...),
			Seq: k.Seq})
		return ""
	})
	if bad != "" {
		return nil, r.corruptError(h.off, "range tombstone block: %s", bad)
	}
	return out, nil
}

// Block is one data block.
type Block struct {
	Separator []byte // user key: last of this block <= Separator <= first of the next
	Offset    uint64 // file offset
	Size      uint64 // stored bytes with trailer
}

// BlockBounds returns the data blocks in order, so that a caller can split the table into ranges.
// The separators alias the index: do not change them.
func (r *Reader) BlockBounds() []Block {
	out := make([]Block, len(r.index))
	for i, e := range r.index {
		out[i] = Block{Separator: r.form.user(e.sep), Offset: e.h.off, Size: e.h.size + trailerSize}
	}
	return out
}

// Blocks is the number of data blocks.
func (r *Reader) Blocks() int { return len(r.index) }

// filterHandle returns the handle of a full filter.
func (r *Reader) filterHandle() (handle, bool) {
	for name, h := range r.meta {
		if strings.HasPrefix(name, metaFullFilter) {
			return h, true
		}
	}
	return handle{}, false
}

// GlobalSeq returns the sequence number that all records share. It returns false if each record has
// its own.
func (r *Reader) GlobalSeq() (uint64, bool) { return r.globalSeq, r.global }

// Size returns the file size in bytes.
func (r *Reader) Size() int64 { return r.size }

// Path returns the path of the file.
func (r *Reader) Path() string { return r.path }

// Close closes the file. Close the iterators first.
func (r *Reader) Close() error {
	if r.f == nil { // the empty reader of newLostReader
		return nil
	}
	return errs.IO("close", r.path, r.f.Close())
}
