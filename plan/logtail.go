package plan

import (
	"fmt"
	"hash/crc32"
)

// LogTail has the checksums of the last unapplied entries of a raft log, each as eight hex digits.
// No rows show yet what these entries hold, so only the logs can be compared.
type LogTail string

const (
	sumDigits = 8
	// MaxTail is how many entries a LogTail has at most.
	MaxTail = 32
)

// With returns the checksums with that of the next entry.
func (t LogTail) With(data []byte) LogTail {
	return t + LogTail(fmt.Sprintf("%08x", crc32.ChecksumIEEE(data)))
}

// Len returns the number of entries.
func (t LogTail) Len() uint64 { return uint64(len(t) / sumDigits) }

// At returns the checksum of an entry of a log that ends at last; "" if it is not among them.
func (t LogTail) At(index, last uint64) string {
	if index > last || last-index >= t.Len() {
		return ""
	}
	return string(t[(t.Len()-1-(last-index))*sumDigits:][:sumDigits])
}
