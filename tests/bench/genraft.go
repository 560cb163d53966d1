package main

import (
	"bufio"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/tikv-repair/tikv-repair/engine/raftlog"
)

// raftFileSize is raft-engine's target-file-size.
const raftFileSize = 128 << 20

// raftFiles writes the files of raft-engine as TiKV fills them: batches with the entries of many
// regions, and commands that compact a log.
// raftlog.WriteLog writes neither. See engine/raftlog for the format.
type raftFiles struct {
	dir  string
	seq  uint64 // of the open file
	file *os.File
	out  *bufio.Writer // keeps its first error until Flush
	size int
	err  error
	// The open batch has these entries and items. count is the number of the items.
	entries, items []byte
	count          uint64
}

// batchItems ends a batch: 16 entries, each with its raft state.
const batchItems = 32

// append writes an entry of a region, and the new raft state.
func (r *raftFiles) append(region, index uint64, entry, state []byte) {
	r.entries = append(r.entries, entry...)
	items := append(binary.AppendUvarint(r.items, region), 0x01, 1)
	items = binary.AppendUvarint(binary.AppendUvarint(items, index), uint64(len(r.entries)))
	items = append(binary.AppendUvarint(items, region), 0x03, 1)
	r.items = appendSized(appendSized(items, []byte{0x52}), state)
	if r.count += 2; r.count >= batchItems {
		r.endBatch()
	}
}

// compact drops the entries of a region below an index.
func (r *raftFiles) compact(region, index uint64) {
	r.items = binary.AppendUvarint(append(binary.AppendUvarint(r.items, region), 0x02, 2), index)
	r.count++
}

func (r *raftFiles) endBatch() {
	if r.count == 0 {
		return
	}
	entries, items := r.entries, append(binary.AppendUvarint(nil, r.count), r.items...)
	if len(entries) > 0 {
		entries = binary.LittleEndian.AppendUint32(entries, crc32.ChecksumIEEE(entries))
	}
	r.entries, r.items, r.count = r.entries[:0], r.items[:0], 0
	if r.size >= raftFileSize {
		r.closeFile()
	}
	if r.err == nil && r.file == nil {
		r.err = r.begin()
	}
	if r.err != nil {
		return
	}
	itemsAt := uint64(16 + len(entries))
	b := binary.BigEndian.AppendUint64(nil, (itemsAt+uint64(len(items))+4)<<8)
	b = append(append(binary.BigEndian.AppendUint64(b, itemsAt), entries...), items...)
	b = binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(items)^uint32(r.seq))
	_, _ = r.out.Write(b)
	r.size += len(b)
}

func (r *raftFiles) begin() (err error) {
	r.seq++
	r.file, err = os.Create(filepath.Join(r.dir, raftlog.FileName(raftlog.Append, r.seq)))
	if err != nil {
		return err
	}
	r.out = bufio.NewWriterSize(r.file, 1<<20)
	_, err = r.out.Write(raftlog.AppendHeader(nil, 2))
	return err
}

// end completes the open file. The next batch begins a new one.
func (r *raftFiles) end() {
	r.endBatch()
	r.closeFile()
}

func (r *raftFiles) closeFile() {
	if r.file != nil {
		r.err = errors.Join(r.err, r.out.Flush(), r.file.Close())
		r.file, r.size = nil, 0
	}
}
