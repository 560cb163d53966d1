// Package crypt reads and writes stores with encryption at rest. FS is a file system that shows
// their files as plaintext.
package crypt

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/pingcap/kvproto/pkg/encryptionpb"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// FileDict is the name of the file dictionary inside the data directory.
const FileDict = "file.dict"

// Method is how a file is encrypted; the numbers are encryptionpb.EncryptionMethod's (kvproto
// proto/encryptionpb.proto).
type Method int32

// Methods of kvproto's EncryptionMethod.
const (
	Unknown   Method = 0
	Plaintext Method = 1
	AES128CTR Method = 2
	AES192CTR Method = 3
	AES256CTR Method = 4
	SM4CTR    Method = 5
)

// String returns the name that TiKV's configuration uses.
func (m Method) String() string {
	switch m {
	case Unknown:
		return "unknown"
	case Plaintext:
		return "plaintext"
	case AES128CTR:
		return "aes128-ctr"
	case AES192CTR:
		return "aes192-ctr"
	case AES256CTR:
		return "aes256-ctr"
	case SM4CTR:
		return "sm4-ctr"
	}
	return fmt.Sprintf("method %d", int32(m))
}

// Encrypted tells whether the file is encrypted on disk. It is true for a method that this tool
// does not know.
func (m Method) Encrypted() bool { return m != Unknown && m != Plaintext }

// Entry is one file of the dictionary.
type Entry struct {
	// as TiKV wrote it: absolute, on the host and in the directory of that time
	Path   string
	KeyID  uint64 // data key in key.dict
	IV     []byte // initial counter block, 16 bytes for CTR modes
	Method Method
}

// Dict is a decoded file dictionary.
type Dict struct {
	Path    string // where it was read
	Version int    // 1 or 2
	// Torn is the number of bytes of an incomplete last record. A crash during an append leaves
	// one. They are ignored.
	Torn int64
	// Damage is why TiKV cannot read all files with the dictionary as it is on the disk; nil if it
	// can. The tool has found what is missing, as far as that is possible.
	Damage error
	// Home is the data directory in the names of the files: where TiKV last ran.
	Home string

	// files has the entries by Entry.Path. Parse or salvage fills it, and put changes it.
	files map[string]Entry
	// sum is the CRC-32 of the file when it was read. It shows whether TiKV has written since.
	sum uint32
}

// File dictionary. Sources: tikv/tikv master components/encryption/src/encrypted_file/header.rs,
// file_dict_file.rs; kvproto proto/encryptionpb.proto. All integers big endian.
//
//	+---------+--------------+-----------+--------------+-----------------+---------------------------+
//	| version | reserved     | crc32     | content size | content         | records, version 2 only   |
//	| 1 byte  | 3 bytes      | 4 B, IEEE | 8 bytes      | "size" bytes    | until the end of the file |
//	+---------+--------------+-----------+--------------+-----------------+---------------------------+
//	crc32 covers the content alone.
//	version 1: content = EncryptedContent, whose plaintext content is a FileDictionary
//	version 2: content = FileDictionary (may be empty)
//
// Record:
//
//	+-----------+----------+----------+--------+----------+-----------------------+
//	| crc32     | name_len | info_len | type   | name     | FileInfo              |
//	| 4 B, IEEE | 2 bytes  | 2 bytes  | 1 byte | name_len | info_len, 0 on remove |
//	+-----------+----------+----------+--------+----------+-----------------------+
//	crc32 covers name and FileInfo; type 1 inserts, 2 removes; the later record wins.
const (
	headerSize       = 16
	recordHeaderSize = 9
	recordInsert     = 1
	recordRemove     = 2
)

// Load reads <dir>/file.dict; (nil, nil) when encryption was never on.
func Load(fs fsys.FS, dir string) (*Dict, error) {
	name := fs.PathJoin(dir, FileDict)
	if ok, err := fsys.Exists(fs, name); err != nil || !ok {
		return nil, err
	}
	b, err := fsys.ReadFile(fs, name, fsys.LargeFile)
	if err != nil {
		return nil, err
	}
	return Parse(name, b)
}

// parseHeader splits a dictionary into its version, its content, and what follows.
func parseHeader(name string, b []byte) (version int, content, rest []byte, err error) {
	if len(b) < headerSize {
		return 0, nil, nil, errs.Corruptf(name, 0, "the file is %d bytes long, its header alone "+
			"has %d", len(b), headerSize)
	}
	const versions = 16 // more than TiKV will ever have
	if version = int(b[0]); version == 0 || version > versions {
		return 0, nil, nil, errs.Corruptf(name, 0, "its version is %d", version)
	} else if version > 2 {
		return 0, nil, nil, errs.Unsupportedf(name, "it has version %d; versions 1 and 2 are known",
			version)
	}
	sum, size := binary.BigEndian.Uint32(b[4:]), binary.BigEndian.Uint64(b[8:])
	if rest = b[headerSize:]; size > uint64(len(rest)) {
		return 0, nil, nil, errs.Corruptf(name, 8, "the header says %d bytes of content, the file "+
			"has %d", size, len(rest))
	}
	content, rest = rest[:size], rest[size:]
	if got := crc32.ChecksumIEEE(content); got != sum {
		return 0, nil, nil, errs.Corruptf(name, 4, "the content has crc32 %08x, its header says "+
			"%08x", got, sum)
	}
	return version, content, rest, nil
}

// Parse decodes a file dictionary; name is for errors only.
func Parse(name string, b []byte) (*Dict, error) {
	d := &Dict{Path: name, files: map[string]Entry{}, sum: crc32.ChecksumIEEE(b)}
	var content, rest []byte
	var err error
	if d.Version, content, rest, err = parseHeader(name, b); err != nil {
		return nil, err
	}
	size := len(content)
	if d.Version == 1 {
		if len(rest) > 0 {
			return nil, errs.Corruptf(name, headerSize+int64(size),
				"%d bytes follow the content of a version 1 dictionary", len(rest))
		}
		var sealed encryptionpb.EncryptedContent
		if err := sealed.Unmarshal(content); err != nil {
			return nil, errs.Corruptf(name, headerSize, "EncryptedContent does not decode: %v", err)
		}
		if m := sealed.Metadata["method"]; string(m) != "plaintext" {
			return nil, errs.Unsupportedf(name, "file dictionary is sealed with %q; TiKV writes "+
				"it as plaintext", m)
		}
		content = sealed.Content
	}
	var fd encryptionpb.FileDictionary
	if err := fd.Unmarshal(content); err != nil {
		return nil, errs.Corruptf(name, headerSize, "FileDictionary does not decode: %v", err)
	}
	for file, info := range fd.Files {
		d.insert(file, info)
	}
	if err := d.replay(rest, headerSize+int64(size)); err != nil {
		return nil, err
	}
	return d, nil
}

var errTorn = errors.New("record is cut off")

// replay applies the records that start at offset off of the file. It ignores a damaged last
// record, as newer versions of TiKV do; older ones refuse. That is safe here: its file is younger
// than any acknowledged write.
func (d *Dict) replay(b []byte, off int64) error {
	for len(b) > 0 {
		n, err := d.applyRecord(b)
		switch {
		case errors.Is(err, errTorn) && hasRecord(b): // its length is wrong
			return errs.Corruptf(d.Path, off, "a record is cut off, and others follow")
		case errors.Is(err, errTorn):
			d.Torn = int64(len(b))
			return nil
		case err != nil:
			return errs.Corruptf(d.Path, off, "%v", err)
		}
		b, off = b[n:], off+int64(n)
	}
	return nil
}

// applyRecord applies the record at the start of b, and returns its length. The error is errTorn if
// the record is cut off, or is the last one and has a wrong checksum.
func (d *Dict) applyRecord(b []byte) (int, error) {
	if len(b) < recordHeaderSize {
		return 0, errTorn
	}
	nameLen, infoLen := int(binary.BigEndian.Uint16(b[4:])), int(binary.BigEndian.Uint16(b[6:]))
	n := recordHeaderSize + nameLen + infoLen
	if len(b) < n {
		return 0, errTorn
	}
	body := b[recordHeaderSize:n]
	if got, want := crc32.ChecksumIEEE(body), binary.BigEndian.Uint32(b); got != want {
		if len(b) == n {
			return 0, errTorn
		}
		return 0, fmt.Errorf("dictionary record has crc32 %08x, expected %08x", got, want)
	}
	file := string(body[:nameLen])
	if !utf8.ValidString(file) {
		return 0, errors.New("dictionary record has a file name that is not UTF-8")
	}
	switch recordType := b[8]; recordType {
	case recordInsert:
		var info encryptionpb.FileInfo
		if err := info.Unmarshal(body[nameLen:]); err != nil {
			return 0, fmt.Errorf("FileInfo does not decode: %w", err)
		}
		d.insert(file, &info)
	case recordRemove:
		if _, ok := d.files[file]; !ok {
			return 0, fmt.Errorf("dictionary removes %s, which it does not have: TiKV does not start",
				file)
		}
		delete(d.files, file)
	default:
		return 0, fmt.Errorf("dictionary record has type %d; 1 and 2 are known", recordType)
	}
	return n, nil
}

func (d *Dict) insert(file string, info *encryptionpb.FileInfo) {
	e := Entry{Path: file}
	if info != nil {
		e.KeyID, e.IV, e.Method = info.KeyId, slices.Clone(info.Iv), Method(info.Method)
	}
	d.files[file] = e
}

// Get finds a file by the path that TiKV used.
func (d *Dict) Get(file string) (Entry, bool) {
	e, ok := d.files[file]
	return e, ok
}

// Len returns the number of files in the dictionary.
func (d *Dict) Len() int { return len(d.files) }

// Uses tells whether any file is encrypted with a method.
func (d *Dict) Uses(m Method) bool {
	for _, e := range d.files {
		if e.Method == m {
			return true
		}
	}
	return false
}

// info is the inverse of insert.
func (e Entry) info() *encryptionpb.FileInfo {
	return &encryptionpb.FileInfo{KeyId: e.KeyID, Iv: e.IV,
		Method: encryptionpb.EncryptionMethod(e.Method)}
}

// encode returns the dictionary in version 2, without records.
func (d *Dict) encode() ([]byte, error) {
	out := encryptionpb.FileDictionary{Files: map[string]*encryptionpb.FileInfo{}}
	for name, e := range d.files {
		out.Files[name] = e.info()
	}
	content, err := out.Marshal()
	if err != nil {
		return nil, err
	}
	b := []byte{2, 0, 0, 0} // the version, and the reserved bytes
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(content))
	b = binary.BigEndian.AppendUint64(b, uint64(len(content)))
	return append(b, content...), nil
}

// encodeRecord returns a record that inserts e, or one that removes name if e is nil. TiKV refuses
// a dictionary that removes a name that it does not have.
func encodeRecord(name string, e *Entry) ([]byte, error) {
	kind, info := byte(recordRemove), []byte(nil)
	if e != nil {
		var err error
		if info, err = e.info().Marshal(); err != nil {
			return nil, err
		}
		kind = recordInsert
	}
	if len(name) > math.MaxUint16 {
		return nil, fmt.Errorf("the file name has %d bytes", len(name))
	}
	body := append([]byte(name), info...)
	b := binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(body))
	b = binary.BigEndian.AppendUint16(b, uint16(len(name)))
	b = binary.BigEndian.AppendUint16(b, uint16(len(info)))
	return append(append(b, kind), body...), nil
}
