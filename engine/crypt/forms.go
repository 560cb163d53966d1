package crypt

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"path"
	"strings"
)

// signature is the known plaintext of one kind of file, such as SSTs.
//
// TiKV encrypts files in counter mode. The file dictionary names the data key and the initial
// counter (IV) of each file. If an entry is lost, findKeys recovers it by trial. It takes a data
// key, and guesses the plaintext of one cipher block (16 bytes) from head, ends or inside. With the
// ciphertext, these give an IV. Then fits shows whether the key and the guess were right.
type signature struct {
	// head is how such a file begins, and ends are the ways in which it can end.
	head string
	ends []string
	// inside are strings that the first blocks of such a file have somewhere.
	inside []string
	hinted bool // inside comes from the other files of the store
	// begins is a quick test of the first block; it may be nil.
	begins func(first []byte) bool
	// fits tells whether decrypted content is such a file. It must test more than the one guessed
	// block, which looks right with any key.
	fits func(f io.ReaderAt, size int64) bool
}

const (
	raftLogHead = "RAFT-LOG-FILE-HEADER-9986AB3E47F320B394C8E84916EB0ED5"
	optionsHead = "# This is a RocksDB option file.\n#\n# For detailed file format spec"
	comparator  = "leveldb.BytewiseComparator"
	// noBlobs are the records of Titan's MANIFEST for column families without blob files.
	noBlobs = "\x20\xC3\xCF\x05\x02\x00\x01\x0A\x03\x77\x27\xCE\x07\x02\x00\x01\x0A\x02" +
		"\x16\x05\x26\x25\x02\x00\x01\x0A\x01\xC1\xE9\x27\x27\x02\x00\x01\x0A\x00"
	blobMagic     = "\x14\xA6\xE0\x2B"
	blobEnd       = "\xC6\xED\x39\x8E\x14\xA6\xE0\x2B\x61\x96\x72\x41"
	sstMagic      = "\xF7\xCF\xF4\x85\xB7\x41\xE2\x88"
	maxSSTVersion = 6  // highest format_version
	identitySize  = 36 // a UUID as text
	logHeaderSize = 7
)

// zeros follow the handles in the footers of SSTs and blob files.
var zeros = strings.Repeat("\x00", 20)

// signatureOf returns the signature of a file by its name; nil for other kinds of files.
// Write-ahead logs and IDENTITY have no fixed bytes. For them, h has guesses from the store's other
// files: frequent keys and values, and the ids of the database.
func signatureOf(name string, h *hints) *signature {
	name = path.Base(name)
	if i := strings.Index(name, rewriteSuffix); i >= 0 {
		name = name[:i]
	}
	starts := func(head string) func(io.ReaderAt, int64) bool {
		return func(f io.ReaderAt, _ int64) bool { return hasAt(f, 0, head) }
	}
	switch ext := path.Ext(name); {
	case ext == ".raftlog" || ext == ".rewrite":
		return &signature{head: raftLogHead, fits: starts(raftLogHead)}
	case strings.HasPrefix(name, "OPTIONS-"):
		return &signature{head: optionsHead, fits: starts(optionsHead)}
	case ext == ".sst" || ext == ".ldb":
		var ends []string
		for v := maxSSTVersion; v > 0; v-- {
			ends = append(ends, zeros+string([]byte{byte(v), 0, 0, 0})+sstMagic)
		}
		return &signature{ends: ends, fits: isSST}
	case ext == ".blob":
		return &signature{head: blobMagic + "\x03" + zeros[:11], ends: []string{zeros + blobEnd},
			fits: isBlobFile}
	case ext == ".log":
		return &signature{inside: h.frequent, hinted: true, begins: beginsLog, fits: isLog}
	case strings.HasPrefix(name, "MANIFEST-"):
		return &signature{inside: []string{comparator, noBlobs}, fits: isLog}
	case name == "IDENTITY":
		return &signature{inside: h.identities, hinted: true, fits: isIdentity}
	}
	return nil
}

// hasAt tells whether a file has a string at an offset.
func hasAt(f io.ReaderAt, off int64, s string) bool {
	b := make([]byte, len(s))
	n, _ := f.ReadAt(b, off)
	return off >= 0 && n == len(b) && string(b) == s
}

// isSST reads the end of the footer: zeros after the handles, the format version, and the magic
// number.
func isSST(f io.ReaderAt, size int64) bool {
	const n = 28
	b := make([]byte, n)
	if got, _ := f.ReadAt(b, max(size-n, 0)); got < n {
		return false
	}
	padding, version, magic := b[:16], binary.LittleEndian.Uint32(b[16:]), b[20:]
	return isZero(padding) && version <= maxSSTVersion && string(magic) == sstMagic
}

func isBlobFile(f io.ReaderAt, size int64) bool {
	version := make([]byte, 4)
	n, _ := f.ReadAt(version, int64(len(blobMagic)))
	if n != len(version) || !hasAt(f, 0, blobMagic) || binary.LittleEndian.Uint32(version) > 3 {
		return false
	}
	// Accept a header of version 3 whose last 12 bytes are zeros, or a footer. A file that was
	// still being written has no footer.
	return hasAt(f, 8, zeros[:12]) || hasAt(f, size-int64(len(blobEnd)), blobEnd)
}

func isIdentity(f io.ReaderAt, size int64) bool {
	b := make([]byte, identitySize)
	n, _ := f.ReadAt(b, 0)
	return n == len(b) && len(bytes.Trim(b, "0123456789abcdef-")) == 0
}

// beginsLog tells whether a block can begin a write-ahead log: the type of the first record is full
// or first, and a sequence number follows, which is below 1<<48.
func beginsLog(b []byte) bool {
	return startsRecord(b) && binary.LittleEndian.Uint64(b[logHeaderSize:]) < 1<<48
}

// startsRecord tells whether the header of a log record has the type full or first. A header has
// the checksum (4 bytes), the length (2 bytes) and the type.
func startsRecord(header []byte) bool {
	const full, first = 1, 2
	recordType := header[logHeaderSize-1]
	return recordType == full || recordType == first
}

// isLog compares the checksums of the first records of a log or a MANIFEST.
func isLog(f io.ReaderAt, size int64) bool {
	const enough = 64 // bytes; the test must reach beyond the guessed block
	at := int64(0)
	for at < min(size, enough) {
		var head [logHeaderSize]byte
		if n, _ := f.ReadAt(head[:], at); n < len(head) || !startsRecord(head[:]) {
			return false
		}
		// The checksum covers the type, which ends the header, and the payload.
		body := make([]byte, 1+int(binary.LittleEndian.Uint16(head[4:])))
		if n, _ := f.ReadAt(body, at+logHeaderSize-1); n < len(body) {
			return false
		}
		sum := crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli))
		masked := (sum>>15 | sum<<17) + 0xA282EAD8 // as RocksDB stores a checksum
		if masked != binary.LittleEndian.Uint32(head[:]) {
			return false
		}
		at += logHeaderSize - 1 + int64(len(body))
	}
	return size > 0
}
