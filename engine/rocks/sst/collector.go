package sst

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Collector computes user properties while a table is written.
//
// Add gets the point records in file order and then the range tombstones, as RocksDB's collectors
// do. kind is an ikey.Kind. A tombstone has kind 0x0F, its start as userKey and its end as value.
// The slices are valid during the call only.
//
// Finish adds properties to props. Their names must not start with "rocksdb.". The interface uses
// built-in types only, so that pure packages can implement it.
type Collector interface {
	Name() string
	Add(userKey []byte, kind byte, value []byte)
	Finish(props map[string]string)
}

// The names of Titan's collector and of its property. Source: tikv/titan
// src/blob_file_size_collector.{h,cc}.
const (
	BlobCollectorName       = "BlobFileSizeCollector"
	PropBlobDiscardableSize = "TitanDB.blob_discardable_size"
)

// blobCollector sums the sizes of the blobs that the table references, for each blob file.
//
//	TitanDB.blob_discardable_size : count v32 | { blob file number v64 | bytes v64 } ascending by number
//
// Despite its name the value counts live bytes, and it must be exact. Titan subtracts the sums of
// all tables from the size of each blob file. In level-merge mode it deletes a blob file that no
// table counts, without reading any keys. Source: tikv/titan src/blob_file_size_collector.cc.
type blobCollector struct{ sizes map[uint64]uint64 }

// NewBlobCollector returns Titan's BlobFileSizeCollector. A table without blob indexes gets no
// property.
func NewBlobCollector() Collector { return &blobCollector{sizes: map[uint64]uint64{}} }

func (c *blobCollector) Name() string { return BlobCollectorName }

func (c *blobCollector) Add(_ []byte, kind byte, value []byte) {
	if ikey.Kind(kind) != ikey.KindBlobIndex {
		return
	}
	// Titan cannot find a blob by a value that is not a valid blob index, so such a value counts
	// nothing.
	if file, size, ok := mvcc.ParseBlobIndex(value); ok {
		c.sizes[file] += size
	}
}

func (c *blobCollector) Finish(props map[string]string) {
	if len(c.sizes) == 0 {
		return
	}
	b := binary.AppendUvarint(nil, uint64(len(c.sizes)))
	for _, file := range slices.Sorted(maps.Keys(c.sizes)) {
		b = binary.AppendUvarint(binary.AppendUvarint(b, file), c.sizes[file])
	}
	props[PropBlobDiscardableSize] = string(b)
}
