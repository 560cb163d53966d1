package report

import (
	"fmt"
	"hash/crc32"
)

// EntrySums has the checksums of the last unapplied entries of a raft log, eight hex digits each.
// The writes of these entries are not in the data yet, so only the logs can be compared.
type EntrySums string

const sumDigits = 8

// With appends the checksum of the next entry, and returns the result.
func (s EntrySums) With(data []byte) EntrySums {
	return s + EntrySums(fmt.Sprintf("%08x", crc32.ChecksumIEEE(data)))
}

// Len returns the number of entries.
func (s EntrySums) Len() uint64 { return uint64(len(s) / sumDigits) }

// At returns the checksum of an entry of a log that ends at last; "" if it is not among them.
func (s EntrySums) At(index, last uint64) string {
	if index > last || last-index >= s.Len() {
		return ""
	}
	laterEntries := last - index
	start := (s.Len() - 1 - laterEntries) * sumDigits
	return string(s[start : start+sumDigits])
}
