package crypt

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/emmansun/gmsm/sm4"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// blockSize is the size of a cipher block, for AES and for SM4.
const blockSize = 16

// file is an encrypted file that is read and written as if it were plaintext. Its size and all
// offsets are those of the file on disk.
type file struct {
	vfs.File
	block cipher.Block
	iv    []byte // counter block of offset 0
	pos   int64  // of Read and Write
}

func newFile(f vfs.File, e Entry, key []byte) (vfs.File, error) {
	block, err := e.cipher(key)
	if err == nil && len(e.IV) != blockSize {
		err = aes.KeySizeError(len(key))
	}
	if err != nil {
		return nil, &errs.Error{Class: errs.ErrUnsupported, Op: "decrypt", Path: e.Path,
			Reason: fmt.Sprintf("its data key %d does not match %s", e.KeyID, e.Method), Err: err,
			Advice: hint.Words("restore " + KeyDict + " from a copy of this store")}
	}
	return &file{File: f, block: block, iv: e.IV}, nil
}

func (e Entry) cipher(key []byte) (cipher.Block, error) {
	if e.keySize() != len(key) {
		return nil, aes.KeySizeError(len(key))
	}
	if e.Method == SM4CTR {
		return sm4.NewCipher(key)
	}
	return aes.NewCipher(key)
}

// keySize is the length of a key in bytes; 0 if the method is unknown.
func (e Entry) keySize() int {
	return map[Method]int{AES128CTR: 16, AES192CTR: 24, AES256CTR: 32, SM4CTR: 16}[e.Method]
}

// crypt encrypts or decrypts src, which begins at offset off of the file. dst may be src.
func (f *file) crypt(dst, src []byte, off int64) {
	if len(src) == 0 {
		return
	}
	// The counter is a big-endian number of 128 bits.
	high, low := binary.BigEndian.Uint64(f.iv), binary.BigEndian.Uint64(f.iv[8:])
	sum := low + uint64(off/blockSize)
	if sum < low {
		high++
	}
	var counter, skip [blockSize]byte
	binary.BigEndian.PutUint64(counter[:], high)
	binary.BigEndian.PutUint64(counter[8:], sum)
	stream := cipher.NewCTR(f.block, counter[:])
	stream.XORKeyStream(skip[:off%blockSize], skip[:off%blockSize])
	stream.XORKeyStream(dst, src)
}

// decrypt decrypts b in place. Blocks of zeros stay as they are: they are space that an engine has
// reserved, or that a power failure has left, and was never written. Encrypted data has no such
// block.
func (f *file) decrypt(b []byte, off int64) {
	done := 0 // b[:done] is finished
	// keepZeros decrypts the bytes before from, and leaves b[from:to] unchanged.
	keepZeros := func(from, to int) {
		f.crypt(b[done:from], b[done:from], off+int64(done))
		done = to
	}
	// The first and the last block may be incomplete.
	toBoundary := (blockSize - off%blockSize) % blockSize
	at := min(len(b), int(toBoundary))
	if at > 0 && isZero(b[:at]) && f.isZeroBlock(off) {
		keepZeros(0, at)
	}
	for ; at+blockSize <= len(b); at += blockSize {
		if binary.NativeEndian.Uint64(b[at:])|binary.NativeEndian.Uint64(b[at+8:]) == 0 {
			keepZeros(at, at+blockSize)
		}
	}
	if at < len(b) && isZero(b[at:]) && f.isZeroBlock(off+int64(at)) {
		keepZeros(at, len(b))
	}
	f.crypt(b[done:], b[done:], off+int64(done))
}

func isZero(b []byte) bool { return len(bytes.TrimLeft(b, "\x00")) == 0 }

// isZeroBlock tells whether the entire block at off is zeros. The last block of a file, if it is
// incomplete, is data.
func (f *file) isZeroBlock(off int64) bool {
	var b [blockSize]byte
	n, _ := f.File.ReadAt(b[:], off-off%blockSize)
	return n == blockSize && isZero(b[:])
}

func (f *file) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	f.decrypt(p[:n], off)
	return n, err
}

func (f *file) Read(p []byte) (int, error) {
	n, err := f.File.Read(p)
	f.decrypt(p[:n], f.pos)
	f.pos += int64(n)
	return n, err
}

func (f *file) Write(p []byte) (int, error) {
	n, err := f.write(p, f.pos, f.File.Write)
	f.pos += int64(n)
	return n, err
}

func (f *file) WriteAt(p []byte, off int64) (int, error) {
	at := off
	return f.write(p, off, func(b []byte) (int, error) {
		n, err := f.File.WriteAt(b, at)
		at += int64(n)
		return n, err
	})
}

// write encrypts into a buffer of its own: the caller may use p again, or repeat a failed write.
func (f *file) write(p []byte, off int64, write func([]byte) (int, error)) (int, error) {
	buf, release := fsys.AlignedBuffer()
	defer release()
	done := 0
	for done < len(p) {
		part := p[done:min(len(p), done+len(buf))]
		f.crypt(buf[:len(part)], part, off+int64(done))
		n, err := write(buf[:len(part)])
		done += n
		if err != nil {
			return done, err
		}
	}
	return done, nil
}
