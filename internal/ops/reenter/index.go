package reenter

import (
	"bufio"
	"bytes"
	"container/heap"
	"encoding/binary"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The file is sorted by key, but transactions are entered in the order of their commits. The index
// has an entry for each line, in that order. If the entries do not fit into memory, they are sorted
// in a temporary file, which contains no row.

// entry locates a line. Its numbers are big-endian, so that the bytes sort as the fields do:
//
//	commit_ts 8 | start_ts 8 | offset 8 | length 4 | number of its effect 4 | newest 8
//
// newest is the offset of the first line of the same key, which has its newest version.
type entry [entrySize]byte

const entrySize = 40

var be = binary.BigEndian

func newEntry(l *line, at extent, effect uint32, newest int64) (e entry) {
	be.PutUint64(e[0:], uint64(l.commit))
	be.PutUint64(e[8:], uint64(l.start))
	be.PutUint64(e[16:], uint64(at.offset))
	be.PutUint32(e[24:], uint32(at.length))
	be.PutUint32(e[28:], effect)
	be.PutUint64(e[32:], uint64(newest))
	return e
}

func (e *entry) commit() mvcc.TS { return mvcc.TS(be.Uint64(e[0:])) }
func (e *entry) start() mvcc.TS  { return mvcc.TS(be.Uint64(e[8:])) }
func (e *entry) effect() uint32  { return be.Uint32(e[28:]) }
func (e *entry) newest() int64   { return int64(be.Uint64(e[32:])) }

func (e *entry) extent() extent {
	return extent{int64(be.Uint64(e[16:])), int64(be.Uint32(e[24:]))}
}

// index has the lines of a file. Call add for each, then sort, and at last close.
type index struct {
	fs      fsys.FS
	tempDir string
	limit   int // of the entries in memory

	count int64
	// pending are the entries that are in no run yet. The runs are sorted parts of temp.
	pending []entry
	runs    []*io.SectionReader
	temp    vfs.File
	sorted  io.ReaderAt
}

func newIndex(fs fsys.FS, tempDir string, memory int64) *index {
	const share = 8 // the entries are copied while their slice grows, and once more after the sort
	return &index{fs: fs, tempDir: tempDir, limit: int(max(memory/share/entrySize, 16))}
}

func (x *index) add(e entry) error {
	x.pending = append(x.pending, e)
	x.count++
	if len(x.pending) < x.limit {
		return nil
	}
	return x.writeRun()
}

// takeSorted removes the pending entries, and returns them in order.
func (x *index) takeSorted() []byte {
	slices.SortFunc(x.pending, func(a, b entry) int { return bytes.Compare(a[:], b[:]) })
	all := make([]byte, 0, len(x.pending)*entrySize)
	for i := range x.pending {
		all = append(all, x.pending[i][:]...)
	}
	x.pending = x.pending[:0]
	return all
}

func (x *index) tempPath() string { return x.fs.PathJoin(x.tempDir, "transactions") }

func (x *index) writeRun() (err error) {
	if x.temp == nil {
		if err := x.fs.MkdirAll(x.tempDir, 0o700); err != nil {
			return errs.IO("create", x.tempDir, err)
		}
		if x.temp, err = x.fs.OpenReadWrite(x.tempPath(), fsys.DiskWriteCategory); err != nil {
			return errs.IO("create", x.tempPath(), err)
		}
	}
	run := x.takeSorted()
	offset := x.count*entrySize - int64(len(run))
	x.runs = append(x.runs, io.NewSectionReader(x.temp, offset, int64(len(run))))
	_, err = x.temp.WriteAt(run, offset)
	return errs.IO("write", x.tempPath(), err)
}

func (x *index) sort() error {
	defer func() { x.pending = nil }()
	if x.temp == nil {
		x.sorted = bytes.NewReader(x.takeSorted())
		return nil
	}
	if err := x.writeRun(); err != nil {
		return err
	}
	size := x.count * entrySize
	defer progress.Begin(x.fs, "sorting the transactions").Reads(size).End()
	x.sorted = io.NewSectionReader(x.temp, size, size) // after the runs
	return errs.IO("sort in", x.tempPath(), merge(io.NewOffsetWriter(x.temp, size), x.runs))
}

// cursor is a run and its next entry.
type cursor struct {
	in   *bufio.Reader
	next entry
}

// cursors is a heap.
type cursors []*cursor

func (h cursors) Len() int           { return len(h) }
func (h cursors) Less(i, j int) bool { return bytes.Compare(h[i].next[:], h[j].next[:]) < 0 }
func (h cursors) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *cursors) Push(c any)        { *h = append(*h, c.(*cursor)) }

func (h *cursors) Pop() (c any) {
	c, *h = (*h)[len(*h)-1], (*h)[:len(*h)-1]
	return c
}

func merge(to io.Writer, runs []*io.SectionReader) error {
	var h cursors
	advance := func(c *cursor) error {
		_, err := io.ReadFull(c.in, c.next[:])
		if err == nil {
			heap.Push(&h, c)
		} else if err != io.EOF {
			return err
		}
		return nil
	}
	for _, run := range runs {
		if err := advance(&cursor{in: bufio.NewReader(run)}); err != nil {
			return err
		}
	}
	out := bufio.NewWriterSize(to, 256<<10)
	for len(h) > 0 {
		c := heap.Pop(&h).(*cursor)
		_, _ = out.Write(c.next[:]) // Flush returns the error
		if err := advance(c); err != nil {
			return err
		}
	}
	return out.Flush()
}

func (x *index) close() {
	if x.temp != nil {
		_ = x.temp.Close() // nothing reads it again
	}
}

// eachEntry calls use for count entries, beginning with number first.
func (x *index) eachEntry(first, count int64, use func(*entry) error) error {
	in := bufio.NewReaderSize(io.NewSectionReader(x.sorted, first*entrySize, count*entrySize),
		int(min(count*entrySize, 64<<10)))
	var e entry
	for range count {
		if _, err := io.ReadFull(in, e[:]); err != nil {
			return errs.IO("read", x.tempPath(), err)
		}
		if err := use(&e); err != nil {
			return err
		}
	}
	return nil
}
