package fsys

import "bytes"

// SectorSize is the least that a disk writes at once.
const SectorSize = 512

// HasBlankSector tells whether b, at this offset of its file, has only zeros in its part of one
// sector. A power cut leaves such sectors in place of writes that were not synced.
func HasBlankSector(b []byte, offset int64) bool {
	for len(b) > 0 {
		n := min(len(b), int(SectorSize-offset%SectorSize))
		if len(bytes.TrimLeft(b[:n], "\x00")) == 0 {
			return true
		}
		b, offset = b[n:], offset+int64(n)
	}
	return false
}
