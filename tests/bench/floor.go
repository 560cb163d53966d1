package main

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"golang.org/x/sync/errgroup"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// floor is the least that a rewind could cost: it reads as many stored bytes of tables as ours has
// read, those with something above T first, checks and decompresses them, and compresses,
// checksums, writes and syncs until as many bytes are written as ours has written: of the deep
// levels first, because what lies on top is not compressed, and goes as a whole more often than
// not. It compresses with Snappy, the fastest codec of a rewind. No record is looked at.
//
// With checks, it also looks at each write record for a gc_fence, and reads the new files back from
// the disk. It decodes no key.
func floor(dir string, t mvcc.TS, read, write int64, checks bool, threads int) error {
	s, err := scan.Open(fsys.NewOS(), dir, scan.Options{Mode: fsys.LockShared})
	if err != nil {
		return err
	}
	defer s.Close()
	out := filepath.Join(dir, "floor")
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	var deep, first, rest []func(*coder) error
	for _, name := range s.DB.Names() {
		cf := s.DB.CF(name)
		for _, f := range cf.Files() {
			r, done, err := cf.Table(f.FileMeta)
			if err != nil {
				return err
			}
			_, top, trust := mvcc.PropTS(r.Props().All, 0)
			path, blocks := r.Path(), r.BlockBounds()
			if err := done(); err != nil {
				return err
			}
			table := func(c *coder) error {
				c.search = checks && name == scan.CFWrite
				return c.table(path, blocks, out, checks)
			}
			switch above := name == scan.CFWrite && (!trust || top > t); {
			case above && f.Level > 0:
				deep = append(deep, table)
			case above:
				first = append(first, table)
			default:
				rest = append(rest, table)
			}
		}
	}
	var left, toWrite atomic.Int64
	left.Store(read)
	toWrite.Store(write)
	var g errgroup.Group
	next := make(chan func(*coder) error)
	for range threads {
		c, err := newCoder(&left, &toWrite)
		if err != nil {
			return err
		}
		g.Go(func() error {
			for f := range next {
				if err := f(c); err != nil {
					return err
				}
			}
			return nil
		})
	}
	for _, f := range slices.Concat(deep, first, rest) {
		next <- f
	}
	close(next)
	if err := g.Wait(); err != nil {
		return err
	}
	d, err := os.Open(out)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

// verifyFloor is the least that a check of all checksums could cost: every data block of every
// table read in large pieces, its checksum computed, and decompressed. Nothing else is done: no
// other blocks, no order, no error that names a place. With open it ends before that: opening
// replays the logs, which all sides do.
func verifyFloor(dir string, open bool, threads int) error {
	s, err := scan.Open(fsys.NewOS(), dir, scan.Options{Mode: fsys.LockShared})
	if err != nil {
		return err
	}
	defer s.Close()
	if open {
		return nil
	}
	var g errgroup.Group
	g.SetLimit(threads)
	coders := make(chan *coder, threads)
	for range threads {
		c, err := newCoder(nil, nil)
		if err != nil {
			return err
		}
		coders <- c
	}
	began := time.Now()
	var total atomic.Int64
	for _, name := range s.DB.Names() {
		cf := s.DB.CF(name)
		for _, f := range cf.Files() {
			g.Go(func() error {
				r, done, err := cf.Table(f.FileMeta)
				if err != nil {
					return err
				}
				path, blocks := r.Path(), r.BlockBounds()
				if err := done(); err != nil {
					return err
				}
				c := <-coders
				defer func() { coders <- c }()
				n, err := c.verify(s.FS, path, blocks)
				total.Add(n)
				return err
			})
		}
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(check.Verified{Bytes: total.Load(),
		Seconds: time.Since(began).Seconds()})
}

// piece is how much is read at once.
const piece = 256 << 10

// verify checks and decompresses blocks that lie one behind the other.
func (c *coder) verify(fs fsys.FS, path string, blocks []sst.Block) (n int64, err error) {
	in, err := fs.Open(path)
	if err != nil {
		return 0, err
	}
	defer in.Close()
	for len(blocks) > 0 {
		k, end := 1, blocks[0].Offset+blocks[0].Size
		for k < len(blocks) && blocks[k].Offset == end && end+blocks[k].Size <= blocks[0].Offset+
			piece {
			end += blocks[k].Size
			k++
		}
		size := end - blocks[0].Offset
		if uint64(cap(c.raw)) < size {
			c.raw = make([]byte, max(size, piece))
		}
		raw := c.raw[:size]
		if _, err := in.ReadAt(raw, int64(blocks[0].Offset)); err != nil {
			return n, err
		}
		for _, b := range blocks[:k] {
			if _, err := c.block(raw[:b.Size]); err != nil {
				return n, fmt.Errorf("%s at %d: %w", path, b.Offset, err)
			}
			raw = raw[b.Size:]
		}
		n += int64(size)
		blocks = blocks[k:]
	}
	return n, nil
}

// block verifies a stored block and decompresses it.
func (c *coder) block(raw []byte) ([]byte, error) {
	n := len(raw)
	if checksum(raw[:n-4]) != binary.LittleEndian.Uint32(raw[n-4:]) {
		return nil, errors.New("checksum")
	}
	plain, err := c.decode(raw[n-5], raw[:n-5])
	if c.search && err == nil {
		err = search(plain)
	}
	return plain, err
}

// search looks at the value of each entry of a block, as the search for a gc_fence must.
func search(block []byte) error {
	restarts := int(binary.LittleEndian.Uint32(block[len(block)-4:]))
	for b := block[:len(block)-4-4*restarts]; len(b) > 0; {
		var lengths [3]uint64 // shared, unshared, value
		for i := range lengths {
			v, n := binary.Uvarint(b)
			lengths[i], b = v, b[n:]
		}
		value := b[lengths[1]:][:lengths[2]]
		if len(value) > 0 && !mvcc.IsBareWrite(value) {
			if _, err := mvcc.PeekWrite(value); err != nil {
				return err
			}
		}
		b = b[lengths[1]+lengths[2]:]
	}
	return nil
}

// coder is one thread with its codecs and buffers.
type coder struct {
	left, toWrite *atomic.Int64
	dec           *zstd.Decoder
	search        bool // block calls search
	raw, plain    []byte
	packed, out   []byte
}

func newCoder(left, toWrite *atomic.Int64) (*coder, error) {
	c := &coder{left: left, toWrite: toWrite}
	var err error
	c.dec, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	return c, err
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(b []byte) uint32 {
	sum := crc32.Checksum(b, castagnoli)
	return (sum>>15 | sum<<17) + 0xa282ead8
}

func (c *coder) table(path string, blocks []sst.Block, outDir string, readBack bool) error {
	in, err := os.Open(path)
	if err != nil {
		return err
	}
	defer in.Close()
	var file *os.File
	var written []sst.Block
	var size uint64
	for _, b := range blocks {
		if c.left.Add(-int64(b.Size)) < 0 {
			break
		}
		if uint64(cap(c.raw)) < b.Size {
			c.raw = make([]byte, b.Size*2)
		}
		raw := c.raw[:b.Size]
		if _, err := in.ReadAt(raw, int64(b.Offset)); err != nil {
			return err
		}
		code := raw[b.Size-5]
		plain, err := c.block(raw)
		if err != nil {
			return fmt.Errorf("%s at %d: %w", path, b.Offset, err)
		}
		if c.toWrite.Load() <= 0 {
			continue
		}
		if file == nil {
			if file, err = os.Create(filepath.Join(outDir, filepath.Base(path))); err != nil {
				return err
			}
		}
		packed := plain
		if code != sst.CompressionNone {
			c.packed = s2.EncodeSnappy(c.packed[:cap(c.packed)], plain)
			packed, code = c.packed, sst.CompressionSnappy
		}
		start := len(c.out)
		c.out = append(append(c.out, packed...), code)
		c.out = binary.LittleEndian.AppendUint32(c.out, checksum(c.out[start:]))
		written = append(written, sst.Block{Offset: size, Size: uint64(len(c.out) - start)})
		size += uint64(len(c.out) - start)
		if len(c.out) >= 256<<10 {
			if err := c.flush(file); err != nil {
				return err
			}
		}
	}
	if file == nil {
		return nil
	}
	if err := c.flush(file); err != nil {
		return err
	}
	if err := errors.Join(file.Sync(), file.Close()); err != nil || !readBack {
		return err
	}
	_, err = c.verify(fsys.ReadDirect(fsys.NewOS()), file.Name(), written)
	return err
}

func (c *coder) flush(f *os.File) error {
	c.toWrite.Add(-int64(len(c.out)))
	_, err := f.Write(c.out)
	c.out = c.out[:0]
	return err
}

func (c *coder) decode(code byte, body []byte) ([]byte, error) {
	if code == sst.CompressionNone {
		return body, nil
	}
	size, n := binary.Uvarint(body)
	if n <= 0 {
		return nil, fmt.Errorf("no size before a compressed block")
	}
	if uint64(cap(c.plain)) < size {
		c.plain = make([]byte, 2*size)
	}
	if code == sst.CompressionSnappy {
		return s2.Decode(c.plain[:size], body)
	}
	if code == sst.CompressionZSTD {
		return c.dec.DecodeAll(body[n:], c.plain[:0])
	}
	m, err := lz4.UncompressBlock(body[n:], c.plain[:size])
	return c.plain[:m], err
}
