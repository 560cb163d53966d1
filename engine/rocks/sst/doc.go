// Package sst reads and writes RocksDB's block-based tables, as the three RocksDB release lines of
// TiKV (6.4, 6.29, 8.10) write them.
//
// A table is a sequence of blocks and a footer with their positions. There is no header: reading
// starts at the end.
//
//	+--------------------------------------+
//	| data block 0 | trailer               |  point records, sorted by internal key
//	| ...                                  |
//	| data block n | trailer               |
//	+--------------------------------------+
//	| filter block | trailer               |  optional; Bloom or Ribbon, never compressed
//	| index block | trailer                |  one entry per data block: separator >= its last key, handle
//	| range tombstone block | trailer      |  optional
//	| properties block | trailer           |
//	| metaindex block | trailer            |  name -> handle of every block but the data blocks
//	+--------------------------------------+
//	| footer, 48 or 53 bytes               |  handles of metaindex and index, checksum type, version, magic
//	+--------------------------------------+
//
//	trailer : compression type u8 | checksum u32 LE over stored payload and type byte
//	handle  : offset varint64 | size varint64        size without the trailer
//
// The order of the meta blocks is not fixed: find them by their handles.
//
// The reader accepts every footer version (0 to 6), every checksum and every index type that the
// three release lines can write. It refuses by name what it does not decode.
//
// The writer writes footer version 2, which all of them read, with a full filter and a binary
// index of entire keys. It writes no properties that identify the database.
package sst
