package crypt

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/bits"
	"strings"
	"unicode/utf8"

	"github.com/pingcap/kvproto/pkg/encryptionpb"
)

// This file recovers the two dictionaries of TiKV's encryption at rest. key.dict has the data keys.
// file.dict has the key id and the IV of each encrypted file, by absolute path:
//
//	file.dict: header | content (a protobuf map of files) | records (later inserts and removals)
//	record:    crc32 (4 bytes) | name length (2) | info length (2) | type (1) | name | FileInfo

// salvage returns the entries that are still readable in b, a damaged file.dict. At each offset it
// tries to decode a record, and then an entry of the content. If both fail, it moves on by one
// byte.
//
// An entry of the content has no checksum of its own, and may be wrong. findKeys later tests the
// entries against the encrypted files.
func salvage(name string, b []byte, damage error) *Dict {
	d := &Dict{Path: name, Version: 2, Damage: damage, files: map[string]Entry{},
		sum: crc32.ChecksumIEEE(b)}
	for at := min(len(b), headerSize); at < len(b); {
		n := d.salvageRecord(b[at:])
		if n == 0 {
			n = d.salvageContentEntry(b[at:])
		}
		at += max(n, 1)
	}
	return d
}

// salvageRecord applies the record at the start of b. It returns its length; 0 if there is none.
func (d *Dict) salvageRecord(b []byte) int {
	n := recordAt(b)
	if n == 0 {
		return 0
	}
	if _, err := d.applyRecord(b); err != nil {
		return 0 // it removes a file whose own record is lost
	}
	return n
}

// recordAt returns the length of the sound record at the start of b; 0 if there is none.
func recordAt(b []byte) int {
	if len(b) <= recordHeaderSize {
		return 0
	}
	// b can start anywhere, so try two quick tests before the checksum.
	recordType := b[recordHeaderSize-1]
	knownType := recordType == recordInsert || recordType == recordRemove
	absoluteName := b[recordHeaderSize] == '/'
	if !knownType || !absoluteName {
		return 0
	}
	nameLen, infoLen := int(binary.BigEndian.Uint16(b[4:])), int(binary.BigEndian.Uint16(b[6:]))
	n := recordHeaderSize + nameLen + infoLen
	if len(b) < n || crc32.ChecksumIEEE(b[recordHeaderSize:n]) != binary.BigEndian.Uint32(b) {
		return 0
	}
	return n
}

// hasRecord tells whether there is a sound record anywhere in b.
func hasRecord(b []byte) bool {
	for at := range b {
		if recordAt(b[at:]) > 0 {
			return true
		}
	}
	return false
}

// salvageContentEntry reads one entry of a FileDictionary, a protobuf map: a field 1 with the name
// and the FileInfo inside. It returns the length of the entry; 0 if there is none.
func (d *Dict) salvageContentEntry(b []byte) int {
	const field1 = 0x0A // protobuf's tag of a field 1 with a length
	if len(b) == 0 || b[0] != field1 {
		return 0
	}
	size, n := binary.Uvarint(b[1:])
	if n <= 0 || size > uint64(len(b)-1-n) || !bytes.HasPrefix(b[1+n:], []byte{field1}) {
		return 0
	}
	end := 1 + n + int(size)
	var one encryptionpb.FileDictionary
	if one.Unmarshal(b[:end]) != nil {
		return 0
	}
	for file, info := range one.Files {
		if !strings.HasPrefix(file, "/") || !utf8.ValidString(file) || info == nil {
			return 0
		}
		d.insert(file, info)
	}
	return end
}

// correctOneByte returns a copy of the content of key.dict with its one wrong byte corrected.
// CRC-32 is linear, so the difference between the stored and the computed checksum shows which byte
// has changed, and how. It returns nil if no single byte explains the difference, or if several do.
func correctOneByte(b []byte) []byte {
	if len(b) <= headerSize {
		return nil
	}
	b = bytes.Clone(b)
	// The checksum does not cover the header. The right version and size are known, so set them.
	const versionAt, checksumAt, sizeAt = 0, 4, 8
	b[versionAt] = 1
	binary.BigEndian.PutUint64(b[sizeAt:], uint64(len(b)-headerSize))
	content := b[headerSize:]
	sum := crc32.ChecksumIEEE(content)
	sumDiff := sum ^ binary.BigEndian.Uint32(b[checksumAt:])
	equalBytes := bits.LeadingZeros32(sumDiff)/8 + bits.TrailingZeros32(sumDiff)/8
	// If the two checksums differ in at most one of their four bytes, take the content as intact.
	// The wrong byte was in the header, maybe in the stored checksum.
	if equalBytes >= 3 {
		binary.BigEndian.PutUint32(b[checksumAt:], sum)
		return b
	}
	// Try each change c at each place. effect is how content[at] ^= c changes the checksum. For the
	// last byte, that is the table entry of c. Each earlier place adds one CRC step with a zero
	// byte.
	place, change := -1, 0
	for c := 1; c < 256; c++ {
		effect := crc32.IEEETable[c]
		for at := len(content) - 1; at >= 0; at-- {
			if effect == sumDiff {
				if place >= 0 {
					return nil
				}
				place, change = at, c
			}
			effect = crc32.IEEETable[byte(effect)] ^ effect>>8
		}
	}
	if place < 0 {
		return nil
	}
	content[place] ^= byte(change)
	return b
}
