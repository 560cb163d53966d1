package main

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"sync/atomic"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"golang.org/x/sync/errgroup"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/scan"
)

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
		dec, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
		if err != nil {
			return err
		}
		coders <- &coder{dec: dec}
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
	return c.decode(raw[n-5], raw[:n-5])
}

// coder is one thread with its codecs and buffers.
type coder struct {
	dec        *zstd.Decoder
	raw, plain []byte
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(b []byte) uint32 {
	sum := crc32.Checksum(b, castagnoli)
	return (sum>>15 | sum<<17) + 0xa282ead8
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
