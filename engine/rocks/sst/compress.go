package sst

import (
	"bytes"
	"compress/bzip2"
	"compress/flate"
	"encoding/binary"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// Compression codes of a block's trailer. Source: tikv/rocksdb 8.10.tikv
// include/rocksdb/compression_type.h.
const (
	CompressionNone         byte = 0x00
	CompressionSnappy       byte = 0x01
	CompressionZlib         byte = 0x02
	CompressionBZip2        byte = 0x03
	CompressionLZ4          byte = 0x04
	CompressionLZ4HC        byte = 0x05
	CompressionXpress       byte = 0x06 // Windows; refused
	CompressionZSTD         byte = 0x07
	CompressionZSTDNotFinal byte = 0x40
)

var compressionNames = map[byte]string{
	CompressionNone:         "NoCompression",
	CompressionSnappy:       "Snappy",
	CompressionZlib:         "Zlib",
	CompressionBZip2:        "BZip2",
	CompressionLZ4:          "LZ4",
	CompressionLZ4HC:        "LZ4HC",
	CompressionXpress:       "Xpress",
	CompressionZSTD:         "ZSTD",
	CompressionZSTDNotFinal: "ZSTDNotFinal",
}

// compressionName returns RocksDB's name of a code, as in the property rocksdb.compression. The
// property must be accurate: RocksDB 8.10 never decompresses the blocks of a file with
// NoCompression.
func compressionName(code byte) string {
	if n, ok := compressionNames[code]; ok {
		return n
	}
	return fmt.Sprintf("compression type 0x%02X", code)
}

// compressionCode is the inverse of compressionName.
func compressionCode(name string) (byte, bool) {
	for c, n := range compressionNames {
		if n == name {
			return c, true
		}
	}
	return 0, false
}

// errCompression is the error for a compression that the tool does not support. Damaged bytes give
// other errors.
type errCompression byte

func (e errCompression) Error() string {
	return compressionName(byte(e)) +
		" blocks are not supported"
}

var zstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(maxBlock),
		zstd.WithDecodeAllCapLimit(true))
})

// maxExpansion returns the largest possible size of n stored bytes after decompression. If a size
// prefix is larger, it is damaged, and no memory may be allocated for it. LZ4: each length byte
// adds 255. Snappy: a 3-byte copy gives 64. Deflate: 1032 to 1. ZSTD: a 4-byte RLE block gives 128
// KiB.
func maxExpansion(code byte, n int) uint64 {
	switch code {
	case CompressionSnappy:
		return 64 * uint64(n)
	case CompressionLZ4, CompressionLZ4HC:
		return 255*uint64(n) + 64
	case CompressionZlib:
		return 1032*uint64(n) + 1032
	}
	return 32768*uint64(n) + 1<<17
}

// decompress decodes a stored payload. It uses the memory of dst if that is large enough. The
// result aliases dst or src.
//
//	type   footer version >= 2           footer version 0, 1
//	0      raw                           raw
//	1      snappy, has its own length    same
//	2, 3   size varint32 | stream        stream only
//	4, 5   size varint32 | LZ4 block     size u32 LE | 4 bytes | LZ4 block
//	7      size varint32 | zstd frame    same
//
// The zlib stream is raw deflate. Source: tikv/rocksdb 8.10.tikv util/compression.h.
func decompress(code byte, version uint32, src, dst []byte) ([]byte, error) {
	switch code {
	case CompressionNone:
		return src, nil
	case CompressionSnappy:
		n, err := snappy.DecodedLen(src)
		if err != nil {
			return nil, err
		}
		if dst, err = sizeBuffer(code, dst, uint64(n), len(src)); err != nil {
			return nil, err
		}
		out, err := snappy.Decode(dst[:n], src)
		if err != nil {
			return nil, err
		}
		return expectSize(out, n)
	case CompressionXpress:
		return nil, errCompression(code)
	case CompressionZlib, CompressionBZip2, CompressionLZ4, CompressionLZ4HC, CompressionZSTD,
		CompressionZSTDNotFinal:
	default:
		return nil, errCompression(code)
	}
	var size uint64
	stream := code == CompressionZlib || code == CompressionBZip2
	sizeKnown := true
	switch {
	case version >= 2 || code == CompressionZSTD || code == CompressionZSTDNotFinal:
		n := 0
		if size, n = binary.Uvarint(src); n <= 0 || n > 5 {
			return nil, fmt.Errorf("%s block has no size prefix", compressionName(code))
		}
		src = src[n:]
	case stream:
		sizeKnown = false
	default:
		if len(src) < 8 {
			return nil, fmt.Errorf("%s block has no size prefix", compressionName(code))
		}
		size = uint64(binary.LittleEndian.Uint32(src))
		src = src[8:]
	}
	if stream {
		return inflate(code, src, dst, size, sizeKnown)
	}
	dst, err := sizeBuffer(code, dst, size, len(src))
	if err != nil {
		return nil, err
	}
	if code == CompressionLZ4 || code == CompressionLZ4HC {
		n, err := lz4.UncompressBlock(src, dst[:size])
		if err != nil {
			return nil, err
		}
		return expectSize(dst[:n], int(size))
	}
	dec, err := zstdDecoder()
	if err != nil {
		return nil, err
	}
	out, err := dec.DecodeAll(src, dst[:0:size+zstdSlack])
	if err != nil {
		return nil, err
	}
	return expectSize(out, int(size))
}

// zstdSlack is the room after a block with which the ZSTD decoder uses its fast copies.
const zstdSlack = 16

// sizeBuffer returns a buffer of size bytes, with room for zstdSlack more. It returns an error if
// that size is impossible.
func sizeBuffer(code byte, dst []byte, size uint64, stored int) ([]byte, error) {
	if size > maxBlock || size > maxExpansion(code, stored) {
		return nil, fmt.Errorf("%s block of %d bytes claims to decompress to %d",
			compressionName(code), stored, size)
	}
	// The buffer is never nil, not even for size 0: the assembly code of lz4 subtracts from the
	// address of the output and would write to address 0.
	if uint64(cap(dst)) < size+zstdSlack {
		dst = make([]byte, size+zstdSlack)
	}
	return dst[:size], nil
}

// expectSize returns the decompressed bytes b, or an error unless they are exactly want bytes.
func expectSize(b []byte, want int) ([]byte, error) {
	if len(b) != want {
		return nil, fmt.Errorf("decompressed to %d bytes, not %d", len(b), want)
	}
	return b, nil
}

// inflate decodes the two stream formats. It reads at most one byte more than the expected size.
func inflate(code byte, src, dst []byte, size uint64, sizeKnown bool) ([]byte, error) {
	var r io.Reader
	if code == CompressionZlib {
		f := flate.NewReader(bytes.NewReader(src))
		defer f.Close()
		r = f
	} else {
		r = bzip2.NewReader(bytes.NewReader(src))
	}
	limit := uint64(maxBlock)
	if sizeKnown {
		tooLargeForZlib := code == CompressionZlib && size > maxExpansion(code, len(src))
		if size > limit || tooLargeForZlib {
			return nil, fmt.Errorf("%s block of %d bytes claims to decompress to %d",
				compressionName(code), len(src), size)
		}
		limit = size
	}
	buf := bytes.NewBuffer(dst[:0])
	if _, err := io.Copy(buf, io.LimitReader(r, int64(limit)+1)); err != nil {
		return nil, err
	}
	n := uint64(buf.Len())
	wrongSize := sizeKnown && n != size
	if n > limit || wrongSize {
		return nil, fmt.Errorf("%s block decompresses to %d bytes or more, not %d",
			compressionName(code), n, limit)
	}
	return buf.Bytes(), nil
}

// zstdLevel is the compression level of new blocks. It is twice as fast as the next level, and the
// blocks are at most some percent larger. TiKV's next compaction compresses them again.
const zstdLevel = zstd.SpeedFastest

var zstdEncoders, zstdPlainEncoders = zstdPool(false), zstdPool(true)

// zstdPool returns a pool of encoders. With plain set, they find repeated bytes, but do not code
// the other bytes by their frequency.
func zstdPool(plain bool) *sync.Pool {
	return &sync.Pool{New: func() any {
		e, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1),
			zstd.WithEncoderLevel(zstdLevel), zstd.WithEncoderCRC(false),
			zstd.WithNoEntropyCompression(plain))
		if err != nil {
			return err
		}
		return e
	}}
}

func encodeZSTD(pool *sync.Pool, raw, out []byte) ([]byte, error) {
	v := pool.Get()
	e, ok := v.(*zstd.Encoder)
	if !ok {
		return nil, v.(error)
	}
	defer pool.Put(e)
	return e.EncodeAll(raw, binary.AppendUvarint(out[:0], uint64(len(raw)))), nil
}

// compressor compresses blocks for one Writer in the form of footer version 2.
type compressor struct {
	code byte            // the compression to use
	buf  []byte          // memory for the result; the next block overwrites it
	lz4  *lz4.Compressor // nil until needed: both are large
	hc   *lz4.CompressorHC
	// zstd is the pool for the next ZSTD blocks. Coding by frequency takes a quarter of the time,
	// and does not shrink timestamps and numbers, of which write records consist.
	zstd           *sync.Pool
	blocks         int    // ZSTD blocks so far
	plainBuf       []byte // a block from zstdPlainEncoders, to compare
	lastSnappySize int    // size of the last block for which compressWithin has tried Snappy
}

// tryEvery is the number of blocks after which both kinds of encoder try a block again.
const tryEvery = 32

// compressZSTD returns the compressed block with its size prefix. Every tryEvery blocks it tries
// both kinds of encoder. It goes on with the faster, plain one if that costs at most 1% in size.
func (c *compressor) compressZSTD(raw []byte) ([]byte, error) {
	c.blocks++
	if c.blocks%tryEvery != 1 {
		return encodeZSTD(c.zstd, raw, c.buf)
	}
	out, err := encodeZSTD(zstdEncoders, raw, c.buf)
	if err != nil {
		return nil, err
	}
	if c.plainBuf, err = encodeZSTD(zstdPlainEncoders, raw, c.plainBuf); err != nil {
		return nil, err
	}
	c.zstd = zstdEncoders
	if len(c.plainBuf) <= len(out)+len(out)/100 {
		c.zstd = zstdPlainEncoders
	}
	return out, nil
}

// compressWithin is compress, but takes Snappy instead of ZSTD if the result has at most room
// bytes. It does not try if the last block would not have fitted.
func (c *compressor) compressWithin(raw []byte, room int) ([]byte, byte, error) {
	if c.code != CompressionZSTD || room <= c.lastSnappySize {
		return c.compress(raw, c.code)
	}
	out, code, err := c.compress(raw, CompressionSnappy)
	c.lastSnappySize = len(out)
	if len(out) > room {
		return c.compress(raw, c.code)
	}
	return out, code, err
}

// compress returns the bytes to store and their compression code. A block that does not shrink by
// an eighth is stored uncompressed, because decompressing it would cost more than reading it. This
// is RocksDB's own threshold.
func (c *compressor) compress(raw []byte, code byte) ([]byte, byte, error) {
	if code == CompressionNone {
		return raw, CompressionNone, nil
	}
	var out []byte
	switch code {
	case CompressionSnappy:
		// snappy.Encode takes more time to save little.
		out = s2.EncodeSnappy(c.buf[:cap(c.buf)], raw)
	case CompressionLZ4, CompressionLZ4HC:
		need := binary.MaxVarintLen32 + lz4.CompressBlockBound(len(raw))
		if cap(c.buf) < need {
			c.buf = make([]byte, need)
		}
		head := binary.PutUvarint(c.buf[:need], uint64(len(raw)))
		var n int
		var err error
		if code == CompressionLZ4 {
			if c.lz4 == nil {
				c.lz4 = new(lz4.Compressor)
			}
			n, err = c.lz4.CompressBlock(raw, c.buf[head:need])
		} else {
			if c.hc == nil {
				c.hc = new(lz4.CompressorHC)
			}
			n, err = c.hc.CompressBlock(raw, c.buf[head:need])
		}
		if err != nil {
			return nil, 0, err
		}
		if n == 0 {
			return raw, CompressionNone, nil
		}
		out = c.buf[:head+n]
	case CompressionZSTD:
		var err error
		if out, err = c.compressZSTD(raw); err != nil {
			return nil, 0, err
		}
	default:
		return nil, 0, errCompression(code)
	}
	if cap(out) > cap(c.buf) {
		c.buf = out
	}
	if len(out) >= len(raw)-len(raw)/8 {
		return raw, CompressionNone, nil
	}
	return out, code, nil
}
